package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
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
	// NewProducer starts these goroutines and Close stops them: pace (timers), chores (leader
	// lookups and producer IDs), deliver (OnAck) and, with compression, the packers. Each courier
	// runs two more until it stops. A record takes this path:
	//
	//	Append -> lane (-> packer -> lane) -> courier ~~> node
	//	node ~~> courier -> answered -> lane -> deliver -> OnAck, Ticket
	client *Client
	cfg    ProducerConfig
	topic  string
	id     uint64

	recordBytesMax int
	ctx            context.Context
	cancel         context.CancelFunc
	wg             sync.WaitGroup

	mu       sync.Mutex
	lanes    []*lane
	busy     []*lane // those that pace looks at: all that are not idle
	sticky   int     // where records without a key go until that batch is closed
	couriers map[string]courier
	inFlight map[uint64]*batch // by request id
	requests uint64
	buffered int
	space    chan struct{} // closed and replaced when buffered shrinks
	wakeAt   time.Time     // when pace looks next
	lookAt   time.Time     // when the topic is looked at anew, if there are more requests than looked
	looked   uint64
	failure  error // the first since the last Flush
	closed   bool
	ended    chan struct{} // closed when Close has ended
	endedAs  error         // what it returned

	takesCompressed bool // the cluster does: once, and for good

	wakePace chan struct{} // hold one each

	refresher  refresher
	notifier   ackNotifier
	compressor compressor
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
	id, err := c.rpc.newProducerID(ctx)
	if err != nil {
		return nil, err
	}
	p := newProducer(c, cfg.withDefaults(), desc, id)
	p.wg.Go(p.pace)
	p.wg.Go(p.refresher.chores)
	p.wg.Go(p.notifier.deliver)
	if cfg.Compression != NoCompression {
		for range min(packersMax, runtime.GOMAXPROCS(0)) {
			p.wg.Go(p.compressor.packer)
		}
	}
	return p, nil
}

func newProducer(c *Client, cfg ProducerConfig, desc *multiraftv1.DescribeResponse, id recordbatch.Producer) *Producer {
	p := &Producer{client: c, cfg: cfg, topic: desc.GetName(), id: desc.GetTopicId(), recordBytesMax: int(desc.GetRecordBytesMax()),
		couriers: make(map[string]courier), inFlight: make(map[uint64]*batch), space: make(chan struct{}), ended: make(chan struct{}),
		wakePace: make(chan struct{}, 1)}
	p.refresher = refresher{p: p, wake: make(chan struct{}, 1)}
	p.notifier = ackNotifier{p: p, wake: make(chan struct{}, 1)}
	p.compressor = compressor{p: p, wake: make(chan struct{}, 1)}
	if p.recordBytesMax == 0 {
		p.recordBytesMax = math.MaxInt32 // the node did not say; it will judge
	}
	// The node takes larger batches than records: a batch of the record limit is always acceptable.
	p.cfg.BatchBytes = min(p.cfg.BatchBytes, p.recordBytesMax)
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.extend(desc, id)
	return p
}

// extend adds lanes for the partitions that the topic has got, and notes what the cluster takes.
func (p *Producer) extend(desc *multiraftv1.DescribeResponse, id recordbatch.Producer) {
	for _, info := range desc.GetPartitions()[min(len(p.lanes), len(desc.GetPartitions())):] {
		p.lanes = append(p.lanes, &lane{partition: info.GetPartition(), leader: info.GetLeader(), term: info.GetTerm(), producer: id})
	}
	p.takesCompressed = p.takesCompressed || desc.GetTakesCompressed() // a node may lag behind the one that was asked before
	p.lookAt, p.looked = time.Now().Add(lookInterval), p.requests
}

func (c *rpcClient) newProducerID(ctx context.Context) (recordbatch.Producer, error) {
	resp, err := c.initProducer(ctx)
	if err != nil {
		return recordbatch.None, err
	}
	if resp.GetEpoch() < 0 || resp.GetEpoch() > math.MaxInt16 || resp.GetProducerId() < 1 {
		return recordbatch.None, fmt.Errorf("client: the node returned an invalid producer ID or epoch (ID %d, epoch %d)", resp.GetProducerId(), resp.GetEpoch())
	}
	return recordbatch.Producer{ID: resp.GetProducerId(), Epoch: int16(resp.GetEpoch())}, nil
}

// TopicID returns the ID of the Producer's topic. A topic that is deleted and re-created with the
// same name has a different ID.
func (p *Producer) TopicID() uint64 { return p.id }

// Partitions returns the topic's partition count as last seen by p. An active Producer refreshes
// the count every minute. Adding partitions changes which partition a key maps to.
func (p *Producer) Partitions() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.lanes)
}

// RecordBytesMax returns the cluster's size limit for one record, counting key, value and headers.
func (p *Producer) RecordBytesMax() int { return p.recordBytesMax }

// Append copies r into the buffer for a partition, or for [AnyPartition], and returns without
// waiting for the acknowledgment. If the buffer is full, Append blocks until there is space or ctx
// ends. A timestamp of 0 is replaced with the current time.
//
// An error means that r was not accepted. The result of an accepted record is reported by the
// Ticket, ProducerConfig.OnAck and Flush.
func (p *Producer) Append(ctx context.Context, partition int, r Record) (Ticket, error) {
	if partition != AnyPartition {
		if err := p.checkPartition(partition); err != nil {
			return Ticket{}, err
		}
	}
	if n := r.Bytes(); n > p.recordBytesMax {
		return Ticket{}, refuse(RecordTooLarge, codes.InvalidArgument, "a record of %d bytes exceeds the limit of %d bytes", n, p.recordBytesMax)
	}
	bytes := r.EncodedBytesMax()
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.reserve(ctx, bytes); err != nil {
		return Ticket{}, err
	}
	now := time.Now()
	if r.TimestampMillis == 0 {
		r.TimestampMillis = now.UnixMilli()
	}
	return p.put(p.choose(partition, r.Key, bytes), r, bytes, now), nil
}

// AppendBatch appends an encoded record batch, such as one from [Reader.NextBatch] or
// [recordbatch.Encode]. The batch is stored as a unit, after the records already appended to the
// partition.
//
// The batch gets a new base offset, producer ID and sequence number. Its records, timestamps and
// compression are preserved, except that the batch is decompressed if the cluster does not accept
// compressed batches yet. AppendBatch blocks, copies and reports errors like Append, but leaves the
// record size check to the node.
func (p *Producer) AppendBatch(ctx context.Context, partition int, encoded []byte) (Ticket, error) {
	if err := p.checkPartition(partition); err != nil {
		return Ticket{}, err
	}
	info, err := recordbatch.Check(encoded)
	if err != nil {
		return Ticket{}, refuse(InvalidBatch, codes.InvalidArgument, "%v", err)
	}
	if encoded, err = p.accepted(encoded); err != nil {
		return Ticket{}, refuse(InvalidBatch, codes.InvalidArgument, "%v", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.reserve(ctx, len(encoded)); err != nil {
		return Ticket{}, err
	}
	now := time.Now()
	l := p.lanes[partition]
	b := newBatch(l, now)
	b.whole, b.raw, b.bytes, b.ack.Records = true, slices.Clone(encoded), len(encoded), info.Count
	l.enqueue(b, now)
	p.move(l, now)
	return Ticket{batch: b}, nil
}

// accepted returns a batch in a form that the cluster takes.
func (p *Producer) accepted(b []byte) ([]byte, error) {
	p.mu.Lock()
	as := p.takesCompressed
	p.mu.Unlock()
	if as {
		return b, nil
	}
	return inflated(b)
}

func (p *Producer) checkPartition(partition int) error {
	if n := p.Partitions(); partition < 0 || partition >= n {
		return refuse(UnknownPartition, codes.NotFound, "topic %s has only partitions 0 to %d; partition %d does not exist", p.topic, n-1, partition)
	}
	return nil
}

func refuse(reason Reason, code codes.Code, format string, args ...any) *Error {
	return &Error{Op: "append", Code: code, Reason: reason, Message: fmt.Sprintf(format, args...), unsent: true}
}

// reserve waits for room in the buffer, giving up the lock meanwhile. A record larger than the buffer goes
// in when it is empty. Batches that linger do so no longer when nothing else will make room.
func (p *Producer) reserve(ctx context.Context, bytes int) error {
	for !p.closed {
		if p.buffered == 0 || p.buffered+bytes <= p.cfg.BufferBytes {
			p.buffered += bytes
			return nil
		}
		if len(p.inFlight) == 0 { // else answers will make it
			p.hurry(time.Now())
		}
		space := p.space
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

// choose finds the lane. Without a key, records stay together until a batch is closed: spreading each record
// would make as many batches as there are partitions.
func (p *Producer) choose(partition int, key []byte, bytes int) *lane {
	if partition != AnyPartition {
		return p.lanes[partition]
	}
	if key != nil {
		return p.lanes[KeyPartition(key, len(p.lanes))]
	}
	if b := p.lanes[p.sticky].open; b == nil || b.bytes+bytes > p.cfg.BatchBytes {
		p.sticky = (p.sticky + 1) % len(p.lanes)
	}
	return p.lanes[p.sticky]
}

// put adds r to l's open batch. What the batch itself takes is counted too, past the limit if need be.
func (p *Producer) put(l *lane, r Record, bytes int, now time.Time) Ticket {
	if l.open != nil && l.open.bytes+bytes > p.cfg.BatchBytes {
		l.close(now)
		p.move(l, now)
	}
	if l.open == nil {
		l.open = newBatch(l, now)
		l.open.built.Grow(l.lastBytes)
		p.buffered += l.open.bytes
	}
	b := l.open
	t := Ticket{batch: b, index: b.add(&r, bytes)}
	if p.cfg.Linger == 0 {
		p.move(l, now)
	} else if t.index == 0 {
		p.arm(l, now)
	}
	return t
}

// Flush sends all buffered records and waits until every record appended before the call has been
// acknowledged or has failed, and OnAck has been called for it. Flush returns the first failure
// since the previous Flush, or the error from ctx.
func (p *Producer) Flush(ctx context.Context) error {
	for _, done := range p.flush() {
		select {
		case <-done:
		case <-ctx.Done():
			return fmt.Errorf("flush: %w", ctx.Err())
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	err := p.failure
	p.failure = nil
	return err
}

// flush makes every open batch due and returns what to wait for.
func (p *Producer) flush() []chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	var last []chan struct{}
	if p.notifier.lastAck != nil { // they are delivered in order
		last = append(last, p.notifier.lastAck.done)
	}
	for _, l := range p.lanes {
		if l.open != nil {
			last = append(last, l.open.done)
		} else if n := len(l.queue); n > 0 {
			last = append(last, l.queue[n-1].done)
		}
	}
	p.hurry(time.Now())
	return last
}

// hurry makes every open batch due.
func (p *Producer) hurry(now time.Time) {
	for _, l := range p.lanes {
		l.flushing = l.open != nil
		p.move(l, now)
	}
}

// Close flushes the Producer and stops it. If ctx ends first, the remaining batches fail with
// [OutcomeUnknown] if they may have been stored, and with [ErrClosed] otherwise. Close returns the
// same errors as Flush. Further calls wait for the first call and return its error, unless their
// own ctx ends first.
func (p *Producer) Close(ctx context.Context) error {
	p.mu.Lock()
	again := p.closed
	p.closed = true
	p.release(0) // who waits for room hears of it
	p.mu.Unlock()
	if !again {
		p.endedAs = p.end(ctx)
		close(p.ended)
		return p.endedAs
	}
	select {
	case <-p.ended:
		return p.endedAs
	case <-ctx.Done():
		return fmt.Errorf("close: %w", ctx.Err())
	}
}

func (p *Producer) end(ctx context.Context) error {
	err := p.Flush(ctx)
	p.mu.Lock()
	now := time.Now()
	for _, l := range p.lanes {
		l.abandon(ErrClosed)
		p.settle(l, now)
	}
	clear(p.inFlight)
	p.mu.Unlock()
	p.cancel()
	p.wg.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return errors.Join(err, p.failure)
}

// release gives back room in the buffer.
func (p *Producer) release(bytes int) {
	p.buffered -= bytes
	close(p.space)
	p.space = make(chan struct{})
}

// notify leaves a note for a goroutine that will look; one note is enough.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
