package store

import (
	"bytes"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// EntryRange identifies consecutive entries of a Log. Unlike the Log, any goroutine may use it.
type EntryRange struct {
	group     raftcore.GroupID
	keyPrefix []byte
	lo, hi    raftcore.Index
}

// EntryRange returns the range of the entries [lo, hi).
func (l *Log) EntryRange(lo, hi raftcore.Index) EntryRange {
	return EntryRange{l.group, l.entryKeyPrefix, lo, hi}
}

// FirstCachedIndex returns the index from which Entries does not read the store.
func (l *Log) FirstCachedIndex() raftcore.Index { return l.cache.firstIndex(l.lastIndex + 1) }

// Load reads entries from the start of the range until their size reaches bytesWanted. After an
// error, it also returns the entries that precede the unreadable one.
func (r EntryRange) Load(v View, bytesWanted uint64) (LoadedEntries, error) {
	var loaded LoadedEntries
	size := uint64(0)
	err := r.scan(v, func(value []byte) (bool, error) {
		e, err := decodeEntry(r.lo+raftcore.Index(len(loaded)), value)
		if err != nil {
			return false, err
		}

		loaded = append(loaded, e)
		size += entryProtoSize(e)
		return size < bytesWanted, nil
	})
	return loaded, err
}

// LargeEntryBytes returns the size of the large entry that Load would read, or 0 if it would read none.
// It reads only the index, and ignores any error, which Load reports.
func (r EntryRange) LargeEntryBytes(v View, bytesWanted uint64) (largeBytes int) {
	indexed, ok := v.(IndexedView)
	if !ok {
		return 0
	}

	size := uint64(0)
	lo, hi := layout.AppendEntryKey(nil, r.keyPrefix, r.lo), layout.AppendEntryKey(nil, r.keyPrefix, r.hi)
	_ = indexed.ScanSizes(lo, hi, func(_ []byte, bytes int) bool {
		if bytes > raftcore.OrdinaryEntryBytesMax {
			largeBytes = bytes
		}

		size += uint64(bytes)
		return size < bytesWanted
	})
	return largeBytes
}

// scan calls f with the stored value of each entry until f returns false. A missing entry is an
// error.
func (r EntryRange) scan(v View, f func(value []byte) (bool, error)) error {
	lo := layout.AppendEntryKey(nil, r.keyPrefix, r.lo)
	hi := layout.AppendEntryKey(nil, r.keyPrefix, r.hi)
	next, more := r.lo, true
	var wantKey []byte
	var fault error
	err := v.Scan(lo, hi, false, func(key, value []byte) bool {
		wantKey = layout.AppendEntryKey(wantKey[:0], r.keyPrefix, next)
		if !bytes.Equal(key, wantKey) {
			return false
		}

		next++
		more, fault = f(value)
		return more && fault == nil
	})

	err = errors.Join(err, fault)
	if err == nil && more && next < r.hi {
		err = fmt.Errorf("%w: entry %d of the log of Raft group %d is not stored", ErrEntryMissing, next, r.group)
	}
	return err
}

// LoadedEntries are consecutive entries that were read from the store.
type LoadedEntries []*raftpb.Entry

// Bytes returns the memory that the entries use.
func (l LoadedEntries) Bytes() (sum int) {
	for _, e := range l {
		sum += cachedEntrySize(e)
	}
	return sum
}

// Take removes and returns the entries for a call of raft.Storage.Entries with the same arguments.
// It returns nil unless l starts at index lo.
func (l *LoadedEntries) Take(lo, hi, maxSize uint64) []*raftpb.Entry {
	all := *l
	if len(all) == 0 || all[0].GetIndex() != lo {
		return nil
	}

	taken, _ := limitEntriesToBytes(all[:min(uint64(len(all)), hi-lo)], maxSize)
	*l = all[len(taken):]
	return taken
}

// RecordTerms saves later Term calls for the given entries from reading the store. The entries must
// still be in the log.
func (l *Log) RecordTerms(entries []*raftpb.Entry) {
	for _, e := range entries {
		l.terms.record(raftcore.Index(e.GetIndex()), e.GetTerm())
	}
}
