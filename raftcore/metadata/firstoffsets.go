package metadata

import (
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// A topic's partitions may start at offsets other than 0, for example after a restore from a backup
// that lacks the oldest records.
//
// These first offsets never change, so every initial replica starts at the same offset, however
// late it is created. A replica that is added later gets the offset from a snapshot. The offsets
// are stored with the topic, because a partition's own metadata is rewritten on every replica move.

// PartitionInitialOffset returns the offset at which a partition starts.
func PartitionInitialOffset(t *metav1.Topic, partition uint32) raftcore.Offset {
	// The topic was created without custom starting offsets, or the partition was added later.
	if int(partition) >= len(t.GetFirstOffsets()) {
		return 0
	}
	return raftcore.Offset(t.GetFirstOffsets()[partition])
}

// ValidateFirstOffsets checks the offsets at which the partitions of a new topic are to start. The
// error is an *InvalidError.
func ValidateFirstOffsets(offsets []int64, partitions uint32) error {
	if n := len(offsets); n > 0 && n != int(partitions) {
		return invalidFieldErrorf("first_offsets",
			"got %d starting offsets for %d partitions, but each partition needs exactly one", n, partitions)
	}
	return validateOffsetRange(offsets)
}

func validateOffsetRange(offsets []int64) error {
	for i, o := range offsets {
		if o < 0 || o > FirstOffsetMax {
			return invalidFieldErrorf("first_offsets",
				"starting offset %d for partition %d is out of range: it must be 0 to %d", o, i, int64(FirstOffsetMax))
		}
	}
	return nil
}

// validateCreateFirstOffsets checks the custom starting offsets in c. It rejects them if the
// cluster version (entryVersion) lacks FeatureNonzeroFirstOffset, because older builds would ignore
// them and start each partition at offset 0.
func validateCreateFirstOffsets(c *metav1.CreateTopic, entryVersion raftcore.Version) error {
	if len(c.GetFirstOffsets()) > 0 && !entryVersion.Has(raftcore.FeatureNonzeroFirstOffset) {
		return invalidFieldErrorf("first_offsets",
			"cluster version %d does not support creating a topic with custom starting offsets; "+
				"upgrade all nodes, then run mrctl cluster finalize", entryVersion)
	}
	return ValidateFirstOffsets(c.GetFirstOffsets(), c.GetPartitions())
}
