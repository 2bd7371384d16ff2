package multiraftv1

// CommittedEnd returns the offset at which a read of committed records ends. That is the last
// stable offset, or the high watermark if the response has no last stable offset.
func (x *PartitionInfo) CommittedEnd() int64 {
	if x != nil && x.LastStableOffset != nil {
		return x.GetLastStableOffset()
	}
	return x.GetHighWatermark()
}
