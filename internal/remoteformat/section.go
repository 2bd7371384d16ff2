package remoteformat

import (
	"encoding/binary"
	"hash/crc32"
)

// An object is a sequence of sections, and a section is:
//
//	byte 1, uvarint batch count, and for each batch:
//	uvarint 1 if its transaction was aborted and otherwise 0, varint append time, uvarint size, the batch
//
// The batches are those that a read of uncommitted records with markers returns, with their offsets
// and leader epochs. An object can therefore be decoded without the partition's state.
const sectionFormat = 1

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the CRC-32C of data.
func Checksum(data []byte) uint32 { return crc32.Checksum(data, castagnoli) }

// Batch is a record batch in a section.
type Batch struct {
	IsAborted        bool
	AppendTimeMillis int64
	Data             []byte
}

// AppendSectionHeader starts a section, to which the caller must append that many batches.
func AppendSectionHeader(dst []byte, batches int) []byte {
	return binary.AppendUvarint(append(dst, sectionFormat), uint64(batches))
}

// AppendTo appends b to a section.
func (b Batch) AppendTo(dst []byte) []byte {
	aborted := byte(0)
	if b.IsAborted {
		aborted = 1
	}

	dst = binary.AppendVarint(append(dst, aborted), b.AppendTimeMillis)
	return append(binary.AppendUvarint(dst, uint64(len(b.Data))), b.Data...)
}

// DecodeSection calls each for the batches of a section until it returns false. Their data aliases the
// section. It returns false if the section is malformed.
func DecodeSection(data []byte, each func(Batch) bool) bool {
	count, data, ok := cutSectionHeader(data)
	if !ok {
		return false
	}

	for ; count > 0; count-- {
		var b Batch
		if b, data, ok = cutBatch(data); !ok {
			return false
		}
		if !each(b) {
			return true
		}
	}
	return len(data) == 0
}

func cutSectionHeader(data []byte) (batches uint64, rest []byte, ok bool) {
	if len(data) == 0 || data[0] != sectionFormat {
		return 0, nil, false
	}

	batches, n := binary.Uvarint(data[1:])
	if n <= 0 {
		return 0, nil, false
	}
	return batches, data[1+n:], true
}

func cutBatch(data []byte) (b Batch, rest []byte, ok bool) {
	if len(data) == 0 || data[0] > 1 {
		return b, nil, false
	}

	millis, millisBytes := binary.Varint(data[1:])
	if millisBytes <= 0 {
		return b, nil, false
	}

	rest = data[1+millisBytes:]
	size, sizeBytes := binary.Uvarint(rest)
	if sizeBytes <= 0 || size > uint64(len(rest)-sizeBytes) {
		return b, nil, false
	}

	rest = rest[sizeBytes:]
	return Batch{data[0] == 1, millis, rest[:size:size]}, rest[size:], true
}
