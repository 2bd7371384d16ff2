package journal

import (
	"errors"
	"fmt"
	"hash/crc32"
)

// ErrDamaged: what was synced is not there any more, or has changed. The wrapping error names the file.
var ErrDamaged = errors.New("the data on disk differs from what was written")

// ErrForeign: the directory holds something else than segments.
var ErrForeign = errors.New("the journal directory must contain only Raft log segment files")

// Position is a place in the journal: a segment, and an offset in it. Later is greater. The zero Position is before all.
type Position uint64

// At returns the position of an offset in a segment.
func At(segment uint32, offset int64) Position { return Position(segment)<<32 | Position(offset) }

// Segment returns the number of the segment.
func (p Position) Segment() uint32 { return uint32(p >> 32) }

// Offset returns where in its segment p is.
func (p Position) Offset() int64 { return int64(uint32(p)) }

func (p Position) String() string { return fmt.Sprintf("byte %d of %s", p.Offset(), Name(p.Segment())) }

// Span is where a value lies, and its checksum.
type Span struct {
	At    Position
	Bytes uint32
	Sum   uint32
}

// Value is a value to be written: Head, followed by Data.
type Value struct {
	Head, Data []byte
	// Cold: nobody is expected to read it soon. Such values at the end of a frame may go past the system's cache.
	Cold bool
}

func (v Value) bytes() int { return len(v.Head) + len(v.Data) }

// Name returns the name of a segment's file.
func Name(segment uint32) string { return fmt.Sprintf("%08d.seg", segment) }

// Matches reports whether value has the length and the checksum of the value that was written to s.
func (s Span) Matches(value []byte) bool {
	return len(value) == int(s.Bytes) && crc32.Checksum(value, castagnoli) == s.Sum
}
