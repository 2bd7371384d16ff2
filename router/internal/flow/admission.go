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

// Limits of what is admitted and not yet ended; the services' configuration may say otherwise about bytes. Mailboxes
// never refuse, so this is where an open loop of clients is stopped. One forwarded item counts on its way through a node
// as well.
const (
	partitionBytesMax   = 64 << 20
	partitionAppendsMax = 65_536
	nodeBytesMax        = 256 << 20
	nodeAppendsMax      = 1 << 20
)

// Admission is what a node has admitted, and how much it may.
type Admission struct {
	gauge
	bytesMax, partitionBytesMax int64
	disk                        diskQueue
	held                        atomic.Int64 // bytes of appends that wait for their user's quota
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
	most := cmp.Or(cfg.BytesMax, nodeBytesMax)
	return &Admission{
		bytesMax: most, partitionBytesMax: cmp.Or(cfg.PartitionBytesMax, partitionBytesMax),
		disk: diskQueue{core: cfg.Core, soon: cfg.ElectionTimeout / 4, most: most / underWayShare},
		core: cfg.Core, counters: cfg.Counters,
	}
}

// InFlight returns the number and total size of the proposals that are admitted and not released.
func (a *Admission) InFlight() (items, bytes int64) { return a.items.Load(), a.bytes.Load() }

// Send dispatches an admitted proposal to its replica, or queues it until the disk has capacity.
func (a *Admission) Send(p *Proposal) { a.disk.send(p) }

// gauge counts what is admitted. Invariant: never below zero, and zero when nothing is on its way; checked in
// put and by the tests of everything that can end a proposal.
type gauge struct{ bytes, items atomic.Int64 }

// take admits one item, unless that would go over a limit.
func (g *gauge) take(bytes, bytesMax, itemsMax int64) bool {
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

func (g *gauge) put(bytes int64) {
	if g.bytes.Add(-bytes) < 0 || g.items.Add(-1) < 0 {
		panic("internal error: the count of in-flight requests or bytes is negative")
	}
}

// load is what is admitted to one replica: how much, and the proposals themselves, so that they can be ended
// when the replica will not do it any more.
type load struct {
	gauge
	mu    sync.Mutex
	first *Proposal
}

// loadOf is the load of a replica here.
func loadOf(h *dispatch.Hosted) *load {
	if l, ok := h.Admission.Load().(*load); ok {
		return l
	}
	h.Admission.CompareAndSwap(nil, new(load))
	return h.Admission.Load().(*load)
}

// Idle reports whether no proposal is admitted to a replica.
func Idle(h *dispatch.Hosted) bool {
	l := loadOf(h)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.items.Load() == 0 && l.bytes.Load() == 0 && l.first == nil
}

func (l *load) add(p *Proposal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p.next = l.first; p.next != nil {
		p.next.prev = p
	}
	l.first = p
}

func (l *load) remove(p *Proposal) {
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

// admittedBefore returns the proposals that wait since before a time.
func (l *load) admittedBefore(t time.Time) []*Proposal {
	l.mu.Lock()
	defer l.mu.Unlock()
	var old []*Proposal
	for p := l.first; p != nil; p = p.next {
		if p.since.Before(t) {
			old = append(old, p)
		}
	}
	return old
}

// Proposal is one Propose from its admission to its end. Whoever asked may hear the end earlier than the
// Admission is given back: a proposal that its client has given up on still is in memory.
type Proposal struct {
	Msg    actors.Propose
	To     Receiver
	Hosted *dispatch.Hosted // nil for one that is forwarded
	Node   *Admission
	Bytes  int64
	since  time.Time
	Wait   time.Duration // after since, until the user's quota has room for it

	answered   atomic.Bool
	stage      atomic.Int32
	load       *load     // of Hosted
	prev, next *Proposal // in load, under its lock
}

// The stages of a proposal. One that does not wait for the disk, a command or one that is forwarded, is never under way.
const (
	stageAdmitted int32 = iota
	stageUnderWay
	stageReleased
)

// Receiver hears the end of a proposal, once. It must not block.
type Receiver interface{ Ended(actors.ProposeResult) }

// Admit reserves room for p, or says which limit is reached. An admitted proposal must end: through
// Proposed, or through answer and Release.
func (p *Proposal) Admit(now time.Time) error {
	if !p.Node.take(p.Bytes, p.Node.bytesMax, nodeAppendsMax) {
		return reason.Errorf(reason.Overloaded, "the node is overloaded: %d appends totaling %d bytes are in flight; retry later", p.Node.items.Load(), p.Node.bytes.Load())
	}
	p.since = now
	if p.Hosted == nil {
		return nil
	}
	l := loadOf(p.Hosted)
	if !l.take(p.Bytes, p.Node.partitionBytesMax, partitionAppendsMax) {
		p.Node.put(p.Bytes)
		return reason.Errorf(reason.Overloaded, "the partition is overloaded: %d appends totaling %d bytes are in flight; retry later", l.items.Load(), l.bytes.Load())
	}
	p.load = l
	l.add(p)
	return nil
}

// Proposed is part of actors.ProposeReply.
func (p *Proposal) Proposed(res actors.ProposeResult) {
	p.Msg.Payload = nil // copied into its entry, or refused
	p.Release()
	p.answer(res)
}

func (p *Proposal) answer(res actors.ProposeResult) {
	if p.answered.CompareAndSwap(false, true) {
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
		p.load.put(p.Bytes)
	}
	p.Node.put(p.Bytes)
	if stage == stageUnderWay {
		p.Node.disk.landed(p)
	}
}

// Awaited carries the end of a proposal to the call that waits for it.
type Awaited chan actors.ProposeResult

func (a Awaited) Ended(res actors.ProposeResult) { a <- res }
