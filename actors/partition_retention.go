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
	Bytes() int64 // size of the stored records
	// Discarded returns the index of the last Raft entry whose records have been deleted. Records
	// are deleted by a committed truncation command.
	Discarded() raftcore.Index
	// RaftLogOnlyTruncation returns a command that truncates the Raft log up to the given index
	// without deleting any record. The caller must ensure that those entries hold no records. Empty
	// returns false if there are too few entries to be worth a command.
	RaftLogOnlyTruncation(raftcore.Index) (partition.Truncation, bool)
}

// retentionCheckTicksDefault is the default interval between retention checks: ten election
// timeouts.
const retentionCheckTicksDefault = 100

// retentionEnforcer proposes to delete the records that exceed the topic's retention policy.
type retentionEnforcer struct {
	*partitionHost
	settingsChecker *retentionSettingsChecker

	ticksUntilRetentionCheck int
	oldestRecord             partition.Oldest // the oldest record at the latest check
	truncationInFlight       bool
}

// advanceTicks proposes to delete old records if retention requires it. Only the leader decides,
// using the time derived from the voters' clocks. The decision is replicated as a Raft entry, so
// all replicas delete the same records. At most one such entry is in flight. The check runs only
// every RetentionTicks, so it costs almost nothing.
func (r *retentionEnforcer) advanceTicks(ticks int) {
	r.ticksUntilRetentionCheck -= ticks
	if r.ticksUntilRetentionCheck > 0 {
		return
	}

	r.ticksUntilRetentionCheck = r.cfg.RetentionTicks
	records := r.records
	if r.termAsLeader() == 0 || r.truncationInFlight || r.cfg.Retention == (partition.Retention{}) {
		return
	}

	t, ok, err := r.buildTruncationIfDue(records)
	if err != nil {
		r.recordCorruption(err)
		r.cfg.Logger.Error("cannot enforce retention on the partition", "group", r.cfg.Group, "err", err)
		return
	}

	if ok && !r.settingsChecker.checkOrRequestConfirmation() {
		return
	}
	if !ok {
		t, ok = records.RaftLogOnlyTruncation(r.indexBeforeOldestRecord(records))
	}
	if !ok {
		return
	}

	r.cfg.Logger.Debug("proposing log truncation for retention", "group", r.cfg.Group, "to", t.To, "discard", t.Discard)
	r.cfg.Counters.Truncations.Add(1)
	r.truncationInFlight = true
	r.propose(&Propose{
		Command: t.Command(),
		Reply:   truncationReply{r},
	})
}

func (r *retentionEnforcer) hasPendingWork() bool { return r.truncationInFlight }

func (r *retentionEnforcer) shutdown() {}

// buildTruncationIfDue returns the command that deletes the records which exceed the retention
// limits, if there are any. It reads the store only if the cached oldestRecord is out of date or
// exceeds the limits.
func (r *retentionEnforcer) buildTruncationIfDue(
	records RecordStateMachine,
) (t partition.Truncation, ok bool, err error) {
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

	prefix := store.StateMachineKeyPrefix(r.cfg.Group, r.keyGeneration())
	entries := partition.NewRaftEntrySource(v, r.cfg.Group, r.keyGeneration())
	r.oldestRecord, err = partition.LoadOldestRecord(v, prefix, entries)
	if err != nil {
		return t, false, err
	}

	if r.oldestRecord.Offset != start || !keep.Due(r.oldestRecord, records.Bytes(), now) {
		// Either no record is due for deletion, or the store still holds records from before the
		// log start offset, because the previous truncation has not been written yet.
		return t, false, nil
	}
	return keep.Truncation(v, prefix, entries, now)
}

// effectiveRetention returns the retention policy to enforce, and the current time. It disables
// time-based retention while the voters' clocks disagree, because a wrong time could delete records
// too early.
func (r *retentionEnforcer) effectiveRetention() (retention partition.Retention, nowMillis int64) {
	t := r.timeFromVoterClocks()
	retention = r.cfg.Retention.At(t.Millis)
	if !t.Agreed {
		retention.Millis = 0
	}
	return retention, t.Millis
}

// indexBeforeOldestRecord returns the index of the last Raft entry before the partition's oldest
// record, or 0 if that index is unknown. It uses the oldest record found by the latest retention
// check.
func (r *retentionEnforcer) indexBeforeOldestRecord(records RecordStateMachine) raftcore.Index {
	switch start, high := records.Bounds(); {
	case start == high:
		return r.lastApplied().Index
	case r.oldestRecord.Offset == start && r.oldestRecord.Index > 0:
		return r.oldestRecord.Index - 1
	default:
		return 0
	}
}

// truncationReply receives the result of a command that deletes old records. If the command failed,
// a later retention check proposes it again.
type truncationReply struct{ retention *retentionEnforcer }

// OnProposalResult implements ProposeReply.
func (e truncationReply) OnProposalResult(res ProposeResult) {
	e.retention.truncationInFlight = false
	if res.Err == nil && res.Outcome.Verdict == raftcore.Invalid {
		e.retention.cfg.Logger.Error("log truncation for retention was rejected",
			"group", e.retention.cfg.Group, "at", res.EntryPosition.Index)
	}
}
