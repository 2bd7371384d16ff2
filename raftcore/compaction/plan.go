package compaction

import (
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// Plan describes the next pass over a partition.
type Plan struct {
	Due bool
	// Overdue reports whether a record has exceeded the maximum lag, or a tombstone has expired.
	Overdue bool
	// DirtyRatio is the share of the cleanable bytes that no pass has covered yet.
	DirtyRatio float64
	// Limit is the end of the dirty range. It is CleanEnd or less if the pass only removes
	// tombstones.
	Limit raftcore.Offset
	// ExpiredEnd is the offset before which all tombstones have expired.
	ExpiredEnd raftcore.Offset
	// RecheckAtMillis is when to plan again if no pass is due.
	RecheckAtMillis int64
}

// Plan returns the pass that p allows on partition s at nowMillis.
func (p *Policy) Plan(s *Source, nowMillis int64) (Plan, error) {
	plan := Plan{RecheckAtMillis: addMillis(nowMillis, p.HeadMillis/2)}
	if err := p.planDirtyRange(&plan, s, nowMillis); err != nil {
		return Plan{}, err
	}
	if !plan.Due {
		plan.Limit = 0
	}
	if err := p.planTombstones(&plan, s, nowMillis); err != nil {
		return Plan{}, err
	}
	return plan, nil
}

func (p *Policy) planDirtyRange(plan *Plan, s *Source, nowMillis int64) error {
	oldestMillis, isDirty, err := partition.AppendTimeAtOffset(s.view, s.keyPrefix, s.entries, s.DirtyStart())
	if err != nil || !isDirty {
		return err
	}
	// The head moves with every append. Waiting until it has moved by half its length keeps a
	// partition with few keys from being due all the time.
	accumulated := plan.hasPassed(addMillis(addMillis(oldestMillis, max(p.MinLagMillis, p.HeadMillis)), p.HeadMillis/2), nowMillis)
	overdue := plan.hasPassed(addMillis(oldestMillis, p.MaxLagMillis), nowMillis)
	if plan.Limit, err = p.cleanableEnd(s, nowMillis); err != nil || plan.Limit <= s.DirtyStart() {
		return err
	}
	bytes, err := partition.RowBytesBefore(s.view, s.keyPrefix, plan.Limit)
	plan.DirtyRatio = float64(bytes) / float64(max(1, bytes+s.PackBytes))
	unfinished := s.PackedEnd > s.DirtyStart() // a pass was abandoned, or its key map was full
	plan.Overdue = overdue
	plan.Due = overdue || unfinished || plan.DirtyRatio >= p.DirtyRatioMin && (accumulated || bytes >= p.HeadBytes/2)
	return err
}

// cleanableEnd returns the first offset that is in the head, within the minimum lag or not stable.
func (p *Policy) cleanableEnd(s *Source, nowMillis int64) (raftcore.Offset, error) {
	byLag, err := s.endOfRecordsAged(p.MinLagMillis, nowMillis)
	if err != nil {
		return 0, err
	}
	byAge, err := s.endOfRecordsAged(p.HeadMillis, nowMillis)
	if err != nil {
		return 0, err
	}
	bySize, err := partition.StartOfLastRowBytes(s.view, s.keyPrefix, p.HeadBytes)
	return min(byLag, max(byAge, bySize), s.LastStable), err
}

func (p *Policy) planTombstones(plan *Plan, s *Source, nowMillis int64) error {
	history, err := partition.LoadPassHistory(s.view, s.keyPrefix)
	for _, pass := range history {
		if plan.hasPassed(addMillis(max(pass.Millis, p.UndeletedMillis), p.DeleteRetentionMillis), nowMillis) {
			plan.ExpiredEnd = pass.CleanEnd
		}
	}
	// The last record stays, because some applications read until they reach the end offset.
	plan.ExpiredEnd = min(plan.ExpiredEnd, s.HighWatermark-1)
	if err != nil || plan.ExpiredEnd <= s.LogStart {
		return err
	}
	_, found, err := partition.FindPack(s.view, s.keyPrefix, s.LogStart, func(p *partition.Pack) bool { return p.FirstTombstone < plan.ExpiredEnd })
	plan.Due, plan.Overdue = plan.Due || found, plan.Overdue || found
	return err
}

// hasPassed reports whether a deadline has passed. If not, it schedules a recheck for the deadline.
func (p *Plan) hasPassed(deadlineMillis, nowMillis int64) bool {
	if deadlineMillis > nowMillis {
		p.RecheckAtMillis = min(p.RecheckAtMillis, deadlineMillis)
	}
	return deadlineMillis <= nowMillis
}

// addMillis adds a duration that is not negative to a time, without overflowing.
func addMillis(at, duration int64) int64 {
	if at > 0 && duration > math.MaxInt64-at {
		return math.MaxInt64
	}
	return at + duration
}
