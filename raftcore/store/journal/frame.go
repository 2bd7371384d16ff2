package journal

import (
	"encoding/binary"
	"hash/crc32"
)

const (
	frameMagic       = 0x316a726d // "mrj1"
	frameHeaderBytes = 4 + 4 + 4 + 4 + 8 + 8
	valueHeaderBytes = 4 + 4
	sealMarker       = 1<<32 - 1 // replaces the value count in the frame that ends a segment
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Frame is one commit, as read during replay.
type Frame struct {
	Ops    []byte // valid only during the replay callback
	Values []Span // valid only during the replay callback
	End    Position

	headerBytes    int // length of the header, including Ops
	syncedPosition Position
	isSeal         bool
}

// appendFrameHeader appends a frame header to dst, except for ops, which the caller writes next.
// The header checksum covers ops.
func appendFrameHeader(dst, ops []byte, values []Value, at, synced Position) []byte {
	var head [frameHeaderBytes]byte
	binary.LittleEndian.PutUint32(head[:], frameMagic)
	binary.LittleEndian.PutUint32(head[8:], uint32(len(ops)))
	binary.LittleEndian.PutUint32(head[12:], uint32(len(values)))
	binary.LittleEndian.PutUint64(head[16:], uint64(at))
	binary.LittleEndian.PutUint64(head[24:], uint64(synced))
	dst = append(dst, head[:]...)
	for _, v := range values {
		dst = binary.LittleEndian.AppendUint32(dst, uint32(v.bytes()))
		dst = binary.LittleEndian.AppendUint32(dst, crc32.Update(crc32.Checksum(v.Head, castagnoli), castagnoli, v.Data))
	}
	binary.LittleEndian.PutUint32(dst[4:], crc32.Update(crc32.Checksum(dst[8:], castagnoli), castagnoli, ops))
	return dst
}

// appendSeal appends the frame that ends a segment.
func appendSeal(dst []byte, at, synced Position) []byte {
	dst = appendFrameHeader(dst, nil, nil, at, synced)
	binary.LittleEndian.PutUint32(dst[12:], sealMarker)
	binary.LittleEndian.PutUint32(dst[4:], crc32.Checksum(dst[8:], castagnoli))
	return dst
}

// frameHeaderSize returns the length of the frame header at the start of b, or 0 if b does not
// start with the header of a frame at position at.
func frameHeaderSize(b []byte, at Position) int {
	if len(b) < frameHeaderBytes || binary.LittleEndian.Uint32(b) != frameMagic || Position(binary.LittleEndian.Uint64(b[16:])) != at {
		return 0
	}
	ops, values := uint64(binary.LittleEndian.Uint32(b[8:])), uint64(binary.LittleEndian.Uint32(b[12:]))
	if values == sealMarker {
		values = 0
	}
	return int(frameHeaderBytes + values*valueHeaderBytes + ops)
}

// decodeFrame decodes the complete frame header in b. It returns false on a checksum mismatch.
func decodeFrame(b []byte, at Position, spans []Span) (Frame, bool) {
	if crc32.Checksum(b[8:], castagnoli) != binary.LittleEndian.Uint32(b[4:]) {
		return Frame{}, false
	}
	f := Frame{headerBytes: len(b), syncedPosition: Position(binary.LittleEndian.Uint64(b[24:]))}
	count := int(binary.LittleEndian.Uint32(b[12:]))
	if f.isSeal = count == sealMarker; f.isSeal {
		count = 0
	}
	f.End = at + Position(len(b))
	f.Values, f.Ops = spans[:0], b[frameHeaderBytes+count*valueHeaderBytes:]
	for i := range count {
		v := b[frameHeaderBytes+i*valueHeaderBytes:]
		s := Span{f.End, binary.LittleEndian.Uint32(v), binary.LittleEndian.Uint32(v[4:])}
		f.Values, f.End = append(f.Values, s), f.End+Position(s.Bytes)
	}
	return f, true
}
