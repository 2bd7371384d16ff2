package guard

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// conn wraps a client connection and tracks its HTTP/2 streams.
type conn struct {
	net.Conn
	listener   *Listener
	host       string
	closeOnce  sync.Once
	slot       slotClass   // guarded by listener.mu
	inOverflow atomic.Bool // true if slot is an overflow slot
	evicted    atomic.Bool // true if another connection has taken the slot

	// mu guards the fields below, because gRPC reads and writes in separate goroutines.
	mu                 sync.Mutex
	in, out            frameParser
	uploads            map[uint32]*upload // open streams by ID
	maxStreamID        uint32             // highest stream ID seen
	heldBytes          int64              // bytes of incomplete messages on all streams
	headerBytes        int                // bytes of the header block being read
	resets, violations int                // seen but not yet charged to the host
	plaintext          bool               // true if the connection carries HTTP/2 without TLS
	// handshakeBytes counts the bytes of the TLS handshake read so far. It is -1 afterwards.
	handshakeBytes int
	// replay holds the first bytes from a plaintext client, which gRPC must read again.
	replay  []byte
	severed bool
}

// upload tracks the partially received message on one stream.
type upload struct {
	messageTracker
	startSeq   uint64 // Listener.messageSeq when the message started; 0 if there is none
	halfClosed bool   // the client has half-closed the stream, and the call continues
}

func newConn(c net.Conn, l *Listener, host string) *conn {
	g := &conn{Conn: c, listener: l, host: host, uploads: map[uint32]*upload{}, plaintext: !l.usesTLS && !l.opaque}
	g.in, g.out = frameParser{sink: (*inboundSink)(g), preface: clientPrefaceBytes}, frameParser{sink: (*outboundSink)(g)}
	return g
}

// Read implements net.Conn. Data that exceeds a limit closes the connection and never reaches gRPC.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	switch {
	case c.listener.opaque:
		return n, err
	case c.evicted.Load() && c.plaintext:
		return 0, c.sendGoAwayAndClose(c)
	case c.evicted.Load():
		return 0, io.EOF // this goes to the TLS layer; tlsConn.Read sends the GOAWAY
	case !c.plaintext:
		return c.inspectTLSRead(b[:n], err)
	}
	return c.inspectRead(b[:n], err)
}

// inspectRead parses the HTTP/2 bytes just read and enforces the limits. It returns the result for
// Read.
func (c *conn) inspectRead(b []byte, err error) (int, error) {
	if len(b) == 0 {
		return 0, err
	}
	c.mu.Lock()
	if !c.severed {
		c.in.feed(b)
	}
	resets, headersTooLarge := c.resets, c.headerBytes > headerBlockMax
	c.resets = 0
	c.mu.Unlock()
	if resets > 0 {
		c.listener.recordResets(c, resets)
	}
	if headersTooLarge {
		c.listener.counters.Offences.Add(1)
		c.listener.recordViolations(c, 1)
		c.sever()
	}
	c.listener.shedPartialMessages()
	if c.isSevered() {
		return 0, net.ErrClosed
	}
	return len(b), err
}

func (c *conn) isSevered() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.severed
}

// Write implements net.Conn. A failed write closes the connection, because gRPC waits for Read to
// fail as well.
func (c *conn) Write(b []byte) (n int, err error) {
	err = c.writeWithTimeout(func() error {
		n, err = c.Conn.Write(b)
		return err
	})
	if c.plaintext {
		c.inspectWrite(b[:n])
	}
	return n, err
}

// writeWithTimeout sets the write deadline and calls f, which does the write. It closes the
// connection if f fails.
func (c *conn) writeWithTimeout(f func() error) error {
	timeout := c.listener.limits.WriteTimeout
	if c.evicted.Load() {
		timeout = min(timeout, goAwayTimeout)
	}
	if err := c.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	err := f()
	if err != nil {
		c.sever()
	}
	return err
}

// WriteBuffers writes b to a connection. If the connection comes from an Opaque Listener, it uses
// vectored I/O to minimize system calls.
func WriteBuffers(to net.Conn, b net.Buffers) error {
	c, ok := to.(*conn)
	if !ok || !c.listener.opaque {
		_, err := b.WriteTo(to)
		return err
	}
	return c.writeWithTimeout(func() error {
		_, err := b.WriteTo(c.Conn)
		return err
	})
}

// inspectWrite parses the HTTP/2 bytes just written, to track the streams that the server ends.
func (c *conn) inspectWrite(b []byte) {
	c.mu.Lock()
	if !c.severed {
		c.out.feed(b)
	}
	violations := c.violations
	c.violations = 0
	c.mu.Unlock()
	if violations > 0 {
		c.listener.recordViolations(c, violations)
	}
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.closeOnce.Do(func() {
		c.releaseStreams()
		c.listener.removeConn(c)
	})
	return c.Conn.Close()
}

// RemoteAddr implements net.Conn. The address points back to c, so that connOf can find the
// connection from a call's context.
func (c *conn) RemoteAddr() net.Addr { return &connAddr{c.Conn.RemoteAddr(), c} }

// connAddr is a client's address together with its connection.
type connAddr struct {
	net.Addr
	conn *conn
}

// sever closes the underlying connection. gRPC notices the failure and calls Close.
func (c *conn) sever() {
	c.releaseStreams()
	_ = c.Conn.Close() // the connection is unusable regardless of the error
}

// releaseStreams stops tracking the connection's streams and removes them and their bytes from the
// listener's totals.
func (c *conn) releaseStreams() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.severed = true
	c.listener.streams.Add(-int64(len(c.uploads)))
	c.addHeldBytes(-c.heldBytes)
	clear(c.uploads)
}

// oldestUpload returns the sequence number of the connection's oldest incomplete message, or 0 if
// it has none.
func (c *conn) oldestUpload() (since uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, u := range c.uploads {
		if u.startSeq > 0 && (since == 0 || u.startSeq < since) {
			since = u.startSeq
		}
	}
	return since
}

func (c *conn) openStreams() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.uploads)
}

func (c *conn) addHeldBytes(n int64) {
	c.heldBytes += n
	c.listener.partialBytes.Add(n)
}

func (c *conn) dropStream(stream uint32) {
	if u := c.uploads[stream]; u != nil {
		c.addHeldBytes(-u.held)
		delete(c.uploads, stream)
		c.listener.streams.Add(-1)
	}
}

// inboundSink is the frameSink for frames from the client. Its methods are called with c.mu held.
type inboundSink conn

func (r *inboundSink) sendPartial(kind byte, stream uint32, payload int) {
	c := (*conn)(r)
	switch kind {
	case frameContinuation:
		c.headerBytes += payload
	case frameHeaders:
		c.headerBytes = payload
		if stream > c.maxStreamID && len(c.uploads) < streamsTrackedMax {
			c.maxStreamID = stream
			c.uploads[stream] = new(upload)
			c.listener.streams.Add(1)
		}
	case frameData:
		// Charge for the memory overhead of each frame. Otherwise a message sent in one-byte frames
		// would be charged about 1% of its real cost. An empty frame is free.
		if u := c.uploads[stream]; u != nil && !u.halfClosed && payload > 0 {
			if u.startSeq == 0 {
				u.startSeq = c.listener.messageSeq.Add(1)
			}
			u.held += frameCostBytes
			c.addHeldBytes(frameCostBytes)
		}
	}
}

func (r *inboundSink) data(stream uint32, piece []byte) {
	c := (*conn)(r)
	u := c.uploads[stream]
	if u == nil || u.halfClosed {
		return
	}
	if c.addHeldBytes(u.consume(piece)); u.held == 0 {
		u.startSeq = 0
	}
}

// end handles a reset or half-closed stream. After a half-close the call continues, but its partial
// message can never be completed and is released.
func (r *inboundSink) end(stream uint32, reset bool) {
	c := (*conn)(r)
	if reset {
		if c.uploads[stream] != nil { // count only calls that the server has not ended yet
			c.resets++
		}
		c.dropStream(stream)
		return
	}
	if u := c.uploads[stream]; u != nil {
		c.addHeldBytes(-u.held)
		*u = upload{halfClosed: true}
	}
}

func (r *inboundSink) goAway(uint32) {}

// outboundSink is the frameSink for frames from the server. Its methods are called with c.mu held.
// A stream that the server has ended is no longer tracked, because gRPC discards its further data.
type outboundSink conn

func (s *outboundSink) sendPartial(byte, uint32, int) {}
func (s *outboundSink) data(uint32, []byte)           {}
func (s *outboundSink) end(stream uint32, _ bool)     { (*conn)(s).dropStream(stream) }

// goAway counts a violation for ENHANCE_YOUR_CALM, which gRPC sends to a client that pings too
// often.
func (s *outboundSink) goAway(code uint32) {
	if code == codeEnhanceYourCalm {
		s.violations++
	}
}
