package partition

import (
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// keepOffsetsMark is the value of the leader epoch field that MarkToKeepOffsets writes. The node
// that admits a batch clears that field, so a client cannot set the mark.
const keepOffsetsMark = 1

// BaseOffsetMax is the largest base offset of a batch that keeps its offsets.
const BaseOffsetMax = offsetMax / 2

// MarkToKeepOffsets marks an encoded batch, in place, to be stored at baseOffset instead of at the
// high watermark. The offsets between the two become a gap, and the batch may have gaps too. A
// restore uses this to copy a compacted partition. Proposing the batch requires
// raftcore.FeatureCompaction.
func MarkToKeepOffsets(batch []byte, baseOffset raftcore.Offset) {
	recordbatch.SetBase(batch, int64(baseOffset), keepOffsetsMark)
}

func (m *StateMachine) keepsOffsets(info *recordbatch.Info) bool {
	return info.LeaderEpoch == keepOffsetsMark && m.state.clusterVersion.Has(raftcore.FeatureCompaction)
}

// hasValidOffsets reports whether a proposed batch has no gaps, or may have them.
func (m *StateMachine) hasValidOffsets(info *recordbatch.Info) bool {
	if m.keepsOffsets(info) {
		return info.BaseOffset >= 0 && info.BaseOffset <= BaseOffsetMax
	}
	return !info.HasGaps()
}
