package queues

import (
	"context"
	"sync"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/consumergroups"
	"github.com/multiraftd/multiraftd/router/broker/health"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// These constants limit the waits for a committed change to become visible. The change succeeds
// even if a wait ends first, because a node can be slow, and a concurrent request can undo the
// change.
const (
	localMetadataWaitMax = 3 * time.Second
	peerMetadataWaitMax  = time.Second
)

// Admin implements the RPCs of QueueService that concern a whole queue.
type Admin struct {
	deps           *request.Deps
	queues         *Service
	consumerGroups *consumergroups.ConsumerGroups
	health         health.QueueChecker
}

// NewAdmin returns the Service of a node.
func NewAdmin(d *request.Deps, q *Service, groups *consumergroups.ConsumerGroups) *Admin {
	return &Admin{deps: d, queues: q, consumerGroups: groups}
}

func (s *Admin) meta() *metadata.State { return s.deps.Backend.Table().Meta }

// changeQueue runs serve on the metadata leader. It then waits until this node's copy of the queue,
// which is nil if there is none, shows the change.
func changeQueue[T any](
	ctx context.Context, s *Admin, req queueRequest,
	serve func(context.Context, *dispatch.ReplicaHandle) (*T, error), showsChange func(*metadata.ShareGroup) bool,
) (*T, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if err := metadata.ValidateShareGroupName(req.GetGroup()); err != nil {
		return nil, request.ClientError(s.deps.Backend, err)
	}

	resp, err := request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		serve)
	if err != nil {
		return nil, err
	}

	ctx, cancel := withPartOfDeadline(ctx, localMetadataWaitMax)
	defer cancel()

	s.deps.AwaitMetadata(ctx, func(meta *metadata.State) bool {
		g, _ := meta.ShareGroup(req.GetGroup())
		return showsChange(g)
	})
	return resp, nil
}

// propose commits a share group command, and returns the resulting group.
func (s *Admin) propose(
	ctx context.Context, h *dispatch.ReplicaHandle, c *metav1.Command,
) (g *metadata.ShareGroup, hasChanged bool, err error) {
	o, err := s.deps.Proposer.ProposeCommand(ctx, h, c)
	if err != nil {
		return nil, false, err
	}

	g, ok := o.Value.(*metadata.ShareGroup)
	if !ok {
		return nil, false, reason.Errorf(reason.ReplicaFailed,
			"internal error: the metadata state machine returned %T for a queue", o.Value)
	}

	s.awaitPeers(ctx, h.Status.Load().Last)
	return g, !o.Unchanged, nil
}

// awaitPeers waits until the reachable nodes have applied the metadata up to index. Any of them can
// lead a partition of the queue, and so serve the client's next call.
func (s *Admin) awaitPeers(ctx context.Context, index raftcore.Index) {
	ctx, cancel := withPartOfDeadline(asThisNode(ctx), peerMetadataWaitMax)
	defer cancel()

	req := &multiraftv1.NodeStatusRequest{
		GroupIds: []uint64{uint64(raftcore.MetadataGroup)}, AwaitMetadataApplied: uint64(index),
	}

	var wg sync.WaitGroup
	for _, n := range s.meta().Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if id == s.deps.Backend.Node() || !s.deps.Alive(id) {
			continue
		}

		// A node of release 0.6.0 responds without waiting, and must be asked again.
		wg.Go(func() {
			s.deps.CallTracker.PollUntil(ctx, func() bool {
				status, err := request.ForwardToNode[multiraftv1.NodeStatusResponse](ctx, s.deps.Routes,
					request.Origin{}, id, request.ConnLostSafeToRetry, req)
				return err != nil || status.GetMetadataApplied() >= uint64(index)
			})
		})
	}
	wg.Wait()
}

// asThisNode returns the context for a query with the node's own permissions and a new hop count.
func asThisNode(ctx context.Context) context.Context {
	return request.WithOrigin(access.ContextWithoutCaller(request.AsHousekeeping(ctx)), request.Origin{})
}

// withPartOfDeadline returns the context for a step that must leave time to send the response.
func withPartOfDeadline(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, limit)
}

// nowMillis returns the cluster time, or else this node's time.
func (s *Admin) nowMillis() int64 {
	if t := s.deps.Backend.Time(); t.Known {
		return t.Millis
	}
	return time.Now().UnixMilli()
}
