package compaction

import "errors"

// ErrConcurrentCompaction means that a compaction command from an earlier leader changed the
// partition during the current compaction pass. The caller must start a new pass.
var ErrConcurrentCompaction = errors.New(
	"compaction: the partition was compacted by an earlier leader during this pass")
