package flow

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/router/reason"
)

// These limit the responses that clients have not read yet: record batches and append results. The
// pooled memory that holds the batches may be twice their size.
const (
	OutflowBytesMax  = 64 << 20
	OutflowHostShare = 2 // the clients of one host may use 1/OutflowHostShare of the buffer
	// Limit on calls blocked in Await, each of which may hold data in its gRPC receive window.
	OutflowWaitingMax = 256
	stallMax          = 2 * time.Second // how long a client may stall while calls wait for space
	// Stall limit for a client that is another node, which disconnects its own stalled clients
	// sooner.
	forwardedStallMax = 15 * time.Second
)

// Outflow is a node's response buffer: it limits the bytes that all calls hold for clients that
// have not read them yet.
//
// When the buffer is full, calls queue for space, and stalled clients are disconnected, starting
// with the one that has been stalled longest. Closing the connection is the only way to free data
// that gRPC has queued for a stream. While there is space, a client may read as slowly as it likes.
//
// Invariant: bytes equals the sum of byHost and the sum of all shares, so it is 0 when no call is
// in progress.
type Outflow struct {
	bytesMax, hostBytesMax int64

	mu         sync.Mutex
	bytes      int64
	byHost     map[string]int64
	sending    map[*Share]struct{}
	waiting    int                   // number of calls blocked in Await
	queues     map[string]*hostQueue // waiting calls, by client host
	hostOrder  []string              // the keys of queues, in round-robin order
	evictTimer *time.Timer           // runs evictStalled while calls are waiting
}

// Share is the part of an [Outflow] that one call holds.
type Share struct {
	buffer       *Outflow
	ctx          context.Context // the call's context, which identifies its connection
	host         string
	stallLimit   time.Duration // how long the client may stall while other calls wait for space
	bytes        int64
	sendingSince time.Time // start of the send in progress, or zero
	closed       bool
	// evicted is set once the client's connection is being closed, which unblocks the send.
	evicted bool
}

// NewOutflow returns a buffer of bytesMax bytes. Zero selects OutflowBytesMax.
func NewOutflow(bytesMax int) *Outflow {
	limit := int64(cmp.Or(bytesMax, OutflowBytesMax))
	o := &Outflow{bytesMax: limit, hostBytesMax: limit / OutflowHostShare, byHost: map[string]int64{}, sending: map[*Share]struct{}{}, queues: map[string]*hostQueue{}}
	o.evictTimer = time.AfterFunc(0, o.evictStalled)
	o.evictTimer.Stop()
	return o
}

// Usage is a snapshot of an [Outflow].
type Usage struct {
	Bytes   int64 // held by all shares
	Hosts   int   // number of client hosts that hold bytes
	Sending int   // shares that are blocked in [Share.During]
	Waiting int   // calls that are blocked in [Share.Await]
}

// Usage returns the current use of the buffer.
func (o *Outflow) Usage() Usage {
	o.mu.Lock()
	defer o.mu.Unlock()
	return Usage{Bytes: o.bytes, Hosts: len(o.byHost), Sending: len(o.sending), Waiting: o.waiting}
}

// HostBytesMax returns the limit for the clients of one host.
func (o *Outflow) HostBytesMax() int64 { return o.hostBytesMax }

// Open returns an empty share for a call. forwarded is true if the client is another node.
func (o *Outflow) Open(ctx context.Context, host string, forwarded bool) *Share {
	s := &Share{buffer: o, ctx: ctx, host: host, stallLimit: stallMax}
	if forwarded {
		s.stallLimit = forwardedStallMax
	}
	return s
}

// fits reports whether n more bytes are within the total and per-host limits. The caller must hold
// s.buffer.mu.
func (s *Share) fits(n int64) bool {
	return s.buffer.bytes+n <= s.buffer.bytesMax && s.buffer.byHost[s.host]+n <= s.buffer.hostBytesMax
}

// TryTake reserves n bytes if they fit, and reports whether it did.
func (s *Share) TryTake(n int64) bool {
	s.buffer.mu.Lock()
	defer s.buffer.mu.Unlock()
	if !s.fits(n) {
		return false
	}
	s.add(n)
	return true
}

// MustTake reserves n bytes for a message that has already been received, or returns OVERLOADED. It
// does not wait, because the message would occupy memory meanwhile. Calling Await before receiving
// the message makes the error rare.
func (s *Share) MustTake(n int64) error {
	if s.TryTake(n) {
		return nil
	}
	return reason.Errorf(reason.Overloaded, "this node's response buffer is full because clients are reading responses too slowly; retry later")
}

// Take reserves n bytes, and waits for space if necessary. To avoid deadlock, a waiting call must
// not hold bytes that only its own client can release.
func (s *Share) Take(ctx context.Context, n int64) error {
	if s.TryTake(n) {
		return nil
	}
	return s.wait(ctx, n, true)
}

// Await waits until n bytes would fit, without reserving them. At most OutflowWaitingMax calls may
// wait, because data sent to a waiting call also occupies memory.
func (s *Share) Await(ctx context.Context, n int64) error {
	if s.Room(n) {
		return nil
	}
	defer s.buffer.addWaiting(-1)
	if s.buffer.addWaiting(1) > OutflowWaitingMax {
		return reason.Errorf(reason.Overloaded, "this node's response buffer is full and %d calls are already waiting for space; retry later", OutflowWaitingMax)
	}
	return s.wait(ctx, n, false)
}

// addWaiting adds n to the number of calls blocked in Await and returns the new count.
func (o *Outflow) addWaiting(n int) (waiting int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting += n
	return o.waiting
}

// Room reports whether n more bytes currently fit.
func (s *Share) Room(n int64) bool {
	s.buffer.mu.Lock()
	defer s.buffer.mu.Unlock()
	return s.fits(n)
}

// Give releases n bytes.
func (s *Share) Give(n int64) {
	s.buffer.mu.Lock()
	defer s.buffer.mu.Unlock()
	s.add(-n)
}

// Close releases all bytes of the share. Later reservations and releases have no effect.
func (s *Share) Close() {
	s.buffer.mu.Lock()
	defer s.buffer.mu.Unlock()
	s.add(-s.bytes)
	s.closed = true
}

// During calls send and tracks how long it blocks, to detect a stalled client. send is expected to
// block until the client has read enough earlier data or has disconnected.
func (s *Share) During(send func() error) error {
	s.setSendingSince(time.Now())
	defer s.setSendingSince(time.Time{})
	return send()
}

func (s *Share) setSendingSince(since time.Time) {
	s.buffer.mu.Lock()
	defer s.buffer.mu.Unlock()
	if s.sendingSince = since; since.IsZero() {
		delete(s.buffer.sending, s)
		return
	}
	s.buffer.sending[s] = struct{}{}
}

// add changes the share's size by n bytes, and serves waiters if that frees space. The caller must
// hold s.buffer.mu.
func (s *Share) add(n int64) {
	if s.closed || n == 0 {
		return
	}
	s.bytes += n
	s.buffer.bytes += n
	if s.buffer.byHost[s.host] += n; s.buffer.byHost[s.host] == 0 {
		delete(s.buffer.byHost, s.host)
	}
	if s.bytes < 0 || s.buffer.bytes < 0 {
		panic("internal error: more bytes were released from the response buffer than were reserved")
	}
	if n < 0 && len(s.buffer.hostOrder) > 0 {
		s.buffer.serve(false)
	}
}
