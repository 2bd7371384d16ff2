package kafka

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/brokertest"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// closingListener closes the server just before it accepts conn.
type closingListener struct {
	net.Listener
	server *Server
	conn   net.Conn
}

func (l closingListener) Accept() (net.Conn, error) {
	l.server.Close()
	return l.conn, nil
}

func (closingListener) Close() error { return nil }

func TestServeClosesConnAcceptedDuringClose(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		s := NewServer(Config{
			Broker: f.NewLocal(1 << 20), Listeners: []ListenerSecurity{{}}, ConnectionsMax: 10,
			LoadSheddingCounters: new(guard.Counters), Logger: slog.New(slog.DiscardHandler),
		})
		accepted, client := net.Pipe()
		testkit.Must(t, s.Serve(closingListener{server: s, conn: accepted}, 0))

		// A pipe rejects a deadline once either end is closed.
		if err := client.SetDeadline(time.Now()); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("SetDeadline() after Serve has returned = %v, want a closed connection", err)
		}
	})
}
