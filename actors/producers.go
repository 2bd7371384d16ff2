package actors

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// Producers is a Machine that remembers who has written to it, and forgets them in the end.
type Producers interface {
	Machine
	// IdleMillis is for how long a producer must have been silent to be forgotten.
	IdleMillis() int64
	// Forgetting returns what a leader has to propose, where idle is a high watermark of at least IdleMillis ago; false when there
	// is room enough.
	Forgetting(idle raftcore.Offset) (partition.Forgetting, bool)
}

// wayShare is the part of IdleMillis that a batch may be under way after its sender has said how long ago it was first sent.
const wayShare = 5

// producers proposes to forget those who have not written for long, when there is no room for more.
type producers struct {
	*member
	appends *appends

	past       watermarks
	forgetIn   int  // ticks until the next look at how many producers there are
	forgetting bool // a partition.Forgetting is proposed and has no end yet
}

// age notes where the high watermark is, and proposes to forget producers when there is no room for more. Only a leader
// decides, and what it decided is an entry like any other, as with retention. It tells by its own ticks who has been silent
// for long enough, so that no clock that jumps makes anybody forget a producer that is about to send a batch again.
func (p *producers) age(ticks int) {
	p.past.now += int64(ticks)
	if p.forgetIn -= ticks; p.forgetIn > 0 {
		return
	}
	p.forgetIn = p.cfg.RetentionTicks
	producers, ok := p.machine.(Producers)
	if !ok {
		return
	}
	_, high := p.machine.Bounds()
	p.past.note(high)
	if p.leading == 0 || p.forgetting {
		return
	}
	f, ok := producers.Forgetting(p.past.ago(p.ticksOf(producers.IdleMillis())))
	if !ok {
		return
	}
	p.cfg.Logger.Debug("proposing to expire idle producer state", "group", p.cfg.Group, "before", f.Before, "short", f.Short)
	p.forgetting = true
	p.appends.proposals = append(p.appends.proposals, &Propose{Payload: f.AppendTo(nil), Reply: forgettingEnd{p}})
}

func (p *producers) underWay() bool { return p.forgetting }

func (p *producers) end() {}

// forgettingEnd hears the end of a forgetting. One that is lost is proposed again by whoever leads.
type forgettingEnd struct{ p *producers }

// Proposed is part of ProposeReply.
func (e forgettingEnd) Proposed(res ProposeResult) {
	e.p.forgetting = false
	if res.Err == nil && res.Outcome.Verdict == raftcore.Invalid {
		e.p.cfg.Logger.Error("command to expire producer state was rejected", "group", e.p.cfg.Group, "at", res.At.Index)
	}
}

// takeRepeated says in a batch that may have been stored before, where that would have been at the earliest: the partition can
// then tell whether its producer may have been forgotten since. Within IdleMillis nobody is.
func (p *producers) takeRepeated(m *Propose) {
	producers, ok := p.machine.(Producers)
	if !ok {
		return
	}
	idle := p.ticksOf(producers.IdleMillis())
	if ago := p.ticksOf(m.FirstSentAgo) + idle/wayShare; ago >= idle {
		m.Payload = partition.Repeated(m.Payload, p.past.ago(ago))
	}
}

// watermarks is where a replica's high watermark was in the past, by the replica's own ticks: the log's clock may stand still,
// or jump. Ticks are never more than the time that has passed, so that what is said to be long ago is.
type watermarks struct {
	now   int64  // ticks since the replica has started
	marks []mark // oldest first
}

type mark struct {
	at   int64
	high raftcore.Offset
}

// markGapShare is how far apart two marks may be, as a share of how long ago they are: some dozens last for a week.
const markGapShare = 8

// note remembers where the high watermark is now, if it has moved.
func (w *watermarks) note(high raftcore.Offset) {
	if n := len(w.marks); n > 0 && w.marks[n-1].high == high {
		return
	}
	w.marks = append(w.marks, mark{w.now, high})
	for i := 1; i < len(w.marks)-1; {
		if before, after := w.marks[i-1].at, w.marks[i+1].at; after-before <= (w.now-after)/markGapShare {
			w.marks = slices.Delete(w.marks, i, i+1)
			continue
		}
		i++
	}
}

// ago returns an offset that the high watermark had reached so many ticks ago, and not by much more; 0 where nobody knows.
func (w *watermarks) ago(ticks int64) raftcore.Offset {
	for i := len(w.marks) - 1; i >= 0; i-- {
		if w.marks[i].at <= w.now-ticks {
			return w.marks[i].high
		}
	}
	return 0
}
