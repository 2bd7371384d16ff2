package convert

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Partition identifies a partition in this cluster.
type Partition struct {
	TopicID uint64
	Index   uint32
}

// Progress is the state of a partition's copy.
type Progress struct {
	End int64 // the source's records below this offset are stored
	// IsStopped is true if the copy cannot advance until an operator acts.
	IsStopped bool
	// IsBlocked is true if the source has kept the copy from advancing for too long.
	IsBlocked bool
}

// Checkpoint holds the source's committed offsets until it is safe to store them.
//
// An application commits an input offset after it has written the output for that input. The high
// watermarks are read after the offsets, so they cover that output, in whichever partition it is.
// Storing the offsets earlier could lose the output in a failover.
type Checkpoint struct {
	Offsets        map[string][]*multiraftv1.OffsetToCommit // by consumer group
	HighWatermarks map[Partition]int64
}

// IsReached reports whether every running partition has been copied up to its high watermark.
func (c *Checkpoint) IsReached(progressOf func(Partition) Progress) bool {
	for p := range c.HighWatermarks { // checks all partitions, so order does not matter
		if c.WaitsFor(p, progressOf(p)) {
			return false
		}
	}
	return true
}

// WaitsFor reports whether a partition keeps the checkpoint from being reached.
func (c *Checkpoint) WaitsFor(p Partition, progress Progress) bool {
	return !progress.IsStopped && !progress.IsBlocked && progress.End < c.HighWatermarks[p]
}

// OffsetsToStore returns a consumer group's offsets, once the checkpoint is reached. It omits the
// partitions that have stopped, and offsets beyond the end of a blocked one. It lowers an offset to
// the high watermark, because Kafka lets a client commit any number.
func (c *Checkpoint) OffsetsToStore(
	group string, progressOf func(Partition) Progress,
) (offsets []*multiraftv1.OffsetToCommit) {
	for _, o := range c.Offsets[group] {
		p := Partition{o.GetTopicId(), o.GetPartition()}
		highWatermark, ok := c.HighWatermarks[p]
		progress := progressOf(p)
		if !ok || progress.IsStopped || progress.IsBlocked && min(o.GetOffset(), highWatermark) > progress.End {
			continue
		}

		offsets = append(offsets, &multiraftv1.OffsetToCommit{
			TopicId:   p.TopicID,
			Partition: p.Index,
			Offset:    min(o.GetOffset(), highWatermark),
			Metadata:  o.GetMetadata(),
		})
	}
	return offsets
}
