package compaction

import "errors"

// ErrInterrupted means that a compaction command from an earlier leader changed the partition
// during the current compaction pass. The caller must start a new pass.
var ErrInterrupted = errors.New("compaction: the partition was compacted by an earlier leader during this pass")
