package actors

import (
	"errors"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// startDeadEntrySearch finds the replaced packs that are in the Raft log when the state machine
// opens. It scans the offset index, so it runs in the background. A failure only wastes disk space,
// so the replica keeps running.
func (r *Replica) startDeadEntrySearch() {
	records := r.compacted
	r.applier.isSearchingDeadEntries = records != nil && records.Summary().Revision > 0
	if !r.applier.isSearchingDeadEntries {
		return
	}

	applied := store.IndexRange{First: r.appliedState.LastTruncated.Index + 1, End: r.appliedState.AppliedIndex + 1}
	search := r.log.BeginDeadEntrySearch(records.TakeEntriesToRetain())

	r.searchInBackground(r.cfg.Space.ReclaimPriority(), func(v store.View) error {
		ranges, err := records.RangesWithoutUncompactedRecords(v, applied)
		return errors.Join(err, search.Run(v, ranges))
	}, func(err error) { r.endDeadEntrySearch(search, err) })
}

func (r *Replica) endDeadEntrySearch(search *store.DeadEntrySearch, err error) {
	isCurrent := r.log.EndDeadEntrySearch(search)
	if !isCurrent {
		return
	}

	r.applier.isSearchingDeadEntries = false
	if err != nil {
		r.cfg.Logger.Warn("cannot find the Raft entries that compaction has replaced", "group", r.cfg.Group, "err", err)
		r.recordCorruption(err)
	}

	// A follower that has quiesced meanwhile needs ticks to retry a postponed truncation.
	if r.quiescence.quiesced && r.log.DeadBytes() > 0 {
		r.quiescence.ticksSkippedWhileQuiesced += r.cfg.Ticks.setNotifyThreshold(int32(r.cfg.RetentionTicks))
	}
}
