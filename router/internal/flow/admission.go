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
	inFlightGauge
	bytesMax, partitionBytesMax int64
	diskQueue                   diskQueue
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
		diskQueue: diskQueue{core: cfg.Core, windowTime: cfg.ElectionTimeout / 4, windowBytesMax: bytesMax / dispatchWindowDivisor},
		core:      cfg.Core, counters: cfg.Counters,
	}
}

// InFlight returns the number and total size of the proposals that are admitted and not released.
func (a *Admission) InFlight() (items, bytes int64) { return a.items.Load(), a.bytes.Load() }

// Send dispatches an admitted proposal to its replica, or queues it until the disk has capacity.
func (a *Admission) Send(p *Proposal) { a.diskQueue.send(p) }

// inFlightGauge counts admitted proposals and their bytes. Both counts are zero when nothing is in
// flight, and releasing more than was acquired panics.
type inFlightGauge struct{ bytes, items atomic.Int64 }

// tryAcquire counts one proposal, or returns false if that would exceed a limit.
func (g *inFlightGauge) tryAcquire(bytes, bytesMax, itemsMax int64) bool {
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

func (g *inFlightGauge) release(bytes int64) {
	if g.bytes.Add(-bytes) < 0 || g.items.Add(-1) < 0 {
		panic("internal error: the count of in-flight requests or bytes is negative")
	}
}

// replicaLoad tracks the proposals admitted to one replica. It keeps them in a linked list, so that
// Admission.Sweep can fail them if the replica never responds.
type replicaLoad struct {
	inFlightGauge
	mu       sync.Mutex
	listHead *Proposal
}

// replicaLoadOf returns the load of a local replica, creating it on first use.
func replicaLoadOf(h *dispatch.Hosted) *replicaLoad {
	if l, ok := h.Admission.Load().(*replicaLoad); ok {
		return l
	}
	h.Admission.CompareAndSwap(nil, new(replicaLoad))
	return h.Admission.Load().(*replicaLoad)
}

// ReplicaIsIdle reports whether no proposal is admitted to a replica.
func ReplicaIsIdle(h *dispatch.Hosted) bool {
	l := replicaLoadOf(h)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.items.Load() == 0 && l.bytes.Load() == 0 && l.listHead == nil
}

func (l *replicaLoad) add(p *Proposal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p.next = l.listHead; p.next != nil {
		p.next.prev = p
	}
	l.listHead = p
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
		l.listHead = p.next
	}
	p.prev, p.next = nil, nil
}

// admittedBefore returns the proposals that were admitted before t, newest first.
func (l *replicaLoad) admittedBefore(t time.Time) []*Proposal {
	l.mu.Lock()
	defer l.mu.Unlock()
	var old []*Proposal
	for p := l.listHead; p != nil; p = p.next {
		if p.admittedAt.Before(t) {
			old = append(old, p)
		}
	}
	return old
}

// Proposal tracks an actors.Propose message from admission to completion. A proposal that times out
// delivers its result early, but keeps its admission capacity while the replica still holds it in
// memory.
type Proposal struct {
	Msg           actors.Propose
	Receiver      ResultReceiver
	Hosted        *dispatch.Hosted // nil if the append is forwarded to another node
	NodeAdmission *Admission
	Bytes         int64
	admittedAt    time.Time
	QuotaDelay    time.Duration // how long after admittedAt the user's quota allows the append

	resultDelivered atomic.Bool
	stage           atomic.Int32
	load            *replicaLoad // in-flight proposals of the same replica
	prev, next      *Proposal    // links in load's list, guarded by load.mu
}

// These are the stages of a proposal. Metadata commands and forwarded appends bypass the disk
// queue, so they never enter stageDispatched.
const (
	stageAdmitted int32 = iota
	stageDispatched
	stageReleased
)

// ResultReceiver receives the result of a proposal exactly once. Its Ended method must not block.
type ResultReceiver interface{ Ended(actors.ProposeResult) }

// Admit reserves in-flight capacity for p, or returns an error that names the exceeded limit. The
// capacity stays reserved until Proposed or Release is called.
func (p *Proposal) Admit(now time.Time) error {
	if !p.NodeAdmission.tryAcquire(p.Bytes, p.NodeAdmission.bytesMax, nodeAppendsMax) {
		return reason.Errorf(reason.Overloaded, "the node is overloaded: %d appends totaling %d bytes are in flight; retry later", p.NodeAdmission.items.Load(), p.NodeAdmission.bytes.Load())
	}
	p.admittedAt = now
	if p.Hosted == nil {
		return nil
	}
	l := replicaLoadOf(p.Hosted)
	if !l.tryAcquire(p.Bytes, p.NodeAdmission.partitionBytesMax, partitionAppendsMax) {
		p.NodeAdmission.release(p.Bytes)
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
	p.deliverResult(res)
}

func (p *Proposal) deliverResult(res actors.ProposeResult) {
	if p.resultDelivered.CompareAndSwap(false, true) {
		p.Receiver.Ended(res)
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
	p.NodeAdmission.release(p.Bytes)
	if stage == stageDispatched {
		p.NodeAdmission.diskQueue.onReleased(p)
	}
}

// ResultChan is a [ResultReceiver] that passes the result to a waiting call. It needs a buffer of
// one.
type ResultChan chan actors.ProposeResult

func (a ResultChan) Ended(res actors.ProposeResult) { a <- res }
