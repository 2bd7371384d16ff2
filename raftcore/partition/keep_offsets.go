package partition

import (
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// keepOriginalOffsetsFlag flags a batch that must be stored at the base offset in its header,
// instead of at the end of the log. MarkToKeepOriginalOffsets writes the flag into the batch's
// leader epoch field. Clients cannot forge the flag, because nodes clear that field in every batch
// from a client.
const keepOriginalOffsetsFlag = 1

// BaseOffsetMax is the largest base offset that may be passed to MarkToKeepOriginalOffsets.
const BaseOffsetMax = offsetMax / 2

// MarkToKeepOriginalOffsets marks an encoded batch, in place, to be stored at baseOffset instead of
// at the end of the log. A restore from backup uses this to copy a compacted partition with its
// original offsets.
//
// Any offsets between the end of the log and baseOffset stay unused. The batch's records need not
// have consecutive offsets. Proposing the batch requires raftcore.FeatureCompaction.
func MarkToKeepOriginalOffsets(batch []byte, baseOffset raftcore.Offset) {
	recordbatch.SetBase(batch, int64(baseOffset), keepOriginalOffsetsFlag)
}
