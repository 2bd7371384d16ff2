package api

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/internal/flow"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/transport/guard"
)

const (
	streamItemsMax         = 8192 // items per Append stream whose results have not been sent yet
	responseItemsMax       = 128  // results per response; with more, gRPC would use a 1 MiB buffer
	reservedBytesPerResult = 512  // response buffer space reserved for each append result
)

// appendStream holds the state of one Append call. Two goroutines serve it:
//
//	readLoop:  receive a message, validate and admit each item, then dispatch the items together.
//	           Items for partitions that another node leads go to a forwardStream.
//	writeLoop: wait for results, then send all that are ready.
//
// The handler's goroutine writes. Reading needs its own goroutine, because only the handler's
// return can interrupt a Recv. Replica actors and forwardStreams deliver results under mu, which is
// never held while blocking. If the client stops receiving results, the stream stops reading
// requests.
//
// Within a partition, results are sent in the order of the items (see partitionQueue). Every item
// gets exactly one result, unless the client disconnects first.
type appendStream struct {
	service       *logService
	rpc           appendServer
	ctx           context.Context // canceled when the handler returns
	origin        broker.RequestOrigin
	bufferShare   *flow.BufferShare
	permit        *decodePermit
	pipeline      *broker.AppendPipeline
	wakeWriter    chan struct{} // signals the writing goroutine; capacity 1
	capacityFreed chan struct{} // signals the reading goroutine after results were sent

	mu            sync.Mutex
	queues        map[partitionKey]*partitionQueue
	results       []*multiraftv1.AppendResult
	tracedReplies []tracedReply // open spans of the traced items in results
	pendingItems  int           // items whose result is not ready to send yet
	unsentResults int           // results that are ready but have not been sent
	readErr       error
	readDone      bool
	closed        bool // set when the Append handler is about to return

	forwardStreams map[raftcore.NodeID]*forwardStream
	forwardLoops   sync.WaitGroup // the goroutines of the forwardStreams
}

// appendServer is the subset of the gRPC server stream that appendStream uses.
type appendServer interface {
	RecvMsg(into any) error
	Send(*multiraftv1.AppendResponse) error
}

type partitionKey struct {
	topic     uint64
	partition uint32
}

// partitionQueue is a linked list of one partition's pending items, in arrival order.
type partitionQueue struct {
	key         partitionKey
	first, last *pendingItem
}

// pendingItem tracks one item of an Append stream from its arrival until its result is ready.
type pendingItem struct {
	broker.InFlightAppend
	stream    *appendStream
	queue     *partitionQueue
	next      *pendingItem
	requestID uint64
	result    *multiraftv1.AppendResult

	// These spans are nil unless the item is sampled for tracing.
	forwardSpan, replySpan *trace.Span
}

// Append appends the items that a client streams, and sends one result per item.
func (s *logService) Append(rpc grpc.BidiStreamingServer[multiraftv1.AppendRequest, multiraftv1.AppendResponse]) error {
	if err := s.broker.Calls.Enter(); err != nil {
		return statusError(err)
	}
	defer s.broker.Calls.Exit()
	ctx, cancel := context.WithCancel(withOrigin(rpc.Context()))
	st := &appendStream{
		service: s, rpc: rpc, ctx: ctx, origin: broker.OriginOf(ctx), bufferShare: s.broker.OpenResponseShare(ctx), permit: s.decodeLimiter.open(guard.Host(ctx)),
		wakeWriter: make(chan struct{}, 1), capacityFreed: make(chan struct{}, 1),
		queues: map[partitionKey]*partitionQueue{}, forwardStreams: map[raftcore.NodeID]*forwardStream{}, pipeline: s.broker.Appender.NewPipeline(ctx),
	}
	defer context.AfterFunc(s.broker.Calls.Draining, st.pipeline.FlushThrottled)()
	defer st.bufferShare.Close()
	defer s.decodeLimiter.close(guard.Host(ctx))
	go st.readLoop() // exits after this handler returns, because gRPC then fails its Recv
	err := st.writeLoop()
	st.markClosed()
	cancel()
	st.forwardLoops.Wait()
	return s.toRPCErrorOrNil(err)
}

// markClosed prevents new forwardStreams and ends the spans of results that were not sent.
func (st *appendStream) markClosed() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.closed = true
	for _, r := range st.tracedReplies {
		r.end(errClientGone)
	}
	st.tracedReplies = nil
}

var errClientGone = errors.New("the client disconnected")

func (st *appendStream) readLoop() {
	err := st.readUntilEOF()
	st.mu.Lock()
	st.readDone, st.readErr = true, err
	st.mu.Unlock()
	notify(st.wakeWriter)
}

func (st *appendStream) readUntilEOF() error {
	for {
		if err := st.awaitCapacity(); err != nil {
			return err
		}
		if err := st.bufferShare.AwaitSpace(st.ctx, streamItemsMax*reservedBytesPerResult); err != nil {
			return err
		}
		if err := st.readOneRequest(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func (st *appendStream) readOneRequest() error {
	req := &multiraftv1.AppendRequest{}
	defer st.permit.release()
	if err := st.rpc.RecvMsg(&guard.DeferredDecode{Message: req, BeforeDecode: st.permit.acquire}); err != nil {
		return err
	}
	if n := len(req.GetItems()); n > streamItemsMax {
		return reason.InvalidField("items", "the append request has %d items, which exceeds the limit of %d", n, streamItemsMax)
	}
	if err := st.bufferShare.TakeOrReject(int64(len(req.GetItems())) * reservedBytesPerResult); err != nil {
		return err
	}
	st.startItems(req.GetItems())
	return nil
}

// awaitCapacity blocks while the stream has streamItemsMax or more pending items and unsent
// results.
func (st *appendStream) awaitCapacity() error {
	for {
		st.mu.Lock()
		full := st.pendingItems+st.unsentResults >= streamItemsMax
		st.mu.Unlock()
		if !full {
			return nil
		}
		select {
		case <-st.capacityFreed:
		case <-st.ctx.Done():
			return st.ctx.Err()
		}
	}
}

// startItems starts the items of one message, in order. Items for local replicas are dispatched
// together.
func (st *appendStream) startItems(items []*multiraftv1.AppendItem) {
	st.pipeline.BeginMessage()
	local := make([]*flow.Proposal, 0, len(items))
	for _, it := range items {
		pi := st.enqueue(it)
		if st.service.cfg.Tracing.Tracer != nil {
			pi.Span = st.service.traceAppend(it, "Append")
		}
		if err := st.startItem(pi, it); err != nil {
			pi.finish(nil, err)
			continue
		}
		if pi.Hosted != nil {
			local = append(local, &pi.Proposal)
		}
	}
	st.pipeline.Send(local)
}

// enqueue adds an item to the end of its partition's queue.
func (st *appendStream) enqueue(it *multiraftv1.AppendItem) *pendingItem {
	key := partitionKey{it.GetTopicId(), it.GetPartition()}
	pi := &pendingItem{stream: st, requestID: it.GetRequestId()}
	pi.Receiver = pi
	st.mu.Lock()
	defer st.mu.Unlock()
	l := st.queues[key]
	if l == nil {
		l = &partitionQueue{key: key}
		st.queues[key] = l
	}
	if pi.queue = l; l.last == nil {
		l.first = pi
	} else {
		l.last.next = pi
	}
	l.last = pi
	st.pendingItems++
	return pi
}

// startItem validates and routes one item. It admits an item for a local replica and sets
// pi.Hosted. It forwards any other item to the partition's leader.
func (st *appendStream) startItem(pi *pendingItem, it *multiraftv1.AppendItem) error {
	r, err := st.pipeline.Route(it)
	if err != nil {
		return err
	}
	if r.LocalReplica == nil {
		return st.forward(r.RemoteNode, pi, it)
	}
	return st.pipeline.Admit(&pi.InFlightAppend, r.LocalReplica, it)
}

// Ended implements flow.ResultReceiver. It receives the item's result from the replica, or an error
// if the proposal is abandoned.
func (pi *pendingItem) Ended(res actors.ProposeResult) {
	receipt, err := pi.BuildReceipt(pi.queue.key.partition, res)
	if err == nil {
		pi.observeLatency(res.CompletedAtNanos)
	}
	pi.finish(receipt, err)
}

// observeLatency records the time from the item's arrival to its acknowledgement.
func (pi *pendingItem) observeLatency(settled int64) {
	if settled != 0 {
		pi.stream.service.cfg.Counters.Append.Observe(settled - pi.Msg.AdmittedAtNanos)
	}
}

// finish sets the item's result. The result is queued for sending once all earlier items of the
// same partition have results.
func (pi *pendingItem) finish(receipt *multiraftv1.Receipt, err error) {
	st := pi.stream
	r := &multiraftv1.AppendResult{RequestId: pi.requestID}
	if err != nil {
		f := st.service.toRPCError(err)
		st.service.cfg.Counters.AppendsRefused[f.reason].Add(1)
		r.Outcome = &multiraftv1.AppendResult_Error{Error: f.toItemError()}
	} else {
		r.Outcome = &multiraftv1.AppendResult_Receipt{Receipt: receipt}
	}
	st.mu.Lock()
	if pi.result == nil {
		if pi.Span != nil {
			pi.traceResult(receipt, err)
		}
		pi.result = r
		st.queueFinishedResults(pi.queue)
	}
	st.mu.Unlock()
	notify(st.wakeWriter)
}

func (st *appendStream) queueFinishedResults(l *partitionQueue) {
	for l.first != nil && l.first.result != nil {
		st.results = append(st.results, l.first.result)
		if l.first.Span != nil {
			st.trackReply(l.first)
		}
		st.pendingItems--
		st.unsentResults++
		l.first = l.first.next
	}
	if l.first == nil {
		delete(st.queues, l.key)
	}
}

// writeLoop sends results until the client has closed its side and all results are sent, the client
// disconnects, or the node stops.
func (st *appendStream) writeLoop() error {
	draining := st.service.broker.Calls.Draining.Done()
	for {
		results, replies, done, err := st.takeReadyResults()
		if err := st.send(results, replies); err != nil {
			return err
		}
		if done {
			return err
		}
		select {
		case <-st.wakeWriter:
		case <-draining:
			draining = nil // from now on, the stream ends as soon as no item is pending
		case <-st.service.broker.Calls.DrainEnded.Done():
			return errStopping()
		case <-st.ctx.Done():
			return st.ctx.Err()
		}
	}
}

// send sends results to the client, then ends the spans of the sampled ones.
func (st *appendStream) send(results []*multiraftv1.AppendResult, replies []tracedReply) (err error) {
	for len(results) > 0 && err == nil {
		n := min(len(results), responseItemsMax)
		resp := &multiraftv1.AppendResponse{Results: results[:n]}
		if err = st.bufferShare.TrackSend(func() error { return st.rpc.Send(resp) }); err == nil {
			results = results[n:]
			st.markSent(n)
		}
	}
	for _, r := range replies {
		r.end(err)
	}
	return err
}

// trackReply keeps a sampled item's spans open until its result is sent. The caller must hold
// st.mu.
func (st *appendStream) trackReply(pi *pendingItem) {
	r := tracedReply{pi.Span, pi.replySpan}
	if st.closed {
		r.end(errClientGone)
		return
	}
	st.tracedReplies = append(st.tracedReplies, r)
}

// markSent releases the capacity and buffer space of n results that were sent.
func (st *appendStream) markSent(n int) {
	st.mu.Lock()
	st.unsentResults -= n
	st.mu.Unlock()
	st.bufferShare.Give(int64(n) * reservedBytesPerResult)
	notify(st.capacityFreed)
}

// takeReadyResults removes the results that are ready to send, and reports whether the stream is
// finished.
func (st *appendStream) takeReadyResults() (results []*multiraftv1.AppendResult, replies []tracedReply, done bool, err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	results, st.results = st.results, nil
	replies, st.tracedReplies = st.tracedReplies, nil
	switch {
	case st.readDone && st.readErr != nil:
		return results, replies, true, st.readErr
	case st.pendingItems > 0:
		return results, replies, false, nil
	case st.readDone:
		return results, replies, true, nil
	case st.service.broker.Calls.Draining.Err() != nil:
		return results, replies, true, errStopping()
	default:
		return results, replies, false, nil
	}
}

// notify signals a channel of capacity 1 without blocking.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
