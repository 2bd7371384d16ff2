package convert

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// Sequencer makes each item of one Cursor depend on the item before it.
//
// The expected offset alone is not enough for items that are sent together. A late append from
// before a loss at the source can take the offsets of the first item. The others would then be
// stored after it, and hide it from the comparison. With sequence numbers, the partition rejects
// them too.
type Sequencer struct{ next recordbatch.Producer }

// NewSequencer derives a producer ID from a random number, far above the IDs that nodes allocate.
func NewSequencer(random uint64) *Sequencer {
	return &Sequencer{recordbatch.Producer{ID: int64(1<<62 | random>>3)}}
}

// Take numbers the leading items that may be sent together. The rest must wait until those are
// stored. A skip has no sequence number, so it is sent alone.
func (s *Sequencer) Take(items []Item) (together, rest []Item) {
	for i, it := range items {
		if it.Batch == nil {
			return items[:max(i, 1)], items[max(i, 1):]
		}

		recordbatch.SetProducer(it.Batch, s.next)
		count := int(binary.BigEndian.Uint32(it.Batch[recordCountAt:]))
		s.next.Sequence = recordbatch.NextSequence(s.next.Sequence, count)
	}
	return items, nil
}
