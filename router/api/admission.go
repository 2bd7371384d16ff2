package api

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

// admission is what a node has admitted, and how much it may.
type admission struct {
	gauge
	bytesMax, partitionBytesMax int64
	disk                        diskQueue
}

func newAdmission(cfg *ServicesConfig) *admission {
	most := cmp.Or(cfg.AdmittedBytesMax, nodeBytesMax)
	return &admission{
		bytesMax: most, partitionBytesMax: cmp.Or(cfg.PartitionBytesMax, partitionBytesMax),
		disk: diskQueue{core: cfg.Core, soon: cfg.ElectionTimeout / 4, most: most / underWayShare},
	}
}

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
	first *proposal

	fetches  fetches
	journeys journeys
}

// loadOf is the load of a replica here.
func loadOf(h *dispatch.Hosted) *load {
	if l, ok := h.Admission.Load().(*load); ok {
		return l
	}
	h.Admission.CompareAndSwap(nil, new(load))
	return h.Admission.Load().(*load)
}

func (l *load) add(p *proposal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p.next = l.first; p.next != nil {
		p.next.prev = p
	}
	l.first = p
}

func (l *load) remove(p *proposal) {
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
func (l *load) admittedBefore(t time.Time) []*proposal {
	l.mu.Lock()
	defer l.mu.Unlock()
	var old []*proposal
	for p := l.first; p != nil; p = p.next {
		if p.since.Before(t) {
			old = append(old, p)
		}
	}
	return old
}

// proposal is one Propose from its admission to its end. Whoever asked may hear the end earlier than the
// admission is given back: a proposal that its client has given up on still is in memory.
type proposal struct {
	msg    actors.Propose
	to     proposalEnd
	hosted *dispatch.Hosted // nil for one that is forwarded
	node   *admission
	bytes  int64
	since  time.Time
	wait   time.Duration // after since, until the user's quota has room for it

	answered   atomic.Bool
	stage      atomic.Int32
	load       *load     // of hosted
	prev, next *proposal // in load, under its lock
}

// The stages of a proposal. One that does not wait for the disk, a command or one that is forwarded, is never under way.
const (
	stageAdmitted int32 = iota
	stageUnderWay
	stageReleased
)

// proposalEnd hears the end of a proposal, once. It must not block.
type proposalEnd interface{ ended(actors.ProposeResult) }

// admit reserves room for p, or says which limit is reached. An admitted proposal must end: through
// Proposed, or through answer and release.
func (p *proposal) admit(now time.Time) error {
	if !p.node.take(p.bytes, p.node.bytesMax, nodeAppendsMax) {
		return fail(reason.Overloaded, "the node is overloaded: %d appends totaling %d bytes are in flight; retry later", p.node.items.Load(), p.node.bytes.Load())
	}
	p.since = now
	if p.hosted == nil {
		return nil
	}
	l := loadOf(p.hosted)
	if !l.take(p.bytes, p.node.partitionBytesMax, partitionAppendsMax) {
		p.node.put(p.bytes)
		return fail(reason.Overloaded, "the partition is overloaded: %d appends totaling %d bytes are in flight; retry later", l.items.Load(), l.bytes.Load())
	}
	p.load = l
	l.add(p)
	return nil
}

// Proposed is part of actors.ProposeReply.
func (p *proposal) Proposed(res actors.ProposeResult) {
	p.msg.Payload = nil // copied into its entry, or refused
	p.release()
	p.answer(res)
}

func (p *proposal) answer(res actors.ProposeResult) {
	if p.answered.CompareAndSwap(false, true) {
		p.to.ended(res)
	}
}

func (p *proposal) release() {
	stage := p.stage.Swap(stageReleased)
	if stage == stageReleased {
		return
	}
	if p.load != nil {
		p.load.remove(p)
		p.load.put(p.bytes)
	}
	p.node.put(p.bytes)
	if stage == stageUnderWay {
		p.node.disk.landed(p)
	}
}
