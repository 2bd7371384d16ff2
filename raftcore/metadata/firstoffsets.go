package metadata

import (
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// A topic may begin elsewhere than at offset 0: one that is restored, whose first records had gone. Its first offsets stand in the topic
// and not in its partitions, which are written anew with each move, and nothing ever changes them: so every replica that is born of
// them, however late, begins at the same offset. One that joins later gets it with all else from a snapshot.

// FirstOffset returns the offset that the first record of a partition got, or will get.
func FirstOffset(t *metav1.Topic, partition uint32) raftcore.Offset {
	if int(partition) >= len(t.GetFirstOffsets()) { // it came later, or all begin at 0
		return 0
	}
	return raftcore.Offset(t.GetFirstOffsets()[partition])
}

// ValidateFirstOffsets checks those that a topic is to be created with. The error is an *InvalidError.
func ValidateFirstOffsets(offsets []int64, partitions uint32) error {
	if n := len(offsets); n > 0 && n != int(partitions) {
		return invalid("first_offsets", "got %d starting offsets for %d partitions, but each partition needs exactly one", n, partitions)
	}
	return inRange(offsets)
}

func inRange(offsets []int64) error {
	for i, o := range offsets {
		if o < 0 || o > FirstOffsetMax {
			return invalid("first_offsets", "starting offset %d for partition %d is out of range: it must be 0 to %d", o, i, int64(FirstOffsetMax))
		}
	}
	return nil
}

// mayBegin keeps first offsets out of entries that earlier builds read: they would begin at 0.
func mayBegin(c *metav1.CreateTopic, by raftcore.Version) error {
	if len(c.GetFirstOffsets()) > 0 && !by.Has(raftcore.FeatureFirstOffsets) {
		return invalid("first_offsets", "cluster version %d does not support creating a topic with custom starting offsets; upgrade all nodes, then run mrctl cluster finalize", by)
	}
	return ValidateFirstOffsets(c.GetFirstOffsets(), c.GetPartitions())
}
