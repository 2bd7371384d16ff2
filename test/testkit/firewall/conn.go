package firewall

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
)

const (
	chunkBytesMax     = 32 << 10
	chunksInFlightMax = 1024
	largeBytesMin     = 9000
)

// conn copies data between a client and a server. A silent conn discards the data, and does not
// pass on that one side has closed.
type conn struct {
	ctx      context.Context
	close    context.CancelFunc
	addr     string
	link     func() (delay time.Duration, fault Fault)
	isSilent atomic.Bool
}

type chunk struct {
	data  []byte
	dueAt time.Time
}

// newConn also returns the client's end of the connection.
func newConn(server net.Conn, link func() (time.Duration, Fault)) (*conn, net.Conn) {
	c := &conn{link: link}
	c.ctx, c.close = context.WithCancel(context.Background())

	client, far := net.Pipe()
	for _, ends := range [][2]net.Conn{{far, server}, {server, far}} {
		context.AfterFunc(c.ctx, func() { _ = ends[0].Close() }) // the other end sees only that it has closed
		inFlight := make(chan chunk, chunksInFlightMax)
		go c.receive(ends[0], inFlight)
		go c.deliver(ends[1], inFlight)
	}
	return c, client
}

func (c *conn) receive(from net.Conn, inFlight chan<- chunk) {
	defer close(inFlight)

	buffer := make([]byte, chunkBytesMax)
	for isStuck := false; ; {
		n, err := from.Read(buffer)
		delay, fault := c.link()
		isStuck = isStuck || fault == DropLarge && n >= largeBytesMin
		if n > 0 && !isStuck {
			inFlight <- chunk{slices.Clone(buffer[:n]), time.Now().Add(delay)}
		}
		if err != nil {
			return
		}
	}
}

func (c *conn) deliver(to net.Conn, inFlight <-chan chunk) {
	for next := range inFlight {
		async.Sleep(c.ctx, time.Until(next.dueAt))
		if c.isSilent.Load() {
			continue
		}

		if _, err := to.Write(next.data); err != nil {
			c.close()
		}
	}

	if !c.isSilent.Load() {
		c.close()
	}
}
