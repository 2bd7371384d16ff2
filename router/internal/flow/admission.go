package flow

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// These limit the appends in flight; Config can override the byte limits. Actor mailboxes are
// unbounded, so these limits are the only backpressure on clients that do not wait for responses. A
// forwarded append also counts on the node that forwards it.
const (
	partitionBytesMax   = 64 << 20
	partitionAppendsMax = 65_536
	nodeBytesMax        = 256 << 20
	nodeAppendsMax      = 1 << 20
)

// Admission tracks and limits the appends in flight on a node.
type Admission struct {
	gauge
	bytesMax, partitionBytesMax int64
	disk                        diskQueue
	throttledBytes              atomic.Int64 // bytes of appends that wait for their user's quota
	core                        Core
	counters                    *dispatch.Counters
}

// Core is the part of dispatch.Core that admission control uses.
type Core interface {
	Table() *dispatch.Table
	Dispatch(...dispatch.Routed)
	LogPace() int64
}

// Config holds the dependencies and limits of an [Admission].
type Config struct {
	Core     Core
	Counters *dispatch.Counters
	// BytesMax and PartitionBytesMax limit the bytes in flight on the node and for one partition.
	// Zero selects the default.
	BytesMax, PartitionBytesMax int64
	ElectionTimeout             time.Duration
}

// NewAdmission returns the admission control of a node. The caller must run [Admission.SweepLoop].
func NewAdmission(cfg Config) *Admission {
	bytesMax := cmp.Or(cfg.BytesMax, nodeBytesMax)
	return &Admission{
		bytesMax: bytesMax, partitionBytesMax: cmp.Or(cfg.PartitionBytesMax, partitionBytesMax),
		disk: diskQueue{core: cfg.Core, windowTime: cfg.ElectionTimeout / 4, windowBytesMax: bytesMax / dispatchedDivisor},
		core: cfg.Core, counters: cfg.Counters,
	}
}

// InFlight returns the number and total size of the proposals that are admitted and not released.
func (a *Admission) InFlight() (items, bytes int64) { return a.items.Load(), a.bytes.Load() }

// Send dispatches an admitted proposal to its replica, or queues it until the disk has capacity.
func (a *Admission) Send(p *Proposal) { a.disk.send(p) }

// gauge counts admitted proposals and their bytes. The counts are never negative, which release
// checks, and are zero when nothing is in flight, which the tests check for each way a proposal can
// end.
type gauge struct{ bytes, items atomic.Int64 }

// tryAcquire counts one proposal, or returns false if that would exceed a limit.
func (g *gauge) tryAcquire(bytes, bytesMax, itemsMax int64) bool {
	if g.bytes.Add(bytes) > bytesMax {
		g.bytes.Add(-bytes)
		return false
	}
	if g.items.Add(1) > itemsMax {
		g.bytes.Add(-bytes)
		g.items.Add(-1)
		return false
	}
	return true
}

func (g *gauge) release(bytes int64) {
	if g.bytes.Add(-bytes) < 0 || g.items.Add(-1) < 0 {
		panic("internal error: the count of in-flight requests or bytes is negative")
	}
}

// replicaLoad tracks the proposals admitted to one replica. It keeps them in a linked list, so that
// the sweeper can fail them if the replica never responds.
type replicaLoad struct {
	gauge
	mu    sync.Mutex
	first *Proposal
}

// loadOf returns the load of a local replica, creating it on first use.
func loadOf(h *dispatch.Hosted) *replicaLoad {
	if l, ok := h.Admission.Load().(*replicaLoad); ok {
		return l
	}
	h.Admission.CompareAndSwap(nil, new(replicaLoad))
	return h.Admission.Load().(*replicaLoad)
}

// Idle reports whether no proposal is admitted to a replica.
func Idle(h *dispatch.Hosted) bool {
	l := loadOf(h)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.items.Load() == 0 && l.bytes.Load() == 0 && l.first == nil
}

func (l *replicaLoad) add(p *Proposal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p.next = l.first; p.next != nil {
		p.next.prev = p
	}
	l.first = p
}

func (l *replicaLoad) remove(p *Proposal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p.next != nil {
		p.next.prev = p.prev
	}
	if p.prev != nil {
		p.prev.next = p.next
	} else {
		l.first = p.next
	}
	p.prev, p.next = nil, nil
}

// admittedBefore returns the proposals that were admitted before t, newest first.
func (l *replicaLoad) admittedBefore(t time.Time) []*Proposal {
	l.mu.Lock()
	defer l.mu.Unlock()
	var old []*Proposal
	for p := l.first; p != nil; p = p.next {
		if p.admittedAt.Before(t) {
			old = append(old, p)
		}
	}
	return old
}

// Proposal tracks an actors.Propose message from admission to completion. Its result may be
// delivered before its capacity is released, because a proposal that has timed out still occupies
// memory.
type Proposal struct {
	Msg        actors.Propose
	To         Receiver
	Hosted     *dispatch.Hosted // nil if the append is forwarded to another node
	Node       *Admission
	Bytes      int64
	admittedAt time.Time
	Wait       time.Duration // how long after admittedAt the user's quota allows the append

	delivered  atomic.Bool
	stage      atomic.Int32
	load       *replicaLoad // the load of Hosted
	prev, next *Proposal    // links in load's list, guarded by load.mu
}

// These are the stages of a proposal. Metadata commands and forwarded appends bypass the disk
// queue, so they never enter stageDispatched.
const (
	stageAdmitted int32 = iota
	stageDispatched
	stageReleased
)

// Receiver receives the result of a proposal exactly once. Ended must not block.
type Receiver interface{ Ended(actors.ProposeResult) }

// Admit reserves capacity for p, or returns an error that names the exceeded limit. An admitted
// proposal must later be completed, either by Proposed or by deliver and Release.
func (p *Proposal) Admit(now time.Time) error {
	if !p.Node.tryAcquire(p.Bytes, p.Node.bytesMax, nodeAppendsMax) {
		return reason.Errorf(reason.Overloaded, "the node is overloaded: %d appends totaling %d bytes are in flight; retry later", p.Node.items.Load(), p.Node.bytes.Load())
	}
	p.admittedAt = now
	if p.Hosted == nil {
		return nil
	}
	l := loadOf(p.Hosted)
	if !l.tryAcquire(p.Bytes, p.Node.partitionBytesMax, partitionAppendsMax) {
		p.Node.release(p.Bytes)
		return reason.Errorf(reason.Overloaded, "the partition is overloaded: %d appends totaling %d bytes are in flight; retry later", l.items.Load(), l.bytes.Load())
	}
	p.load = l
	l.add(p)
	return nil
}

// Proposed implements actors.ProposeReply.
func (p *Proposal) Proposed(res actors.ProposeResult) {
	p.Msg.Payload = nil // the replica has copied or rejected the payload
	p.Release()
	p.deliver(res)
}

func (p *Proposal) deliver(res actors.ProposeResult) {
	if p.delivered.CompareAndSwap(false, true) {
		p.To.Ended(res)
	}
}

// Release returns the capacity that the proposal reserved. Only the first call has an effect.
func (p *Proposal) Release() {
	stage := p.stage.Swap(stageReleased)
	if stage == stageReleased {
		return
	}
	if p.load != nil {
		p.load.remove(p)
		p.load.release(p.Bytes)
	}
	p.Node.release(p.Bytes)
	if stage == stageDispatched {
		p.Node.disk.released(p)
	}
}

// Awaited is a [Receiver] that passes the result to a waiting call. It needs a buffer of one.
type Awaited chan actors.ProposeResult

func (a Awaited) Ended(res actors.ProposeResult) { a <- res }
