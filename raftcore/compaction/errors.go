package compaction

import "errors"

// ErrInterrupted means that a Replacement of an earlier leader was applied during the pass. The
// caller must start a new pass.
var ErrInterrupted = errors.New("compaction: the partition was compacted by an earlier leader during this pass")
