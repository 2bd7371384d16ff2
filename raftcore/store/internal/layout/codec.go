package layout

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/raftcore/internal/varint"
)

// ErrDamaged is store.ErrDamaged.
var ErrDamaged = errors.New("store: corrupt data")

// ValueEncodingVersion is the encoding version, stored as the first byte of every value.
const ValueEncodingVersion = 1

// NewBufferWithVersion returns the start of a value, with capacity for size bytes.
func NewBufferWithVersion(size int) []byte {
	return append(make([]byte, 0, size), ValueEncodingVersion)
}

// AppendLengthPrefixed appends the field that ReadBytes reads.
func AppendLengthPrefixed[T ~string | ~[]byte](dst []byte, s T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// Decoder reads the fields of a stored value in order. After the first error, every field reads as
// zero and the err method returns ErrDamaged. A non-canonical encoding is an error too, so that
// corruption is not mistaken for valid data.
type Decoder struct {
	Remaining  []byte
	recordName string
	Invalid    bool
}

// NewUnversionedDecoder returns a decoder for data that does not start with the encoding version.
func NewUnversionedDecoder(recordName string, data []byte) *Decoder {
	return &Decoder{recordName: recordName, Remaining: data}
}

// NewDecoder returns a decoder for a stored value. recordName appears in its error.
func NewDecoder(recordName string, value []byte) *Decoder {
	d := &Decoder{recordName: recordName}
	if len(value) == 0 || value[0] != ValueEncodingVersion {
		d.Invalid = true
		return d
	}
	d.Remaining = value[1:]
	return d
}

// ReadUvarint reads an unsigned varint.
func (d *Decoder) ReadUvarint() uint64 {
	if d.Invalid {
		return 0
	}

	v, n := varint.Uvarint(d.Remaining)
	if n == 0 {
		d.Invalid = true
		return 0
	}

	d.Remaining = d.Remaining[n:]
	return v
}

// ReadUvarintUpTo reads a uvarint. A value above limit is an error.
func (d *Decoder) ReadUvarintUpTo(limit uint64) uint64 {
	v := d.ReadUvarint()
	if v > limit {
		d.Invalid = true
		return 0
	}
	return v
}

// ReadBool reads a uvarint that must be 0 or 1.
func (d *Decoder) ReadBool() bool { return d.ReadUvarintUpTo(1) == 1 }

// ReadEnum reads a protobuf enum value.
func (d *Decoder) ReadEnum() int32 { return int32(d.ReadUvarintUpTo(math.MaxInt32)) }

// ReadUint64 reads eight big-endian bytes.
func (d *Decoder) ReadUint64() uint64 {
	if d.Invalid || len(d.Remaining) < 8 {
		d.Invalid = true
		return 0
	}
	v := binary.BigEndian.Uint64(d.Remaining)
	d.Remaining = d.Remaining[8:]
	return v
}

// ReadElementCount reads an element count. Each element takes at least one byte, so the count must
// not exceed the remaining length.
func (d *Decoder) ReadElementCount() int {
	n := d.ReadUvarint()
	if n > uint64(len(d.Remaining)) {
		d.Invalid = true
		return 0
	}
	return int(n)
}

// ReadBytes returns a part of the value, without a copy.
func (d *Decoder) ReadBytes() []byte {
	n := d.ReadElementCount()
	b := d.Remaining[:n:n]
	d.Remaining = d.Remaining[n:]
	return b
}

// Err returns nil if every field was valid and the whole value was consumed.
func (d *Decoder) Err() error {
	if d.Invalid || len(d.Remaining) != 0 {
		return fmt.Errorf("%w: cannot decode the stored %s record", ErrDamaged, d.recordName)
	}
	return nil
}
