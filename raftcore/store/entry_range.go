package store

import (
	"fmt"
	"hash/crc32"
)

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
	return EntryCursor{c.bytesLeft - uint32(len(data)), crc32.Update(c.checksum, crc32cTable, data)}
}

// BytesUntil returns the distance from c to a later cursor.
func (c EntryCursor) BytesUntil(later EntryCursor) int { return int(c.bytesLeft - later.bytesLeft) }

// ReadEntryRange returns the verified bytes of an entry between two cursors. The caller owns them.
// If the entry is in the journal, the rest of it is not read.
func ReadEntryRange(v View, ref EntryRef, from, to EntryCursor) ([]byte, error) {
	// After any failure, the read of the whole entry returns the error and reports corruption for repair.
	if indexed, ok := v.(IndexedView); ok {
		data := make([]byte, from.BytesUntil(to))
		if indexed.ReadPart(data, ref.key(), int(from.bytesLeft)) && from.Advance(data) == to {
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
