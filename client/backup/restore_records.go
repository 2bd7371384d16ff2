package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// mergedBatchBytesMax limits the size of a batch that is merged from smaller ones.
const mergedBatchBytesMax = 256 << 10

// appendMissingRecords appends the records that the restored topics lack, one topic at a time.
func (r *restoreRun) appendMissingRecords(
	ctx context.Context, restored []Restored, largestBatch map[uint64]int,
) error {
	var total int64
	partitions := 0
	for i := range restored {
		total += restored[i].Topic.Bytes()
		partitions += len(restored[i].Topic.Partitions)
	}

	r.progress.startPhase("appending", total, partitions)
	for i := range restored {
		if err := r.restoreTopicRecords(ctx, &restored[i], largestBatch[restored[i].Topic.ID]); err != nil {
			return fmt.Errorf("cannot restore topic %s: %w", restored[i].As, err)
		}
	}
	return nil
}

func (r *restoreRun) restoreTopicRecords(ctx context.Context, topic *Restored, largestBatch int) error {
	tracker := newAckTracker(topic, r.progress)
	open, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	// The topic can also be tiered by a cluster-wide default.
	described, err := r.client.Describe(open, topic.As, false)
	if err != nil {
		return err
	}

	deliveryTimeout := r.options.Timeout
	if deliveryTimeout > 0 && described.GetWasTiered() {
		deliveryTimeout = 0 // the watchdog ends the restore instead
		defer r.countUploadsAsProgress(ctx, topic.As)()
	}

	p, err := r.client.NewProducer(open, topic.As, client.ProducerConfig{
		DeliveryTimeout: deliveryTimeout,
		KeepTimestamps:  true,
		KeepOffsets:     tracker.producerChoosesOffsets,
		OnAck:           tracker.onAck,
	})
	if err != nil {
		return err
	}

	err = func() error {
		if p.TopicID() != topic.ID {
			return errors.New("the topic was deleted and re-created during the restore")
		}

		if err := r.checkBatchFits(ctx, topic, largestBatch); err != nil {
			return err
		}

		ctx, fail := context.WithCancelCause(ctx)
		defer fail(nil)

		tracker.cancelRestore = fail
		return async.Try(ctx, concurrentPartitionsMax, len(topic.Topic.Partitions),
			func(ctx context.Context, i int) error {
				return r.restorePartitionRecords(ctx, p, tracker, topic, &topic.Topic.Partitions[i])
			})
	}()

	// After a failure, close the producer without waiting for unacknowledged batches. Their outcome
	// does not matter, because a repeated restore checks which records are already stored.
	closing, cancel := context.WithCancel(ctx)
	defer cancel()

	if err != nil {
		cancel()
	}

	closed := p.Close(closing)
	if ctx.Err() != nil {
		// The restore was canceled, so report that instead of the errors that it caused.
		return context.Cause(ctx)
	}

	// Return only the first non-nil error in this list. A failed batch also makes the appends and
	// Close fail, so the later errors add nothing.
	for _, err := range []error{tracker.firstError(), err, closed} {
		if err != nil {
			return err
		}
	}

	err = errors.Join(tracker.checkAllRecordsAcked(), r.checkEndOffsets(ctx, tracker))
	if err == nil && tracker.producerChoosesOffsets && topic.Records > 0 {
		err = r.checkOffsetGapsAreEmpty(ctx, topic)
	}
	return err
}

// checkBatchFits fails before the first append, because the batches after a rejected one would be stored
// at the wrong offsets.
func (r *restoreRun) checkBatchFits(ctx context.Context, topic *Restored, largestBatch int) error {
	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	desc, err := r.client.Describe(ctx, topic.As, false)
	if err != nil {
		return err
	}

	// The cluster exempts restored batches from all other limits.
	if limit := int(desc.GetBatchBytesMax()); largestBatch > limit {
		return fmt.Errorf("the backup contains a batch of %d bytes, but the nodes have memory only for %d bytes; "+
			"give every node 32 times the size of the batch as --memory, then restore again", largestBatch, limit)
	}
	return nil
}

// checkEndOffsets checks that the restored partitions hold no extra records, by comparing their end
// offsets with the backup. Extra records could come from another producer, or from a delayed append
// of an interrupted restore.
func (r *restoreRun) checkEndOffsets(ctx context.Context, tracker *ackTracker) error {
	callCtx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	desc, err := r.client.Describe(callCtx, tracker.restoredTopic.As, true)
	if err != nil {
		return err
	}

	for _, p := range desc.GetPartitions() {
		// A partition without a leader reports a high watermark of -1, so extra records in it go
		// unnoticed. That is acceptable: the restored records themselves are known to be correct,
		// because every batch was acknowledged at its expected offset.
		if end := tracker.expectedEndOffsets[p.GetPartition()]; p.GetHighWatermark() > end {
			return fmt.Errorf("partition %d: %w: the partition ends at offset %d, but the backup ends at %d; "+
				"stop other producers, delete the topic and restore again",
				p.GetPartition(), ErrForeign, p.GetHighWatermark(), end)
		}
	}

	return nil
}

// restorePartitionRecords verifies the existing records of a partition and appends the rest.
func (r *restoreRun) restorePartitionRecords(
	ctx context.Context, p *client.Producer, tracker *ackTracker, topic *Restored, part *Partition,
) error {
	src := r.newPartitionReader(topic.Topic, part)
	err := func() error {
		e := r.newExistingRecordChecker(topic, src)
		rest, err := e.compareWithBackup(ctx)
		if err != nil {
			return err
		}

		tracker.startPartition(e)
		// Merge small batches only up to half of the size limit, RecordBytesMax, which reflects the
		// topic's max.message.bytes. A merged batch can be larger than its parts together, because
		// the timestamp and offset deltas of its records take more bytes.
		merger := &batchMerger{
			bytesMax: min(mergedBatchBytesMax, p.RecordBytesMax()/2),
			emitMergedBatch: func(b []byte) error {
				info, err := recordbatch.ParseStoredHeader(b)
				if err == nil {
					recordbatch.SetBase(b, info.BaseOffset-e.offsetAmountToSubtract, info.LeaderEpoch)
					b, err = toStandardSnappy(b)
				}
				if err == nil {
					err = appendRestoredBatch(ctx, p, int(part.Partition), b)
				}
				return err
			},
		}

		if len(rest) > 0 {
			b, err := encodeRecords(rest, e.isLogAppendTime)
			if err != nil {
				return err
			}
			if err := merger.emitMergedBatch(b); err != nil {
				return err
			}
		}

		return merger.mergeAll(ctx, src)
	}()
	return closePartitionReader(src, err)
}

// closePartitionReader closes src, and returns err with the partition number added.
func closePartitionReader(src *partitionReader, err error) error {
	if err != nil {
		return fmt.Errorf("partition %d: %w", src.partition.Partition, errors.Join(err, src.close()))
	}
	return src.close()
}

// batchMerger merges consecutive small batches into larger ones. A batch is passed on unchanged if
// it is compressed, has the timestamp type LogAppendTime, or has no neighbor to merge with.
type batchMerger struct {
	bytesMax          int // limit on the total size of the batches that are merged
	emitMergedBatch   func(batch []byte) error
	pendingBatches    [][]byte
	pendingBytes      int
	pendingBaseOffset int64 // base offset of the first pending batch
}

func (merger *batchMerger) mergeAll(ctx context.Context, src *partitionReader) error {
	for {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}

		b, info, err := src.nextBatch(ctx)
		if errors.Is(err, io.EOF) {
			return merger.flush()
		}
		if err != nil {
			return err
		}

		staysUnchanged := info.Compression != 0 || info.LogAppendTime
		if staysUnchanged || merger.pendingBytes+len(b) > merger.bytesMax ||
			info.EndOffset()-merger.pendingBaseOffset > math.MaxInt32 {
			if err := merger.flush(); err != nil {
				return err
			}
		}

		if len(merger.pendingBatches) == 0 {
			merger.pendingBaseOffset = info.BaseOffset
		}

		merger.pendingBatches = append(merger.pendingBatches, b)
		merger.pendingBytes = merger.pendingBytes + len(b)
		if staysUnchanged {
			if err := merger.flush(); err != nil {
				return err
			}
		}
	}
}

func (merger *batchMerger) flush() error {
	waiting := merger.pendingBatches
	merger.pendingBatches = nil
	merger.pendingBytes = 0
	switch len(waiting) {
	case 0:
		return nil
	case 1:
		return merger.emitMergedBatch(waiting[0])
	}

	var records []recordbatch.Record
	for _, b := range waiting {
		rs, err := recordbatch.Decode(b)
		if err != nil {
			return err
		}
		records = append(records, rs...)
	}

	joined, err := recordbatch.EncodeWithOffsets(nil, recordbatch.None, records)
	if err != nil {
		return err
	}
	return merger.emitMergedBatch(joined)
}

// ackTracker checks that each restored batch is acknowledged at its expected offset, and counts the
// records.
type ackTracker struct {
	restoredTopic *Restored
	progress      *Progress
	cancelRestore context.CancelCauseFunc
	// producerChoosesOffsets is true if the topic has offset gaps, as after compaction. The restore
	// then sets each batch's offsets itself instead of letting the leader assign them.
	producerChoosesOffsets bool

	mu sync.Mutex
	// expectedNextOffsets holds, for each partition, the offset at which the next batch should be
	// stored. If the topic has offset gaps, the actual offset may be higher.
	expectedNextOffsets     map[uint32]int64
	expectedEndOffsets      map[uint32]int64
	unackedCountByPartition map[uint32]int64
	err                     error
}

func newAckTracker(topic *Restored, progress *Progress) *ackTracker {
	return &ackTracker{
		restoredTopic:           topic,
		progress:                progress,
		cancelRestore:           func(error) {},
		producerChoosesOffsets:  topic.Topic.hasOffsetGaps(),
		expectedNextOffsets:     map[uint32]int64{},
		expectedEndOffsets:      map[uint32]int64{},
		unackedCountByPartition: map[uint32]int64{},
	}
}

// startPartition prepares the tracker for a partition, before the restore appends to it. It
// computes the expected offsets and the number of records left to append. e supplies the number of
// backed-up records that the partition already holds.
func (tracker *ackTracker) startPartition(e *existingRecordChecker) {
	tracker.mu.Lock()
	defer tracker.mu.Unlock()

	partition := e.partition.Partition
	offsetShift := e.offsetAmountToSubtract
	tracker.expectedNextOffsets[partition] = e.clusterEndOffset
	tracker.expectedEndOffsets[partition] = e.partition.End - offsetShift
	tracker.unackedCountByPartition[partition] = e.partition.Records() - e.alreadyRestoredRecordCount
	tracker.restoredTopic.WereThere += e.alreadyRestoredRecordCount
	if offsetShift > 0 {
		tracker.restoredTopic.Renumbered = append(tracker.restoredTopic.Renumbered, Renumbered{partition, offsetShift})
	}
	if tracker.unackedCountByPartition[partition] == 0 {
		tracker.progress.markPartitionDone()
	}
}

// onAck checks the result of one batch. The Producer calls it in offset order.
func (tracker *ackTracker) onAck(a client.Ack) {
	tracker.mu.Lock()
	defer tracker.mu.Unlock()

	want := tracker.expectedNextOffsets[a.Partition]
	switch {
	case tracker.err != nil:
		return
	case errors.Is(a.Err, client.OffsetInUse):
		tracker.err = fmt.Errorf("partition %d: %w: the offsets of a restored batch are already in use; "+
			"stop other producers, delete the topic and restore again", a.Partition, ErrForeign)
	case a.Err != nil:
		// Use %v instead of %w to hide client.OutcomeUnknown from errors.Is. An unknown outcome
		// needs no special handling here, because a repeated restore skips the records that are
		// already stored.
		tracker.err = fmt.Errorf("cannot append to partition %d at offset %d: %v", a.Partition, want, a.Err)
	case a.Receipt.Offset != want && !tracker.producerChoosesOffsets:
		tracker.err = fmt.Errorf("partition %d: %w: a restored record should have offset %d but was assigned offset "+
			"%d; stop other producers, delete the topic and restore again",
			a.Partition, ErrForeign, want, a.Receipt.Offset)
	}

	if tracker.err != nil {
		tracker.cancelRestore(tracker.err)
		return
	}

	tracker.expectedNextOffsets[a.Partition] = a.Receipt.Offset + int64(a.Records)
	tracker.unackedCountByPartition[a.Partition] -= int64(a.Records)
	tracker.restoredTopic.Records += int64(a.Records)
	tracker.progress.addRecordsAndBytes(int64(a.Records), 0)
	if tracker.unackedCountByPartition[a.Partition] == 0 {
		tracker.progress.markPartitionDone()
	}
}

func (tracker *ackTracker) firstError() error {
	tracker.mu.Lock()
	defer tracker.mu.Unlock()
	return tracker.err
}

// checkAllRecordsAcked checks that every record of the backup has been acknowledged.
func (tracker *ackTracker) checkAllRecordsAcked() error {
	tracker.mu.Lock()
	defer tracker.mu.Unlock()

	for p, n := range tracker.unackedCountByPartition {
		if n != 0 {
			return fmt.Errorf("the restored partition %d should end at offset %d, but %d records were not acknowledged",
				p, tracker.expectedEndOffsets[p], n)
		}
	}

	return nil
}

// appendRestoredBatch waits for the result of a batch that the topic may reject for its size.
func appendRestoredBatch(ctx context.Context, p *client.Producer, partition int, b []byte) error {
	ticket, err := p.AppendBatch(ctx, partition, b)
	if err == nil && len(b) > p.RecordBytesMax() {
		_, err = ticket.Wait(ctx)
	}
	return err
}

// toStandardSnappy recompresses a batch as standard Snappy if it uses S2, a nonstandard extension
// of the Snappy format. A backup can hold such a batch, but nodes do not accept it. Other batches
// are returned unchanged.
func toStandardSnappy(b []byte) ([]byte, error) {
	info, err := recordbatch.ParseStoredHeader(b)
	if err != nil || recordbatch.Codec(info.Compression) != recordbatch.Snappy {
		return b, err
	}
	if _, err := recordbatch.InflateStrictUpTo(b, recordbatch.LargeBatchBytesMax); err == nil {
		return b, nil
	}

	b, err = recordbatch.InflateLarge(b)
	if err != nil {
		return nil, err
	}
	return recordbatch.CompressLarge(b, recordbatch.Snappy)
}
