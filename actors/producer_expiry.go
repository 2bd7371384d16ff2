package actors

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// ProducerStateMachine is a Machine that keeps state for idempotent producers and can expire it.
type ProducerStateMachine interface {
	Machine
	// ProducerIdleMillis is how long a producer must be idle before its state may expire.
	ProducerIdleMillis() int64
	// BuildProducerExpiry returns a command that expires the state of idle producers. It returns
	// false if the partition does not have too many producers.
	//
	// A producer counts as idle if its last write is below oldHighWatermark. The caller passes the
	// high watermark from at least ProducerIdleMillis ago.
	BuildProducerExpiry(oldHighWatermark raftcore.Offset) (partition.ProducerExpiry, bool)
}

// idleTimeToRetryMarginRatio sets how much time is allowed for a retried batch to travel from the
// client to the leader. The allowance is the producer idle timeout divided by this value. The
// leader adds it to the age that the client reports for the batch.
const idleTimeToRetryMarginRatio = 5

// producerExpiry proposes to expire the state of idle producers when a partition has too many.
type producerExpiry struct {
	*sharedState
	proposer *proposer

	highWatermarkHistory  watermarkHistory
	ticksUntilExpiryCheck int // ticks until the next check of the producer count
	expiryInFlight        bool
}

// advanceTicks records the current high watermark. On the leader, it also proposes to expire idle
// producers if the partition has too many producers. Idle time is measured in ticks, so a
// wall-clock jump cannot expire a producer that is about to retry a batch.
func (p *producerExpiry) advanceTicks(ticks int) {
	p.highWatermarkHistory.nowTicks += int64(ticks)
	p.ticksUntilExpiryCheck -= ticks
	if p.ticksUntilExpiryCheck > 0 {
		return
	}

	p.ticksUntilExpiryCheck = p.cfg.RetentionTicks
	producers, ok := p.stateMachine.(ProducerStateMachine)
	if !ok {
		return
	}

	_, high := p.stateMachine.Bounds()
	p.highWatermarkHistory.record(high)
	if p.leaderTerm == 0 || p.expiryInFlight {
		return
	}

	f, ok := producers.BuildProducerExpiry(p.highWatermarkHistory.highWatermarkTicksAgo(
		p.millisToTicks(producers.ProducerIdleMillis())))
	if !ok {
		return
	}

	p.cfg.Logger.Debug("proposing to expire idle producer state",
		"group", p.cfg.Group, "before", f.ExpireSessionsBefore, "short", f.TrimDedupWindowsBefore)
	p.expiryInFlight = true
	p.proposer.queuedProposals = append(p.proposer.queuedProposals, &Propose{
		Payload: f.AppendTo(nil),
		Reply:   producerExpiryReply{p},
	})
}

func (p *producerExpiry) hasPendingWork() bool { return p.expiryInFlight }

func (p *producerExpiry) shutdown() {}

// producerExpiryReply receives the result of a command that expires the state of idle producers.
// After any result, including a failure, the leader may propose another such command.
type producerExpiryReply struct{ expiry *producerExpiry }

// OnProposalResult implements ProposeReply.
func (e producerExpiryReply) OnProposalResult(res ProposeResult) {
	e.expiry.expiryInFlight = false
	if res.Err == nil && res.Outcome.Verdict == raftcore.Invalid {
		e.expiry.cfg.Logger.Error("command to expire producer state was rejected",
			"group", e.expiry.cfg.Group, "at", res.EntryPosition.Index)
	}
}

// markRetryWithEarliestOffset helps the partition detect a duplicate from a producer whose state
// has expired. It marks a retried batch with the lowest offset at which the first attempt could
// have been stored. The partition can then check whether it has expired any producer that wrote at
// or after that offset.
//
// A retry within ProducerIdleMillis of the first attempt is left unchanged, because no producer
// expires that soon.
func (p *producerExpiry) markRetryWithEarliestOffset(m *Propose) {
	producers, ok := p.stateMachine.(ProducerStateMachine)
	if !ok {
		return
	}
	idle := p.millisToTicks(producers.ProducerIdleMillis())
	if ago := p.millisToTicks(m.FirstSentAgoMillis) + idle/idleTimeToRetryMarginRatio; ago >= idle {
		m.Payload = partition.MarkAsRetry(m.Payload, p.highWatermarkHistory.highWatermarkTicksAgo(ago))
	}
}

// watermarkHistory records past values of the high watermark. It measures time in ticks, because
// record timestamps can stand still or jump. Ticks can arrive late but never early, so a sample is
// always at least as old as its tick count suggests.
type watermarkHistory struct {
	nowTicks int64             // ticks since the replica started
	samples  []watermarkSample // oldest first
}

type watermarkSample struct {
	tick          int64
	highWatermark raftcore.Offset
}

// sampleAgeToSpacingRatio sets how far apart old samples of the high watermark may be. The time
// between two samples may reach their age divided by this value. For example, samples that are 8
// hours old may be 1 hour apart. A few dozen samples therefore cover a week.
const sampleAgeToSpacingRatio = 8

// record adds a sample if the high watermark has changed. To limit memory use, it also drops old
// samples that are close in time to their neighbors.
func (w *watermarkHistory) record(high raftcore.Offset) {
	if n := len(w.samples); n > 0 && w.samples[n-1].highWatermark == high {
		return
	}

	w.samples = append(w.samples, watermarkSample{w.nowTicks, high})
	for i := 1; i < len(w.samples)-1; {
		before := w.samples[i-1].tick
		after := w.samples[i+1].tick
		if after-before <= (w.nowTicks-after)/sampleAgeToSpacingRatio {
			w.samples = slices.Delete(w.samples, i, i+1)
			continue
		}
		i++
	}
}

// highWatermarkTicksAgo returns the high watermark as it was the given number of ticks ago. The
// result may be slightly too low, and is 0 if the history does not reach back that far.
func (w *watermarkHistory) highWatermarkTicksAgo(ticks int64) raftcore.Offset {
	for i := len(w.samples) - 1; i >= 0; i-- {
		if w.samples[i].tick <= w.nowTicks-ticks {
			return w.samples[i].highWatermark
		}
	}
	return 0
}
