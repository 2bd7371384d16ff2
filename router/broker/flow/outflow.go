package flow

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/router/reason"
)

// These constants limit the response buffer, which holds the record batches and append results that
// clients have not read yet. The batches are kept in pooled buffers, so they may use up to three times
// as much memory as is counted.
const (
	ResponseBufferBytesMax = 64 << 20
	HostBufferLimitDivisor = 2 // the clients of one host may use half of the buffer
	// BufferWaitersMax limits the number of calls that wait for buffer space in AwaitSpace. Each
	// waiting call may use memory for unread data in its gRPC receive window.
	BufferWaitersMax = 256
	// clientStallTimeout is how long a client may stop reading its responses while other calls wait
	// for buffer space. After that time, the client may be disconnected.
	clientStallTimeout = 2 * time.Second
	// forwardingNodeStallTimeout is how long a peer node may stop reading the responses that it
	// relays to its own client, while other calls wait for buffer space. It is longer than
	// clientStallTimeout, so that the peer can disconnect its stalled client first.
	forwardingNodeStallTimeout = 15 * time.Second
)

// BufferLimiter limits the total memory held by responses that clients have not read yet. A "call"
// here is a client's request or stream.
//
// While there is space, a client may read arbitrarily slowly. When the buffer is full, calls wait
// for space, and the limiter disconnects clients that have stopped reading, longest-stalled first.
// It must disconnect them, because nothing else frees the data that gRPC has queued for a stream.
//
// Invariant: usedBytes equals the sum of bytesByHost, and also the sum of the bytes that each call
// has reserved. It is therefore 0 when no call is in progress.
type BufferLimiter struct {
	bytesMax, hostBytesMax int64

	mu                  sync.Mutex
	usedBytes           int64
	bytesByHost         map[string]int64
	sendingReservations map[*BufferReservation]struct{}
	callsAwaitingSpace  int                       // number of calls blocked in AwaitSpace
	waitersByHost       map[string]*hostWaitQueue // waiting calls, by client host
	waitingHosts        []string                  // the hosts that have waiting calls, in round-robin order
	evictTimer          *time.Timer               // runs evictStalledClients while calls are waiting
}

// BufferReservation tracks the buffer space that one call has reserved from a [BufferLimiter].
type BufferReservation struct {
	limiter    *BufferLimiter
	ctx        context.Context // the RPC's or request's context; identifies the client connection
	clientHost string
	// stallTimeout is how long the client may stop reading while other calls wait for buffer space.
	// After that time, the client may be disconnected.
	stallTimeout  time.Duration
	reservedBytes int64
	// lastSendProgressAt is when the current send started or last made progress. It is zero if no
	// response is being sent.
	lastSendProgressAt time.Time
	closed             bool
	// evicted is true once the limiter has decided to disconnect this client because it has stopped
	// reading. The disconnect unblocks the call's send.
	evicted bool
}

// NewBufferLimiter returns a BufferLimiter that allows bytesMax bytes in total. If bytesMax is 0,
// the limit is ResponseBufferBytesMax.
func NewBufferLimiter(bytesMax int) *BufferLimiter {
	limit := int64(cmp.Or(bytesMax, ResponseBufferBytesMax))
	o := &BufferLimiter{
		bytesMax:            limit,
		hostBytesMax:        limit / HostBufferLimitDivisor,
		bytesByHost:         map[string]int64{},
		sendingReservations: map[*BufferReservation]struct{}{},
		waitersByHost:       map[string]*hostWaitQueue{},
	}

	o.evictTimer = time.AfterFunc(0, o.evictStalledClients)
	o.evictTimer.Stop()
	return o
}

// BufferUsage is a snapshot of a [BufferLimiter].
type BufferUsage struct {
	ReservedBytes    int64 // bytes reserved by all calls (client requests and streams)
	ClientHostCount  int   // number of client hosts that have reserved bytes
	BlockedSendCount int   // calls that are blocked sending a response
	WaitingCallCount int   // calls that are blocked in [BufferReservation.AwaitSpace]
}

// Usage returns the current use of the buffer.
func (o *BufferLimiter) Usage() BufferUsage {
	o.mu.Lock()
	defer o.mu.Unlock()
	return BufferUsage{
		ReservedBytes:    o.usedBytes,
		ClientHostCount:  len(o.bytesByHost),
		BlockedSendCount: len(o.sendingReservations),
		WaitingCallCount: o.callsAwaitingSpace,
	}
}

// HasWaiters reports whether a call is waiting for buffer space.
func (o *BufferLimiter) HasWaiters() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.waitingHosts) > 0
}

// HostBytesMax returns how many bytes the clients of one host may reserve in total.
func (o *BufferLimiter) HostBytesMax() int64 { return o.hostBytesMax }

// NewReservation returns a BufferReservation through which one call reserves buffer space. It
// starts with no bytes reserved. forwarded is true if the call comes from another node.
func (o *BufferLimiter) NewReservation(ctx context.Context, host string, forwarded bool) *BufferReservation {
	s := &BufferReservation{limiter: o, ctx: ctx, clientHost: host, stallTimeout: clientStallTimeout}
	if forwarded {
		s.stallTimeout = forwardingNodeStallTimeout
	}
	return s
}

// fitsWithinLimits reports whether n more bytes are within the total and per-host limits. The
// caller must hold s.limiter.mu.
func (s *BufferReservation) fitsWithinLimits(n int64) bool {
	return s.limiter.usedBytes+n <= s.limiter.bytesMax &&
		s.limiter.bytesByHost[s.clientHost]+n <= s.limiter.hostBytesMax
}

// TryTake reserves n bytes if they fit, and reports whether it did.
func (s *BufferReservation) TryTake(n int64) bool {
	s.limiter.mu.Lock()
	defer s.limiter.mu.Unlock()
	if !s.fitsWithinLimits(n) {
		return false
	}
	s.adjustReservedBytes(n)
	return true
}

// TakeOrReject reserves n bytes for a message that has already been received, or returns OVERLOADED
// if they do not fit. It does not wait for space, because the message would stay in memory during
// the wait without counting against the limit. To make the error rare, call AwaitSpace before
// receiving the message.
func (s *BufferReservation) TakeOrReject(n int64) error {
	if s.TryTake(n) {
		return nil
	}
	return reason.Errorf(reason.Overloaded,
		"this node's response buffer is full because clients are reading responses too slowly; retry later")
}

// Take reserves n bytes, and waits for space if necessary. The caller must first send any earlier
// responses that still occupy buffer space. Otherwise Take could wait forever for the caller's own
// space.
func (s *BufferReservation) Take(ctx context.Context, n int64) error {
	if s.TryTake(n) {
		return nil
	}
	return s.enqueueAndWait(ctx, n, true)
}

// AwaitSpace waits until n bytes would fit, without reserving them. At most BufferWaitersMax calls
// may wait, because data sent to a waiting call also occupies memory.
func (s *BufferReservation) AwaitSpace(ctx context.Context, n int64) error {
	if s.HasSpace(n) {
		return nil
	}
	defer s.limiter.adjustCallsAwaitingSpace(-1)

	if s.limiter.adjustCallsAwaitingSpace(1) > BufferWaitersMax {
		return reason.Errorf(reason.Overloaded,
			"this node's response buffer is full and %d calls are already waiting for space; retry later",
			BufferWaitersMax)
	}
	return s.enqueueAndWait(ctx, n, false)
}

// adjustCallsAwaitingSpace adds n to the number of calls blocked in AwaitSpace and returns the new
// count.
func (o *BufferLimiter) adjustCallsAwaitingSpace(n int) (waiting int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.callsAwaitingSpace += n
	return o.callsAwaitingSpace
}

// HasSpace reports whether n more bytes currently fit.
func (s *BufferReservation) HasSpace(n int64) bool {
	s.limiter.mu.Lock()
	defer s.limiter.mu.Unlock()
	return s.fitsWithinLimits(n)
}

// Give releases n reserved bytes of buffer space.
func (s *BufferReservation) Give(n int64) {
	s.limiter.mu.Lock()
	defer s.limiter.mu.Unlock()
	s.adjustReservedBytes(-n)
}

// Close releases all buffer space that s has reserved. After Close, reserving or releasing space
// through s has no effect.
func (s *BufferReservation) Close() {
	s.limiter.mu.Lock()
	defer s.limiter.mu.Unlock()
	s.adjustReservedBytes(-s.reservedBytes)
	s.closed = true
}

// TrackSend calls send and measures how long it blocks, to detect a client that has stopped
// reading. send must block until the client has read enough earlier data or has disconnected.
func (s *BufferReservation) TrackSend(send func() error) error {
	s.setLastSendProgress(time.Now())
	defer s.setLastSendProgress(time.Time{})
	return send()
}

func (s *BufferReservation) setLastSendProgress(since time.Time) {
	s.limiter.mu.Lock()
	defer s.limiter.mu.Unlock()
	s.lastSendProgressAt = since
	if since.IsZero() {
		delete(s.limiter.sendingReservations, s)
		return
	}
	s.limiter.sendingReservations[s] = struct{}{}
}

// adjustReservedBytes changes the bytes that s has reserved by n. If n is negative, it grants the
// freed space to waiting calls. The caller must hold s.limiter.mu.
func (s *BufferReservation) adjustReservedBytes(n int64) {
	if s.closed || n == 0 {
		return
	}

	s.reservedBytes += n
	s.limiter.usedBytes += n
	s.limiter.bytesByHost[s.clientHost] += n
	if s.limiter.bytesByHost[s.clientHost] == 0 {
		delete(s.limiter.bytesByHost, s.clientHost)
	}
	if s.reservedBytes < 0 || s.limiter.usedBytes < 0 {
		panic("internal error: more bytes were released from the response buffer than were reserved")
	}
	if n < 0 && len(s.limiter.waitingHosts) > 0 {
		s.limiter.grantSpaceToWaiters(false)
	}
}
