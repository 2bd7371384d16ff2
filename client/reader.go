package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"sort"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// Position is the place in a partition where a read starts or stops. The zero value is [Start].
type Position struct {
	kind  positionKind
	value int64
}

type positionKind int

const (
	positionStart positionKind = iota
	positionEnd
	positionOffset
	positionTime
)

// Start returns the position of the oldest retained record, like Kafka's "earliest".
func Start() Position { return Position{} }

// End returns the position after the last committed record, like Kafka's "latest". While a
// transaction is open, End is the first offset of that transaction, unless ReadConfig.Uncommitted
// is set. The offset is determined linearizably when the read starts.
func End() Position { return Position{kind: positionEnd} }

// Offset returns the position of offset o.
func Offset(o int64) Position { return Position{kind: positionOffset, value: o} }

// Time returns the position of the first record stored at or after t, by the leader's clock.
func Time(t time.Time) Position { return Position{kind: positionTime, value: t.UnixMilli()} }

// ReadConfig configures a [Reader].
type ReadConfig struct {
	// Partition is the partition to read.
	Partition uint32
	// From is where to start. The default is [Start].
	From Position
	// To is where to stop, exclusive. It must be an [Offset] or [End]; the zero value means End. To
	// is ignored if Follow is set.
	//
	// On a compacted topic, a read to End can continue past the original end of the partition.
	// During the read, compaction may remove a record because its key has a newer record after that
	// end. The cluster then extends the read, so that the key is not missed. It extends a read to
	// an Offset only if EndMayMove is set.
	To Position
	// EndMayMove lets the cluster extend a read of a compacted topic past an [Offset] given in To,
	// as it does when To is [End]. Set it if that offset is an end offset that you looked up
	// earlier, for example with [Client.Describe].
	EndMayMove bool
	// Follow makes the Reader wait for new records at the end of the partition.
	Follow bool
	// ResponseBytes limits the size of one response, but a response always holds at least one whole
	// batch. The default is the node's limit of 1 MiB.
	ResponseBytes uint32
	// Compressed makes NextBatch return batches as they are stored in the log, which is useful for
	// copying them. A batch then keeps its compression and its timestamp type. Use
	// [recordbatch.InflateLarge] to decompress it.
	//
	// By default, NextBatch decompresses each batch and converts it to the timestamp type
	// CreateTime with [recordbatch.ToCreateTime]. Next always decompresses batches.
	Compressed bool
	// LogTimes makes NextBatch return batches whose leader epoch field holds the time at which the
	// leader stored the batch. Decode the field with [StoredAt].
	LogTimes bool
	// RetryTimeout limits how long the Reader retries when it cannot read from any node. With the
	// default of 0, the Reader retries until ctx ends.
	RetryTimeout time.Duration
	// Recovery lets the Reader detect that a disaster recovery has truncated the partition since
	// the offset in From was saved. Set it to the value of [Reader.Recovery] that was saved with
	// that offset. See [ErrLogRewound]. Nil disables the check.
	Recovery *uint64
	// Uncommitted includes the records of open and aborted transactions, like Kafka's
	// read_uncommitted. By default, a read omits aborted records and does not pass the first record
	// of an open transaction.
	Uncommitted bool

	memberID string // consumer group member ID if the Reader belongs to a Consumer
}

func (cfg *ReadConfig) validate() error {
	if cfg.To.kind == positionTime {
		return errors.New(
			"client: the position at which to stop reading (ReadConfig.To) must be an Offset or End, not a Time")
	}
	return nil
}

// Reader reads one partition in offset order. If a node fails, the Reader resumes at the next
// offset on another node. It verifies each batch's checksum, and that no records are missing
// between responses. Compaction and transactions leave gaps between offsets. A Reader is not safe
// for concurrent use.
type Reader struct {
	client           *Client
	cfg              ReadConfig
	topic            string
	topicID          uint64
	leaderNodeID     uint64
	startPosition    Position // where to start reading; ignored once startOffsetKnown is true
	startOffset      int64    // the offset to which the node resolved startPosition
	startOffsetKnown bool     // whether the node's first response has set nextOffset and endOffset
	// disasterRecoveryNumber identifies the latest disaster recovery of the cluster that the Reader
	// knows of. Recoveries are numbered in ascending order. It is nil if the Reader has not learned
	// the number yet.
	disasterRecoveryNumber *uint64
	hasReadRecords         bool // whether the Reader has decoded or returned any record
	// reportsOffsetGaps makes forEachBatchUntil return errOffsetGapSkipped when it has skipped
	// offsets that have no records.
	reportsOffsetGaps bool

	// endOffset is the offset at which the read stops, exclusive. It is -1 before the first
	// response, and stays -1 with ReadConfig.Follow.
	nextOffset, endOffset, logStartOffset, highWatermark int64
	// responseEndOffset is the end of the offset range that the latest read response covers. A
	// response includes every record in its range, so the Reader can safely skip the offsets that
	// it omits. If a response has no range, responseEndOffset is 0, and an omitted offset is an
	// error.
	responseEndOffset  int64
	compactionProgress *multiraftv1.CompactionProgress

	stream grpc.ServerStreamingClient[multiraftv1.ReadResponse]
	cancel context.CancelFunc
	addr   string
	// redirect tracks the nodes' instructions to read from a replica in the Client's rack. It is
	// unused if the Client has no rack.
	redirect            readRedirectState
	streamOpenedAt      time.Time
	consecutiveFailures int       // number of failures since the last successful response
	failingSince        time.Time // when the current series of failures began
	undecodedBatches    [][]byte
	onRecordsSkipped    func(from, next int64) // callback set by SkipTruncated; may be nil
	// onOffsetRewound, if set, is called when nextOffset moves back because a disaster recovery has
	// truncated the partition.
	onOffsetRewound func(to int64)
	bufferedRecords []Record
	nextRecordIndex int
	terminalErr     error // permanent error, including io.EOF
}

// NewReader looks up the topic and returns a Reader. ctx limits only this call. Reading starts with
// the first call to Next or NextBatch.
func (c *Client) NewReader(ctx context.Context, topic string, cfg ReadConfig) (*Reader, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}

	desc, err := c.Describe(ctx, topic, false, cfg.Partition)
	if err != nil {
		return nil, err
	}
	return c.NewReaderOf(desc, cfg)
}

// NewReaderOf is like [Client.NewReader], but takes a result of [Client.Describe] that includes the
// partition, and makes no call. Use it to read many partitions of a topic.
func (c *Client) NewReaderOf(desc *multiraftv1.DescribeResponse, cfg ReadConfig) (*Reader, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}

	partition := desc.FindPartition(cfg.Partition)
	if partition == nil {
		return nil, &Error{
			Op:      "read",
			Code:    codes.NotFound,
			Reason:  UnknownPartition,
			Message: fmt.Sprintf("the description of topic %s has no partition %d", desc.GetName(), cfg.Partition),
		}
	}

	c.warnIfRackUnknown(desc.GetNodes())
	return &Reader{
		client:                 c,
		cfg:                    cfg,
		topic:                  desc.GetName(),
		topicID:                desc.GetTopicId(),
		startPosition:          cfg.From,
		endOffset:              -1,
		disasterRecoveryNumber: cfg.Recovery,
		leaderNodeID:           partition.GetLeader(),
		cancel:                 func() {},
	}, nil
}

// TopicID returns the ID of the Reader's topic. A topic that is deleted and re-created with the
// same name has a different ID.
func (r *Reader) TopicID() uint64 { return r.topicID }

// Recovery returns the number of the cluster's latest disaster recovery, or 0 if there was none.
// The number is updated whenever the Reader connects to a node. If you save Offset to resume later,
// also save this number and pass it in ReadConfig.Recovery.
func (r *Reader) Recovery() uint64 {
	if r.disasterRecoveryNumber == nil {
		return 0
	}
	return *r.disasterRecoveryNumber
}

// StartOffset returns the offset at which the read started. The first record can have a higher
// offset, because compaction and transactions leave gaps. StartOffset is 0 before the first call to
// Next or NextBatch.
func (r *Reader) StartOffset() int64 { return r.startOffset }

// Offset returns the offset at which reading continues. That is the offset after the last record or
// batch returned, or a later one if the offsets in between have no records. It is 0 before the
// first call to Next or NextBatch.
func (r *Reader) Offset() int64 {
	if r.Buffered() > 0 {
		return r.bufferedRecords[r.nextRecordIndex].Offset
	}
	return r.nextOffset
}

// Compaction returns how far the partition was compacted when the latest batches were read. It
// returns nil if the partition was never compacted, or no batch has been read.
func (r *Reader) Compaction() *multiraftv1.CompactionProgress { return r.compactionProgress }

// NextBatch returns the next encoded record batch, or io.EOF at the end. The batch has its base
// offset set, and is decompressed unless ReadConfig.Compressed is set. The first batch may start
// before From, and the last batch may extend past To. The batch stays valid after later calls, and
// errors are the same as for Next. Do not mix Next and NextBatch on one Reader.
//
// The batch never has the transactional flag, so it can be appended to another partition.
func (r *Reader) NextBatch(ctx context.Context) ([]byte, error) {
	var whole []byte
	err := r.forEachBatchUntil(ctx, func(batch []byte) (taken bool, err error) {
		taken, err = r.advancePastBatch(batch)
		if taken {
			clearTransactionalFlag(batch)
			whole, err = r.decompressUnlessRawRequested(batch)
		}
		return taken, err
	})
	return whole, err
}

// clearTransactionalFlag clears the transactional flag of batch in place. The caller must already
// have verified the batch's checksum.
func clearTransactionalFlag(batch []byte) {
	if info, err := recordbatch.ParseStoredHeader(batch); err == nil && info.Transactional {
		recordbatch.SetTransactional(batch, false)
	}
}

// decompressUnlessRawRequested returns batch unchanged if ReadConfig.Compressed is set. Otherwise
// it decompresses the batch and converts it to the timestamp type CreateTime.
func (r *Reader) decompressUnlessRawRequested(batch []byte) ([]byte, error) {
	if r.cfg.Compressed {
		return batch, nil
	}

	plain, err := decompress(batch)
	if err == nil {
		plain, err = recordbatch.ToCreateTime(plain)
	}
	if err != nil {
		return nil, r.wrapDecodeError(err)
	}
	return plain, nil
}

// Next returns the next record, or io.EOF at the end. The record stays valid after later calls.
// Errors are permanent, except for an error from ctx, after which the Reader is still usable.
func (r *Reader) Next(ctx context.Context) (Record, error) {
	for r.nextRecordIndex == len(r.bufferedRecords) {
		if err := r.fillRecordBuffer(ctx); err != nil {
			return Record{}, err
		}
	}
	rec := r.bufferedRecords[r.nextRecordIndex]
	r.nextRecordIndex++
	return rec, nil
}

// SkipTruncated makes the Reader skip to the log start offset if retention deletes records before
// they are read. Next and NextBatch then call skipped with the deleted range [from, next).
//
// Without SkipTruncated the Reader fails with [OffsetOutOfRange] in that case, unless it started at
// [Start] and has not returned a record yet. SkipTruncated does not suppress [ErrLogRewound].
func (r *Reader) SkipTruncated(skipped func(from, next int64)) { r.onRecordsSkipped = skipped }

// Buffered returns the number of records that Next can return without blocking.
func (r *Reader) Buffered() int { return len(r.bufferedRecords) - r.nextRecordIndex }

// All returns an iterator over the remaining records. The iterator stops after it yields an error.
func (r *Reader) All(ctx context.Context) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		for {
			rec, err := r.Next(ctx)
			if errors.Is(err, io.EOF) || !yield(rec, err) || err != nil {
				return
			}
		}
	}
}

// Bounds returns the log start offset and the high watermark from the latest response. Both are 0
// before the first response.
func (r *Reader) Bounds() (logStart, highWatermark int64) { return r.logStartOffset, r.highWatermark }

// Close closes the Reader's stream.
func (r *Reader) Close() error {
	r.disconnect()
	r.terminalErr = ErrClosed
	r.bufferedRecords = nil
	r.undecodedBatches = nil
	r.nextRecordIndex = 0
	return nil
}

// fillRecordBuffer decodes batches until at least one record is buffered, or returns an error.
func (r *Reader) fillRecordBuffer(ctx context.Context) error {
	return r.forEachBatchUntil(ctx, func(batch []byte) (bool, error) {
		err := r.decodeIntoRecordBuffer(batch)
		return len(r.bufferedRecords) > 0, err
	})
}

// forEachBatchUntil passes batches to take until take returns true. It receives more batches from
// the node as needed, and returns io.EOF at the end of the requested offset range.
func (r *Reader) forEachBatchUntil(ctx context.Context, take func(batch []byte) (bool, error)) error {
	for r.terminalErr == nil {
		if len(r.undecodedBatches) > 0 {
			batch := r.undecodedBatches[0]
			r.undecodedBatches = r.undecodedBatches[1:]
			taken, err := take(batch)
			if err != nil {
				r.terminalErr = err
				break
			}
			if taken {
				return nil
			}
			continue
		}

		gapStart := r.nextOffset
		r.advanceTo(r.responseEndOffset)
		if r.startOffsetKnown && r.endOffset >= 0 && r.nextOffset >= r.endOffset {
			r.terminalErr = io.EOF
			break
		}
		if r.reportsOffsetGaps && r.nextOffset > gapStart {
			return errOffsetGapSkipped
		}
		if err := r.receiveResponse(ctx); err != nil {
			return err
		}
	}

	r.disconnect()
	return r.terminalErr
}

// decodeIntoRecordBuffer buffers the records of batch whose offsets are in [r.nextOffset,
// r.endOffset).
func (r *Reader) decodeIntoRecordBuffer(batch []byte) error {
	batch, err := decompress(batch)
	if err != nil {
		return r.wrapDecodeError(err)
	}

	records, err := recordbatch.Decode(batch)
	if err != nil {
		return r.wrapDecodeError(err)
	}
	if base := records[0].Offset; base > r.nextOffset && r.responseEndOffset == 0 {
		return r.offsetGapError(base)
	}

	from := r.nextOffset
	r.advanceTo(records[len(records)-1].Offset + 1)
	r.bufferedRecords = records[countRecordsBeforeOffset(records, from):countRecordsBeforeOffset(records, r.nextOffset)]
	r.nextRecordIndex = 0
	r.hasReadRecords = true
	return nil
}

// countRecordsBeforeOffset returns the number of records whose offsets are less than offset.
func countRecordsBeforeOffset(records []Record, offset int64) int {
	return sort.Search(len(records), func(i int) bool { return records[i].Offset >= offset })
}

// advanceTo moves r.nextOffset forward to offset, but not past the end of the read.
func (r *Reader) advanceTo(offset int64) {
	if r.endOffset >= 0 {
		offset = min(offset, r.endOffset)
	}
	r.nextOffset = max(r.nextOffset, offset)
}

// advancePastBatch verifies the batch's checksum and offsets, and moves r.nextOffset past it. It
// reports whether the batch contains unread records.
func (r *Reader) advancePastBatch(batch []byte) (hasUnread bool, err error) {
	info, err := recordbatch.CheckStored(batch)
	if err != nil {
		return false, r.wrapDecodeError(err)
	}
	if info.BaseOffset > r.nextOffset && r.responseEndOffset == 0 {
		return false, r.offsetGapError(info.BaseOffset)
	}

	if end := info.EndOffset(); end > r.nextOffset {
		r.nextOffset = end
		r.hasReadRecords = true
		return true, nil
	}
	return false, nil
}

func (r *Reader) wrapDecodeError(err error) error {
	return fmt.Errorf("read %s/%d at offset %d: %w", r.topic, r.cfg.Partition, r.nextOffset, err)
}

func (r *Reader) offsetGapError(baseOffset int64) error {
	return fmt.Errorf("read %s/%d: %w: received offset %d after offset %d",
		r.topic, r.cfg.Partition, ErrGap, baseOffset, r.nextOffset-1)
}
