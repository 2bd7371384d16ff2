package store

import (
	"slices"
	"sort"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

const (
	// entrySetRunsMax limits the memory that a sender can make a receiver use. A compacted partition
	// has at most about two runs per pack.
	entrySetRunsMax = 1 << 22
	// reportedRunsMax keeps a list of runs well below the size limit of a message. The entries of
	// further runs are sent again.
	reportedRunsMax = 1 << 17
	// listedEntriesMax limits the keys that one step of listing a replica's entries reads.
	listedEntriesMax = 1 << 16
)

// entryRun is a range of consecutive entries, with their approximate size in the store.
type entryRun struct {
	IndexRange
	bytes uint64
}

// part returns the entries [first, end) of r, with a proportional share of its bytes.
func (r entryRun) part(first, end raftcore.Index) entryRun {
	share := float64(end-first) / float64(r.End-r.First)
	return entryRun{IndexRange{first, end}, uint64(share * float64(r.bytes))}
}

// entrySet is a set of Raft indexes. Its runs ascend, and neither overlap nor touch.
type entrySet []entryRun

// search returns the position of the first run that ends after index i.
func (s entrySet) search(i raftcore.Index) int {
	return sort.Search(len(s), func(n int) bool { return s[n].End > i })
}

func (s entrySet) contains(i raftcore.Index) bool {
	n := s.search(i)
	return n < len(s) && s[n].First <= i
}

// end returns the index after the highest one in s, or 0 if s is empty.
func (s entrySet) end() raftcore.Index {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1].End
}

// add adds the entries [first, end), none of which may be in s.
func (s *entrySet) add(first, end raftcore.Index, bytes uint64) {
	if first >= end {
		return
	}

	runs := *s
	merged := entryRun{IndexRange{first, end}, bytes}
	lo := runs.search(first)
	hi := lo
	if lo > 0 && runs[lo-1].End == first {
		lo--
		merged.First = runs[lo].First
		merged.bytes += runs[lo].bytes
	}
	if hi < len(runs) && runs[hi].First == end {
		merged.End = runs[hi].End
		merged.bytes += runs[hi].bytes
		hi++
	}

	*s = slices.Replace(runs, lo, hi, merged)
}

// without returns the entries of s that are not in other.
func (s entrySet) without(other entrySet) (rest entrySet) {
	for _, r := range s {
		next := r.First
		for n := other.search(next); n < len(other) && other[n].First < r.End; n++ {
			if next < other[n].First {
				rest = append(rest, r.part(next, other[n].First))
			}
			next = other[n].End
		}

		if next < r.End {
			rest = append(rest, r.part(next, r.End))
		}
	}
	return rest
}

// encode returns s in the format of InstallSnapshotResponse.kept_entries.
func (s entrySet) encode() (pairs []uint64) {
	var end raftcore.Index
	for _, r := range s[:min(len(s), reportedRunsMax)] {
		pairs = append(pairs, uint64(r.First-end), uint64(r.End-r.First))
		end = r.End
	}
	return pairs
}

func decodeEntrySet(pairs []uint64) (s entrySet, err error) {
	if len(pairs)%2 != 0 || len(pairs) > 2*reportedRunsMax {
		return nil, snapshotContentError("the receiver's list of kept entries has the invalid length %d", len(pairs))
	}

	for pair := range slices.Chunk(pairs, 2) {
		gap, length := pair[0], pair[1]
		if min(gap, length) == 0 || max(gap, length, uint64(s.end())) > layout.RaftLogIndexMax {
			return nil, snapshotContentError("the receiver's list of kept entries has the invalid run %v", pair)
		}

		first := s.end() + raftcore.Index(gap)
		s.add(first, first+raftcore.Index(length), 0)
	}
	return s, nil
}

// entryLister finds the stored entries of one generation in steps, without reading their values.
type entryLister struct {
	keys     *Log // used only to build and parse keys
	unlisted IndexRange
}

func newEntryLister(g raftcore.GroupID, generation uint64, r IndexRange) entryLister {
	keys := &Log{group: g}
	keys.setKeyGeneration(generation)
	return entryLister{keys, r}
}

func (l *entryLister) isDone() bool { return l.unlisted.First >= l.unlisted.End }

// listMore adds up to listedEntriesMax further entries to found.
func (l *entryLister) listMore(v View, found *entrySet) error {
	key, err := FindFirstOrLastKey(v, l.keys.entryKeyAt(l.unlisted.First), l.keys.entryKeyAt(l.unlisted.End), false)
	if err != nil {
		return err
	}
	if key == nil {
		l.unlisted.First = l.unlisted.End
		return nil
	}

	first, err := l.keys.parseEntryIndex(key)
	if err != nil {
		return err
	}

	l.unlisted.First = min(first+listedEntriesMax, l.unlisted.End)
	return l.keys.eachEntrySize(v, IndexRange{first, l.unlisted.First}, func(e DeadEntry) {
		found.add(e.Index, e.Index+1, uint64(e.Bytes)+layout.EntryKeyBytes)
	})
}
