package remoteformat

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// CheckedBatch is a batch whose checksum and offsets are valid. Its data aliases the section.
type CheckedBatch struct {
	Batch
	Info recordbatch.Info
}

// Cursor checks the consecutive sections of one object.
type Cursor struct {
	// Start and End are the offsets in the object's name.
	Start, End int64
	// Next is the offset after the last batch that was read. It is Start before the first section.
	Next int64
}

// ReadSection returns the batches of the next section, whose content is data. After an error, the
// cursor is unchanged.
func (c *Cursor) ReadSection(data []byte, s Section) ([]CheckedBatch, error) {
	if int64(len(data)) != s.Bytes || Checksum(data) != s.Checksum {
		return nil, errors.New("checksum mismatch")
	}

	moved := *c
	batches, rest, err := moved.cutSection(data)
	if err == nil && len(rest) > 0 {
		err = errInvalidSection
	}
	if err != nil {
		return nil, err
	}

	*c = moved
	return batches, nil
}

var errInvalidSection = errors.New("invalid encoding")

// cutSection reads the section at the start of data.
func (c *Cursor) cutSection(data []byte) (batches []CheckedBatch, rest []byte, err error) {
	count, rest, ok := cutSectionHeader(data)
	for ; ok && count > 0; count-- {
		var b CheckedBatch
		if b.Batch, rest, ok = cutBatch(rest); !ok {
			break
		}

		if b.Info, err = recordbatch.CheckStored(b.Data); err != nil {
			return nil, nil, fmt.Errorf("invalid batch after offset %d: %w", c.Next-1, err)
		}
		if !c.canBeNext(&b.Info) {
			return nil, nil, fmt.Errorf("unexpected batch at offset %d", b.Info.BaseOffset)
		}
		batches, c.Next = append(batches, b), b.Info.EndOffset()
	}

	if !ok {
		return nil, nil, errInvalidSection
	}
	return batches, rest, nil
}

// canBeNext lets the first batch begin before the object. An object starts at the log start offset,
// which a deletion of records can move into a batch.
func (c *Cursor) canBeNext(b *recordbatch.Info) bool {
	return b.BaseOffset >= 0 && b.EndOffset() > c.Next && b.EndOffset() <= c.End &&
		(b.BaseOffset >= c.Next || c.Next == c.Start)
}

// Salvage returns the intact batches in the remains of one or more sections that had originalBytes.
//
// A batch's own checksum covers neither its offset nor whether it was aborted. Unless a lost batch
// explains the damage, Salvage therefore omits transactional batches, and batches that adjoin no other.
func (c *Cursor) Salvage(data []byte, originalBytes int64) (batches []CheckedBatch) {
	var found []CheckedBatch
	lostBytes := originalBytes
	for len(data) > 0 {
		b, rest, ok := cutBatch(data)
		info, err := recordbatch.Info{}, errInvalidSection
		if ok && len(b.Data) >= recordbatch.HeaderBytes {
			info, err = recordbatch.CheckStored(b.Data)
		}
		if err != nil {
			data = data[1:]
			continue
		}

		found = append(found, CheckedBatch{b, info})
		lostBytes, data = lostBytes-int64(len(data)-len(rest)), rest
	}

	for i, b := range found {
		following := c.End
		if i+1 < len(found) {
			following = found[i+1].Info.BaseOffset
		}

		adjoins := b.Info.BaseOffset == c.Next || b.Info.EndOffset() == following ||
			i > 0 && b.Info.BaseOffset == found[i-1].Info.EndOffset()
		if c.canBeNext(&b.Info) && (lostBytes >= recordbatch.HeaderBytes || adjoins && !b.Info.Transactional) {
			batches, c.Next = append(batches, b), b.Info.EndOffset()
		}
	}
	return batches
}
