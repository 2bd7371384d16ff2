package store

import (
	"encoding/binary"
	"fmt"
	"math"
)

// valueEncodingVersion is the encoding version, stored as the first byte of every value.
const valueEncodingVersion = 1

func newBufferWithVersion(size int) []byte {
	return append(make([]byte, 0, size), valueEncodingVersion)
}

func appendLengthPrefixed[T ~string | ~[]byte](dst []byte, s T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// decoder reads the fields of a stored value in order. After the first error, every field reads as
// zero and the err method returns ErrDamaged. A non-canonical encoding is an error too, so that
// corruption is not mistaken for valid data.
type decoder struct {
	remaining  []byte
	recordName string
	invalid    bool
}

func newDecoder(recordName string, value []byte) *decoder {
	d := &decoder{recordName: recordName}
	if len(value) == 0 || value[0] != valueEncodingVersion {
		d.invalid = true
		return d
	}
	d.remaining = value[1:]
	return d
}

func (d *decoder) readUvarint() uint64 {
	if d.invalid {
		return 0
	}

	v, n := binary.Uvarint(d.remaining)
	if n <= 0 || n > 1 && d.remaining[n-1] == 0 {
		d.invalid = true
		return 0
	}

	d.remaining = d.remaining[n:]
	return v
}

// readUvarintUpTo reads a uvarint. A value above limit is an error.
func (d *decoder) readUvarintUpTo(limit uint64) uint64 {
	v := d.readUvarint()
	if v > limit {
		d.invalid = true
		return 0
	}
	return v
}

func (d *decoder) readBool() bool { return d.readUvarintUpTo(1) == 1 }

// readEnum reads a protobuf enum value.
func (d *decoder) readEnum() int32 { return int32(d.readUvarintUpTo(math.MaxInt32)) }

func (d *decoder) readUint64() uint64 {
	if d.invalid || len(d.remaining) < 8 {
		d.invalid = true
		return 0
	}
	v := binary.BigEndian.Uint64(d.remaining)
	d.remaining = d.remaining[8:]
	return v
}

// readElementCount reads an element count. Each element takes at least one byte, so the count must
// not exceed the remaining length.
func (d *decoder) readElementCount() int {
	n := d.readUvarint()
	if n > uint64(len(d.remaining)) {
		d.invalid = true
		return 0
	}
	return int(n)
}

func (d *decoder) readBytes() []byte {
	n := d.readElementCount()
	b := d.remaining[:n:n]
	d.remaining = d.remaining[n:]
	return b
}

// err returns nil if every field was valid and the whole value was consumed.
func (d *decoder) err() error {
	if d.invalid || len(d.remaining) != 0 {
		return fmt.Errorf("%w: cannot decode the stored %s record", ErrDamaged, d.recordName)
	}
	return nil
}
