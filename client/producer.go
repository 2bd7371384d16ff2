package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/trace"
)

// Producer appends records to one topic. It stores each record exactly once, in the order of the
// Append calls within each partition, across leader changes and node restarts. A Producer is safe
// for concurrent use.
//
// Append only buffers a record. A batch is sent when it is full or ProducerConfig.Linger has
// passed. While a partition has the maximum number of batches in flight, its next batch keeps
// growing, so higher load results in larger batches. All partitions with the same leader share one
// stream to that node.
//
// A Producer runs background goroutines until it is closed.
type Producer struct {
	// NewProducer starts these goroutines, and Close stops them:
	//
	//   - runTimerLoop handles linger times, backoffs and timeouts.
	//   - The metadataRefresher looks up leaders and obtains producer IDs.
	//   - The ackNotifier calls OnAck.
	//   - If compression is enabled, the compressor's workers compress batches.
	//
	// Each stream to a node runs two more goroutines until it ends.
	//
	// A record goes from Append to a partitionQueue, where its batch may be compressed, and then
	// through an appendSender to the node. The node's response goes from the appendSender through
	// handleAppendResults to the partitionQueue. The ackNotifier then passes it to OnAck and the
	// Ticket.
	client  *Client
	cfg     ProducerConfig
	topic   string
	topicID uint64

	// transactionalID is set if the Producer belongs to a Transactor. Such a Producer is given its
	// producer ID at the start of each transaction, and never requests a new one itself.
	transactionalID  string
	transactionTrace trace.Context // guarded by mu; set only if the current transaction is traced

	// keepsLogAppendTime is true if AppendBatch sends batches with LogAppendTime timestamps
	// unchanged, instead of converting them to CreateTime.
	keepsLogAppendTime bool

	recordBytesMax int
	batchBytesMax  int // 0 if the cluster reports none
	ctx            context.Context
	cancel         context.CancelFunc
	wg             sync.WaitGroup

	mu              sync.Mutex
	partitionQueues []*partitionQueue
	// activeQueues lists the queues that runTimerLoop checks. Every queue that has batches is in
	// this list.
	activeQueues     []*partitionQueue
	stickyPartition  int // current partition for records without a key
	sendersByAddr    map[string]appendSender
	inFlightBatches  map[uint64]*batch // by request ID
	lastRequestID    uint64
	bufferedBytes    int
	bufferSpaceFreed chan struct{} // closed and replaced when bufferedBytes shrinks
	nextQueueCheckAt time.Time     // when runTimerLoop next checks the queues
	// nextMetadataRefreshAt is when to refresh the topic's metadata next. The refresh is skipped if
	// the Producer has sent nothing since the last one, in which case lastRequestID still equals
	// requestIDAtLastRefresh.
	nextMetadataRefreshAt  time.Time
	requestIDAtLastRefresh uint64
	firstErrSinceFlush     error // first batch error since the last Flush
	closed                 bool
	closeDone              chan struct{} // closed when the first Close call has finished
	closeErr               error         // result of the first Close call

	wakeTimerLoop chan struct{} // wakes runTimerLoop; capacity 1

	metadataRefresher metadataRefresher
	ackNotifier       ackNotifier
	compressor        compressor
}

// NewProducer looks up the topic, obtains a producer ID and returns a Producer. ctx limits only
// this call.
func (c *Client) NewProducer(ctx context.Context, topic string, cfg ProducerConfig) (*Producer, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}

	desc, err := c.Describe(ctx, topic, false)
	if err != nil {
		return nil, err
	}

	id, err := c.rpcClient.newProducerID(ctx)
	if err != nil {
		return nil, err
	}

	p := newProducer(c, cfg.withDefaults(), desc, id)
	p.startGoroutines()
	return p, nil
}

func (p *Producer) startGoroutines() {
	p.wg.Go(p.runTimerLoop)
	p.wg.Go(p.metadataRefresher.run)
	p.wg.Go(p.ackNotifier.run)
	if p.cfg.Compression != NoCompression {
		for range min(compressWorkersMax, runtime.GOMAXPROCS(0)) {
			p.wg.Go(p.compressor.runWorker)
		}
	}
}

func newProducer(c *Client, cfg ProducerConfig, desc *multiraftv1.DescribeResponse, id recordbatch.Producer) *Producer {
	p := &Producer{
		client:           c,
		cfg:              cfg,
		topic:            desc.GetName(),
		topicID:          desc.GetTopicId(),
		recordBytesMax:   int(desc.GetRecordBytesMax()),
		batchBytesMax:    int(desc.GetBatchBytesMax()),
		sendersByAddr:    make(map[string]appendSender),
		inFlightBatches:  make(map[uint64]*batch),
		bufferSpaceFreed: make(chan struct{}),
		closeDone:        make(chan struct{}),
		wakeTimerLoop:    make(chan struct{}, 1),
	}

	p.metadataRefresher = metadataRefresher{producer: p, wake: make(chan struct{}, 1)}
	p.ackNotifier = ackNotifier{producer: p, wake: make(chan struct{}, 1)}
	p.compressor = compressor{producer: p, wake: make(chan struct{}, 1)}
	p.keepsLogAppendTime = cfg.KeepTimestamps &&
		slices.ContainsFunc(desc.GetSettings(), func(s *multiraftv1.TopicSetting) bool {
			return s.GetName() == topicsetting.TimestampType && s.GetValue() == "LogAppendTime"
		})
	if p.recordBytesMax == 0 {
		p.recordBytesMax = math.MaxInt32 // no limit reported; the node checks record sizes
	}

	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.applyMetadata(desc, id)
	return p
}

// applyMetadata adds a queue for each new partition, records whether the cluster accepts compressed
// batches, and schedules the next refresh.
func (p *Producer) applyMetadata(desc *multiraftv1.DescribeResponse, id recordbatch.Producer) {
	for _, info := range desc.GetPartitions()[min(len(p.partitionQueues), len(desc.GetPartitions())):] {
		p.partitionQueues = append(p.partitionQueues, &partitionQueue{
			partition:             info.GetPartition(),
			leaderNodeID:          info.GetLeader(),
			leaderTerm:            info.GetTerm(),
			producerIDAndSequence: id,
		})
	}

	p.nextMetadataRefreshAt = time.Now().Add(metadataRefreshInterval)
	p.requestIDAtLastRefresh = p.lastRequestID
}

func (c *rpcClient) newProducerID(ctx context.Context) (recordbatch.Producer, error) {
	resp, err := c.initProducer(ctx)
	if err != nil {
		return recordbatch.None, err
	}

	if resp.GetEpoch() < 0 || resp.GetEpoch() > math.MaxInt16 || resp.GetProducerId() < 1 {
		return recordbatch.None, fmt.Errorf(
			"client: the node returned an invalid producer ID or epoch (ID %d, epoch %d)",
			resp.GetProducerId(), resp.GetEpoch())
	}
	return recordbatch.Producer{ID: resp.GetProducerId(), Epoch: int16(resp.GetEpoch())}, nil
}

// TopicID returns the ID of the Producer's topic. A topic that is deleted and re-created with the
// same name has a different ID.
func (p *Producer) TopicID() uint64 { return p.topicID }

// Partitions returns the topic's partition count as last seen by p. An active Producer refreshes
// the count every minute. Adding partitions changes which partition a key maps to.
func (p *Producer) Partitions() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.partitionQueues)
}

// RecordBytesMax returns the size limit for one record, counting key, value and headers. It is the
// limit that the topic had when the Producer was created.
func (p *Producer) RecordBytesMax() int { return p.recordBytesMax }

// Append copies r into the Producer's buffer and returns without waiting for the acknowledgment.
// partition is a partition number or [AnyPartition]. If the buffer is full, Append blocks until
// there is space or ctx ends. A timestamp of 0 is replaced with the current time, unless
// ProducerConfig.KeepZeroTimestamps is set.
//
// An error means that r was not accepted. The result of an accepted record is reported by the
// Ticket, ProducerConfig.OnAck and Flush.
func (p *Producer) Append(ctx context.Context, partition int, r Record) (Ticket, error) {
	if p.cfg.KeepOffsets {
		return Ticket{}, newClientSideAppendError(InvalidArgument, codes.InvalidArgument,
			"a Producer with KeepOffsets accepts only encoded batches; use AppendBatch")
	}

	if partition != AnyPartition {
		if err := p.checkPartition(partition); err != nil {
			return Ticket{}, err
		}
	}

	if n := r.Bytes(); n > p.recordBytesMax {
		return Ticket{}, newClientSideAppendError(RecordTooLarge, codes.InvalidArgument,
			recordTooLargeFormat, n, p.recordBytesMax)
	}

	bytes := r.EncodedBytesMax()
	p.mu.Lock()
	defer p.mu.Unlock()

	if err := p.reserveBuffer(ctx, bytes); err != nil {
		return Ticket{}, err
	}

	now := time.Now()
	if r.TimestampMillis == 0 && !p.cfg.KeepZeroTimestamps {
		r.TimestampMillis = now.UnixMilli()
	}
	return p.addRecord(p.choosePartitionQueue(partition, r.Key, bytes), r, bytes, now), nil
}

// AppendBatch appends an encoded record batch, such as one from [Reader.NextBatch] or
// [recordbatch.Encode]. The batch is stored as a unit, after the records already appended to the
// partition.
//
// The batch gets a new base offset, producer ID and sequence number. Its records, timestamps and
// compression are preserved. Like Append, AppendBatch copies its input, blocks while the buffer is
// full, and returns a Ticket for the result. Unlike Append, it leaves the record size check to the
// node.
//
// A batch of the timestamp type LogAppendTime is converted with [recordbatch.ToCreateTime]. It
// keeps its type only if ProducerConfig.KeepTimestamps is set and the topic uses LogAppendTime too.
//
// With ProducerConfig.KeepOffsets, the batch keeps its base offset. Without that option,
// AppendBatch rejects a batch from which compaction has removed records.
func (p *Producer) AppendBatch(ctx context.Context, partition int, encoded []byte) (Ticket, error) {
	return p.AppendBatchWithTime(ctx, partition, encoded, time.Time{})
}

// AppendBatchWithTime is like [Producer.AppendBatch], but the batch keeps the append time that it had at
// its source, unless appendTime is zero. The partition uses no earlier time than that of its previous
// batch, and none in the future. A time requires ProducerConfig.KeepOffsets and cluster version 12.
//
// If ProducerConfig.InFlight is 5, more than five such batches may be in flight: they may fill 1 MiB per
// partition, each counting for at least 2 KiB.
func (p *Producer) AppendBatchWithTime(
	ctx context.Context, partition int, encoded []byte, appendTime time.Time,
) (Ticket, error) {
	if err := p.checkPartition(partition); err != nil {
		return Ticket{}, err
	}

	check := recordbatch.Check
	if p.cfg.KeepOffsets {
		check = recordbatch.CheckStored
	}

	info, err := check(encoded)
	if err != nil {
		return Ticket{}, newClientSideAppendError(InvalidBatch, codes.InvalidArgument, "%v", err)
	}

	if info.LogAppendTime && !p.keepsLogAppendTime {
		// ToCreateTime also decompresses the batch. Compress it again, so that it does not exceed
		// the topic's size limit.
		encoded, err = recordbatch.ToCreateTime(encoded)
		if err == nil {
			encoded, err = recordbatch.CompressLarge(encoded, recordbatch.Codec(info.Compression))
		}
	}
	if err != nil {
		return Ticket{}, newClientSideAppendError(InvalidBatch, codes.InvalidArgument, "%v", err)
	}

	// The node would end the stream, and with it the appends to all partitions.
	if p.batchBytesMax > 0 && len(encoded) > max(p.batchBytesMax, requestBytesAlwaysAccepted) {
		return Ticket{}, newClientSideAppendError(BatchTooLarge, codes.InvalidArgument,
			"a batch of %d bytes exceeds the cluster's limit of %d bytes: %s",
			len(encoded), p.batchBytesMax, batchMemoryHint)
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	bufferBytes := len(encoded)
	if !appendTime.IsZero() {
		bufferBytes = max(bufferBytes, timedBatchBytesMin)
	}
	if err := p.reserveBuffer(ctx, bufferBytes); err != nil {
		return Ticket{}, err
	}

	now := time.Now()
	q := p.partitionQueues[partition]
	b := newBatch(q, now)
	b.isAlreadyEncoded = true
	b.encodedWithoutSequence = slices.Clone(encoded)
	b.reservedBufferBytes = bufferBytes
	b.appendTimeMillis = unixMillisOrZero(appendTime)
	b.ack.Records = info.Count
	q.enqueue(b, now)
	p.sendAndScheduleQueue(q, now)
	return Ticket{batch: b}, nil
}

func (p *Producer) checkPartition(partition int) error {
	if n := p.Partitions(); partition < 0 || partition >= n {
		return newClientSideAppendError(UnknownPartition, codes.NotFound,
			"topic %s has only partitions 0 to %d; partition %d does not exist", p.topic, n-1, partition)
	}
	return nil
}

func newClientSideAppendError(reason Reason, code codes.Code, format string, args ...any) *Error {
	return &Error{Op: "append", Code: code, Reason: reason, Message: fmt.Sprintf(format, args...), requestNotSent: true}
}

// reserveBuffer waits for free space in the buffer and claims it. The caller must hold p.mu, which
// is released during the wait.
//
// A record larger than the whole buffer is admitted when the buffer is empty. If the buffer is full
// and nothing is in flight, the open batches are sent without waiting for Linger.
func (p *Producer) reserveBuffer(ctx context.Context, bytes int) error {
	for !p.closed {
		if p.bufferedBytes == 0 || p.bufferedBytes+bytes <= p.cfg.BufferBytes {
			p.bufferedBytes += bytes
			return nil
		}

		if len(p.inFlightBatches) == 0 {
			// No batch is in flight, so no acknowledgment will free buffer space. Send the partly
			// filled batches now, without waiting for ProducerConfig.Linger.
			p.flushOpenBatches(time.Now())
		}

		space := p.bufferSpaceFreed
		p.mu.Unlock()

		var err error
		select {
		case <-space:
		case <-ctx.Done():
			err = fmt.Errorf("append: the producer's buffer is full: %w", ctx.Err())
		}

		p.mu.Lock()
		if err != nil {
			return err
		}
	}
	return fmt.Errorf("append: %w", ErrClosed)
}

// choosePartitionQueue returns the queue of the partition that a record goes to. Records without a
// key all go to one partition until that partition's current batch is closed. Round robin would
// instead create one small batch per partition.
func (p *Producer) choosePartitionQueue(partition int, key []byte, bytes int) *partitionQueue {
	if partition != AnyPartition {
		return p.partitionQueues[partition]
	}
	if key != nil {
		return p.partitionQueues[KeyPartition(key, len(p.partitionQueues))]
	}
	if !p.fitsOpenBatch(p.partitionQueues[p.stickyPartition], bytes) {
		p.stickyPartition = (p.stickyPartition + 1) % len(p.partitionQueues)
	}
	return p.partitionQueues[p.stickyPartition]
}

// fitsOpenBatch reports whether q has an open batch with room for a record of the given size.
func (p *Producer) fitsOpenBatch(q *partitionQueue, bytes int) bool {
	limit := batchBytesDefault
	if len(q.closedBatches) >= p.cfg.InFlight {
		limit = backlogBatchBytesDefault
	}

	// The node's batch size limit is higher than its record size limit, so no batch is rejected as
	// too large.
	limit = min(cmp.Or(p.cfg.BatchBytes, limit), p.recordBytesMax)
	return q.openBatch != nil && q.openBatch.reservedBufferBytes+bytes <= limit
}

// addRecord adds r to the open batch of q, which is the batch that still accepts records. It starts
// a new batch if necessary. The header of a new batch also takes space in the Producer's buffer, so
// the buffer may slightly exceed its limit.
func (p *Producer) addRecord(q *partitionQueue, r Record, bytes int, now time.Time) Ticket {
	if q.openBatch != nil && !p.fitsOpenBatch(q, bytes) {
		q.closeOpenBatch(now)
		p.sendAndScheduleQueue(q, now)
	}

	if q.openBatch == nil {
		q.openBatch = newBatch(q, now)
		q.openBatch.builder.Grow(q.lastBatchBytes)
		p.bufferedBytes += q.openBatch.reservedBufferBytes
	}

	b := q.openBatch
	t := Ticket{batch: b, recordIndex: b.addRecord(&r, bytes)}
	if p.cfg.Linger == 0 {
		p.sendAndScheduleQueue(q, now)
	} else if t.recordIndex == 0 {
		p.scheduleQueueCheck(q, now)
	}
	return t
}

// Flush sends all buffered records and waits until every record appended before the call has been
// acknowledged or has failed, and OnAck has been called for it. Flush returns the first failure
// since the previous Flush. The error also matches [OutcomeUnknown] if any batch has that result,
// or if ctx ends first, because the Producer then keeps trying.
func (p *Producer) Flush(ctx context.Context) error {
	if err := p.flushAndWait(ctx); err != nil {
		return wrapAsUnknownOutcome("flush", unknownAppendMessage, err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	err := p.firstErrSinceFlush
	p.firstErrSinceFlush = nil
	return err
}

// flushAndWait waits until every record appended so far has its result, or until ctx ends.
func (p *Producer) flushAndWait(ctx context.Context) error {
	for _, done := range p.startFlush() {
		select {
		case <-done:
		case <-ctx.Done():
			return fmt.Errorf("flush: %w", ctx.Err())
		}
	}
	return nil
}

// startFlush starts sending the partly filled batches. It returns channels for Flush to wait on.
// Once they are all closed, every record appended so far has its result.
func (p *Producer) startFlush() []chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()

	var last []chan struct{}
	// Results are delivered in order. So it is enough to wait for each partition's newest batch,
	// and for the last of the batches that are completed but may not be delivered yet.
	if p.ackNotifier.lastCompletedBatch != nil {
		last = append(last, p.ackNotifier.lastCompletedBatch.ackDelivered)
	}

	for _, q := range p.partitionQueues {
		if q.openBatch != nil {
			last = append(last, q.openBatch.ackDelivered)
		} else if n := len(q.closedBatches); n > 0 {
			last = append(last, q.closedBatches[n-1].ackDelivered)
		}
	}

	p.flushOpenBatches(time.Now())
	return last
}

// flushOpenBatches sends every partly filled batch as soon as possible, without waiting for
// ProducerConfig.Linger.
func (p *Producer) flushOpenBatches(now time.Time) {
	for _, q := range p.partitionQueues {
		q.flushRequested = q.openBatch != nil
		p.sendAndScheduleQueue(q, now)
	}
}

// Close flushes the Producer and stops it. If ctx ends first, the remaining batches fail with
// [OutcomeUnknown] if they may have been stored, and with [ErrClosed] otherwise. Close returns the
// same errors as Flush. Further calls wait for the first call and return its error, unless their
// own ctx ends first.
func (p *Producer) Close(ctx context.Context) error {
	p.mu.Lock()
	alreadyClosed := p.closed
	p.closed = true
	p.releaseBuffer(0) // wake the Append calls that are waiting for buffer space
	p.mu.Unlock()

	if !alreadyClosed {
		p.closeErr = p.shutdown(ctx)
		close(p.closeDone)
		return p.closeErr
	}

	select {
	case <-p.closeDone:
		return p.closeErr
	case <-ctx.Done():
		return fmt.Errorf("close: %w", ctx.Err())
	}
}

func (p *Producer) shutdown(ctx context.Context) error {
	err := p.flushAndWait(ctx)
	p.mu.Lock()
	now := time.Now()
	for _, q := range p.partitionQueues {
		q.failAllBatches(ErrClosed)
		p.collectCompletedBatches(q, now)
	}

	clear(p.inFlightBatches)
	p.mu.Unlock()

	p.cancel()
	p.wg.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return errors.Join(err, p.firstErrSinceFlush)
}

// releaseBuffer frees buffer space and wakes the Append calls that are waiting for it.
func (p *Producer) releaseBuffer(bytes int) {
	p.bufferedBytes -= bytes
	close(p.bufferSpaceFreed)
	p.bufferSpaceFreed = make(chan struct{})
}

// signalWithoutBlocking signals a wake-up channel without blocking. One pending signal is enough.
func signalWithoutBlocking(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
