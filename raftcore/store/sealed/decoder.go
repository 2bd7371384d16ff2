package sealed

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/raftcore/internal/varint"
)

// decoder reads the fields of a directory or footer. After the first error it returns zeros.
type decoder struct {
	rest        []byte
	isMalformed bool
}

func (d *decoder) atMost(limit uint64) uint64 {
	value, n := varint.Uvarint(d.rest)
	if n <= 0 || value > limit {
		*d = decoder{isMalformed: true}
		return 0
	}

	d.rest = d.rest[n:]
	return value
}

func (d *decoder) take(n uint64) []byte {
	if n > uint64(len(d.rest)) {
		*d = decoder{isMalformed: true}
		return nil
	}

	taken := d.rest[:n]
	d.rest = d.rest[n:]
	return taken
}

func (d *decoder) uint32() uint32 {
	if b := d.take(4); b != nil {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

func (d *decoder) isDone() bool { return !d.isMalformed && len(d.rest) == 0 }
