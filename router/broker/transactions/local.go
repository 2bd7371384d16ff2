package transactions

import (
	"context"
	"errors"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
)

// LocalTransactions passes requests to the transaction coordinators that this node leads. It sets
// the Reply and SpareProducerID fields of a request itself. The caller must authorize the request.
//
// After an outcome.UnknownError or a context's error, the request may have taken effect.
type LocalTransactions struct {
	deps        *request.Deps
	producerIDs *ProducerIDAllocator
}

// NewLocal returns the LocalTransactions of a node.
func NewLocal(d *request.Deps, producerIDs *ProducerIDAllocator) *LocalTransactions {
	return &LocalTransactions{deps: d, producerIDs: producerIDs}
}

// CoordinatorGroup returns the Raft group that coordinates a transactional ID or a consumer group.
func (s *LocalTransactions) CoordinatorGroup(id string) (raftcore.GroupID, error) {
	meta := s.deps.Backend.Table().Meta
	p, ok := meta.CoordinatorOf(id)
	if !ok {
		return 0, request.NoCoordinators()
	}
	return raftcore.GroupID(meta.Coordinators().GetPartitions()[p].GetGroupId()), nil
}

// Init registers a producer with a transactional ID, and fences the previous producer with that ID.
func (s *LocalTransactions) Init(ctx context.Context, r transaction.InitRequest) (transaction.Producer, error) {
	return s.callWithProducerIDIfNeeded(ctx, r.ID, r.Producer == transaction.NoProducer,
		func(spare *int64, reply func(transaction.Producer, error)) transaction.Request {
			attempt := r
			attempt.SpareProducerID = spare
			attempt.Reply = reply
			return &attempt
		})
}

// Add adds participants (partitions or consumer group coordinators) to a producer's transaction.
func (s *LocalTransactions) Add(ctx context.Context, r transaction.AddRequest) error {
	_, err := callCoordinatorOf(ctx, s, r.ID, func(reply func(struct{}, error)) actors.Request {
		r.Reply = func(err error) { reply(struct{}{}, err) }
		return &actors.TransactionRequest{Request: &r}
	})
	return err
}

// End commits or aborts a producer's transaction.
func (s *LocalTransactions) End(ctx context.Context, r transaction.EndRequest) (transaction.Producer, error) {
	return s.callWithProducerIDIfNeeded(ctx, r.ID, false,
		func(spare *int64, reply func(transaction.Producer, error)) transaction.Request {
			attempt := r
			attempt.SpareProducerID = spare
			attempt.Reply = reply
			return &attempt
		})
}

// CommitOffsets adds consumer group offsets to a transaction. This node must lead the consumer
// group's coordinator, but need not lead the coordinator of the transactional ID. The returned map
// holds an error for each offset that was rejected individually, keyed by its index in the request.
// The returned error applies to all other offsets.
func (s *LocalTransactions) CommitOffsets(
	ctx context.Context, c *actors.TransactionalOffsetCommit,
) (map[int]error, error) {
	return callCoordinatorOf(ctx, s, c.Request.Group, func(reply func(map[int]error, error)) actors.Request {
		rejected := map[int]error{}
		c.Request.Producer = &c.Writer.Producer
		c.Request.OnOffsetRejected = func(i int, err error) { rejected[i] = err }
		c.Request.Reply = func(err error) { reply(rejected, err) }
		return c
	})
}

// callWithProducerIDIfNeeded sends a transaction coordinator a request that may need a new producer
// ID. If isLikely is true, it allocates the ID in advance. Otherwise it first sends the request
// without an ID, and allocates one only if the coordinator returns ErrNeedsProducerID.
func (s *LocalTransactions) callWithProducerIDIfNeeded(
	ctx context.Context,
	id string,
	isLikely bool,
	build func(spare *int64, reply func(transaction.Producer, error)) transaction.Request,
) (transaction.Producer, error) {
	call := func(spare *int64) (transaction.Producer, error) {
		p, err := callCoordinatorOf(ctx, s, id, func(reply func(transaction.Producer, error)) actors.Request {
			return &actors.TransactionRequest{Request: build(spare, reply)}
		})
		if err != nil {
			p = transaction.NoProducer
		}
		return p, err
	}

	if !isLikely {
		if p, err := call(nil); !errors.Is(err, transaction.ErrNeedsProducerID) {
			return p, err
		}
	}

	allocated, err := s.producerIDs.InitProducer(access.ContextWithoutCaller(ctx), &multiraftv1.InitProducerRequest{})
	if err != nil {
		return transaction.NoProducer, err
	}
	return call(new(allocated.GetProducerId()))
}

// callCoordinatorOf sends the message that build returns to the local replica of a coordinator, and
// waits for the reply. id is the transactional ID or consumer group that selects the coordinator.
func callCoordinatorOf[T any](
	ctx context.Context, s *LocalTransactions, id string, build func(reply func(T, error)) actors.Request,
) (none T, err error) {
	g, err := s.CoordinatorGroup(id)
	if err == nil {
		_, err = s.deps.Routes.FindLeader(s.deps.Backend.Table(), g, request.Origin{NoForward: true})
	}
	if err != nil {
		return none, err
	}
	return request.CallReplica(ctx, s.deps, g, build)
}
