package mirror

import (
	"context"
	"fmt"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/source"
)

const (
	noDifference = math.MaxInt64
	// staleKeysMax bounds the memory of a scan to about 100 MiB. With more keys in doubt, the logs
	// count as different.
	staleKeysMax = 2 << 20
)

// LogDifference describes a partition that the source does not simply continue.
type LogDifference struct {
	Partition int `json:"partition"`
	// Offset is the first offset at which the logs differ.
	Offset int64  `json:"offset"`
	Cause  string `json:"cause"`
}

// logScan compares all records of one partition with its source.
type logScan struct {
	*logPair
	isSourceCompacted bool

	hasRecords, hasMatch bool
	firstDifference      int64
	// firstUnread is the offset of the first source record that a consumer here cannot have read.
	firstUnread int64
	// firstUnmatched is the first offset after the last match that only this cluster has a record at.
	firstUnmatched int64
	// staleKeys holds the keys whose latest record so far exists only here, with its offset.
	// Compaction at the source explains such a record only if a later one replaces it.
	staleKeys map[uint64]int64
}

func (r *resync) scan(ctx context.Context) error {
	settings, err := r.wantedSettings(ctx, r.cfg.Topic, r.mirrors)
	if err != nil {
		return err
	}

	r.plan.CopiesAgain = r.isFollowing() && !r.hasSameSource
	for i := range r.described.GetPartitions() {
		s := &logScan{isSourceCompacted: settings.isCompacting}
		s.logPair, err = r.openPartition(ctx, i)

		var saveErr error
		if err == nil {
			err = s.run(ctx, func(record *client.Record) error {
				r.plan.SavedRecords++
				saveErr = r.cfg.Save(uint32(i), record)
				return saveErr
			})
		}
		if saveErr != nil {
			return fmt.Errorf("save the records that exist only here: %w", saveErr)
		}
		if err != nil {
			return fmt.Errorf("compare partition %d with the source: %w", i, err)
		}

		r.scans = append(r.scans, s)
		if d, ok := r.differenceOf(i, s); ok {
			r.plan.Differences = append(r.plan.Differences, d)
			r.plan.CopiesAgain = true
		}
	}
	return nil
}

// openPartition treats a partition that the source lacks as empty there.
func (r *resync) openPartition(ctx context.Context, index int) (*logPair, error) {
	if index < len(r.sourceTopic.Leaders) {
		return r.openLogPair(ctx, newComparison(r.mirrored, r.sourceTopic.Partition(index), limitsOf(r.mirrors)))
	}

	absent := source.LedPartition{TopicPartition: source.TopicPartition{Topic: r.cfg.Topic, Partition: int32(index)}}
	info := r.described.GetPartitions()[index]
	return &logPair{
		Clusters:   r.Clusters,
		comparison: newComparison(r.mirrored, absent, limitsOf(r.mirrors)),
		start:      info.GetLogStart(),
		end:        info.GetHighWatermark(),
	}, nil
}

func (r *resync) differenceOf(index int, s *logScan) (d LogDifference, ok bool) {
	switch {
	case index >= len(r.sourceTopic.Leaders):
		return LogDifference{index, s.start, "the source has no such partition"}, true
	case s.firstDifference != noDifference:
		return LogDifference{index, s.firstDifference, "the logs have different records"}, true
	case s.end > s.sourceEnd:
		return LogDifference{index, s.sourceEnd, "the source's log ends here"}, true
	case s.start > s.sourceStart:
		return LogDifference{index, s.sourceStart, "the source still has records that were deleted here"}, true
	case s.end < s.sourceStart && !(r.isFollowing() && r.hasSameSource), s.hasRecords && !s.hasMatch:
		return LogDifference{index, s.start, "the logs have no record in common"}, true
	}
	return d, false
}

// run passes each record that exists only here to save.
func (s *logScan) run(ctx context.Context, save func(*client.Record) error) error {
	if err := s.compareAll(ctx, save); err != nil {
		return err
	}

	s.firstDifference = min(s.firstDifference, s.firstUnread, s.firstUnmatched)
	for _, offset := range s.staleKeys {
		s.firstDifference = min(s.firstDifference, offset)
	}
	s.staleKeys = nil
	return nil
}

func (s *logScan) compareAll(ctx context.Context, save func(*client.Record) error) error {
	s.firstDifference, s.firstUnread, s.firstUnmatched = noDifference, noDifference, noDifference
	s.staleKeys = map[uint64]int64{}

	for pair, err := range s.pairs(ctx, s.start, s.end) {
		if err != nil {
			return err
		}

		isMatch := pair.isMatch()
		s.add(pair, isMatch)
		if pair.local != nil && !isMatch {
			if err := save(pair.local); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *logScan) add(pair recordPair, isMatch bool) {
	s.hasRecords = s.hasRecords || pair.local != nil
	switch {
	case isMatch:
		s.hasMatch = true
		s.firstUnmatched = noDifference
		s.replaceKey(pair.local)
	case pair.source == nil && pair.offset < s.sourceStart:
		// The source has deleted the record, as the copier would.
	case pair.source == nil:
		s.firstUnmatched = min(s.firstUnmatched, pair.offset)
		s.addStaleKey(pair.local)
	case pair.local != nil || !s.mayLackRecord(pair.offset):
		s.firstUnread = min(s.firstUnread, pair.offset)
	case pair.offset < s.cleanEnd && !s.isSourceCompacted:
		// Only this cluster has compacted the log.
		s.firstDifference = min(s.firstDifference, pair.offset)
	}
}

func (s *logScan) replaceKey(r *client.Record) {
	if len(s.staleKeys) > 0 && r.Key != nil {
		delete(s.staleKeys, xxhash.Sum64(r.Key))
	}
}

func (s *logScan) addStaleKey(r *client.Record) {
	switch {
	case r.Key == nil || len(s.staleKeys) >= staleKeysMax:
		s.firstDifference = min(s.firstDifference, r.Offset)
	case r.Value == nil:
		s.replaceKey(r) // the source has removed the expired tombstone
	default:
		s.staleKeys[xxhash.Sum64(r.Key)] = r.Offset
	}
}

// resumeOffset returns where a consumer that has committed an offset here continues in the source's
// log without missing a record.
func (s *logScan) resumeOffset(committed int64) int64 {
	if !s.hasMatch && (s.hasRecords || s.end > s.sourceEnd) {
		return s.sourceStart
	}
	return max(s.sourceStart, min(committed, s.firstUnread, s.sourceEnd))
}
