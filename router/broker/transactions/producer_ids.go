package transactions

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// ProducerIDsPerRange is how many producer IDs a node reserves with one metadata command.
const ProducerIDsPerRange = 1000

// ProducerIDAllocator assigns IDs to idempotent producers.
type ProducerIDAllocator struct {
	deps        *request.Deps
	reservedIDs producerIDRange
}

// NewProducerIDAllocator returns an allocator that has not reserved any IDs yet.
func NewProducerIDAllocator(d *request.Deps) *ProducerIDAllocator {
	return &ProducerIDAllocator{deps: d, reservedIDs: producerIDRange{semaphore: make(chan struct{}, 1)}}
}

// producerIDRange is the range of producer IDs that this node has reserved from the metadata Raft
// group. IDs that are unused when the node stops are never assigned.
type producerIDRange struct {
	semaphore              chan struct{} // one-slot semaphore that guards nextID and endIDExclusive
	nextID, endIDExclusive int64
}

// InitProducer allocates a producer ID on the metadata leader, which reserves a new range of IDs
// when its current range is used up.
func (s *ProducerIDAllocator) InitProducer(
	ctx context.Context, req *multiraftv1.InitProducerRequest,
) (*multiraftv1.InitProducerResponse, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostSafeToRetry, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.InitProducerResponse, error) {
			id, err := s.nextProducerID(ctx, h)
			return &multiraftv1.InitProducerResponse{ProducerId: id}, err
		})
}

func (s *ProducerIDAllocator) nextProducerID(ctx context.Context, h *dispatch.ReplicaHandle) (int64, error) {
	p := &s.reservedIDs
	select {
	case p.semaphore <- struct{}{}:
		defer func() { <-p.semaphore }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}

	if p.nextID == p.endIDExclusive {
		o, err := s.deps.Proposer.ProposeCommand(ctx, h,
			metadata.NewAllocateProducerIDsCommand(ProducerIDsPerRange, s.deps.Backend.Version(),
				s.deps.Config.ClusterID, recovery.RecoveryNumber(s.deps.Config.DisasterRecoveryNumber).RecoveryCount()))
		if err != nil {
			return 0, err
		}

		r, ok := o.Value.(*metadata.ProducerIDRange)
		if !ok {
			return 0, reason.Errorf(reason.ReplicaFailed,
				"internal error: the metadata state machine returned %T for AllocateProducers", o.Value)
		}

		p.nextID = r.First
		p.endIDExclusive = r.First + r.Count
	}

	p.nextID++
	return p.nextID - 1, nil
}
