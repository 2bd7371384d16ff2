package clusters

import (
	"context"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/multiraftd/multiraftd/client"
)

const (
	// NoDifference is the offset of a difference that a scan has not found.
	NoDifference = math.MaxInt64
	// staleKeysMax bounds the memory of a scan to about 100 MiB. With more keys in doubt, the logs
	// count as different.
	staleKeysMax = 2 << 20
)

// LogScan compares all records of one partition with its source.
type LogScan struct {
	*LogPair
	IsSourceCompacted bool

	HasRecords, HasMatch bool
	FirstDifference      int64
	// FirstUnread is the offset of the first source record that a consumer here cannot have read.
	FirstUnread int64
	// firstUnmatched is the first offset after the last match that only this cluster has a record at.
	firstUnmatched int64
	// StaleKeys holds the keys whose latest record so far exists only here, with its offset.
	// Compaction at the source explains such a record only if a later one replaces it.
	StaleKeys map[uint64]int64
}

// Run passes each record that exists only here to save.
func (s *LogScan) Run(ctx context.Context, save func(*client.Record) error) error {
	if err := s.CompareAll(ctx, save); err != nil {
		return err
	}

	s.FirstDifference = min(s.FirstDifference, s.FirstUnread, s.firstUnmatched)
	for _, offset := range s.StaleKeys {
		s.FirstDifference = min(s.FirstDifference, offset)
	}
	s.StaleKeys = nil
	return nil
}

// CompareAll is like Run, but keeps the kinds of difference apart, and keeps StaleKeys.
func (s *LogScan) CompareAll(ctx context.Context, save func(*client.Record) error) error {
	s.FirstDifference, s.FirstUnread, s.firstUnmatched = NoDifference, NoDifference, NoDifference
	s.StaleKeys = map[uint64]int64{}

	for pair, err := range s.pairs(ctx, s.Start, s.End) {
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

func (s *LogScan) add(pair recordPair, isMatch bool) {
	s.HasRecords = s.HasRecords || pair.local != nil
	switch {
	case isMatch:
		s.HasMatch = true
		s.firstUnmatched = NoDifference
		s.ReplaceKey(pair.local)
	case pair.source == nil && pair.offset < s.SourceStart:
		// The source has deleted the record, as the copier would.
	case pair.source == nil:
		s.firstUnmatched = min(s.firstUnmatched, pair.offset)
		s.addStaleKey(pair.local)
	case pair.local != nil || !s.mayLackRecord(pair.offset):
		s.FirstUnread = min(s.FirstUnread, pair.offset)
	case pair.offset < s.cleanEnd && !s.IsSourceCompacted:
		// Only this cluster has compacted the log.
		s.FirstDifference = min(s.FirstDifference, pair.offset)
	}
}

// ReplaceKey removes the key of r from StaleKeys, because r is a later record of that key.
func (s *LogScan) ReplaceKey(r *client.Record) {
	if len(s.StaleKeys) > 0 && r.Key != nil {
		delete(s.StaleKeys, xxhash.Sum64(r.Key))
	}
}

func (s *LogScan) addStaleKey(r *client.Record) {
	switch {
	case r.Key == nil || len(s.StaleKeys) >= staleKeysMax:
		s.FirstDifference = min(s.FirstDifference, r.Offset)
	case r.Value == nil:
		s.ReplaceKey(r) // the source has removed the expired tombstone
	default:
		s.StaleKeys[xxhash.Sum64(r.Key)] = r.Offset
	}
}

// ResumeOffset returns where a consumer that has committed an offset here continues in the source's
// log without missing a record.
func (s *LogScan) ResumeOffset(committed int64) int64 {
	if !s.HasMatch && (s.HasRecords || s.End > s.SourceEnd) {
		return s.SourceStart
	}
	return max(s.SourceStart, min(committed, s.FirstUnread, s.SourceEnd))
}
