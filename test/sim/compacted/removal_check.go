package compacted

import (
	"errors"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// This file checks the entries that remove records: truncations and compaction commands.

// checkLogStart checks that the log start has moved only at a client's request, or by a retention
// limit of a topic whose cleanup policy includes delete.
//
// It does not check how many bytes a size limit leaves, because compaction may shrink the partition
// after the leader has computed the truncation.
func (p *Partition) checkLogStart(before raftcore.Offset, b RecordRemovalLimits) error {
	if p.state.LogStart <= max(before, b.RequestedDeleteOffset) {
		return nil
	}

	newestMillis := int64(math.MinInt64)
	for _, r := range p.recordsIn(max(before, b.RequestedDeleteOffset), p.state.LogStart) {
		if r.removedAtRevision == 0 {
			newestMillis = r.appendTimeMillis
		}
	}

	if !p.topic.anySettingsVersionMatches(func(v settingsVersion) bool {
		return v.CleanupPolicy != Compact &&
			(v.RetentionBytes > 0 || v.RetentionMillis > 0 && newestMillis+v.RetentionMillis <= b.LeaderTimeMillisMax)
	}) {
		return violationf("the log start moves without a reason",
			"from offset %d to %d, past a record of time %d at time %d; settings %+v",
			before, p.state.LogStart, newestMillis, b.LeaderTimeMillisMax, p.topic.settingsVersions)
	}

	return nil
}

// checkCompactionCommand checks the state after an accepted compaction command.
func (p *Partition) checkCompactionCommand(
	s ReplicaView, before *partition.Summary, b RecordRemovalLimits, effects *CompactionCounts,
) error {
	now := &p.state
	switch {
	case !p.topic.anySettingsVersionMatches(func(v settingsVersion) bool { return v.isCompacting }):
		return violationf("a topic is compacted although compaction is off", "settings %+v", p.topic.settingsVersions)
	case now.LogStart != before.LogStart || now.CleanEnd < before.CleanEnd || now.Horizon < before.Horizon ||
		now.PurgedEnd < before.PurgedEnd:
		return violationf("compaction moves an offset that it must not move", "before %+v, after %+v", *before, *now)
	}

	missing, err := p.findMissingRecords(s)
	if err != nil {
		return err
	}

	for _, r := range missing {
		r.removedAtRevision = now.Revision
	}

	for _, r := range missing {
		switch {
		case r.offset() == now.HighWatermark-1:
			return violationf("compaction removes the last record", "offset %d", r.Offset)
		case p.isSuperseded(r, before.PackedEnd, b):
			effects.SupersededRecords++
		case r.offset() < before.CleanEnd && p.isExpiredTombstone(r, b):
			effects.ExpiredTombstones++
		default:
			return violationf("compaction removes a record without a reason",
				"%+v, whose successor is %+v, at time %d; before %+v, after %+v; settings %+v",
				*r, r.nextWithSameKey, b.LeaderTimeMillisMax, *before, *now, p.topic.settingsVersions)
		}
	}

	if now.CleanEnd == before.CleanEnd {
		return nil
	}

	effects.CompletedPasses++
	for _, r := range p.recordsIn(before.CleanEnd, now.CleanEnd) {
		r.compactedAtMillis = p.latestEntryTimeMillis
	}

	retained := p.retainedRecords()
	return errors.Join(p.checkKeysAreUnique(retained), p.checkOffsetLookups(s, retained))
}

// findMissingRecords returns the records that the latest compaction command has removed, and checks
// that all other records are unchanged. It reads the compacted part of the log and the first Raft
// entry after that part.
func (p *Partition) findMissingRecords(s ReplicaView) (missing []*modelRecord, err error) {
	for next := p.state.LogStart; next < p.state.HighWatermark && next <= p.state.PackedEnd; {
		served, end, err := s.readWithAppendTimes(p.decodedBatches, next)
		if err != nil {
			return nil, err
		}

		for _, r := range p.recordsIn(next, end) {
			switch {
			case r.removedAtRevision != 0:
			case len(served) == 0 || served[0].Offset > r.Offset:
				missing = append(missing, r)
			case served[0].isCopyOf(&r.record) && served[0].appendTimeMillis == r.appendTimeMillis:
				served = served[1:]
			default:
				return nil, violationf("compaction changes or restores a record",
					"read %+v, expected %+v", served[0], *r)
			}
		}

		if len(served) > 0 {
			return nil, violationf("compaction changes or restores a record", "read %+v, which is not in the log",
				served[0])
		}
		next = end
	}
	return missing, nil
}

// isSuperseded reports whether compaction may remove r because a newer record has the same key. The
// next record with that key must meet two conditions:
//   - Compaction has reached it: its offset is below p.state.Horizon.
//   - It is old enough under the topic's settings.
//
// packedEnd is the offset up to which compaction had rewritten the log. A newer record below
// packedEnd has already left the active segment. Only min.compaction.lag.ms then applies to its
// age, even if segment.ms has been raised since.
func (p *Partition) isSuperseded(r *modelRecord, packedEnd raftcore.Offset, b RecordRemovalLimits) bool {
	return r.nextWithSameKey != nil && r.nextWithSameKey.offset() < p.state.Horizon &&
		p.topic.anySettingsVersionMatches(func(v settingsVersion) bool {
			age := v.compactableAgeMillisMin()
			if r.nextWithSameKey.offset() < packedEnd {
				age = v.MinCompactionLagMillis
			}
			return v.isCompacting && (age == 0 || r.nextWithSameKey.appendTimeMillis+age <= b.LeaderTimeMillisMax)
		})
}

// isExpiredTombstone reports whether r is a tombstone that compaction may remove, because its
// delete.retention.ms has passed. The tombstone must also lie in the fully compacted part of the
// log. In that part, checkKeysAreUnique has verified that no older value of the key remains.
func (p *Partition) isExpiredTombstone(r *modelRecord, b RecordRemovalLimits) bool {
	return r.isTombstone() && r.offset() < p.state.PurgedEnd &&
		p.topic.anySettingsVersionMatches(func(v settingsVersion) bool {
			return v.isCompacting && r.compactedAtMillis+v.DeleteRetentionMillis <= b.LeaderTimeMillisMax
		})
}

// checkKeysAreUnique checks that each key occurs at most once in the fully compacted part of the
// log (below CleanEnd).
//
// For each retained record, it looks at the next record with the same key. A compaction pass that
// was later abandoned may have removed that next record in favor of a newer one. The check then
// looks at the newer record instead.
func (p *Partition) checkKeysAreUnique(retained []*modelRecord) error {
	for _, r := range retained {
		next := r.nextWithSameKey
		for next != nil && next.removedAtRevision != 0 && next.nextWithSameKey != nil &&
			next.nextWithSameKey.offset() < p.state.Horizon {
			next = next.nextWithSameKey
		}

		if next != nil && next.offset() < p.state.CleanEnd {
			return violationf("a superseded record stays before the clean end", "key %q at offsets %d and %d; %+v",
				r.Key, r.Offset, next.Offset, p.state)
		}
	}
	return nil
}

// checkOffsetLookups checks the partition's offset lookups by leader epoch, append time and
// timestamp. It takes the search values from one retained record.
func (p *Partition) checkOffsetLookups(s ReplicaView, retained []*modelRecord) error {
	if len(retained) == 0 {
		return nil
	}

	probe := retained[p.state.Revision%uint64(len(retained))]
	// A lookup may return an offset whose record compaction has removed. The result is correct if a
	// read from that offset begins with the first retained record that matches the lookup.
	check := func(search string, got raftcore.Offset, err error, matches func(*modelRecord) bool) error {
		if err != nil ||
			slices.IndexFunc(retained, matches) !=
				slices.IndexFunc(retained, func(r *modelRecord) bool { return r.offset() >= got }) {
			return violationf("a search returns the wrong offset",
				"the search by %s for %+v returns offset %d, error %v; %+v", search, *probe, got, err, p.state)
		}
		return nil
	}

	_, end, err := partition.LeaderEpochEndOffset(s.View, s.keyPrefix, s.entries, uint64(probe.leaderEpoch))
	byEpoch := check("leader epoch", end, err, func(r *modelRecord) bool { return r.leaderEpoch > probe.leaderEpoch })
	first, err := partition.OffsetAtAppendTime(s.View, s.keyPrefix, s.entries, nil, probe.appendTimeMillis)
	byAppendTime := check("append time", first, err, func(r *modelRecord) bool {
		return r.appendTimeMillis >= probe.appendTimeMillis
	})
	found, _, err := partition.FindByTimestamp(s.View, s.keyPrefix, s.entries, nil, probe.TimestampMillis)
	if errors.Is(err, partition.ErrTimeIndexIncomplete) { // the partition predates the time index
		return errors.Join(byEpoch, byAppendTime)
	}

	return errors.Join(byEpoch, byAppendTime, check("timestamp", found.Offset, err, func(r *modelRecord) bool {
		return r.TimestampMillis >= probe.TimestampMillis
	}))
}
