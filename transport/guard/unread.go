package guard

import (
	"context"
	"reflect"
	"sync"
	"time"

	"google.golang.org/grpc"
)

// gRPC has one flow control window for all streams of a server. A distant client needs a large
// window, but any stream could then fill it while its handler does not read. With
// Config.CountsUnreadData, such data counts toward Limits.PartialMessageBytesMax. Above half of that
// limit, a connection stops reading while one of its handlers lags. A busy server thus slows its
// clients down, and closes a connection only if a handler keeps lagging.
const (
	// UnreadBytesAlwaysAllowed is the unread data per stream that counts toward no limit.
	UnreadBytesAlwaysAllowed = 64 << 10
	// readPauseMax limits the wait for a handler, because a pause also holds up the pings and the other
	// streams of the connection. The Go client waits 3 s for the response to a ping.
	readPauseMax = 2 * time.Second
)

// unreadData tracks what a stream has received and its handler has not read.
type unreadData struct {
	bytes        int64  // includes the incomplete message
	countedBytes int64  // counted toward the limit in addition to the incomplete message
	countedSeq   uint64 // like partialMessageSeq, for countedBytes; renewed when the handler reads
	handlerBusy  bool   // the handler has read a message, and has not asked for the next one
	// readyBytes is the part of bytes that the handler can read without more input: complete messages
	// in complete frames. A handler that waits for a processor is not busy, but leaves such data.
	readyBytes int64
	// isLagging is set if bytes exceeds UnreadBytesAlwaysAllowed, and the handler needs no more input.
	isLagging bool
}

// readPause is the state of a connection for pausing its reads.
type readPause struct {
	laggingStreams int
	ended          chan struct{} // closed when laggingStreams drops to 0; nil if no read is paused
	hasExpired     bool          // a pause has lasted readPauseMax since laggingStreams was last 0
}

// recountUnread updates the totals after u has changed. c.mu must be held.
func (c *conn) recountUnread(u *inboundStream) {
	if !c.listener.countsUnreadData {
		return
	}

	d := &u.unread
	counted := max(0, d.bytes-u.partialMessageBytes-UnreadBytesAlwaysAllowed)
	c.addPartialMessageBytes(counted - d.countedBytes)
	d.countedBytes = counted
	if counted == 0 {
		d.countedSeq = 0
	} else if d.countedSeq == 0 {
		d.countedSeq = c.listener.lastMessageSeq.Add(1)
	}

	wasLagging := d.isLagging
	d.isLagging = (d.handlerBusy || d.readyBytes > 0) && d.bytes > UnreadBytesAlwaysAllowed
	switch {
	case d.isLagging == wasLagging:
	case d.isLagging:
		c.pause.laggingStreams++
	case c.pause.laggingStreams > 1:
		c.pause.laggingStreams--
	default:
		c.pause.reset()
	}
}

func (p *readPause) reset() {
	if p.ended != nil {
		close(p.ended)
	}
	*p = readPause{}
}

// awaitHandlers waits until no handler of the connection lags, if memory is short.
func (c *conn) awaitHandlers() {
	l := c.listener
	if !l.countsUnreadData || l.partialMessageBytes.Load() <= l.limits.PartialMessageBytesMax/2 {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pause.laggingStreams == 0 || c.pause.hasExpired {
		return
	}

	ended := make(chan struct{})
	c.pause.ended = ended
	c.mu.Unlock()
	select {
	case <-ended:
	case <-time.After(readPauseMax):
	}

	c.mu.Lock()
	if c.pause.ended == ended {
		c.pause.ended, c.pause.hasExpired = nil, true
	}
}

// newReceiveState returns the state for the call that ctx belongs to.
func newReceiveState(ctx context.Context) messageReceiveState {
	a := messageReceiveState{conn: connOf(ctx)}
	if a.conn != nil && a.conn.listener.countsUnreadData {
		a.streamID = streamIDOf(ctx)
	}
	return a
}

// recordRead records that the handler has read a message that took wireBytes. With 0, it records that
// the handler is waiting for a message.
func (a *messageReceiveState) recordRead(wireBytes int) {
	if a.streamID == 0 {
		return
	}

	c := a.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	u := c.inboundStreams[a.streamID]
	if u == nil {
		return
	}

	u.unread.handlerBusy = wireBytes > 0
	if wireBytes > 0 {
		u.unread.bytes -= int64(wireBytes)
		u.unread.readyBytes -= int64(wireBytes)
		u.unread.countedSeq = 0
	}
	c.recountUnread(u)
}

// streamIDOf returns the HTTP/2 stream ID of a call, which gRPC does not export. If a release of gRPC
// renames the field, the result is 0, and TestUnreadDataIsReleasedWhenRead fails.
func streamIDOf(ctx context.Context) uint32 {
	stream := reflect.Indirect(reflect.ValueOf(grpc.ServerTransportStreamFromContext(ctx)))
	if stream.Kind() != reflect.Struct {
		return 0
	}

	index, ok := streamIDFieldByType.Load(stream.Type())
	if !ok {
		field, found := stream.Type().FieldByName("id")
		if !found || field.Type.Kind() != reflect.Uint32 {
			return 0
		}
		index = field.Index
		streamIDFieldByType.Store(stream.Type(), index)
	}
	return uint32(stream.FieldByIndex(index.([]int)).Uint())
}

// streamIDFieldByType caches the field's index, because the search for an embedded field is slow.
var streamIDFieldByType sync.Map
