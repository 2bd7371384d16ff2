package actors

import (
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
	*partitionHost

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
	producers := p.machine
	if producers == nil {
		return
	}

	_, high := producers.Bounds()
	p.highWatermarkHistory.record(high)
	if p.termAsLeader() == 0 || p.expiryInFlight {
		return
	}

	f, ok := producers.BuildProducerExpiry(p.highWatermarkHistory.highWatermarkTicksAgo(
		p.cfg.millisToTicks(producers.ProducerIdleMillis())))
	if !ok {
		return
	}

	p.cfg.Logger.Debug("proposing to expire idle producer state",
		"group", p.cfg.Group, "before", f.ExpireSessionsBefore, "short", f.TrimDedupWindowsBefore)
	p.expiryInFlight = true
	p.propose(&Propose{
		Command: f.Command(),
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
	producers := p.machine
	if producers == nil {
		return
	}
	idle := p.cfg.millisToTicks(producers.ProducerIdleMillis())
	if ago := p.cfg.millisToTicks(m.FirstSentAgoMillis) + idle/idleTimeToRetryMarginRatio; ago >= idle {
		m.Command.Options.IsRetry = true
		m.Command.Options.EarliestOffset = p.highWatermarkHistory.highWatermarkTicksAgo(ago)
	}
}
