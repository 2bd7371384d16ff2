package guard

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/transport/tlsbatch"
)

const (
	// writeProgressBytesMin is how much a client must receive for a write to count as making
	// progress. A client could otherwise hold a large response in memory by reading a byte at a
	// time.
	writeProgressBytesMin = 64 << 10
	// writeRetryInterval is how often a blocked write is retried to detect progress. The kernel
	// wakes a blocked writer only when a third of the send buffer is free, which can be megabytes.
	writeRetryInterval = 250 * time.Millisecond
)

// conn wraps a client connection and tracks its HTTP/2 streams.
type conn struct {
	net.Conn
	listener         *Listener
	host             string
	closeOnce        sync.Once
	slotKind         connSlotKind // guarded by listener.mu
	usesOverflowSlot atomic.Bool  // true if the connection was accepted above the regular limits
	evicted          atomic.Bool  // true if the connection must close to make space for a newer one
	// lastWriteProgressAt is when a write last made progress. It is set only if Config.NonHTTP2 is
	// set.
	lastWriteProgressAt atomic.Pointer[time.Time]
	bytesSinceProgress  atomic.Int64

	// mu guards the fields below, because gRPC reads and writes in separate goroutines.
	mu                            sync.Mutex
	inboundParser, outboundParser frameParser
	inboundStreams                map[uint32]*inboundStream // open streams by ID
	highestStreamID               uint32
	pause                         readPause
	// Bytes of incomplete messages and counted unread data on all streams.
	partialMessageBytes int64
	headerBlockBytes    int // bytes of the header block being read
	// These count the canceled calls and protocol violations that the frame parsers have found but
	// that are not yet counted against the host's rate limits. That happens after mu is released.
	pendingStreamResetCount, pendingViolationCount int
	// plaintext is true if the client uses HTTP/2 without TLS.
	plaintext bool
	// tlsHandshakeBytesRead counts the bytes of the TLS handshake read so far. It is -1 once the
	// handshake is over.
	tlsHandshakeBytesRead int
	// replayBytes holds the bytes that the TLS handshake consumed before the client turned out to
	// use plaintext. gRPC must still read them.
	replayBytes []byte
	forceClosed bool
}

// inboundStream tracks the partially received message on one stream.
type inboundStream struct {
	grpcMessageTracker
	// partialMessageSeq is the sequence number of the stream's incomplete message, or 0 if there is
	// none. Older messages have lower numbers.
	partialMessageSeq uint64
	halfClosed        bool // the client has half-closed the stream, and the call continues
	unread            unreadData
}

func newConn(c net.Conn, l *Listener, host string) *conn {
	g := &conn{
		Conn:           c,
		listener:       l,
		host:           host,
		inboundStreams: map[uint32]*inboundStream{},
		plaintext:      !l.usesTLS && !l.nonHTTP2,
	}

	g.inboundParser, g.outboundParser =
		frameParser{sink: (*inboundFrameSink)(g), prefaceBytesLeft: clientPrefaceBytes},
		frameParser{sink: (*outboundFrameSink)(g)}
	return g
}

// Read implements net.Conn. Data that exceeds a limit closes the connection and never reaches gRPC.
func (c *conn) Read(b []byte) (int, error) {
	c.awaitHandlers()
	n, err := c.Conn.Read(b)
	switch {
	case c.listener.nonHTTP2:
		return n, err
	case c.evicted.Load() && c.plaintext:
		return 0, c.sendGoAwayAndClose(c)
	case c.evicted.Load():
		// An evicted connection must be sent a GOAWAY frame, but this layer is below TLS and cannot
		// encrypt one. Return io.EOF, which makes tlsConn.Read send the frame.
		return 0, io.EOF
	case !c.plaintext:
		return c.enforceLimitsOnTLSRead(b[:n], err)
	}
	return c.enforceLimitsOnRead(b[:n], err)
}

// enforceLimitsOnRead parses the HTTP/2 bytes just read and enforces the limits. It returns the
// result for Read.
func (c *conn) enforceLimitsOnRead(b []byte, err error) (int, error) {
	if len(b) == 0 {
		return 0, err
	}

	c.mu.Lock()
	if !c.forceClosed {
		c.inboundParser.feed(b)
	}

	resets := c.pendingStreamResetCount
	headersTooLarge := c.headerBlockBytes > headerBlockBytesMax
	c.pendingStreamResetCount = 0
	c.mu.Unlock()

	if resets > 0 {
		c.listener.recordStreamResets(c, resets)
	}

	if headersTooLarge {
		c.listener.counters.Offences.Add(1)
		c.listener.recordProtocolViolations(c, 1)
		c.forceClose()
	}

	c.listener.enforcePartialMessageLimit()
	if c.isForceClosed() {
		return 0, net.ErrClosed
	}
	return len(b), err
}

func (c *conn) isForceClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.forceClosed
}

// Write implements net.Conn. A failed write closes the connection, because gRPC would otherwise
// keep the connection open until a read fails too.
func (c *conn) Write(b []byte) (n int, err error) {
	if c.listener.nonHTTP2 {
		return c.writeTrackingProgress(net.Buffers{b})
	}

	err = c.writeWithTimeout(func() error {
		n, err = c.Conn.Write(b)
		return err
	})
	if c.plaintext {
		c.parseOutboundFrames(b[:n])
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
		c.forceClose()
	}
	return err
}

// WriteBuffers writes b to a connection. If the connection comes from a NonHTTP2 Listener, it uses
// vectored I/O to minimize system calls. For TLS, see tlsbatch.WriteBuffers.
func WriteBuffers(to net.Conn, b net.Buffers) error {
	if encrypted, ok := to.(*tls.Conn); ok {
		return tlsbatch.WriteBuffers(encrypted, b)
	}

	c, ok := to.(*conn)
	if !ok || !c.listener.nonHTTP2 {
		_, err := b.WriteTo(to)
		return err
	}
	_, err := c.writeTrackingProgress(b)
	return err
}

// writeTrackingProgress writes b and updates lastWriteProgressAt meanwhile. It closes the
// connection if the write fails or makes no progress for WriteTimeout.
func (c *conn) writeTrackingProgress(b net.Buffers) (written int, err error) {
	timeout := c.listener.limits.WriteTimeout
	stalledSince := time.Now()
	for {
		var n int64
		if err = c.SetWriteDeadline(time.Now().Add(min(timeout, writeRetryInterval))); err == nil {
			n, err = b.WriteTo(c.Conn) // removes the written bytes from b
		}

		written += int(n)
		if c.bytesSinceProgress.Add(n) >= writeProgressBytesMin {
			stalledSince = time.Now()
			c.bytesSinceProgress.Store(0)
			c.lastWriteProgressAt.Store(new(stalledSince))
		}

		if err == nil {
			return written, nil
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(stalledSince) >= timeout {
			c.forceClose()
			return written, err
		}
	}
}

// LastWriteProgress returns the time at which a write last made progress on the client connection
// that ctx belongs to. For an HTTP/2 connection it returns the zero time, because many calls share
// such a connection and the result would not be about any one call.
func LastWriteProgress(ctx context.Context) time.Time {
	if c := connOf(ctx); c != nil {
		if at := c.lastWriteProgressAt.Load(); at != nil {
			return *at
		}
	}
	return time.Time{}
}

// parseOutboundFrames parses the HTTP/2 bytes just written, to track the streams that the server
// ends.
func (c *conn) parseOutboundFrames(b []byte) {
	c.mu.Lock()
	if !c.forceClosed {
		c.outboundParser.feed(b)
	}

	violations := c.pendingViolationCount
	c.pendingViolationCount = 0
	c.mu.Unlock()

	if violations > 0 {
		c.listener.recordProtocolViolations(c, violations)
	}
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.closeOnce.Do(func() {
		c.untrackAllStreams()
		c.listener.removeConn(c)
	})
	return c.Conn.Close()
}

// RemoteAddr implements net.Conn. The address points back to c, so that connOf can find the
// connection from a call's context.
func (c *conn) RemoteAddr() net.Addr { return &addrWithConn{c.Conn.RemoteAddr(), c} }

// addrWithConn is a client's address together with its connection.
type addrWithConn struct {
	net.Addr
	conn *conn
}

// forceClose closes the underlying connection. gRPC notices the failure and calls Close.
func (c *conn) forceClose() {
	c.untrackAllStreams()
	_ = c.Conn.Close() // the connection is being discarded, so a Close error does not matter
}

// untrackAllStreams stops tracking the connection's streams and removes them and their bytes from
// the listener's totals.
func (c *conn) untrackAllStreams() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forceClosed = true
	c.listener.openStreamCount.Add(-int64(len(c.inboundStreams)))
	c.addPartialMessageBytes(-c.partialMessageBytes)
	clear(c.inboundStreams)
	c.pause.reset()
}

// oldestPartialMessageSeq returns the sequence number of the connection's oldest incomplete
// message or counted unread data, or 0 if it has none.
func (c *conn) oldestPartialMessageSeq() (seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, u := range c.inboundStreams {
		for _, since := range [...]uint64{u.partialMessageSeq, u.unread.countedSeq} {
			if since > 0 && (seq == 0 || since < seq) {
				seq = since
			}
		}
	}
	return seq
}

func (c *conn) openStreamCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.inboundStreams)
}

func (c *conn) addPartialMessageBytes(n int64) {
	c.partialMessageBytes += n
	c.listener.partialMessageBytes.Add(n)
}

func (c *conn) untrackStream(stream uint32) {
	if u := c.inboundStreams[stream]; u != nil {
		c.addPartialMessageBytes(-u.partialMessageBytes)
		u.unread.bytes = 0
		c.recountUnread(u)
		delete(c.inboundStreams, stream)
		c.listener.openStreamCount.Add(-1)
	}
}

// inboundFrameSink is the frameSink for frames from the client. Its methods are called with c.mu
// held.
type inboundFrameSink conn

func (r *inboundFrameSink) onFrameHeader(kind byte, stream uint32, payload int) {
	c := (*conn)(r)
	switch kind {
	case frameContinuation:
		c.headerBlockBytes += payload
	case frameHeaders:
		c.headerBlockBytes = payload
		if stream > c.highestStreamID && len(c.inboundStreams) < trackedStreamsPerConnMax {
			c.highestStreamID = stream
			c.inboundStreams[stream] = new(inboundStream)
			c.listener.openStreamCount.Add(1)
		}
	case frameData:
		// Count a fixed memory overhead for each nonempty frame. Otherwise a message sent in
		// one-byte frames would count for only about 1% of the memory that it uses.
		if u := c.inboundStreams[stream]; u != nil && !u.halfClosed && payload > 0 {
			u.unread.readyBytes = u.unread.bytes - u.partialMessageBytes
			if u.partialMessageSeq == 0 {
				u.partialMessageSeq = c.listener.lastMessageSeq.Add(1)
			}
			u.partialMessageBytes += frameMemoryOverheadBytes
			c.addPartialMessageBytes(frameMemoryOverheadBytes)
		}
	}
}

func (r *inboundFrameSink) onData(stream uint32, piece []byte) {
	c := (*conn)(r)
	u := c.inboundStreams[stream]
	if u == nil || u.halfClosed {
		return
	}

	c.addPartialMessageBytes(u.consume(piece))
	if u.partialMessageBytes == 0 {
		u.partialMessageSeq = 0
	}

	u.unread.bytes += int64(len(piece))
	c.recountUnread(u)
}

// onStreamEnd handles a stream that the client has reset or half-closed. A reset ends the call, but
// a half-close does not. In both cases the client can no longer complete a partially received
// message, so it stops counting as one. After a half-close, its bytes remain unread data.
func (r *inboundFrameSink) onStreamEnd(stream uint32, reset bool) {
	c := (*conn)(r)
	if reset {
		if c.inboundStreams[stream] != nil {
			// A reset counts as a canceled call only if the server has not already ended the call.
			c.pendingStreamResetCount++
		}
		c.untrackStream(stream)
		return
	}

	if u := c.inboundStreams[stream]; u != nil {
		c.addPartialMessageBytes(-u.partialMessageBytes)
		*u = inboundStream{halfClosed: true, unread: u.unread}
		c.recountUnread(u)
	}
}

func (r *inboundFrameSink) onGoAway(uint32) {}

// outboundFrameSink processes the HTTP/2 frames that the server writes. When the server ends a
// stream, the sink stops counting that stream's memory, because gRPC discards any further data that
// the client sends on it. Its methods are called with c.mu held.
type outboundFrameSink conn

func (s *outboundFrameSink) onFrameHeader(byte, uint32, int)   {}
func (s *outboundFrameSink) onData(uint32, []byte)             {}
func (s *outboundFrameSink) onStreamEnd(stream uint32, _ bool) { (*conn)(s).untrackStream(stream) }

// onGoAway counts a protocol violation if the server's GOAWAY frame has the code ENHANCE_YOUR_CALM,
// which gRPC sends to a client that pings too often.
func (s *outboundFrameSink) onGoAway(code uint32) {
	if code == codeEnhanceYourCalm {
		s.pendingViolationCount++
	}
}
