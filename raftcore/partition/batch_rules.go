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
func (r batchRules) hasValidAttributes(info *recordbatch.Info, opts *AppendOptions) bool {
	if info.Transactional &&
		(info.Control || opts.KeepOffsets || !r.clusterVersion.Has(raftcore.FeatureTransactions)) {
		return false
	}
	if opts.AppendTimeMillis != 0 && (!opts.KeepOffsets || !r.clusterVersion.Has(raftcore.FeatureCompleteCopies)) {
		return false
	}
	return !info.LogAppendTime || r.clusterVersion.Has(raftcore.FeatureLogAppendTime)
}

// hasValidOffsets reports whether the offsets of a proposed batch are acceptable. An ordinary batch
// must have consecutive offsets. A batch that sets its own offsets (see AppendOptions.KeepOffsets)
// may have gaps, but its base offset must be between 0 and BaseOffsetMax.
func (r batchRules) hasValidOffsets(info *recordbatch.Info, opts *AppendOptions) bool {
	if opts.KeepOffsets {
		return opts.hasValidBaseOffset()
	}
	return !info.HasGaps()
}

// canStartSession reports whether a batch may be accepted from a producer that has no session
// (deduplication state) in this partition.
func (r batchRules) canStartSession(info *recordbatch.Info, opts *AppendOptions) bool {
	return info.BaseSequence == 0 ||
		opts.OldestUnacked && !opts.IsRetry && !opts.KeepOffsets &&
			r.clusterVersion.Has(raftcore.FeatureNonzeroFirstSequence)
}
