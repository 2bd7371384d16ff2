package actors

import (
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// RecordStateMachine is a Machine that stores records which are subject to retention.
type RecordStateMachine interface {
	Machine
	Bytes() int64              // size of the stored records
	Discarded() raftcore.Index // last entry whose records a committed truncation has deleted
	// Empty returns a command that truncates the log up to the given index. The caller guarantees
	// that those entries hold no records. It returns false if they are too few to be worth
	// truncating.
	Empty(raftcore.Index) (partition.Truncation, bool)
}

// retentionTicksDefault is the default interval between retention checks: ten election timeouts.
const retentionTicksDefault = 100

// nearlyFullAppendBytesMax is the default size of the largest append that a follower accepts on a
// nearly full disk. The commands that free space are smaller than this.
const nearlyFullAppendBytesMax = 4 << 10

// retentionEnforcer proposes to delete the records that exceed the topic's retention policy.
type retentionEnforcer struct {
	*sharedState
	proposer *proposer
	settings *settingsCheck

	ticksToCheck       int              // ticks until the next retention check
	oldestRecord       partition.Oldest // the oldest record at the latest check
	truncationInFlight bool             // a truncation command is in flight
}

// advance proposes a truncation if one is due. Only the leader decides, using the voters' clocks,
// and the decision is replicated as an entry so that all replicas delete the same records. At most
// one truncation is in flight. Checks are RetentionTicks apart, so a partition costs almost nothing
// while none is due.
func (r *retentionEnforcer) advance(ticks int) {
	if r.ticksToCheck -= ticks; r.ticksToCheck > 0 {
		return
	}
	r.ticksToCheck = r.cfg.RetentionTicks
	records, ok := r.machine.(RecordStateMachine)
	if !ok || r.leaderTerm == 0 || r.truncationInFlight || r.cfg.Retention == (partition.Retention{}) {
		return
	}
	t, ok, err := r.dueTruncation(records)
	if err != nil {
		r.recordCorruption(err)
		r.cfg.Logger.Error("cannot enforce retention on the partition", "group", r.cfg.Group, "err", err)
		return
	}
	if ok && !r.settings.ensureCurrent() {
		return
	}
	if !ok {
		t, ok = records.Empty(r.indexBeforeRecords(records))
	}
	if !ok {
		return
	}
	r.cfg.Logger.Debug("proposing log truncation for retention", "group", r.cfg.Group, "to", t.To, "discard", t.Discard)
	r.cfg.Counters.Truncations.Add(1)
	r.truncationInFlight = true
	r.proposer.proposals = append(r.proposer.proposals, &Propose{Payload: t.AppendTo(nil), Reply: truncationReply{r}})
}

func (r *retentionEnforcer) busy() bool { return r.truncationInFlight }

func (r *retentionEnforcer) shutdown() {}

// dueTruncation returns the truncation that is due, if any. It reads the store only if the cached
// oldest record has expired or is out of date.
func (r *retentionEnforcer) dueTruncation(records RecordStateMachine) (t partition.Truncation, ok bool, err error) {
	start, _ := records.Bounds()
	keep, now := r.effectiveRetention()
	known := r.oldestRecord.Offset == start && r.oldestRecord.TimeMillis != math.MaxInt64
	if known && !keep.Due(r.oldestRecord, records.Bytes(), now) {
		return t, false, nil
	}
	v, err := r.cfg.Log.View()
	if err != nil {
		return t, false, err
	}
	defer func() {
		if closeErr := v.Close(); err == nil {
			err = closeErr
		}
	}()
	prefix := store.MachinePrefix(r.cfg.Group, r.log.Generation())
	if r.oldestRecord, err = partition.LoadOldest(v, prefix); err != nil {
		return t, false, err
	}
	if r.oldestRecord.Offset != start || !keep.Due(r.oldestRecord, records.Bytes(), now) {
		return t, false, nil // the read view may not include the previous truncation yet
	}
	return keep.Truncation(v, prefix, now)
}

// effectiveRetention returns the policy to enforce and the current time. Time-based retention is
// suspended while the voters' clocks disagree.
func (r *retentionEnforcer) effectiveRetention() (keep partition.Retention, nowMillis int64) {
	t := r.voterTime()
	if keep = r.cfg.Retention.At(t.Millis); !t.Agreed {
		keep.Millis = 0
	}
	return keep, t.Millis
}

// indexBeforeRecords returns the index of the last entry before the oldest record, as of the latest
// check, or 0 if it is unknown.
func (r *retentionEnforcer) indexBeforeRecords(records RecordStateMachine) raftcore.Index {
	switch start, high := records.Bounds(); {
	case start == high:
		return r.state.Applied
	case r.oldestRecord.Offset == start && r.oldestRecord.Index > 0:
		return r.oldestRecord.Index - 1
	default:
		return 0
	}
}

// truncationReply receives the result of a truncation command. If the command was lost, the current
// leader proposes it again.
type truncationReply struct{ retention *retentionEnforcer }

// Proposed implements ProposeReply.
func (e truncationReply) Proposed(res ProposeResult) {
	e.retention.truncationInFlight = false
	if res.Err == nil && res.Outcome.Verdict == raftcore.Invalid {
		e.retention.cfg.Logger.Error("log truncation for retention was rejected", "group", e.retention.cfg.Group, "at", res.At.Index)
	}
}
