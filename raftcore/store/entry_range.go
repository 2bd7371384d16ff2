package store

import (
	"fmt"
	"hash/crc32"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

var entryCursorTable = crc32.MakeTable(crc32.Castagnoli)

// EntryCursor is a position in the data of a log entry, with the checksum of the bytes that the
// cursor has passed. A caller that has read a whole entry can keep copies of a cursor, and later
// read and verify the bytes between any two of them.
type EntryCursor struct {
	bytesLeft uint32
	checksum  uint32
}

// NewEntryCursor returns a cursor that is bytesLeft bytes before the end of an entry.
func NewEntryCursor(bytesLeft int) EntryCursor { return EntryCursor{bytesLeft: uint32(bytesLeft)} }

// Advance returns the cursor after data, which must be the next bytes of the entry.
func (c EntryCursor) Advance(data []byte) EntryCursor {
	return EntryCursor{c.bytesLeft - uint32(len(data)), crc32.Update(c.checksum, entryCursorTable, data)}
}

// BytesUntil returns the distance from c to a later cursor.
func (c EntryCursor) BytesUntil(later EntryCursor) int { return int(c.bytesLeft - later.bytesLeft) }

// ReadEntryRange returns the verified bytes of an entry between two cursors. The caller owns them.
// If the entry is in the journal, the rest of it is not read.
func ReadEntryRange(v View, ref EntryRef, from, to EntryCursor) ([]byte, error) {
	if journaled, ok := v.(*journaledView); ok {
		data, ok := journaled.tryReadRange(ref.key(), from, to)
		if ok {
			return data, nil
		}
	}

	_, data, err := ReadEntryData(v, ref.Group, ref.KeyGeneration, ref.Index)
	if err != nil {
		return nil, err
	}

	start := len(data) - int(from.bytesLeft)
	end := start + from.BytesUntil(to)
	if start < 0 || from.Advance(data[start:end]) != to {
		return nil, fmt.Errorf("%w: log entry %d of Raft group %d has changed since an earlier read",
			ErrDamaged, ref.Index, ref.Group)
	}
	return data[start:end], nil
}

// tryReadRange reads and verifies a part of a journal value. It discards errors, because the caller
// then reads the whole value, which returns the error and reports any corruption for repair.
func (v *journaledView) tryReadRange(key []byte, from, to EntryCursor) (data []byte, ok bool) {
	pointer, err := v.index.Get(key)
	if err != nil {
		return nil, false
	}

	span, ok := journal.ParsePointer(pointer)
	if !ok {
		return nil, false
	}

	data = make([]byte, from.BytesUntil(to))
	err = v.readUnverified(data, span, int(span.Length)-int(from.bytesLeft))
	return data, err == nil && from.Advance(data) == to
}
