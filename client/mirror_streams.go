package client

import (
	"cmp"
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// A request above one of these limits gets its own stream. It would delay the other partitions,
	// and a new stream adds little to its cost.
	sharedRequestBytesMax = 64 << 10
	sharedRequestItemsMax = 64
	// sharedStreamItemsMax limits the items without a result on a shared stream. It is below the
	// number at which a node stops reading, so that unavailable partitions cannot block the stream.
	sharedStreamItemsMax = 4096
)

// AppendStreams holds the streams of [Mirrors.AppendShared], one per node. The zero value is ready
// to use. It is safe for concurrent use, and must not be copied.
type AppendStreams struct {
	goroutines sync.WaitGroup

	mu       sync.Mutex
	byConn   map[*grpc.ClientConn]*sharedStream // the streams that accept requests
	isClosed bool
}

// sharedStream is an Append stream that carries the requests of many partitions. Its fields are
// guarded by owner.mu.
type sharedStream struct {
	owner  *AppendStreams
	conn   *grpc.ClientConn
	sender *streamSender

	lastItemID uint64
	byItemID   map[uint64]*sharedRequest // the items that have no result yet
}

// sharedRequest holds the results for the items of one partition, which arrive in order.
type sharedRequest struct {
	firstItemID, lastItemID uint64
	unfinished, stored      int
	err                     error
	done                    chan struct{}
}

// AppendShared is like [Mirrors.Append], but combines small appends of concurrent calls into
// messages on the given streams. That costs far less than a stream per call.
func (m Mirrors) AppendShared(
	ctx context.Context, streams *AppendStreams, preferredNodeID uint64, items []*multiraftv1.AppendItem,
) error {
	return m.appendWith(ctx, streams.append, preferredNodeID, items)
}

// Close ends the streams. The calls that use them must have returned. Later calls work like
// [Mirrors.Append].
func (s *AppendStreams) Close() {
	s.mu.Lock()
	s.isClosed = true
	for _, stream := range s.byConn { // order does not matter
		stream.sender.stop()
	}
	s.mu.Unlock()

	s.goroutines.Wait()
}

// append returns how many items were stored before the first error.
func (s *AppendStreams) append(
	ctx context.Context, conn *grpc.ClientConn, items []*multiraftv1.AppendItem,
) (stored int, err error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}

	stream, req := s.send(conn, items)
	if stream == nil {
		return appendOnNewStream(ctx, conn, items)
	}

	select {
	case <-req.done:
		return req.stored, req.err
	case <-ctx.Done():
		return stream.abandon(req, ctx.Err())
	}
}

// send queues the items. It returns nil if they need their own stream.
func (s *AppendStreams) send(conn *grpc.ClientConn, items []*multiraftv1.AppendItem) (*sharedStream, *sharedRequest) {
	bytes := 0
	for _, it := range items {
		bytes += proto.Size(it)
	}
	if bytes > sharedRequestBytesMax || len(items) > sharedRequestItemsMax {
		return nil, nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.isClosed {
		return nil, nil
	}
	stream := s.streamFor(conn)
	if len(stream.byItemID)+len(items) > sharedStreamItemsMax {
		return nil, nil
	}

	req := &sharedRequest{firstItemID: stream.lastItemID + 1, unfinished: len(items), done: make(chan struct{})}
	for _, it := range items {
		stream.lastItemID++
		stream.byItemID[stream.lastItemID] = req

		// The sender may encode the item after the call has returned, so it needs a copy.
		it = proto.CloneOf(it)
		it.RequestId = stream.lastItemID
		stream.sender.send(it)
	}
	req.lastItemID = stream.lastItemID
	return stream, req
}

// streamFor opens the stream of a connection if necessary. The caller must hold s.mu.
func (s *AppendStreams) streamFor(conn *grpc.ClientConn) *sharedStream {
	if stream := s.byConn[conn]; stream != nil {
		return stream
	}
	if s.byConn == nil {
		s.byConn = map[*grpc.ClientConn]*sharedStream{}
	}

	stream := &sharedStream{owner: s, conn: conn, byItemID: map[uint64]*sharedRequest{}}
	stream.sender = newStreamSender(context.Background(), conn, conn.Target(), stream, &s.goroutines)
	s.byConn[conn] = stream
	return stream
}

// abandon stops waiting for a request, and returns how many of its items are known to be stored.
// The stream may be stuck and would then accumulate items, so it gets no more requests.
func (s *sharedStream) abandon(req *sharedRequest, cause error) (stored int, err error) {
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()

	if req.unfinished == 0 {
		return req.stored, req.err
	}

	for id := req.firstItemID; id <= req.lastItemID; id++ {
		delete(s.byItemID, id)
	}
	s.retire()
	return req.stored, cmp.Or(req.err, cause)
}

// retire makes later requests use a new stream. This one ends after its last result, because ending
// it now would fail the appends of other partitions. The caller must hold s.owner.mu.
func (s *sharedStream) retire() {
	if s.owner.byConn[s.conn] == s {
		delete(s.owner.byConn, s.conn)
	}
	if len(s.byItemID) == 0 {
		s.sender.stop()
	}
}

func (s *sharedStream) handleAppendResults(_ appendSender, results []appendResult) {
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()

	for _, r := range results {
		s.finishItem(r.requestID, r.err)
	}
	if s.owner.byConn[s.conn] != s {
		s.retire()
	}
}

func (s *sharedStream) handleSenderFailure(_ appendSender, cause *Error) {
	s.owner.mu.Lock()
	defer s.owner.mu.Unlock()

	for id := range s.byItemID { // order does not matter
		e := *cause // each caller may change its error
		s.finishItem(id, &e)
	}
	s.retire()
}

// finishItem records an item's result. The caller must hold s.owner.mu.
func (s *sharedStream) finishItem(id uint64, e *Error) {
	req := s.byItemID[id]
	if req == nil {
		return // the request was abandoned
	}
	delete(s.byItemID, id)

	switch {
	case req.err != nil:
	case e != nil:
		req.err = e
	default:
		req.stored++
	}

	req.unfinished--
	if req.unfinished == 0 {
		close(req.done)
	}
}
