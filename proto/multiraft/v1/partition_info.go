package multiraftv1

// CommittedEnd returns the offset at which a read_committed consumer stops reading. That is the
// last stable offset, or the high watermark if x has no last stable offset.
func (x *PartitionInfo) CommittedEnd() int64 {
	if x != nil && x.LastStableOffset != nil {
		return x.GetLastStableOffset()
	}
	return x.GetHighWatermark()
}
