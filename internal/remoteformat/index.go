package remoteformat

import (
	"errors"
	"fmt"
)

// SectionBytesMax is twice the size of the largest Raft entry. It bounds what a corrupt file can make a
// reader allocate.
const SectionBytesMax = 2 * (65 << 20)

// Index lists consecutive objects that a partition has committed.
type Index struct {
	Objects []Object `json:"objects"`
}

// Object is an object in an Index.
type Object struct {
	Name     string    `json:"name"` // an ObjectName
	Sections []Section `json:"sections"`
}

// Section is a section of an Object.
type Section struct {
	Bytes    int64  `json:"bytes"`
	Checksum uint32 `json:"crc32c"`
}

// Bytes returns the object's size.
func (o *Object) Bytes() (sum int64) {
	for _, s := range o.Sections {
		sum += s.Bytes
	}
	return sum
}

// Encode returns the file's content.
func (x *Index) Encode() ([]byte, error) { return encode(x) }

// DecodeIndex verifies the checksum, and that the file has the objects that its name covers.
func DecodeIndex(name IndexName, data []byte) (*Index, error) {
	x := new(Index)
	if err := decode(data, x); err != nil {
		return nil, err
	}

	next, last := name.Start, uint64(0)
	for _, o := range x.Objects {
		parsed, ok := ParseObjectName(o.Name)
		ok = ok && parsed.Start == next && len(o.Sections) > 0
		for _, s := range o.Sections {
			ok = ok && s.Bytes > 0 && s.Bytes <= SectionBytesMax
		}
		if !ok {
			return nil, fmt.Errorf("invalid entry for offset %d", next)
		}
		next, last = parsed.End, parsed.Random
	}

	if next != name.End || last != name.LastObject {
		return nil, errors.New("the content does not match the name")
	}
	return x, nil
}
