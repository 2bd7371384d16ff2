package client

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// appendSender sends the batches of one Producer to one node. The Producer calls its methods with
// Producer.mu held. The sender reports results to an appendResultHandler without holding that lock.
type appendSender interface {
	// send queues a batch and never blocks. ProducerConfig.InFlight bounds the queue.
	send(*multiraftv1.AppendItem)
	// address returns the node's client address.
	address() string
	// mayBeUploading reports whether a slow network can explain that the request has no result yet.
	mayBeUploading(requestID uint64, now time.Time) bool
	// queuedUntil returns until when the request is known to have waited for the upload of others.
	queuedUntil(requestID uint64) time.Time
	// stop shuts down the sender and cancels its RPCs.
	stop()
}

// appendResult is a node's response to one batch: either a receipt or an error.
type appendResult struct {
	requestID uint64
	receipt   *multiraftv1.Receipt
	err       *Error
}

// appendResultHandler receives the results of an appendSender. Producer implements it.
type appendResultHandler interface {
	handleAppendResults(sender appendSender, results []appendResult)
	// handleSenderFailure is called when sender has stopped. e is the error for every batch that
	// the sender has not returned a result for.
	handleSenderFailure(sender appendSender, e *Error)
}

// streamSender is an appendSender that uses a single Append stream and stops when that stream ends.
// It combines the queued batches into one message, so messages grow when the stream is slow.
type streamSender struct {
	addr    string
	handler appendResultHandler
	ctx     context.Context
	cancel  context.CancelFunc

	mu           sync.Mutex
	pendingItems []*multiraftv1.AppendItem
	uploads      uploadQueue
	wake         chan struct{} // signals that pendingItems is not empty; capacity 1
}

func newStreamSender(
	parent context.Context, conn *grpc.ClientConn, addr string, handler appendResultHandler, wg *sync.WaitGroup,
) *streamSender {
	ctx, cancel := context.WithCancel(parent)
	s := &streamSender{addr: addr, handler: handler, ctx: ctx, cancel: cancel, wake: make(chan struct{}, 1)}
	wg.Go(func() { s.run(multiraftv1.NewLogServiceClient(conn), wg) })
	return s
}

func (s *streamSender) address() string { return s.addr }
func (s *streamSender) stop()           { s.cancel() }

func (s *streamSender) mayBeUploading(requestID uint64, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.uploads.mayBeUploading(requestID, now)
}

func (s *streamSender) queuedUntil(requestID uint64) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.uploads.queuedUntil(requestID)
}

func (s *streamSender) send(item *multiraftv1.AppendItem) {
	s.mu.Lock()
	s.pendingItems = append(s.pendingItems, item)
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// run opens the stream and sends batches until the stream ends. It leaves reporting a broken stream
// to the receiving goroutine, because gRPC returns the cause only from Recv.
func (s *streamSender) run(client multiraftv1.LogServiceClient, wg *sync.WaitGroup) {
	rpc, err := client.Append(s.ctx)
	if err != nil {
		e := errorFromStatus("append", err)
		e.requestNotSent = true
		s.handler.handleSenderFailure(s, e)
		return
	}

	wg.Go(func() { s.receiveResults(rpc) })
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.wake:
		}

		for items := s.takePendingItems(); len(items) > 0; items = s.takePendingItems() {
			if rpc.Send(&multiraftv1.AppendRequest{Items: items}) != nil {
				return // the receive goroutine reports the error
			}
		}
	}
}

// takePendingItems removes and returns the items for the next message.
func (s *streamSender) takePendingItems() []*multiraftv1.AppendItem {
	s.mu.Lock()
	defer s.mu.Unlock()

	n, bytes := 0, 0
	for ; n < len(s.pendingItems); n++ {
		size := proto.Size(s.pendingItems[n])
		if n > 0 && bytes+size > appendRequestBytesMax {
			break
		}
		bytes += size
	}

	items := s.pendingItems[:n:n]
	if n > 0 {
		s.uploads.add(uploadingMessage{items[0].GetRequestId(), bytes}, time.Now())
	}

	s.pendingItems = s.pendingItems[n:]
	if len(s.pendingItems) == 0 {
		s.pendingItems = nil // let the garbage collector free the sent items
	}
	return items
}

func (s *streamSender) receiveResults(
	rpc grpc.BidiStreamingClient[multiraftv1.AppendRequest, multiraftv1.AppendResponse],
) {
	defer s.cancel()
	for {
		resp, err := rpc.Recv()
		if err != nil {
			s.handler.handleSenderFailure(s, appendStreamError(err))
			return
		}

		results := make([]appendResult, 0, len(resp.GetResults()))
		for _, r := range resp.GetResults() {
			o := appendResult{requestID: r.GetRequestId(), receipt: r.GetReceipt()}
			if o.receipt == nil {
				o.err = errorFromAppendResult(r.GetError())
			}
			results = append(results, o)
		}

		s.confirmUploads(results)
		s.handler.handleAppendResults(s, results)
	}
}

func (s *streamSender) confirmUploads(results []appendResult) {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := time.Now()
	for _, r := range results {
		s.uploads.confirm(r.requestID, now)
	}
}

// appendStreamError converts the error that ended an Append stream to an *Error.
//
// The batches in flight may have been stored although their responses were lost. To express that,
// the function clears the Reason, which makes the error a transport failure. It keeps only the
// reasons WrongCluster and LoginFailed, because a node returns those before it reads any batch.
func appendStreamError(err error) *Error {
	if errors.Is(err, io.EOF) {
		err = errors.New("the node closed the stream")
	}
	e := errorFromStatus("append", err)
	if e.Reason != WrongCluster && e.Reason != LoginFailed {
		e.Reason = ""
	}
	return e
}

// unarySender is an appendSender that sends each item in its own unary RPC.
type unarySender struct {
	addr    string
	client  multiraftv1.LogServiceClient
	handler appendResultHandler
	wg      *sync.WaitGroup
	ctx     context.Context
	cancel  context.CancelFunc
}

func newUnarySender(
	parent context.Context, conn *grpc.ClientConn, addr string, handler appendResultHandler, wg *sync.WaitGroup,
) *unarySender {
	ctx, cancel := context.WithCancel(parent)
	return &unarySender{
		addr:    addr,
		client:  multiraftv1.NewLogServiceClient(conn),
		handler: handler,
		wg:      wg,
		ctx:     ctx,
		cancel:  cancel,
	}
}

func (c *unarySender) address() string { return c.addr }
func (c *unarySender) stop()           { c.cancel() }

// mayBeUploading returns true, because each RPC has its own timeout.
func (c *unarySender) mayBeUploading(uint64, time.Time) bool { return true }

func (c *unarySender) queuedUntil(uint64) time.Time { return time.Time{} }

// send starts a goroutine that makes the append RPC. There is at most one such goroutine per
// partition, because a unary Producer has one batch in flight per partition.
func (c *unarySender) send(item *multiraftv1.AppendItem) {
	c.wg.Go(func() {
		ctx, cancel := context.WithTimeout(c.ctx, uploadTimeout(proto.Size(item))+appendTimeout)
		defer cancel()
		receipt, e := callAppendOnceRPC(ctx, c.client, item)
		c.handler.handleAppendResults(c, []appendResult{{requestID: item.GetRequestId(), receipt: receipt, err: e}})
	})
}

// callAppendOnceRPC makes one unary append RPC. If the RPC never got a connection, the error has
// requestNotSent set.
func callAppendOnceRPC(
	ctx context.Context, client multiraftv1.LogServiceClient, item *multiraftv1.AppendItem,
) (*multiraftv1.Receipt, *Error) {
	var p peer.Peer
	resp, err := client.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{Item: item}, grpc.Peer(&p))
	if err == nil {
		return resp.GetReceipt(), nil
	}
	e := errorFromStatus("append", err)
	e.requestNotSent = e.isUnreachable() && p.Addr == nil
	return nil, e
}
