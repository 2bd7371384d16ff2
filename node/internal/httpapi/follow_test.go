package httpapi

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// The ID of every server-sent event must hold the offsets of all partitions, so that a client can
// resume from it. The stream must send an ID even before the first record.
func TestEventIDHoldsAllPartitionOffsets(t *testing.T) {
	s := &sseStream{
		params:      readParams{partitions: []int{0, 1}, recordLimit: 1},
		nextOffsets: []int64{7, 1},
		events:      make(chan partitionReadEvent, 1),
	}

	s.events <- partitionReadEvent{partitionIndex: 1, record: &recordbatch.Record{Offset: 1}, nextOffset: 2}
	w := httptest.NewRecorder()
	s.writeEvents(t.Context(), w, false)
	if got := w.Body.String(); !strings.HasPrefix(got, "id: 7,1\n\nid: 7,2\ndata: ") {
		t.Errorf("writeEvents() wrote %q, want ID 7,1 without data, then ID 7,2 with data", got)
	}
}

// A browser's EventSource reconnects only if the response had status 200. For an EventSource
// request, Reject must therefore report a transient error with status 200.
func TestRejectLetsEventSourceReconnect(t *testing.T) {
	for _, c := range []struct {
		accept     string
		code, want int
	}{
		{"text/event-stream", 503, 200},
		{"text/event-stream", 429, 200},
		{"text/event-stream", 404, 404},
		{"*/*", 503, 503},
	} {
		w := httptest.NewRecorder()
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set("Accept", c.accept)
		Reject(w, r, "the reason", c.code)

		text := w.Body.String()
		if w.Code != c.want || !strings.Contains(text, "the reason") ||
			strings.HasPrefix(text, "retry: ") != (c.want == 200) {
			t.Errorf("Reject(%d, Accept %s) = %d %q, want %d with the reason (retry field: %t)",
				c.code, c.accept, w.Code, text, c.want, c.want == 200)
		}
	}
}

// This test runs on real time, because it checks the read deadline of a TCP socket.
func TestReadBodyEndsStalledUpload(t *testing.T) {
	ended := make(chan error, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, err := readBody(w, r, time.Millisecond)
		ended <- err
	}))
	defer server.Close()

	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	testkit.Must(t, err)
	defer conn.Close()

	_, err = io.WriteString(conn, "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\nhalf")
	testkit.Must(t, err)
	if err := <-ended; !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("readBody(stalled upload) = %v, want ErrDeadlineExceeded", err)
	}
}
