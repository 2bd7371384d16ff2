package clienttest

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// leaderEpoch is the constant leader epoch of all partitions.
const leaderEpoch = 1

// dedupWindowBatches is how many batches per producer a partition keeps for deduplication.
const dedupWindowBatches = 5

// partition is the in-memory log of one partition. Cluster.mu guards it.
type partition struct {
	leaderNodeID      uint64
	nextOffset        int64
	logStartOffset    int64
	batches           [][]byte
	producers         map[int64]*producerState
	replicaNodeIDs    []uint64 // IDs of the nodes that host the partition; nil means all nodes
	reassignmentCount uint64
	topicDeleted      bool          // whether the topic has been deleted
	batchAdded        chan struct{} // closed and replaced when a batch is added
	clockUnixSeconds  *int64        // points to the cluster's fake clock

	// compaction is the compaction progress that is reported to clients. It is nil until the first
	// call to Cluster.Compact. Each call replaces the protobuf message instead of modifying it.
	compaction *multiraftv1.CompactionProgress
}

type producerState struct {
	epoch         int16
	nextSequence  int32
	recentBatches []recentBatchInfo
}

type recentBatchInfo struct {
	baseSequence int32
	recordCount  int
	baseOffset   int64
}

func newPartition(leader uint64, clockUnixSeconds *int64) *partition {
	return &partition{
		leaderNodeID:     leader,
		clockUnixSeconds: clockUnixSeconds,
		producers:        make(map[int64]*producerState),
		batchAdded:       make(chan struct{}),
	}
}

// validateAndAppend validates and deduplicates a batch as multiraftd does, and then stores the
// batch. A compressed batch stays compressed.
func (p *partition) validateAndAppend(item *multiraftv1.AppendItem) (*multiraftv1.Receipt, *multiraftv1.AppendError) {
	if item.GetSkipTo() != 0 {
		return p.skip(item)
	}

	batch, keepOffsets := batchFromAppendItem(item), item.GetKeepOffsets()
	info, err := validateBatch(batch, keepOffsets)
	if err != nil {
		return nil, newAppendError(codes.InvalidArgument, "INVALID_BATCH", err.Error(), 0)
	}
	if !keepOffsets {
		info.BaseOffset = p.nextOffset
	}

	receipt := &multiraftv1.Receipt{
		Partition:       item.GetPartition(),
		Count:           uint32(info.Count),
		Term:            1,
		Index:           uint64(len(p.batches) + 2),
		FsyncedReplicas: 2,
	}

	if info.ProducerID >= 0 {
		offset, duplicate, refused := p.checkSequence(info, item.GetAppendTimeMs() != 0)
		if refused != nil {
			return nil, refused
		}

		if duplicate {
			receipt.FirstOffset = offset
			receipt.Duplicate = true
			return receipt, nil
		}
	}

	if refused := p.checkExpectedOffset(item.ExpectedOffset); refused != nil {
		return nil, refused
	}
	if info.BaseOffset < p.nextOffset {
		return nil, newAppendError(codes.FailedPrecondition, "OFFSET_IN_USE",
			"the batch starts below the high watermark", 0)
	}

	receipt.FirstOffset = info.BaseOffset
	p.storeBatch(batch, info, item.GetAppendTimeMs()/1000)
	return receipt, nil
}

// checkExpectedOffset checks the condition of an append. expected is nil if there is none.
func (p *partition) checkExpectedOffset(expected *int64) *multiraftv1.AppendError {
	if expected == nil || *expected == p.nextOffset {
		return nil
	}

	e := newAppendError(codes.FailedPrecondition, "OFFSET_IN_USE", fmt.Sprintf(
		"the append expects the partition to end at offset %d, but the partition ends at offset %d",
		*expected, p.nextOffset), 0)
	e.Metadata = map[string]string{"high_watermark": fmt.Sprint(p.nextOffset)}
	return e
}

// skip leaves a gap at the end of the partition.
func (p *partition) skip(item *multiraftv1.AppendItem) (*multiraftv1.Receipt, *multiraftv1.AppendError) {
	if refused := p.checkExpectedOffset(item.ExpectedOffset); refused != nil {
		return nil, refused
	}

	p.advanceEnd(item.GetSkipTo())
	return &multiraftv1.Receipt{Partition: item.GetPartition(), FirstOffset: p.nextOffset - 1, Count: 1}, nil
}

// advanceEnd sets the high watermark, and wakes the readers.
func (p *partition) advanceEnd(offset int64) {
	p.nextOffset = offset
	close(p.batchAdded)
	p.batchAdded = make(chan struct{})
}

func validateBatch(b []byte, allowGaps bool) (recordbatch.Info, error) {
	plain, err := decompress(b)
	if err != nil {
		return recordbatch.Info{}, err
	}

	limits := recordbatch.Limits{RecordBytesMax: messageBytesMax, BatchBytesMax: messageBytesMax}
	if allowGaps {
		return recordbatch.ValidateStored(plain, limits)
	}
	return recordbatch.Validate(plain, limits)
}

// decompress returns the uncompressed form of a batch.
func decompress(b []byte) ([]byte, error) {
	if !isCompressed(b) {
		return b, nil
	}
	return recordbatch.InflateLarge(b)
}

func isCompressed(b []byte) bool {
	info, err := recordbatch.ParseStoredHeader(b)
	return err == nil && info.Compression != 0
}

// storeBatch stores b with the append time copiedUnixSeconds, or with the current time if that is 0.
func (p *partition) storeBatch(b []byte, info recordbatch.Info, copiedUnixSeconds int64) {
	b = slices.Clone(b)
	recordbatch.SetBase(b, info.BaseOffset, max(leaderEpoch, int32(cmp.Or(copiedUnixSeconds, *p.clockUnixSeconds))))
	p.batches = append(p.batches, b)
	if s := p.producers[info.ProducerID]; s != nil {
		s.nextSequence = recordbatch.NextSequence(info.BaseSequence, info.Count)
		s.recentBatches = append(s.recentBatches, recentBatchInfo{info.BaseSequence, info.Count, info.BaseOffset})
		s.recentBatches = s.recentBatches[max(0, len(s.recentBatches)-dedupWindowBatches):]
	}

	p.advanceEnd(info.EndOffset())
}

func (p *partition) checkSequence(
	info recordbatch.Info, hasAppendTime bool,
) (offset int64, duplicate bool, rejection *multiraftv1.AppendError) {
	s, known := p.producers[info.ProducerID]
	switch {
	case !known && info.BaseSequence != 0:
		return 0, false, newAppendError(codes.FailedPrecondition, "UNKNOWN_PRODUCER",
			"the first batch of a new producer must have sequence number 0", 0)
	case !known:
		s = &producerState{epoch: info.Epoch}
		p.producers[info.ProducerID] = s
	case info.Epoch < s.epoch:
		return 0, false, newAppendError(codes.FailedPrecondition, "PRODUCER_FENCED",
			"the producer was fenced by a newer epoch", 0)
	}

	for _, l := range s.recentBatches {
		if l.baseSequence == info.BaseSequence && l.recordCount == info.Count {
			return l.baseOffset, true, nil
		}
	}

	if hasAppendTime && info.BaseSequence < s.nextSequence {
		return info.BaseOffset, true, nil
	}
	if info.BaseSequence != s.nextSequence {
		return 0, false, newAppendError(codes.FailedPrecondition, "SEQUENCE_GAP",
			fmt.Sprintf("the batch has sequence number %d, expected %d", info.BaseSequence, s.nextSequence), 0)
	}
	return 0, false, nil
}

func newAppendError(code codes.Code, reason, message string, retryMillis uint32) *multiraftv1.AppendError {
	return &multiraftv1.AppendError{Code: int32(code), Reason: reason, Message: message, RetryAfterMs: retryMillis}
}

// dropFirstBatch deletes the oldest batch and advances the log start offset past it.
func (p *partition) dropFirstBatch() {
	if len(p.batches) == 0 {
		return
	}
	if info, err := recordbatch.ParseStoredHeader(p.batches[0]); err == nil {
		p.logStartOffset = info.EndOffset()
		p.batches = p.batches[1:]
	}
}
