package node

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestHTTPEvictsIdleConnections(t *testing.T) {
	const limit = 150
	conns := newHTTPConnLimiter(limit * fileLimitToHTTPLimitRatio)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		writeHealthProbeResult(perWriteDeadlineWriter{w}, nil)
	}))
	s.Config.ConnState = conns.onStateChange
	s.Start()
	defer s.Close()

	var all []net.Conn
	for range limit + 50 {
		c, err := net.Dial("tcp", s.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()

		all = append(all, c)
		if _, err := io.WriteString(c, "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		if n, err := c.Read(make([]byte, 1000)); n == 0 || err != nil {
			t.Fatalf("GET /livez on connection %d read %d bytes, %v, want a response", len(all), n, err)
		}
	}

	held := 0
	for _, c := range all { // count the connections that are still open
		_, _ = io.WriteString(c, "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n")
		if n, err := c.Read(make([]byte, 1000)); n > 0 && err == nil {
			held++
		}
	}

	if held != limit {
		t.Errorf("%d HTTP connections stayed open, want the limit of %d", held, limit)
	}
}

// pipeResponse is a response that is written to one end of a net.Pipe.
type pipeResponse struct {
	http.ResponseWriter
	net.Conn
}

func (p pipeResponse) Write(b []byte) (int, error) { return p.Conn.Write(b) }

func TestHTTPWriteTimeoutFollowsProgress(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		for bytesPerSecond, want := range map[int64]error{40 << 10: nil, 4 << 10: os.ErrDeadlineExceeded} {
			server, client := net.Pipe()
			go func() {
				for range time.Tick(time.Second) {
					if _, err := io.CopyN(io.Discard, client, bytesPerSecond); err != nil {
						return // the response has ended
					}
				}
			}()

			_, err := perWriteDeadlineWriter{pipeResponse{Conn: server}}.Write(make([]byte, 4<<20))
			if !errors.Is(err, want) {
				t.Errorf("Write(4 MiB) at %d bytes per second = %v, want %v", bytesPerSecond, err, want)
			}
			testkit.Must(t, server.Close())
			testkit.AdvanceClock(t, 2*time.Second)
		}
	})
}
