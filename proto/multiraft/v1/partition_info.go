package multiraftv1

import (
	"cmp"
	"slices"
)

// CommittedEnd returns the offset at which a read_committed consumer stops reading. That is the
// last stable offset, or the high watermark if x has no last stable offset.
func (x *PartitionInfo) CommittedEnd() int64 {
	if x != nil && x.LastStableOffset != nil {
		return x.GetLastStableOffset()
	}
	return x.GetHighWatermark()
}

// FindPartition returns the partition with the given number, or nil if x does not list it.
func (x *DescribeResponse) FindPartition(number uint32) *PartitionInfo {
	i, ok := slices.BinarySearchFunc(x.GetPartitions(), number, func(p *PartitionInfo, number uint32) int {
		return cmp.Compare(p.GetPartition(), number)
	})
	if !ok {
		return nil
	}
	return x.GetPartitions()[i]
}
