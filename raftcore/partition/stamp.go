package partition

import (
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// A leader stamps each batch with the base offset and leader epoch that it is expected to get. Reads
// from a Recent can then share the batch instead of copying it. A stamp is only a guess, which is wrong
// after a duplicate, for example. Apply ignores it, and a read corrects it.

// OffsetCount returns how many offsets c takes if it is an append that is accepted, and otherwise 0.
func (c *Command) OffsetCount() raftcore.Offset {
	if c.Kind != KindAppend || len(c.Body) < recordbatch.HeaderBytes {
		return 0
	}
	return raftcore.Offset(recordbatch.OffsetCount(c.Body))
}

// Stamp stamps the batch of c in entry, which must end with the encoding of c. next is the expected high
// watermark before c. It returns the one after c.
func (c *Command) Stamp(entry []byte, next raftcore.Offset, term uint64) raftcore.Offset {
	count := c.OffsetCount()
	if count == 0 {
		return next
	}
	if c.Options.KeepOffsets {
		next = c.Options.BaseOffset
	}

	recordbatch.SetBase(entry[len(entry)-len(c.Body):], int64(next), leaderEpochOfTerm(term))
	return next + count
}
