package transport

import (
	"context"
	"net"
	"sync/atomic"
)

// countedConn counts the bytes read from and written to a connection.
type countedConn struct {
	net.Conn
	counters *Counters
}

func (c *countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.counters.BytesReceived.Add(uint64(n))
	return n, err
}

func (c *countedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.counters.BytesSent.Add(uint64(n))
	return n, err
}

// countedListener wraps each accepted connection in a countedConn.
type countedListener struct {
	net.Listener
	counters *Counters
}

func (l *countedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &countedConn{conn, l.counters}, nil
}

// countedDial returns a dial function that wraps each connection in a countedConn.
func countedDial(dial func(context.Context, string) (net.Conn, error), c *Counters) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return &countedConn{conn, c}, nil
	}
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
