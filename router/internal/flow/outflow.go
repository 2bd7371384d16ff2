package flow

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/router/reason"
)

// Limits of what has been made for clients and not been taken by them: record batches on their way out (the memory that is lent
// for them may be twice as large), and results of appends.
const (
	OutflowBytesMax   = 64 << 20
	OutflowHostShare  = 2   // of it, for the clients of one host
	OutflowWaitingMax = 256 // calls that wait for room before they take a message: each may have some in its window
	stallMax          = 2 * time.Second
	forwardedStallMax = 15 * time.Second // of a client that is a node: it ends its own stalled clients sooner
)

// Outflow is what all calls of a node hold for clients that have not taken it.
//
// When it is full, calls wait in line for room. Clients that have taken nothing for a while then make room, the longest
// first: their connections are closed, because what gRPC has queued for a stream can't be taken back otherwise.
// While there is room, a client may take as long as it likes.
//
// Invariant: bytes is the sum of byHost, which is the sum of the shares; 0 when no call is under way.
type Outflow struct {
	bytesMax, hostBytesMax int64

	mu      sync.Mutex
	bytes   int64
	byHost  map[string]int64
	sending map[*Share]struct{}
	waiting int              // in await
	lines   map[string]*line // who waits, by host
	turns   []string         // the hosts in lines, in the order of their turns
	look    *time.Timer      // runs shed while somebody waits
}

// Share is what one call holds.
type Share struct {
	of     *Outflow
	ctx    context.Context // the call's, which leads to its connection
	host   string
	stall  time.Duration // how long its client may take nothing while others wait for room
	bytes  int64
	since  time.Time // of the Send that is under way
	closed bool
	// severed: its client's connection is being closed, which ends the Send.
	severed bool
}

// NewOutflow returns one of so many bytes; 0 = outflowBytesMax.
func NewOutflow(bytesMax int) *Outflow {
	most := int64(cmp.Or(bytesMax, OutflowBytesMax))
	o := &Outflow{bytesMax: most, hostBytesMax: most / OutflowHostShare, byHost: map[string]int64{}, sending: map[*Share]struct{}{}, lines: map[string]*line{}}
	o.look = time.AfterFunc(0, o.shed)
	o.look.Stop()
	return o
}

// Usage is a snapshot of an [Outflow].
type Usage struct {
	Bytes   int64 // held by all shares
	Hosts   int   // that hold bytes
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

// Open begins a call's share. forwarded reports whether the client is another node.
func (o *Outflow) Open(ctx context.Context, host string, forwarded bool) *Share {
	s := &Share{of: o, ctx: ctx, host: host, stall: stallMax}
	if forwarded {
		s.stall = forwardedStallMax
	}
	return s
}

// fits says whether there is room for n bytes more. of.mu is held.
func (s *Share) fits(n int64) bool {
	return s.of.bytes+n <= s.of.bytesMax && s.of.byHost[s.host]+n <= s.of.hostBytesMax
}

// TryTake adds n bytes to the share, if there is room.
func (s *Share) TryTake(n int64) bool {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	if !s.fits(n) {
		return false
	}
	s.add(n)
	return true
}

// MustTake adds n bytes for a message that is here already, or ends the call: a message that waited for room would
// be held meanwhile. await, before the message was taken, is what makes this rare.
func (s *Share) MustTake(n int64) error {
	if s.TryTake(n) {
		return nil
	}
	return reason.Errorf(reason.Overloaded, "this node's response buffer is full because clients are reading responses too slowly; retry later")
}

// Take waits for room. A call that waits must hold nothing that only its own client can release, or all might wait for each
// other.
func (s *Share) Take(ctx context.Context, n int64) error {
	if s.TryTake(n) {
		return nil
	}
	return s.wait(ctx, n, true)
}

// Await waits until there would be room for n bytes. Not everybody may: what has been sent to a call that waits is
// held too.
func (s *Share) Await(ctx context.Context, n int64) error {
	if s.Room(n) {
		return nil
	}
	defer s.of.count(-1)
	if s.of.count(1) > OutflowWaitingMax {
		return reason.Errorf(reason.Overloaded, "this node's response buffer is full and %d calls are already waiting for space; retry later", OutflowWaitingMax)
	}
	return s.wait(ctx, n, false)
}

// count counts calls that wait in await.
func (o *Outflow) count(n int) (waiting int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting += n
	return o.waiting
}

// Room says whether there is room for n bytes more, at this moment.
func (s *Share) Room(n int64) bool {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	return s.fits(n)
}

// Give takes n bytes off the share.
func (s *Share) Give(n int64) {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	s.add(-n)
}

// Close gives back the whole share; what comes later counts for nothing.
func (s *Share) Close() {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	s.add(-s.bytes)
	s.closed = true
}

// During runs a Send, which ends when the client has taken enough of what came before, or has gone.
func (s *Share) During(send func() error) error {
	s.mark(time.Now())
	defer s.mark(time.Time{})
	return send()
}

func (s *Share) mark(since time.Time) {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	if s.since = since; since.IsZero() {
		delete(s.of.sending, s)
		return
	}
	s.of.sending[s] = struct{}{}
}

// add changes the share. of.mu is held.
func (s *Share) add(n int64) {
	if s.closed || n == 0 {
		return
	}
	s.bytes += n
	s.of.bytes += n
	if s.of.byHost[s.host] += n; s.of.byHost[s.host] == 0 {
		delete(s.of.byHost, s.host)
	}
	if s.bytes < 0 || s.of.bytes < 0 {
		panic("internal error: more bytes were released from the response buffer than were reserved")
	}
	if n < 0 && len(s.of.turns) > 0 {
		s.of.serve(false)
	}
}
