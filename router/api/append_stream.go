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
	streamItemsMax   = 8192 // of one Append stream: taken and not yet sent back
	responseItemsMax = 128  // results in one message; more would go out in a buffer of 1 MiB
	resultBytes      = 512  // counted for one result of an append
)

// appendStream is one Append call.
//
//	read:  Recv -> check each item -> admit -> one Dispatch per message;  items led elsewhere -> forwardStream
//	write: wait -> everything that has a result -> Send
//
// The handler's goroutine writes; one more reads, since a Recv can only be cut short by the handler's return.
// Results come from replicas' turns and from forwardStreams; they are collected under mu, which is never held
// while something waits. A reader that does not take its results is not read from any more.
//
// Invariant: within a partition results are sent in the order of the items (lanes). Invariant: every slot gets
// exactly one result, or outlives the stream, when the client has gone.
type appendStream struct {
	s        *logService
	rpc      appendServer
	ctx      context.Context // ends with the handler
	origin   broker.Origin
	share    *flow.Share
	turn     *turn
	pipeline *broker.Pipeline
	wake     chan struct{} // for write; one slot
	room     chan struct{} // for read; one slot

	mu       sync.Mutex
	lanes    map[laneKey]*lane
	results  []*multiraftv1.AppendResult
	replies  []tracedReply // of the sampled among results
	open     int           // slots without a result, or behind one
	unsent   int           // results that the client has not taken
	readErr  error
	readDone bool
	gone     bool // the handler is returning

	forwards map[raftcore.NodeID]*forwardStream
	running  sync.WaitGroup // forwards
}

// appendServer is what an Append needs of gRPC.
type appendServer interface {
	RecvMsg(into any) error
	Send(*multiraftv1.AppendResponse) error
}

type laneKey struct {
	topic     uint64
	partition uint32
}

// lane holds the items of one partition that wait for results, in order.
type lane struct {
	key         laneKey
	first, last *slot
}

// slot is one item from its arrival to its result.
type slot struct {
	broker.Append
	st        *appendStream
	lane      *lane
	next      *slot
	requestID uint64
	result    *multiraftv1.AppendResult

	// Spans of it; nil = it is not sampled.
	forwarding, reply *trace.Span
}

// Append stores the items that a client streams.
func (s *logService) Append(rpc grpc.BidiStreamingServer[multiraftv1.AppendRequest, multiraftv1.AppendResponse]) error {
	if err := s.broker.Calls.Enter(); err != nil {
		return statusError(err)
	}
	defer s.broker.Calls.Exit()
	ctx, cancel := context.WithCancel(withOrigin(rpc.Context()))
	st := &appendStream{
		s: s, rpc: rpc, ctx: ctx, origin: broker.OriginOf(ctx), share: s.broker.OpenOutflow(ctx), turn: s.turns.open(guard.Host(ctx)),
		wake: make(chan struct{}, 1), room: make(chan struct{}, 1),
		lanes: map[laneKey]*lane{}, forwards: map[raftcore.NodeID]*forwardStream{}, pipeline: s.broker.Appender.NewPipeline(ctx),
	}
	defer context.AfterFunc(s.broker.Calls.Draining, st.pipeline.Hurry)()
	defer st.share.Close()
	defer s.turns.close(guard.Host(ctx))
	go st.read() // ends soon after this handler: gRPC then fails its Recv
	err := st.write()
	st.leave()
	cancel()
	st.running.Wait()
	return s.refused(err)
}

// leave makes sure that no forward begins any more.
func (st *appendStream) leave() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.gone = true
	for _, r := range st.replies {
		r.end(errClientGone)
	}
	st.replies = nil
}

var errClientGone = errors.New("the client disconnected")

func (st *appendStream) read() {
	err := st.readAll()
	st.mu.Lock()
	st.readDone, st.readErr = true, err
	st.mu.Unlock()
	notify(st.wake)
}

func (st *appendStream) readAll() error {
	for {
		if err := st.awaitRoom(); err != nil {
			return err
		}
		if err := st.share.Await(st.ctx, streamItemsMax*resultBytes); err != nil {
			return err
		}
		if err := st.readOne(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func (st *appendStream) readOne() error {
	req := &multiraftv1.AppendRequest{}
	defer st.turn.end()
	if err := st.rpc.RecvMsg(&guard.Unpacking{Message: req, Begin: st.turn.begin}); err != nil {
		return err
	}
	if n := len(req.GetItems()); n > streamItemsMax {
		return reason.InvalidField("items", "the append request has %d items, which exceeds the limit of %d", n, streamItemsMax)
	}
	if err := st.share.MustTake(int64(len(req.GetItems())) * resultBytes); err != nil {
		return err
	}
	st.take(req.GetItems())
	return nil
}

// awaitRoom waits while too much of this stream is under way or not taken by the client.
func (st *appendStream) awaitRoom() error {
	for {
		st.mu.Lock()
		full := st.open+st.unsent >= streamItemsMax
		st.mu.Unlock()
		if !full {
			return nil
		}
		select {
		case <-st.room:
		case <-st.ctx.Done():
			return st.ctx.Err()
		}
	}
}

// take starts the items of one message, in order. Those for replicas here go to the router together.
func (st *appendStream) take(items []*multiraftv1.AppendItem) {
	st.pipeline.Begin()
	here := make([]*flow.Proposal, 0, len(items))
	for _, it := range items {
		sl := st.newSlot(it)
		if st.s.cfg.Tracing.Tracer != nil {
			sl.Span = st.s.traceAppend(it, "Append")
		}
		if err := st.start(sl, it); err != nil {
			sl.finish(nil, err)
			continue
		}
		if sl.Hosted != nil {
			here = append(here, &sl.Proposal)
		}
	}
	st.pipeline.Send(here)
}

// newSlot puts an item into its partition's lane.
func (st *appendStream) newSlot(it *multiraftv1.AppendItem) *slot {
	key := laneKey{it.GetTopicId(), it.GetPartition()}
	sl := &slot{st: st, requestID: it.GetRequestId()}
	sl.To = sl
	st.mu.Lock()
	defer st.mu.Unlock()
	l := st.lanes[key]
	if l == nil {
		l = &lane{key: key}
		st.lanes[key] = l
	}
	if sl.lane = l; l.last == nil {
		l.first = sl
	} else {
		l.last.next = sl
	}
	l.last = sl
	st.open++
	return sl
}

// start checks and admits one item. It is for a replica here when it then has a hosted one; else another node has been asked.
func (st *appendStream) start(sl *slot, it *multiraftv1.AppendItem) error {
	r, err := st.pipeline.Route(it)
	if err != nil {
		return err
	}
	if r.Here == nil {
		return st.forward(r.Node, sl, it)
	}
	return st.pipeline.Admit(&sl.Append, r.Here, it)
}

// Ended is part of flow.Receiver: the replica, or whoever speaks for it, is done with a slot.
func (sl *slot) Ended(res actors.ProposeResult) {
	receipt, err := sl.Receipt(sl.lane.key.partition, res)
	if err == nil {
		sl.took(res.Settled)
	}
	sl.finish(receipt, err)
}

// took records how long it was until an acknowledgement.
func (sl *slot) took(settled int64) {
	if settled != 0 {
		sl.st.s.cfg.Counters.Append.Observe(settled - sl.Msg.Since)
	}
}

// finish gives the slot its result and releases the results that may be sent now.
func (sl *slot) finish(receipt *multiraftv1.Receipt, err error) {
	st := sl.st
	r := &multiraftv1.AppendResult{RequestId: sl.requestID}
	if err != nil {
		f := st.s.explain(err)
		st.s.cfg.Counters.AppendsRefused[f.reason].Add(1)
		r.Outcome = &multiraftv1.AppendResult_Error{Error: f.item()}
	} else {
		r.Outcome = &multiraftv1.AppendResult_Receipt{Receipt: receipt}
	}
	st.mu.Lock()
	if sl.result == nil {
		if sl.Span != nil {
			sl.answer(receipt, err)
		}
		sl.result = r
		st.advance(sl.lane)
	}
	st.mu.Unlock()
	notify(st.wake)
}

func (st *appendStream) advance(l *lane) {
	for l.first != nil && l.first.result != nil {
		st.results = append(st.results, l.first.result)
		if l.first.Span != nil {
			st.replied(l.first)
		}
		st.open--
		st.unsent++
		l.first = l.first.next
	}
	if l.first == nil {
		delete(st.lanes, l.key)
	}
}

// write sends results until the client is done and has them all, or has gone, or the node stops.
func (st *appendStream) write() error {
	draining := st.s.broker.Calls.Draining.Done()
	for {
		results, replies, done, err := st.collect()
		if err := st.send(results, replies); err != nil {
			return err
		}
		if done {
			return err
		}
		select {
		case <-st.wake:
		case <-draining:
			draining = nil // from now on done as soon as nothing is open
		case <-st.s.broker.Calls.Closed.Done():
			return errStopping()
		case <-st.ctx.Done():
			return st.ctx.Err()
		}
	}
}

// send sends results, and ends the replies of the sampled among them.
func (st *appendStream) send(results []*multiraftv1.AppendResult, replies []tracedReply) (err error) {
	for len(results) > 0 && err == nil {
		n := min(len(results), responseItemsMax)
		resp := &multiraftv1.AppendResponse{Results: results[:n]}
		if err = st.share.During(func() error { return st.rpc.Send(resp) }); err == nil {
			results = results[n:]
			st.taken(n)
		}
	}
	for _, r := range replies {
		r.end(err)
	}
	return err
}

// replied keeps what is traced of a slot's reply until it is sent. st.mu is held.
func (st *appendStream) replied(sl *slot) {
	r := tracedReply{sl.Span, sl.reply}
	if st.gone {
		r.end(errClientGone)
		return
	}
	st.replies = append(st.replies, r)
}

// taken makes room for n more items.
func (st *appendStream) taken(n int) {
	st.mu.Lock()
	st.unsent -= n
	st.mu.Unlock()
	st.share.Give(int64(n) * resultBytes)
	notify(st.room)
}

// collect takes the results that wait, and says whether they are the last ones.
func (st *appendStream) collect() (results []*multiraftv1.AppendResult, replies []tracedReply, done bool, err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	results, st.results = st.results, nil
	replies, st.replies = st.replies, nil
	switch {
	case st.readDone && st.readErr != nil:
		return results, replies, true, st.readErr
	case st.open > 0:
		return results, replies, false, nil
	case st.readDone:
		return results, replies, true, nil
	case st.s.broker.Calls.Draining.Err() != nil:
		return results, replies, true, errStopping()
	default:
		return results, replies, false, nil
	}
}

// notify wakes whoever waits on a channel with one slot.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
