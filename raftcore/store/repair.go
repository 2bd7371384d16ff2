package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Restorer is a KV that can replace a corrupt value with an intact copy.
type Restorer interface {
	// Restore durably writes value under key if it matches the length and checksum recorded for the
	// original value, and reports whether it did. It cannot change the logical contents of the
	// store, so any goroutine may call it concurrently with the LogWriter.
	Restore(key, value []byte) (bool, error)
}

// EntryRef identifies a stored log entry.
type EntryRef struct {
	Group      raftcore.GroupID
	Generation uint64
	Index      raftcore.Index
}

func (r EntryRef) key() []byte {
	return entryKey(nil, dataKey(r.Group, r.Generation, kindEntry), r.Index)
}

// Entry returns the corrupt log entry, or false if the corrupt data is not known to be an entry.
func (e *DamageError) Entry() (EntryRef, bool) {
	generation, ok := e.Generation()
	if !ok || len(e.Key) != entryKeyBytes || e.Key[dataKeyBytes-1] != kindEntry {
		return EntryRef{}, false
	}
	return EntryRef{e.Group, generation, raftcore.Index(binary.BigEndian.Uint64(e.Key[dataKeyBytes:]))}, true
}

// Generation returns the generation of the corrupt value, or false if that is not known.
func (e *DamageError) Generation() (uint64, bool) {
	if len(e.Key) < dataKeyBytes || e.Key[0] != keySpaceData {
		return 0, false
	}
	return binary.BigEndian.Uint64(e.Key[generationOffset:]), true
}

// EntryIsCorrupt reports whether an entry is corrupt and still part of its replica's log.
func EntryIsCorrupt(v View, ref EntryRef) (bool, error) {
	generation, err := CurrentGeneration(v, ref.Group)
	if errors.Is(err, ErrNoGroup) || errors.Is(err, ErrTombstone) {
		return false, nil
	}
	if err != nil || generation != ref.Generation {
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

// IntactEntries returns the readable copies of entry i of a group in all generations, including
// those of a replica that no longer runs. The copies may have different terms.
func IntactEntries(v View, g raftcore.GroupID, i raftcore.Index) (entries []*raftpb.Entry, err error) {
	for lo, hi := groupDataRange(g); ; {
		first, err := boundaryKey(v, lo, hi, false)
		if err != nil || first == nil {
			return entries, err
		}
		if len(first) < dataKeyBytes {
			return entries, fmt.Errorf("%w: found a truncated database key (%d bytes) in the data of Raft group %d", ErrDamaged, len(first), g)
		}
		ref := EntryRef{g, binary.BigEndian.Uint64(first[generationOffset:]), i}
		switch e, err := readEntry(v, ref); {
		case err == nil:
			entries = append(entries, e)
		case !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrDamaged):
			return entries, err
		}
		lo = prefixEnd(first[:dataKeyBytes-1])
	}
}

func readEntry(v View, ref EntryRef) (*raftpb.Entry, error) {
	value, err := v.Get(ref.key())
	if err != nil {
		return nil, err
	}
	return decodeEntry(ref.Index, value)
}

// RestoreEntry replaces a corrupt entry with e, and reports whether e is the entry that was stored.
// The store's checksum covers the term, so an entry of another term at the same index is rejected.
func RestoreEntry(kv KV, ref EntryRef, e *raftpb.Entry) (bool, error) {
	r, ok := kv.(Restorer)
	if !ok {
		return false, nil
	}
	return r.Restore(ref.key(), append(appendEntryHeader(nil, e), e.GetData()...))
}
