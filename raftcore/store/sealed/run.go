package sealed

import (
	"encoding/binary"
	"fmt"
	"math"
	"sort"
)

const inlineFlag = 1

// Item describes one value of a run.
type Item struct {
	Suffix uint64
	// Offset is the distance of the value from the start of its run.
	Offset, Length uint32
	Checksum       uint32 // 0 in an inline run
}

// Directory is the immutable list of a run's values.
type Directory struct {
	Items    []Item // in ascending order
	IsInline bool
	encoded  []byte // kept only for an inline run
}

// ParseDirectory verifies and decodes a directory. An inline one keeps a reference to encoded.
func ParseDirectory(encoded []byte, checksum uint32) (*Directory, error) {
	if Checksum(encoded) != checksum {
		return nil, fmt.Errorf("%w: checksum mismatch in the directory of a run", ErrCorrupt)
	}

	d := decoder{rest: encoded}
	dir := &Directory{IsInline: d.atMost(inlineFlag) == inlineFlag}
	dir.Items = make([]Item, d.atMost(uint64(len(encoded)/2)))

	suffix, end := uint64(0), uint64(len(encoded))
	for i := range dir.Items {
		distance := d.atMost(math.MaxUint64 - suffix)
		d.isMalformed = d.isMalformed || i > 0 && distance == 0
		suffix += distance

		item := Item{Suffix: suffix, Length: uint32(d.atMost(math.MaxUint32 - end))}
		if dir.IsInline {
			item.Offset = uint32(len(encoded) - len(d.rest))
			d.take(uint64(item.Length))
		} else {
			item.Offset, item.Checksum = uint32(end), d.uint32()
			end += uint64(item.Length)
		}
		dir.Items[i] = item
	}

	if !d.isDone() {
		return nil, fmt.Errorf("%w: cannot decode the directory of a run", ErrCorrupt)
	}
	if dir.IsInline {
		dir.encoded = encoded
	}
	return dir, nil
}

// Between returns the items whose suffixes are in [first, last].
func (d *Directory) Between(first, last uint64) []Item {
	rest := d.Items[sort.Search(len(d.Items), func(i int) bool { return d.Items[i].Suffix >= first }):]
	return rest[:sort.Search(len(rest), func(i int) bool { return rest[i].Suffix > last })]
}

// InlineValue returns a value of an inline run. The caller must not modify it.
func (d *Directory) InlineValue(item Item) []byte {
	end := item.Offset + item.Length
	return d.encoded[item.Offset:end:end]
}

// MemoryBytes returns the approximate size of d in memory.
func (d *Directory) MemoryBytes() int {
	const fixedBytes, itemBytes = 200, 24
	return fixedBytes + itemBytes*len(d.Items) + len(d.encoded)
}

// RunBuilder collects the values of a run.
type RunBuilder struct {
	series        string
	isInline      bool
	count         int
	first, last   uint64
	items, values []byte
}

// Reset starts an empty run.
func (b *RunBuilder) Reset(series string, isInline bool) {
	*b = RunBuilder{series: series, isInline: isInline, items: b.items[:0], values: b.values[:0]}
}

// Add copies a value, whose suffix must be the highest so far. An inline run ignores the checksum.
func (b *RunBuilder) Add(suffix uint64, value []byte, checksum uint32) {
	b.items = binary.AppendUvarint(binary.AppendUvarint(b.items, suffix-b.last), uint64(len(value)))
	if b.isInline {
		b.items = append(b.items, value...)
	} else {
		b.items = binary.LittleEndian.AppendUint32(b.items, checksum)
		b.values = append(b.values, value...)
	}

	if b.count == 0 {
		b.first = suffix
	}
	b.last = suffix
	b.count++
}

// Len returns the number of values.
func (b *RunBuilder) Len() int { return b.count }

// Bytes returns the approximate size of the run.
func (b *RunBuilder) Bytes() int { return len(b.items) + len(b.values) }

func (b *RunBuilder) appendDirectory(dst []byte) []byte {
	flags := byte(0)
	if b.isInline {
		flags = inlineFlag
	}
	return append(binary.AppendUvarint(append(dst, flags), uint64(b.count)), b.items...)
}
