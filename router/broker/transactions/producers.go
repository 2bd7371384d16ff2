package transactions

import (
	"context"
	"errors"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/consumergroups"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// TransactionalProducers serves the transactional producers of the gRPC API, using version 2 of
// Kafka's transaction protocol. It forwards each request to the node that leads the responsible
// coordinator.
type TransactionalProducers struct {
	deps              *request.Deps
	localTransactions *LocalTransactions
}

// NewProducers returns the TransactionalProducers of a node.
func NewProducers(d *request.Deps, local *LocalTransactions) *TransactionalProducers {
	return &TransactionalProducers{deps: d, localTransactions: local}
}

// InitTransactions registers a producer with a transactional ID, and fences the previous producer
// with that ID.
func (s *TransactionalProducers) InitTransactions(
	ctx context.Context, req *multiraftv1.InitTransactionsRequest,
) (*multiraftv1.InitTransactionsResponse, error) {
	return runTransactionalRequest(ctx, s, req, req.GetTransactionalId(),
		func(ctx context.Context, p transaction.Producer) (*multiraftv1.InitTransactionsResponse, error) {
			next, err := s.localTransactions.Init(ctx, transaction.InitRequest{
				ID:            req.GetTransactionalId(),
				TimeoutMillis: req.GetTimeoutMs(),
				Producer:      p,
			})
			if errors.Is(err, transaction.ErrInvalidTimeout) {
				return nil, reason.InvalidField("timeout_ms", "%v", err)
			}

			return &multiraftv1.InitTransactionsResponse{
				Producer:          producerToAPI(next),
				CoordinatorNodeId: uint64(s.deps.Backend.Node()),
			}, err
		})
}

// CommitTransactionOffsets adds a consumer group member's offsets to a transaction.
func (s *TransactionalProducers) CommitTransactionOffsets(
	ctx context.Context, req *multiraftv1.CommitTransactionOffsetsRequest,
) (*multiraftv1.CommitTransactionOffsetsResponse, error) {
	commit := req.GetCommit()
	return runTransactionalRequest(ctx, s, req, commit.GetGroup(),
		func(ctx context.Context, p transaction.Producer) (*multiraftv1.CommitTransactionOffsetsResponse, error) {
			if commit.GetMemberId() == "" || commit.GetMemberEpoch() <= 0 {
				return nil, reason.InvalidField("member_id",
					"only a member of the consumer group can commit offsets in a transaction: "+
						"set the member ID and its epoch")
			}

			offsets, err := consumergroups.ParseOffsetCommit(s.deps, commit)
			if err != nil {
				return nil, err
			}

			// The coordinator accepts either all offsets or none. It would reject single offsets only
			// if the request had an OnOffsetRejected callback.
			_, err = callCoordinatorOf(ctx, s.localTransactions, commit.GetGroup(),
				func(reply func(struct{}, error)) actors.Request {
					return &actors.TransactionalOffsetCommit{
						Writer: transaction.Writer{
							ID:              req.GetTransactionalId(),
							Producer:        p,
							AddsParticipant: true,
						},
						ProducerTrace: request.SpanFromContext(ctx).At(),
						Request: &coordinator.OffsetCommitRequest{
							NowMillis:  time.Now().UnixMilli(),
							Group:      commit.GetGroup(),
							User:       access.UserFromContext(ctx),
							Generation: commit.GetMemberEpoch(),
							MemberID:   commit.GetMemberId(),
							Offsets:    offsets,
							Producer:   &p,
							Reply:      func(err error) { reply(struct{}{}, err) },
						},
					}
				})
			return &multiraftv1.CommitTransactionOffsetsResponse{},
				consumergroups.MapCoordinatorError(consumergroups.MapGroupMemberError(err))
		})
}

// EndTransaction commits or aborts a transaction. It waits until all partitions and consumer group
// coordinators in the transaction have stored the result.
func (s *TransactionalProducers) EndTransaction(
	ctx context.Context, req *multiraftv1.EndTransactionRequest,
) (*multiraftv1.EndTransactionResponse, error) {
	return runTransactionalRequest(ctx, s, req, req.GetTransactionalId(),
		func(ctx context.Context, p transaction.Producer) (*multiraftv1.EndTransactionResponse, error) {
			next, err := s.localTransactions.End(ctx, transaction.EndRequest{
				ID:                req.GetTransactionalId(),
				Producer:          p,
				Commit:            req.GetCommit(),
				RaiseEpoch:        true,
				AwaitParticipants: true,
			})

			return &multiraftv1.EndTransactionResponse{
				Producer:          producerToAPI(next),
				CoordinatorNodeId: uint64(s.deps.Backend.Node()),
			}, err
		})
}

// transactionalRequest is a request of a transactional producer.
type transactionalRequest interface {
	proto.Message
	GetTransactionalId() string
	GetProducer() *multiraftv1.ProducerEpoch
}

// runTransactionalRequest validates req and calls serve on the node that leads the responsible
// coordinator. coordinatorKey selects that coordinator, and is a transactional ID or a consumer
// group ID.
func runTransactionalRequest[T any](
	ctx context.Context,
	s *TransactionalProducers,
	req transactionalRequest,
	coordinatorKey string,
	serve func(context.Context, transaction.Producer) (*T, error),
) (*T, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if err := CheckTransactionalID(req.GetTransactionalId()); err != nil {
		return nil, err
	}

	producer, err := producerOfRequest(req)
	if err != nil {
		return nil, err
	}

	g, err := s.localTransactions.CoordinatorGroup(coordinatorKey)
	if err != nil {
		return nil, err
	}

	return request.RunAtLeader(ctx, s.deps.Routes, g, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, _ *dispatch.ReplicaHandle) (*T, error) {
			// Reset the forwarding hop count. The coordinator may have to ask the metadata leader for a
			// producer ID, and that request must not inherit the hops that req has already used.
			return serve(request.WithOrigin(ctx, request.Origin{}), producer)
		})
}

func producerOfRequest(req transactionalRequest) (transaction.Producer, error) {
	p := req.GetProducer()
	if _, isOptional := req.(*multiraftv1.InitTransactionsRequest); isOptional && p == nil {
		return transaction.NoProducer, nil
	}
	if p == nil || p.GetProducerId() < 0 || p.GetEpoch() < 0 || p.GetEpoch() > math.MaxInt16 {
		return transaction.NoProducer, reason.InvalidField("producer",
			"set the producer ID and epoch that InitTransactions or EndTransaction returned last")
	}
	return transaction.Producer{ID: p.GetProducerId(), Epoch: int16(p.GetEpoch())}, nil
}

func producerToAPI(p transaction.Producer) *multiraftv1.ProducerEpoch {
	return &multiraftv1.ProducerEpoch{ProducerId: p.ID, Epoch: int32(p.Epoch)}
}

// CheckTransactionalID returns an error unless id is valid.
func CheckTransactionalID(id string) error {
	if !transaction.IsValidID(id) {
		return reason.InvalidField("transactional_id", "%v", transaction.ErrInvalidID)
	}
	return nil
}
