package compaction

import (
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// Plan describes the next compaction pass over a partition: whether one is due, and which offsets
// it covers.
type Plan struct {
	Due bool
	// Overdue is true if an uncompacted record is older than max.compaction.lag.ms, or if a
	// tombstone has expired.
	Overdue bool
	// DirtyRatio is the fraction of the compactable bytes that has not been compacted yet.
	DirtyRatio float64
	// Limit is the offset up to which the compaction pass compacts new records. If the pass only
	// removes expired tombstones, Limit does not exceed the end of the already compacted range
	// (Source.CleanEnd).
	Limit raftcore.Offset
	// ExpiredEnd is the offset before which all tombstones have expired.
	ExpiredEnd raftcore.Offset
	// RecheckAtMillis is the Unix time at which to call Policy.Plan again if no pass is due now.
	RecheckAtMillis int64
}

// Plan decides whether partition s is due for a compaction pass at time nowMillis, and which
// offsets the pass may cover.
func (p *Policy) Plan(s *Source, nowMillis int64) (Plan, error) {
	plan := Plan{RecheckAtMillis: addMillis(nowMillis, p.HeadMillis/2)}
	current, keptFrom, err := p.withSourceHead(s, nowMillis)
	if err == nil {
		err = current.planDirtyRange(&plan, s, nowMillis)
	}
	if err != nil {
		return Plan{}, err
	}
	if !plan.Due {
		plan.Limit = 0
	}
	if err := p.planTombstones(&plan, s, keptFrom, nowMillis); err != nil {
		return Plan{}, err
	}
	return plan, nil
}

// withSourceHead returns the policy that applies at nowMillis, and the offset from which tombstones
// are kept. Kafka rolls a segment only for a new record, so ages count from the last record.
// A maximum lag still applies to the other records, because it limits how long
// replaced values may stay.
func (p *Policy) withSourceHead(s *Source, nowMillis int64) (current *Policy, keptFrom raftcore.Offset, err error) {
	if nowMillis >= p.Source.UntilMillis {
		return p, s.HighWatermark, nil
	}

	lastMillis, hasLast, err := partition.AppendTimeAtOffset(s.view, s.keyPrefix, s.entries, s.HighWatermark-1)
	if err != nil {
		return nil, 0, err
	}

	var idleMillis int64
	if hasLast {
		idleMillis = max(0, nowMillis-lastMillis)
	}

	extended := *p
	extended.HeadMillis, extended.HeadBytes = min(p.Source.Millis, p.MaxLagMillis/2), p.Source.Bytes
	if p.MaxLagMillis == math.MaxInt64 {
		extended.HeadMillis = p.Source.Millis + idleMillis
	}

	// Kafka removes an expired tombstone only when new records start a pass, which can take long.
	keptFrom, err = s.endOfRecordsOlderThan(kafkaSegmentMillis+idleMillis, nowMillis)
	return &extended, keptFrom, err
}

func (p *Policy) planDirtyRange(plan *Plan, s *Source, nowMillis int64) error {
	oldestMillis, isDirty, err := partition.AppendTimeAtOffset(s.view, s.keyPrefix, s.entries, s.DirtyStart())
	if err != nil || !isDirty {
		return err
	}

	// Delay compaction until enough records have accumulated. The newest records (the head) are
	// exempt from compaction, and under steady appends a few of them lose that exemption all the
	// time. Without a delay, a partition with few keys would always be due for compaction. So wait
	// until the compactable records span half of HeadMillis or, below, fill half of HeadBytes.
	accumulated := plan.checkDeadline(addMillis(addMillis(oldestMillis, max(p.MinLagMillis, p.HeadMillis)),
		p.HeadMillis/2), nowMillis)
	overdue := plan.checkDeadline(addMillis(oldestMillis, p.MaxLagMillis), nowMillis)
	plan.Limit, err = p.cleanableEnd(s, nowMillis)
	if err != nil || plan.Limit <= s.DirtyStart() {
		return err
	}

	bytes, err := partition.UncompactedBytesBefore(s.view, s.keyPrefix, plan.Limit)
	plan.DirtyRatio = float64(bytes) / float64(max(1, bytes+s.PackBytes))

	// unfinished is true if an earlier compaction pass stopped before it had fully compacted the
	// records that it moved into packs (Raft entries of compacted records). That happens when a
	// pass is abandoned or its key map fills up.
	unfinished := s.PackedEnd > s.DirtyStart()
	plan.Overdue = overdue
	plan.Due = overdue || unfinished || plan.DirtyRatio >= p.DirtyRatioMin && (accumulated || bytes >= p.HeadBytes/2)
	return err
}

// cleanableEnd returns the offset up to which records may be compacted. It is the lowest of these:
//
//   - The start of the head (the newest records, which are not compacted yet).
//   - The offset of the first record that is younger than MinLagMillis.
//   - The last stable offset.
func (p *Policy) cleanableEnd(s *Source, nowMillis int64) (raftcore.Offset, error) {
	byLag, err := s.endOfRecordsOlderThan(p.MinLagMillis, nowMillis)
	if err != nil {
		return 0, err
	}

	byAge, err := s.endOfRecordsOlderThan(p.HeadMillis, nowMillis)
	if err != nil {
		return 0, err
	}

	bySize, err := partition.UncompactedTailStart(s.view, s.keyPrefix, p.HeadBytes)
	return min(byLag, max(byAge, bySize), s.LastStable), err
}

func (p *Policy) planTombstones(plan *Plan, s *Source, keptFrom raftcore.Offset, nowMillis int64) error {
	history, err := partition.LoadCompactionHistory(s.view, s.keyPrefix)
	for _, pass := range history {
		if plan.checkDeadline(addMillis(max(pass.CompletedAtMillis, p.UndeletedMillis), p.DeleteRetentionMillis),
			nowMillis) {
			plan.ExpiredEnd = pass.CleanedEndOffset
		}
	}

	// Never remove the partition's last record, even if it is an expired tombstone. Some
	// applications keep reading until they have received the record just before the end offset.
	plan.ExpiredEnd = min(plan.ExpiredEnd, s.HighWatermark-1, keptFrom)
	if err != nil || plan.ExpiredEnd <= s.LogStart {
		return err
	}

	_, found, err := partition.FindPack(s.view, s.keyPrefix, s.LogStart, func(p *partition.Pack) bool {
		return p.FirstTombstoneOffset < plan.ExpiredEnd
	})
	plan.Due = plan.Due || found
	plan.Overdue = plan.Overdue || found
	return err
}

// checkDeadline reports whether a deadline has passed. If it has not, checkDeadline also makes sure
// that p.RecheckAtMillis is no later than the deadline.
func (p *Plan) checkDeadline(deadlineMillis, nowMillis int64) bool {
	if deadlineMillis > nowMillis {
		p.RecheckAtMillis = min(p.RecheckAtMillis, deadlineMillis)
	}
	return deadlineMillis <= nowMillis
}

// addMillis adds a non-negative duration to a time. On overflow it returns math.MaxInt64.
func addMillis(at, duration int64) int64 {
	if at > 0 && duration > math.MaxInt64-at {
		return math.MaxInt64
	}
	return at + duration
}
