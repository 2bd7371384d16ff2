package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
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
	open, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	// The topic can also be tiered by a cluster-wide default.
	described, err := r.client.Describe(open, topic.As, false)
	if err != nil {
		return err
	}

	topic.isMarked = described.GetRestoreState() != multiraftv1.RestoreState_RESTORE_STATE_UNSPECIFIED
	tracker := newAckTracker(topic, r.progress)
	tracker.producerChoosesOffsets = topic.Topic.hasOffsetGaps() || r.keepsTimesOf(topic)
	tracker.beforeFirstAppend = sync.OnceValue(func() error { return r.resumeTopic(ctx, topic) })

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

		if err := checkBatchFits(largestBatch, int(described.GetBatchBytesMax())); err != nil {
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

	if err := tracker.checkAllRecordsAcked(); err != nil {
		return err
	}
	if err := r.skipTrailingGaps(ctx, tracker.trailingGaps); err != nil {
		return err
	}

	err = r.checkEndOffsets(ctx, tracker)
	if err == nil && topic.Topic.hasOffsetGaps() && topic.Records > 0 {
		err = r.checkOffsetGapsAreEmpty(ctx, topic)
	}
	return err
}

// checkBatchFits must pass before the first append, because the batches after a rejected one would be stored
// at the wrong offsets. The cluster exempts restored batches from all limits but that of the nodes' memory.
func checkBatchFits(largestBatch, limit int) error {
	if largestBatch > limit {
		return fmt.Errorf("the backup contains a batch of %d bytes, but the nodes have memory only for %d bytes; "+
			"give every node 32 times the size of the batch as --memory, then restore again", largestBatch, limit)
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
		gap := client.TrailingGap{
			TopicID:    topic.ID,
			Partition:  part.Partition,
			From:       e.clusterEndOffset,
			To:         part.End - e.offsetAmountToSubtract,
			AppendTime: r.appendTimeOf(topic, part, e.leaderEpoch),
		}

		// Merge small batches only up to half of the size limit, RecordBytesMax, which reflects the
		// topic's max.message.bytes. A merged batch can be larger than its parts together, because
		// the timestamp and offset deltas of its records take more bytes.
		merger := &batchMerger{
			bytesMax:   min(mergedBatchBytesMax, p.RecordBytesMax()/2),
			keepsTimes: r.keepsTimesOf(topic),
			emitMergedBatch: func(b []byte) error {
				info, err := recordbatch.ParseStoredHeader(b)
				if err := cmp.Or(err, tracker.beforeFirstAppend()); err != nil {
					return err
				}

				appendTime := r.appendTimeOf(topic, part, info.LeaderEpoch)
				gap.From, gap.AppendTime = info.EndOffset()-e.offsetAmountToSubtract, appendTime
				recordbatch.SetBase(b, info.BaseOffset-e.offsetAmountToSubtract, info.LeaderEpoch)
				return appendRestoredBatch(ctx, p, int(part.Partition), b, appendTime)
			},
		}

		if len(rest) > 0 {
			b, err := encodeRecords(rest, e.isLogAppendTime)
			if err != nil {
				return err
			}

			recordbatch.SetBase(b, rest[0].Offset, e.leaderEpoch)
			if err := merger.emitMergedBatch(b); err != nil {
				return err
			}
		}

		if err := merger.mergeAll(ctx, src); err != nil {
			return err
		}

		tracker.addTrailingGap(gap)
		return nil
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
	bytesMax int // limit on the total size of the batches that are merged
	// keepsTimes merges only batches that have the same append time.
	keepsTimes        bool
	emitMergedBatch   func(batch []byte) error
	pendingBatches    [][]byte
	pendingBytes      int
	pendingBaseOffset int64 // base offset of the first pending batch
	pendingEpoch      int32 // leader epoch field of the first pending batch, which holds its append time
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
			info.EndOffset()-merger.pendingBaseOffset > math.MaxInt32 ||
			merger.keepsTimes && info.LeaderEpoch != merger.pendingEpoch {
			if err := merger.flush(); err != nil {
				return err
			}
		}

		if len(merger.pendingBatches) == 0 {
			merger.pendingBaseOffset, merger.pendingEpoch = info.BaseOffset, info.LeaderEpoch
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

	recordbatch.SetBase(joined, records[0].Offset, merger.pendingEpoch)
	return merger.emitMergedBatch(joined)
}

// ackTracker checks that each restored batch is acknowledged at its expected offset, and counts the
// records.
type ackTracker struct {
	restoredTopic *Restored
	progress      *Progress
	cancelRestore context.CancelCauseFunc
	// producerChoosesOffsets is true if the topic has offset gaps, as after compaction, or keeps its
	// append times. The restore then sets each batch's offsets instead of letting the leader assign them.
	producerChoosesOffsets bool
	// beforeFirstAppend is called before every append, and acts only the first time.
	beforeFirstAppend func() error

	mu sync.Mutex
	// expectedNextOffsets holds, for each partition, the offset at which the next batch should be
	// stored. If the topic has offset gaps, the actual offset may be higher.
	expectedNextOffsets     map[uint32]int64
	expectedEndOffsets      map[uint32]int64
	unackedCountByPartition map[uint32]int64
	trailingGaps            []client.TrailingGap // to skip once all batches are acknowledged
	err                     error
}

func newAckTracker(topic *Restored, progress *Progress) *ackTracker {
	return &ackTracker{
		restoredTopic:           topic,
		progress:                progress,
		cancelRestore:           func(error) {},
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
	tracker.restoredTopic.WithLaterTimes += e.laterTimeCount
	if offsetShift > 0 {
		tracker.restoredTopic.Renumbered = append(tracker.restoredTopic.Renumbered, Renumbered{partition, offsetShift})
	}
	if tracker.unackedCountByPartition[partition] == 0 {
		tracker.progress.markPartitionDone()
	}
}

// addTrailingGap saves g unless it is empty.
func (tracker *ackTracker) addTrailingGap(g client.TrailingGap) {
	tracker.mu.Lock()
	defer tracker.mu.Unlock()

	if g.From < g.To {
		tracker.trailingGaps = append(tracker.trailingGaps, g)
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
		tracker.err = offsetsInUseError(a.Partition)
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
func appendRestoredBatch(ctx context.Context, p *client.Producer, partition int, b []byte, appendTime time.Time) error {
	b, err := toStandardSnappy(b)
	if err != nil {
		return err
	}

	ticket, err := p.AppendBatchWithTime(ctx, partition, b, appendTime)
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
