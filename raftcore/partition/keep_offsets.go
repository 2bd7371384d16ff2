package partition

import (
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// keepOffsetsMark flags a batch that must be stored at the base offset in its header, not at the
// high watermark. MarkToKeepOffsets writes this value into the batch's leader epoch field. The node
// that receives a batch from a client clears that field, so a client cannot set the flag.
const keepOffsetsMark = 1

// BaseOffsetMax is the largest base offset that may be passed to MarkToKeepOffsets.
const BaseOffsetMax = offsetMax / 2

// MarkToKeepOffsets marks an encoded batch, in place, to be stored at baseOffset instead of at the
// high watermark. Any offsets from the high watermark up to baseOffset stay unused, and the batch's
// records need not have consecutive offsets. A restore from backup uses this to copy a compacted
// partition. Proposing the batch requires raftcore.FeatureCompaction.
func MarkToKeepOffsets(batch []byte, baseOffset raftcore.Offset) {
	recordbatch.SetBase(batch, int64(baseOffset), keepOffsetsMark)
}

func (m *StateMachine) keepsOffsets(info *recordbatch.Info) bool {
	return info.LeaderEpoch == keepOffsetsMark && m.state.clusterVersion.Has(raftcore.FeatureCompaction)
}

// hasValidOffsets reports whether the offsets of a proposed batch are acceptable. An ordinary batch
// must have consecutive offsets. A batch from MarkToKeepOffsets may have gaps, but its base offset
// must be in range.
func (m *StateMachine) hasValidOffsets(info *recordbatch.Info) bool {
	if m.keepsOffsets(info) {
		return info.BaseOffset >= 0 && info.BaseOffset <= BaseOffsetMax
	}
	return !info.HasGaps()
}
