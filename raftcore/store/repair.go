package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// ValueRestorer is a KV that can replace a corrupt value with an intact copy.
type ValueRestorer interface {
	// Restore durably writes value under key, and reports whether it did. It writes only if value
	// has the length and checksum that were recorded for the original value. A restore thus never
	// changes the store's logical contents, so it is safe to call concurrently with Commit.
	Restore(key, value []byte) (bool, error)
}

// EntryRef identifies a stored log entry.
type EntryRef struct {
	Group         raftcore.GroupID
	KeyGeneration uint64
	Index         raftcore.Index
}

// CorruptEntryRef returns a reference to the corrupt log entry. It returns false if the error does
// not identify a log entry.
func (e *CorruptionError) CorruptEntryRef() (EntryRef, bool) {
	generation, ok := e.KeyGeneration()
	if !ok || len(e.Key) != layout.EntryKeyBytes || e.Key[layout.DataKeyBytes-1] != layout.KeyKindEntry {
		return EntryRef{}, false
	}
	return EntryRef{e.Group, generation, raftcore.Index(binary.BigEndian.Uint64(e.Key[layout.DataKeyBytes:]))}, true
}

// KeyGeneration returns the generation (the numbered copy of the Raft group's data) that holds the
// corrupt value. It returns false if that is not known.
func (e *CorruptionError) KeyGeneration() (uint64, bool) {
	if len(e.Key) < layout.DataKeyBytes || e.Key[0] != layout.KeySpaceData {
		return 0, false
	}
	return binary.BigEndian.Uint64(e.Key[layout.GenerationOffsetInKey:]), true
}

// EntryIsCorrupt reports whether an entry is corrupt and still part of its replica's log.
func EntryIsCorrupt(v View, ref EntryRef) (bool, error) {
	generation, err := CurrentKeyGeneration(v, ref.Group)
	if errors.Is(err, ErrNoGroup) || errors.Is(err, ErrReplicaDeleted) {
		return false, nil
	}
	if err != nil || generation != ref.KeyGeneration {
		return false, err
	}

	switch _, err := v.Get(ref.key()); {
	case err == nil, errors.Is(err, ErrNotFound):
		return false, nil
	case errors.Is(err, ErrDamaged):
		return true, nil
	default:
		return false, err
	}
}

// ReadIntactEntryCopies returns every readable copy of entry i of Raft group g in this store. There
// can be several copies, because the store may still hold the data of an earlier replica of g. The
// copies may have different terms.
func ReadIntactEntryCopies(v View, g raftcore.GroupID, i raftcore.Index) (entries []*raftpb.Entry, err error) {
	for lo, hi := layout.GroupDataRange(g); ; {
		first, err := FindFirstOrLastKey(v, lo, hi, false)
		if err != nil || first == nil {
			return entries, err
		}
		if len(first) < layout.DataKeyBytes {
			return entries, fmt.Errorf("%w: found a truncated database key (%d bytes) in the data of Raft group %d",
				ErrDamaged, len(first), g)
		}

		ref := EntryRef{g, binary.BigEndian.Uint64(first[layout.GenerationOffsetInKey:]), i}
		switch e, err := readEntry(v, ref); {
		case err == nil:
			entries = append(entries, e)
		case !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrDamaged):
			return entries, err
		}

		lo = layout.PrefixUpperBound(first[:layout.DataKeyBytes-1])
	}
}

func readEntry(v View, ref EntryRef) (*raftpb.Entry, error) {
	value, err := v.Get(ref.key())
	if err != nil {
		return nil, err
	}
	return decodeEntry(ref.Index, value)
}

// RestoreEntry replaces a corrupt entry with e, and reports whether it did. It does so only if e
// matches the checksum of the original entry. The checksum covers the term, so an entry of another
// term at the same index is rejected.
func RestoreEntry(kv KV, ref EntryRef, e *raftpb.Entry) (bool, error) {
	r, ok := kv.(ValueRestorer)
	if !ok {
		return false, nil
	}
	return r.Restore(ref.key(), append(appendEntryHeader(nil, e), e.GetData()...))
}

func (r EntryRef) key() []byte { return layout.EntryKey(r.Group, r.KeyGeneration, r.Index) }
