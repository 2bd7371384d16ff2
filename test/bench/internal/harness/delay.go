package harness

import (
	"bytes"
	"context"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/multiraftd/multiraftd/test/testkit/tcpproxy"
)

// delayedWritesMax lets a delayed connection carry more than a gigabyte per second.
const delayedWritesMax = 64

// startDelayingProxy returns a proxy that adds roundTrip to a request and its response, half to each.
// Unlike netem, it needs no kernel module.
func startDelayingProxy(target string, roundTrip time.Duration) (*tcpproxy.Proxy, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}

	return tcpproxy.Start(tcpproxy.Config{
		Target:   target,
		Listener: delayingListener{listener, roundTrip / 2},
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
			if err != nil {
				return nil, err
			}
			return delayWrites(conn, roundTrip/2), nil
		},
	})
}

type delayingListener struct {
	net.Listener
	delay time.Duration
}

func (l delayingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return delayWrites(conn, l.delay), nil
}

type delayedWrite struct {
	data []byte
	due  time.Time
}

// delayedConn sends each write after a delay. Close drops the writes that are still waiting.
type delayedConn struct {
	net.Conn
	delay  time.Duration
	writes chan delayedWrite
	closed context.Context
	close  context.CancelCauseFunc
}

func delayWrites(conn net.Conn, delay time.Duration) net.Conn {
	c := &delayedConn{Conn: conn, delay: delay, writes: make(chan delayedWrite, delayedWritesMax)}
	c.closed, c.close = context.WithCancelCause(context.Background())
	go func() { c.close(c.sendWrites()) }()
	return c
}

func (c *delayedConn) sendWrites() error {
	for {
		select {
		case <-c.closed.Done():
			return nil
		case w := <-c.writes:
			// Go's timers have a resolution of a millisecond in an idle process.
			for left := time.Until(w.due); left > 0; left = time.Until(w.due) {
				if err := unix.Nanosleep(new(unix.NsecToTimespec(int64(left))), nil); err != nil && err != unix.EINTR {
					return err
				}
			}
			if _, err := c.Conn.Write(w.data); err != nil {
				return err
			}
		}
	}
}

func (c *delayedConn) Write(b []byte) (int, error) {
	select {
	case c.writes <- delayedWrite{bytes.Clone(b), time.Now().Add(c.delay)}:
		return len(b), nil
	case <-c.closed.Done():
		return 0, context.Cause(c.closed)
	}
}

func (c *delayedConn) Close() error {
	c.close(net.ErrClosed)
	return c.Conn.Close()
}
