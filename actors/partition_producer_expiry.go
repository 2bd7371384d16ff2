package actors

import (
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// ProducerStateMachine is a Machine that keeps state for idempotent producers and can expire it.
type ProducerStateMachine interface {
	Machine
	ProducerIdleMillis(expiryMillis int64) int64
	BuildProducerExpiry(partition.ExpiryInput) (partition.ProducerExpiry, bool)
	HasExpiredSessions() bool
	ProducerBytes() int64
	IsFromNewProducer(*partition.Command) bool
}

// idleTimeToRetryMarginRatio sets how much time is allowed for a retried batch to travel from the
// client to the leader. The allowance is the producer idle timeout divided by this value. The
// leader adds it to the age that the client reports for the batch.
const idleTimeToRetryMarginRatio = 5

// earlyExpiryPercent is the use of the node's memory for producers at which idle ones expire early.
const earlyExpiryPercent = 90

// producerExpiry bounds the state of a partition's producers. It counts that state toward the node's
// limit, and on the leader proposes to expire idle producers.
type producerExpiry struct {
	*partitionHost

	highWatermarkHistory  watermarkHistory
	ticksUntilExpiryCheck int // ticks until the next check of the producer count
	expiryInFlight        bool
	// isSweeping is set from one command to the next, while expired sessions remain to be deleted.
	isSweeping bool

	countedBytes         int64 // this replica's part of capacity.Node.ProducerBytes
	isCounted, isStopped bool
}

// advanceTicks records the current high watermark. On the leader, it also proposes to expire idle
// producers that are too old or too many. Idle time is measured in ticks, so a
// wall-clock jump cannot expire a producer that is about to retry a batch.
func (p *producerExpiry) advanceTicks(ticks int) {
	p.highWatermarkHistory.nowTicks += int64(ticks)
	p.ticksUntilExpiryCheck -= ticks
	if p.ticksUntilExpiryCheck > 0 {
		return
	}

	p.ticksUntilExpiryCheck, p.isSweeping = p.cfg.RetentionTicks, false
	producers := p.machine
	if producers == nil {
		return
	}

	_, high := producers.Bounds()
	p.highWatermarkHistory.record(high)
	if p.termAsLeader() == 0 || p.expiryInFlight {
		return
	}

	f, ok := producers.BuildProducerExpiry(p.expiryInput())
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

func (p *producerExpiry) expiryInput() partition.ExpiryInput {
	settings := p.cfg.Expiry()
	idleTicks := p.cfg.millisToTicks(p.machine.ProducerIdleMillis(settings.ProducerMillis))
	in := partition.ExpiryInput{
		IdleBefore:    p.highWatermarkHistory.highWatermarkTicksAgo(idleTicks),
		ExpiryMillis:  settings.ProducerMillis,
		IsMemoryShort: p.cfg.Capacity.HasExcessProducers(p.countedBytes, earlyExpiryPercent),
	}

	if settings.MayBeStale {
		in.ExpiryMillis = math.MaxInt64
	}
	if now := p.timeFromVoterClocks(); now.Agreed {
		in.NowMillis = now.Millis
	}
	return in
}

// countMemory brings the node's total up to date, and returns this replica's part.
func (p *producerExpiry) countMemory() int64 {
	if p.isStopped {
		return 0
	}
	if !p.isCounted {
		p.isCounted = true
		p.cfg.Capacity.Partitions.Add(1)
	}

	if bytes := p.machine.ProducerBytes(); bytes != p.countedBytes {
		p.cfg.Capacity.ProducerBytes.Add(bytes - p.countedBytes)
		p.countedBytes = bytes
	}
	return p.countedBytes
}

// admit refuses the first batch of a new producer if there is no memory for its state.
func (p *producerExpiry) admit(m *Propose) error {
	if p.cfg.Capacity.HasExcessProducers(p.countedBytes, 100) && p.termAsLeader() != 0 &&
		p.machine.IsFromNewProducer(&m.Command) {
		return partition.ErrProducerMemoryFull
	}
	return nil
}

func (p *producerExpiry) hasPendingWork() bool { return p.expiryInFlight || p.isSweeping }

func (p *producerExpiry) shutdown() {
	if p.isCounted && !p.isStopped {
		p.cfg.Capacity.Partitions.Add(-1)
		p.cfg.Capacity.ProducerBytes.Add(-p.countedBytes)
	}
	p.isStopped = true
}

// producerExpiryReply receives the result of a command that expires the state of idle producers.
// After any result, including a failure, the leader may propose another such command.
type producerExpiryReply struct{ expiry *producerExpiry }

// OnProposalResult implements ProposeReply.
func (e producerExpiryReply) OnProposalResult(res ProposeResult) {
	e.expiry.expiryInFlight = false
	if res.Err == nil && res.Outcome.Verdict != raftcore.Invalid && e.expiry.machine.HasExpiredSessions() {
		e.expiry.ticksUntilExpiryCheck, e.expiry.isSweeping = 0, true
	}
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
	idle := p.cfg.millisToTicks(producers.ProducerIdleMillis(p.cfg.Expiry().ProducerMillis))
	if ago := p.cfg.millisToTicks(m.FirstSentAgoMillis) + idle/idleTimeToRetryMarginRatio; ago >= idle {
		m.Command.Options.IsRetry = true
		m.Command.Options.EarliestOffset = p.highWatermarkHistory.highWatermarkTicksAgo(ago)
	}
}
