package transport

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/transport/dial"
)

// byteCountingConn counts the bytes read from and written to a connection.
type byteCountingConn struct {
	net.Conn
	counters *Counters
}

func (c *byteCountingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.counters.BytesReceived.Add(uint64(n))
	return n, err
}

func (c *byteCountingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.counters.BytesSent.Add(uint64(n))
	return n, err
}

// byteCountingListener wraps each accepted connection in a byteCountingConn.
type byteCountingListener struct {
	net.Listener
	counters *Counters
}

func (l *byteCountingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &byteCountingConn{conn, l.counters}, nil
}

// newByteCountingDialer returns a dial function that wraps each connection in a byteCountingConn.
func newByteCountingDialer(
	dial func(context.Context, string) (net.Conn, error), c *Counters,
) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return &byteCountingConn{conn, c}, nil
	}
}

// userTimeoutListener sets TCP_USER_TIMEOUT on each accepted connection.
type userTimeoutListener struct {
	net.Listener
	timeout time.Duration
	logger  *slog.Logger
}

func (l userTimeoutListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	// An error from Accept would stop the server.
	if err := dial.SetUserTimeout(conn, l.timeout); err != nil {
		l.logger.Warn("cannot configure a peer connection", "err", err)
	}
	return conn, nil
}

// closeWhenDone returns conn, and closes it when ctx ends.
func closeWhenDone(ctx context.Context, conn net.Conn) net.Conn {
	// The connection's user gets an error from its next read or write.
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	return &watchedConn{conn, func() { stop() }}
}

type watchedConn struct {
	net.Conn
	stopWatching func()
}

func (c *watchedConn) Close() error {
	c.stopWatching()
	return c.Conn.Close()
}

// oneTimeSignal is a one-time event that many goroutines can wait for. Unlike a channel, it may be
// closed more than once.
type oneTimeSignal struct {
	done   chan struct{}
	closed atomic.Bool
}

func newOneTimeSignal() *oneTimeSignal { return &oneTimeSignal{done: make(chan struct{})} }

func (g *oneTimeSignal) close() {
	if g.closed.CompareAndSwap(false, true) {
		close(g.done)
	}
}

// signalWithoutBlocking does nothing if a signal is already pending.
func signalWithoutBlocking(signal chan<- struct{}) {
	select {
	case signal <- struct{}{}:
	default:
	}
}
