package actors

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// ProducerStateMachine is a Machine that keeps state for idempotent producers and can expire it.
type ProducerStateMachine interface {
	Machine
	// IdleMillis is how long a producer must be idle before its state may expire.
	IdleMillis() int64
	// Forgetting returns the command that expires idle producers' state, or false if the producer
	// limit has not been reached. Its argument is a high watermark from at least IdleMillis ago.
	Forgetting(idle raftcore.Offset) (partition.ProducerExpiry, bool)
}

// transitTimeDivisor defines a safety margin: a retried batch is assumed to spend up to
// IdleMillis/transitTimeDivisor in transit to the leader.
const transitTimeDivisor = 5

// producerExpiry proposes to expire the state of idle producers when a partition has too many.
type producerExpiry struct {
	*sharedState
	proposer *proposer

	watermarks     watermarkHistory
	ticksToCheck   int  // ticks until the next check of the producer count
	expiryInFlight bool // an expiry command is in flight
}

// advance samples the high watermark and, on the leader, proposes to expire producers if there are
// too many. Idle time is measured in ticks, so a clock jump cannot expire a producer that is about
// to retry a batch.
func (p *producerExpiry) advance(ticks int) {
	p.watermarks.nowTicks += int64(ticks)
	if p.ticksToCheck -= ticks; p.ticksToCheck > 0 {
		return
	}
	p.ticksToCheck = p.cfg.RetentionTicks
	producers, ok := p.machine.(ProducerStateMachine)
	if !ok {
		return
	}
	_, high := p.machine.Bounds()
	p.watermarks.record(high)
	if p.leaderTerm == 0 || p.expiryInFlight {
		return
	}
	f, ok := producers.Forgetting(p.watermarks.watermarkAgo(p.millisToTicks(producers.IdleMillis())))
	if !ok {
		return
	}
	p.cfg.Logger.Debug("proposing to expire idle producer state", "group", p.cfg.Group, "before", f.ExpireBefore, "short", f.TrimBefore)
	p.expiryInFlight = true
	p.proposer.proposals = append(p.proposer.proposals, &Propose{Payload: f.AppendTo(nil), Reply: producerExpiryReply{p}})
}

func (p *producerExpiry) busy() bool { return p.expiryInFlight }

func (p *producerExpiry) shutdown() {}

// producerExpiryReply receives the result of an expiry command. If the command was lost, the
// current leader proposes it again.
type producerExpiryReply struct{ expiry *producerExpiry }

// Proposed implements ProposeReply.
func (e producerExpiryReply) Proposed(res ProposeResult) {
	e.expiry.expiryInFlight = false
	if res.Err == nil && res.Outcome.Verdict == raftcore.Invalid {
		e.expiry.cfg.Logger.Error("command to expire producer state was rejected", "group", e.expiry.cfg.Group, "at", res.At.Index)
	}
}

// markRetry annotates a retried batch with the lowest offset at which its first attempt could have
// been stored. The partition uses that to detect whether the producer may have expired since. A
// retry within IdleMillis needs no annotation, because no producer expires that soon.
func (p *producerExpiry) markRetry(m *Propose) {
	producers, ok := p.machine.(ProducerStateMachine)
	if !ok {
		return
	}
	idle := p.millisToTicks(producers.IdleMillis())
	if ago := p.millisToTicks(m.FirstSentAgoMillis) + idle/transitTimeDivisor; ago >= idle {
		m.Payload = partition.MarkAsRetry(m.Payload, p.watermarks.watermarkAgo(ago))
	}
}

// watermarkHistory records past values of the high watermark. It measures time in the replica's
// ticks, because log timestamps can stand still or jump. Ticks never run ahead of real time, so a
// sample is always at least as old as it appears.
type watermarkHistory struct {
	nowTicks int64             // ticks since the replica started
	samples  []watermarkSample // oldest first
}

type watermarkSample struct {
	tick          int64
	highWatermark raftcore.Offset
}

// sampleGapDivisor controls how old samples are thinned out. The gap between two samples may grow
// to their age divided by this value, so a few dozen samples cover a week.
const sampleGapDivisor = 8

// record samples the high watermark if it has moved, and thins out older samples.
func (w *watermarkHistory) record(high raftcore.Offset) {
	if n := len(w.samples); n > 0 && w.samples[n-1].highWatermark == high {
		return
	}
	w.samples = append(w.samples, watermarkSample{w.nowTicks, high})
	for i := 1; i < len(w.samples)-1; {
		if before, after := w.samples[i-1].tick, w.samples[i+1].tick; after-before <= (w.nowTicks-after)/sampleGapDivisor {
			w.samples = slices.Delete(w.samples, i, i+1)
			continue
		}
		i++
	}
}

// watermarkAgo returns the high watermark as it was the given number of ticks ago. The result may
// be slightly too low, and is 0 if the history does not reach back that far.
func (w *watermarkHistory) watermarkAgo(ticks int64) raftcore.Offset {
	for i := len(w.samples) - 1; i >= 0; i-- {
		if w.samples[i].tick <= w.nowTicks-ticks {
			return w.samples[i].highWatermark
		}
	}
	return 0
}
