package partition

import (
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// batchRules interprets and validates batch headers. The rules depend only on the cluster version,
// not on the contents of the partition.
type batchRules struct{ clusterVersion raftcore.Version }

func (s *partitionState) batchRules() batchRules { return batchRules{s.clusterVersion} }

// hasValidAttributes reports whether a batch with these attributes may be appended. For example, a
// transaction marker is invalid as a batch, because only a separate command may end a transaction.
func (r batchRules) hasValidAttributes(info *recordbatch.Info) bool {
	if info.Transactional &&
		(info.Control || r.keepsOriginalOffsets(info) || !r.clusterVersion.Has(raftcore.FeatureTransactions)) {
		return false
	}
	return !info.LogAppendTime || r.clusterVersion.Has(raftcore.FeatureLogAppendTime)
}

// hasValidOffsets reports whether the offsets of a proposed batch are acceptable. An ordinary batch
// must have consecutive offsets. A batch that sets its own offsets (see MarkToKeepOriginalOffsets)
// may have gaps, but its base offset must be between 0 and BaseOffsetMax.
func (r batchRules) hasValidOffsets(info *recordbatch.Info) bool {
	if r.keepsOriginalOffsets(info) {
		return info.BaseOffset >= 0 && info.BaseOffset <= BaseOffsetMax
	}
	return !info.HasGaps()
}

// keepsOriginalOffsets reports whether a batch must be stored at the base offset in its header (see
// MarkToKeepOriginalOffsets).
func (r batchRules) keepsOriginalOffsets(info *recordbatch.Info) bool {
	return info.LeaderEpoch == keepOriginalOffsetsFlag && r.clusterVersion.Has(raftcore.FeatureCompaction)
}

// canStartSession reports whether a batch may be accepted from a producer that has no session
// (deduplication state) in this partition.
func (r batchRules) canStartSession(info *recordbatch.Info) bool {
	return info.BaseSequence == 0 ||
		info.BaseOffset == oldestUnackedBatchFlag && !r.keepsOriginalOffsets(info) &&
			r.clusterVersion.Has(raftcore.FeatureNonzeroFirstSequence)
}
