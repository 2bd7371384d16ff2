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

// End returns the position after the last committed record, like Kafka's "latest". The offset is
// determined linearizably when the read starts.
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
	// is ignored if Follow is set. On a compacted topic End can move up during the read, so that a
	// key is not missed when its value is replaced by a later one. An Offset never moves.
	To Position
	// Follow makes the Reader wait for new records at the end of the partition.
	Follow bool
	// ResponseBytes limits the size of one response, but a response always holds at least one whole
	// batch. The default is the node's limit of 1 MiB.
	ResponseBytes uint32
	// Compressed makes NextBatch return compressed batches as stored, which is useful for copying
	// them; [recordbatch.Inflate] decompresses a batch. By default NextBatch decompresses batches.
	// Next always decompresses them. Compressed also makes NextBatch keep the timestamp type
	// LogAppendTime, which by default it converts with [recordbatch.ToCreateTime].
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

	memberID string // consumer group member ID if the Reader belongs to a Consumer
}

// Reader reads one partition in offset order. If a node fails, the Reader resumes at the next
// offset on another node. It verifies each batch's checksum, and that no records are missing
// between responses. On a compacted topic, offsets have gaps. A Reader is not safe for concurrent
// use.
type Reader struct {
	client                 *Client
	cfg                    ReadConfig
	topic                  string
	topicID                uint64
	leader                 uint64
	startPosition          Position // where to start reading; ignored once startOffsetKnown is true
	startOffsetKnown       bool     // whether the first response has set nextOffset and endOffset
	disasterRecoveryNumber *uint64  // number of the last known disaster recovery; nil if unknown
	hasReadRecords         bool     // whether any record has been returned or decoded

	// endOffset is exclusive. It is -1 with ReadConfig.Follow, and before the first response.
	nextOffset, endOffset, logStart, highWatermark int64
	// coveredEnd is the offset up to which the latest response holds every record. It is 0 for an
	// older node, whose offsets must have no gaps.
	coveredEnd int64
	compaction *multiraftv1.CompactionProgress

	stream              grpc.ServerStreamingClient[multiraftv1.ReadResponse]
	cancel              context.CancelFunc
	addr                string
	streamOpenedAt      time.Time
	consecutiveFailures int       // consecutive failures without a response in between
	failingSince        time.Time // time of the first of the consecutive failures
	undecodedBatches    [][]byte
	onRecordsSkipped    func(from, next int64) // callback set by SkipTruncated; may be nil
	// onOffsetRewound, if set, is called when nextOffset moves back because a disaster recovery has
	// truncated the partition.
	onOffsetRewound func(to int64)
	bufferedRecords []Record
	nextRecordIndex int
	terminalErr     error // permanent error, including io.EOF
}

// streamOpenTimeout limits the wait for the first response of a stream.
const streamOpenTimeout = attemptTimeout

// NewReader looks up the topic and returns a Reader. ctx limits only this call. Reading starts with
// the first call to Next or NextBatch.
func (c *Client) NewReader(ctx context.Context, topic string, cfg ReadConfig) (*Reader, error) {
	if cfg.To.kind == positionTime {
		return nil, errors.New("client: the position at which to stop reading (ReadConfig.To) must be an Offset or End, not a Time")
	}
	desc, err := c.Describe(ctx, topic, false)
	if err != nil {
		return nil, err
	}
	if int(cfg.Partition) >= len(desc.GetPartitions()) {
		return nil, &Error{Op: "read", Code: codes.NotFound, Reason: UnknownPartition, Message: fmt.Sprintf("topic %s has only partitions 0 to %d; partition %d does not exist",
			topic, len(desc.GetPartitions())-1, cfg.Partition)}
	}
	return &Reader{client: c, cfg: cfg, topic: topic, topicID: desc.GetTopicId(), startPosition: cfg.From, endOffset: -1, disasterRecoveryNumber: cfg.Recovery,
		leader: desc.GetPartitions()[cfg.Partition].GetLeader(), cancel: func() {}}, nil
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

// Offset returns the offset after the last record or batch returned, or a later offset if only a
// gap lies between the two. It is 0 before the first call to Next or NextBatch.
func (r *Reader) Offset() int64 {
	if r.Buffered() > 0 {
		return r.bufferedRecords[r.nextRecordIndex].Offset
	}
	return r.nextOffset
}

// Compaction returns how far the partition was compacted when the latest batches were read. It
// returns nil if the partition was never compacted, or no batch has been read.
func (r *Reader) Compaction() *multiraftv1.CompactionProgress { return r.compaction }

// NextBatch returns the next encoded record batch, or io.EOF at the end. The batch has its base
// offset set, and is decompressed unless ReadConfig.Compressed is set. The first batch may start
// before From, and the last batch may extend past To. The batch stays valid after later calls, and
// errors are the same as for Next. Do not mix Next and NextBatch on one Reader.
func (r *Reader) NextBatch(ctx context.Context) ([]byte, error) {
	var whole []byte
	err := r.forEachBatchUntil(ctx, func(batch []byte) (taken bool, err error) {
		if taken, err = r.advancePastBatch(batch); taken {
			whole, err = r.decompressUnlessRawRequested(batch)
		}
		return taken, err
	})
	return whole, err
}

// decompressUnlessRawRequested decompresses batch and gives it the timestamp type CreateTime, unless
// ReadConfig.Compressed requests batches as stored.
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
// [Start] and has not returned a record yet.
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
func (r *Reader) Bounds() (logStart, highWatermark int64) { return r.logStart, r.highWatermark }

// Close closes the Reader's stream.
func (r *Reader) Close() error {
	r.disconnect()
	r.terminalErr = ErrClosed
	r.bufferedRecords, r.undecodedBatches, r.nextRecordIndex = nil, nil, 0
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
		r.advanceTo(r.coveredEnd)
		if r.startOffsetKnown && r.endOffset >= 0 && r.nextOffset >= r.endOffset {
			r.terminalErr = io.EOF
			break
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
	if base := records[0].Offset; base > r.nextOffset && r.coveredEnd == 0 {
		return r.offsetGapError(base)
	}
	from := r.nextOffset
	r.advanceTo(records[len(records)-1].Offset + 1)
	r.bufferedRecords, r.nextRecordIndex, r.hasReadRecords = records[countBefore(records, from):countBefore(records, r.nextOffset)], 0, true
	return nil
}

// countBefore returns the number of records whose offsets are less than offset.
func countBefore(records []Record, offset int64) int {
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
	if info.BaseOffset > r.nextOffset && r.coveredEnd == 0 {
		return false, r.offsetGapError(info.BaseOffset)
	}
	if end := info.EndOffset(); end > r.nextOffset {
		r.nextOffset, r.hasReadRecords = end, true
		return true, nil
	}
	return false, nil
}

func (r *Reader) wrapDecodeError(err error) error {
	return fmt.Errorf("read %s/%d at offset %d: %w", r.topic, r.cfg.Partition, r.nextOffset, err)
}

func (r *Reader) offsetGapError(baseOffset int64) error {
	return fmt.Errorf("read %s/%d: %w: received offset %d after offset %d", r.topic, r.cfg.Partition, ErrGap, baseOffset, r.nextOffset-1)
}

// receiveResponse reads one response from the node, opening a stream if necessary. After a
// retriable failure it returns nil without a response, so call it in a loop. An error must be
// returned to the application.
func (r *Reader) receiveResponse(ctx context.Context) error {
	if r.stream == nil {
		return r.openStream(ctx)
	}
	stop := context.AfterFunc(ctx, r.cancel)
	resp, err := r.stream.Recv()
	stop()
	if err != nil {
		return r.handleError(ctx, err)
	}
	r.consecutiveFailures = 0
	r.undecodedBatches, r.logStart, r.highWatermark = resp.GetBatches(), resp.GetLogStart(), resp.GetHighWatermark()
	if resp.FromOffset == nil {
		return nil
	}
	if resp.GetFromOffset() > r.nextOffset {
		r.terminalErr = r.offsetGapError(resp.GetFromOffset())
		r.disconnect()
		return r.terminalErr
	}
	r.coveredEnd, r.compaction = resp.GetNextOffset(), resp.GetCompaction()
	if r.endMayMove() {
		r.endOffset = max(r.endOffset, resp.GetEndOffset())
	}
	return nil
}

// endMayMove reports whether the read stops at the end of the partition, and not at a given offset.
func (r *Reader) endMayMove() bool {
	return !r.cfg.Follow && r.cfg.To.kind != positionOffset
}

// handleError closes the stream after err. It returns nil, usually after a backoff, if the read
// should be retried.
func (r *Reader) handleError(ctx context.Context, err error) error {
	if r.stream != nil && time.Since(r.streamOpenedAt) > streamOpenTimeout {
		r.consecutiveFailures = 0 // the stream worked for a while, so reset the backoff
	}
	r.disconnect()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	e := errorFromStatus(fmt.Sprintf("read %s/%d", r.topic, r.cfg.Partition), err)
	if e.Reason == OffsetOutOfRange && r.startPosition.kind == positionStart && r.startOffsetKnown && !r.hasReadRecords {
		r.startOffsetKnown = false // retention deleted the first record; find the new start
		return nil
	}
	if r.onRecordsSkipped != nil && r.skipToLogStart(e.logStartOffset()) {
		return nil
	}
	othersMayKnow := e.Reason == UnknownTopic || e.Reason == WrongCluster || e.isNonClientAddress()
	retry := e.retriable() || othersMayKnow && r.consecutiveFailures < unknownTopicTriesMax || e.isAccessDenied() && r.consecutiveFailures < accessDeniedTriesMax
	if !errors.Is(err, io.EOF) && !retry {
		r.terminalErr = e
		return r.terminalErr
	}
	now := time.Now()
	if r.consecutiveFailures == 0 {
		r.failingSince = now
	}
	if r.cfg.RetryTimeout > 0 && now.Sub(r.failingSince) >= r.cfg.RetryTimeout {
		r.terminalErr = r.client.addressBook.withOutageDetails(e)
		return r.terminalErr
	}
	if e.Reason == "" || e.Reason == WrongCluster {
		r.client.addressBook.markFailed(r.addr, now, e)
		r.client.rpcClient.logOutage(e.Op, now)
	}
	r.leader = 0 // the next stream can use any node
	if node, addr := e.leaderHint(); node != 0 {
		r.client.addressBook.setAddr(node, addr)
		r.leader = node
	}
	r.consecutiveFailures++
	return sleep(ctx, backoffDelay(r.consecutiveFailures-1, e.retryDelay(r.consecutiveFailures-1)))
}

// skipToLogStart moves the Reader forward to the partition's log start offset, past deleted
// records. It returns false if the Reader is already at or past that offset.
func (r *Reader) skipToLogStart(logStart int64) bool {
	next := r.nextOffset
	if !r.startOffsetKnown {
		next = r.startPosition.value
	}
	if !r.startOffsetKnown && r.startPosition.kind != positionOffset || logStart <= next {
		return false
	}
	r.onRecordsSkipped(next, logStart)
	r.nextOffset, r.startPosition = logStart, Offset(logStart)
	return true
}

// openStream opens a Read stream at the next offset and receives its first response, which holds
// the partition's offset range.
func (r *Reader) openStream(ctx context.Context) error {
	r.addr = r.client.addressBook.addrsToTry(r.leader, time.Now())[0]
	conn, err := r.client.rpcClient.getOrCreateConn(r.addr)
	if err != nil {
		r.terminalErr = err
		return err
	}
	// The stream outlives this call, so detach it from ctx. Reader.disconnect cancels the stream.
	sctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	r.cancel = cancel
	stop := context.AfterFunc(ctx, cancel)
	timer := time.AfterFunc(streamOpenTimeout, cancel)
	defer stop()
	defer timer.Stop()
	rpc, err := multiraftv1.NewLogServiceClient(conn).Read(sctx, r.buildReadRequest())
	if err != nil {
		return r.handleError(ctx, err)
	}
	first, err := rpc.Recv()
	if err != nil {
		return r.handleError(ctx, err)
	}
	r.client.addressBook.markHealthy(r.addr)
	r.client.rpcClient.logOutage("", time.Now())
	r.stream, r.streamOpenedAt = rpc, time.Now()
	if r.terminalErr = r.handleRecoveryTruncation(first); r.terminalErr != nil {
		r.disconnect()
		return r.terminalErr
	}
	r.applyFirstResponse(first)
	return nil
}

// handleRecoveryTruncation checks whether a new stream starts before the requested offset, which
// means that a disaster recovery has truncated the partition. With ReadConfig.Follow, the Reader
// continues at the earlier offset. Otherwise the result is ErrLogRewound.
func (r *Reader) handleRecoveryTruncation(first *multiraftv1.ReadResponse) error {
	requested, to := r.buildReadRequest().GetOffset(), first.GetNextOffset()
	if to < requested && !r.cfg.Follow {
		return fmt.Errorf("read %s/%d at offset %d: %w: records already read from offset %d onward may have been lost or replaced", r.topic, r.cfg.Partition, requested, ErrLogRewound, to)
	}
	if to < requested {
		r.client.cfg.Logger.Warn("multiraftd: a disaster recovery of the cluster truncated the partition; reading continues at an earlier offset",
			"topic", r.topic, "partition", r.cfg.Partition, "from", requested, "to", to)
		if r.nextOffset = to; r.onOffsetRewound != nil {
			r.onOffsetRewound(to)
		}
	}
	if first.Recovery != nil {
		r.disasterRecoveryNumber = first.Recovery
	}
	return nil
}

func (r *Reader) buildReadRequest() *multiraftv1.ReadRequest {
	req := &multiraftv1.ReadRequest{TopicId: r.topicID, Partition: r.cfg.Partition, Follow: r.cfg.Follow, MaxBytes: r.cfg.ResponseBytes, TakesCompressed: true, TakesLogAppendTime: true, TakesGaps: true, LogTimes: r.cfg.LogTimes, MemberId: r.cfg.memberID, Recovery: r.disasterRecoveryNumber}
	switch r.startPosition.kind {
	case positionOffset:
		req.From = &multiraftv1.ReadRequest_Offset{Offset: r.startPosition.value}
	case positionTime:
		req.From = &multiraftv1.ReadRequest_TimestampMs{TimestampMs: r.startPosition.value}
	case positionEnd:
		req.From = &multiraftv1.ReadRequest_Position{Position: multiraftv1.Position_POSITION_END}
	default:
		req.From = &multiraftv1.ReadRequest_Position{Position: multiraftv1.Position_POSITION_START}
	}
	if r.startOffsetKnown {
		req.From = &multiraftv1.ReadRequest_Offset{Offset: r.nextOffset}
	}
	if to := r.cfg.To; !r.cfg.Follow && (r.endOffset >= 0 || to.kind == positionOffset) {
		end := to.value
		if r.endOffset >= 0 {
			end = r.endOffset // keep the end offset from the first stream
		}
		req.ToOffset, req.EndMayMove = &end, r.endMayMove()
	}
	return req
}

// applyFirstResponse processes the first response of a stream. Only the first stream sets the start
// and end offsets, so reconnecting does not extend the read to newer records.
func (r *Reader) applyFirstResponse(first *multiraftv1.ReadResponse) {
	r.logStart, r.highWatermark = first.GetLogStart(), first.GetHighWatermark()
	r.undecodedBatches = first.GetBatches()
	if r.startOffsetKnown {
		return
	}
	r.startOffsetKnown, r.nextOffset = true, first.GetNextOffset()
	if !r.cfg.Follow {
		r.endOffset = first.GetEndOffset()
	}
}

func (r *Reader) disconnect() {
	r.cancel()
	r.stream, r.undecodedBatches, r.coveredEnd = nil, nil, 0
}
