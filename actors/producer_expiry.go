package actors

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// Producers is a Machine that keeps state for idempotent producers and can expire it.
type Producers interface {
	Machine
	// IdleMillis is how long a producer must be idle before its state may expire.
	IdleMillis() int64
	// Forgetting returns the expiry command that the leader should propose, or false if there is
	// still capacity. idle is a high watermark from at least IdleMillis ago.
	Forgetting(idle raftcore.Offset) (partition.Forgetting, bool)
}

// transitTimeDivisor sets the time that a retried batch may spend in transit after its sender
// computed FirstSentAgo: IdleMillis divided by this value.
const transitTimeDivisor = 5

// producerExpiry proposes to expire the state of idle producers when a partition has too many.
type producerExpiry struct {
	*sharedState
	proposer *proposer

	history      watermarkHistory
	ticksToCheck int  // until the next check of the producer count
	expiring     bool // an expiry command is in flight
}

// advance samples the high watermark, and proposes to expire producers if there are too many. As
// with retention, only the leader decides, and the decision is replicated as an entry. Idle time is
// measured in ticks, so a clock jump cannot expire a producer that is about to retry a batch.
func (p *producerExpiry) advance(ticks int) {
	p.history.now += int64(ticks)
	if p.ticksToCheck -= ticks; p.ticksToCheck > 0 {
		return
	}
	p.ticksToCheck = p.cfg.RetentionTicks
	producers, ok := p.machine.(Producers)
	if !ok {
		return
	}
	_, high := p.machine.Bounds()
	p.history.record(high)
	if p.leaderTerm == 0 || p.expiring {
		return
	}
	f, ok := producers.Forgetting(p.history.ago(p.millisToTicks(producers.IdleMillis())))
	if !ok {
		return
	}
	p.cfg.Logger.Debug("proposing to expire idle producer state", "group", p.cfg.Group, "before", f.Before, "short", f.Short)
	p.expiring = true
	p.proposer.proposals = append(p.proposer.proposals, &Propose{Payload: f.AppendTo(nil), Reply: expiryReply{p}})
}

func (p *producerExpiry) busy() bool { return p.expiring }

func (p *producerExpiry) shutdown() {}

// expiryReply receives the result of an expiry command. If the command was lost, the current leader
// proposes it again.
type expiryReply struct{ p *producerExpiry }

// Proposed implements ProposeReply.
func (e expiryReply) Proposed(res ProposeResult) {
	e.p.expiring = false
	if res.Err == nil && res.Outcome.Verdict == raftcore.Invalid {
		e.p.cfg.Logger.Error("command to expire producer state was rejected", "group", e.p.cfg.Group, "at", res.At.Index)
	}
}

// markRetry annotates a retried batch with the lowest offset at which its first attempt could have
// been stored. The partition uses that to detect whether the producer may have expired since. A
// retry within IdleMillis needs no annotation, because no producer expires that soon.
func (p *producerExpiry) markRetry(m *Propose) {
	producers, ok := p.machine.(Producers)
	if !ok {
		return
	}
	idle := p.millisToTicks(producers.IdleMillis())
	if ago := p.millisToTicks(m.FirstSentAgo) + idle/transitTimeDivisor; ago >= idle {
		m.Payload = partition.Repeated(m.Payload, p.history.ago(ago))
	}
}

// watermarkHistory records past values of the high watermark. It measures time in the replica's
// ticks, because log timestamps can stand still or jump. Ticks never run ahead of real time, so a
// sample is always at least as old as it appears.
type watermarkHistory struct {
	now     int64             // ticks since the replica started
	samples []watermarkSample // oldest first
}

type watermarkSample struct {
	at   int64
	high raftcore.Offset
}

// sampleGapDivisor limits the gap between two samples to their age divided by this value. A few
// dozen samples therefore cover a week.
const sampleGapDivisor = 8

// record samples the high watermark if it has moved, and thins out older samples.
func (w *watermarkHistory) record(high raftcore.Offset) {
	if n := len(w.samples); n > 0 && w.samples[n-1].high == high {
		return
	}
	w.samples = append(w.samples, watermarkSample{w.now, high})
	for i := 1; i < len(w.samples)-1; {
		if before, after := w.samples[i-1].at, w.samples[i+1].at; after-before <= (w.now-after)/sampleGapDivisor {
			w.samples = slices.Delete(w.samples, i, i+1)
			continue
		}
		i++
	}
}

// ago returns a close lower bound on the high watermark of the given number of ticks ago, or 0 if
// the history does not reach back that far.
func (w *watermarkHistory) ago(ticks int64) raftcore.Offset {
	for i := len(w.samples) - 1; i >= 0; i-- {
		if w.samples[i].at <= w.now-ticks {
			return w.samples[i].high
		}
	}
	return 0
}
