package mirrors

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// PartitionLogs gives access to the partitions that this node leads.
type PartitionLogs interface {
	DeleteRecords(ctx context.Context, h *dispatch.ReplicaHandle, before raftcore.Offset) error
}

// Service implements MirrorService, except for CopyOffsets.
type Service struct {
	deps    *request.Deps
	logs    PartitionLogs
	reports reportTable
}

// New returns the Service of a node. The caller must call Run.
func New(d *request.Deps, logs PartitionLogs) *Service { return &Service{deps: d, logs: logs} }

// ServeAtLeader registers a call of MirrorService, and then works like request.RunAtLeader.
func ServeAtLeader[T any](
	ctx context.Context, d *request.Deps, g raftcore.GroupID, onLoss reason.Reason, req proto.Message,
	serve func(context.Context, *dispatch.ReplicaHandle) (*T, error),
) (*T, error) {
	ctx, endCall, err := request.BeginCall(ctx, d.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	return request.RunAtLeader(ctx, d.Routes, g, onLoss, req, serve)
}

// proposeAtLeader serves a request that consists of one metadata command and has an empty response.
func proposeAtLeader[T any](ctx context.Context, d *request.Deps, req proto.Message, c *metav1.Command) (*T, error) {
	return ServeAtLeader(ctx, d, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*T, error) {
			_, err := d.Proposer.ProposeCommand(ctx, h, c)
			return new(T), err
		})
}

// nowMillis returns the cluster time, which offset commits also use, or else this node's time.
func (s *Service) nowMillis() int64 {
	if t := s.deps.Backend.Time(); t.Known {
		return t.Millis
	}
	return time.Now().UnixMilli()
}

// StartMirror makes an existing topic follow a source.
func (s *Service) StartMirror(
	ctx context.Context, req *multiraftv1.StartMirrorRequest,
) (*multiraftv1.StartMirrorResponse, error) {
	now := s.nowMillis()
	c := &metav1.StartMirror{
		TopicId:               req.GetTopicId(),
		Mirror:                NewMirror(req.GetSource(), now),
		ResolvesFaultsUntilMs: req.GetResolvesFaultsUntilMs(),
		OnlyIfFollowing:       req.GetOnlyIfFollowing(),
	}
	for _, f := range req.GetFaults() {
		c.Mirror.Faults = append(c.Mirror.Faults, toStoredFault(f, now))
	}

	return proposeAtLeader[multiraftv1.StartMirrorResponse](ctx, s.deps, req,
		&metav1.Command{Command: &metav1.Command_StartMirror{StartMirror: c}})
}

// PromoteMirrors makes following topics writable.
func (s *Service) PromoteMirrors(
	ctx context.Context, req *multiraftv1.PromoteMirrorsRequest,
) (*multiraftv1.PromoteMirrorsResponse, error) {
	if len(req.GetCuts()) == 0 {
		return nil, reason.InvalidField("cuts", "the request must list at least one topic")
	}

	c := &metav1.PromoteMirrors{Forced: req.GetForced(), Returned: req.GetReturned(), TimeMs: s.nowMillis()}
	for _, cut := range req.GetCuts() {
		c.Topics = append(c.Topics, &metav1.PromoteMirrors_Entry{TopicId: cut.GetTopicId(), Cut: cut.GetOffsets()})
	}
	return proposeAtLeader[multiraftv1.PromoteMirrorsResponse](ctx, s.deps, req,
		&metav1.Command{Command: &metav1.Command_PromoteMirrors{PromoteMirrors: c}})
}

// RecordMirrorFault stores that a partition differs from its source.
func (s *Service) RecordMirrorFault(
	ctx context.Context, req *multiraftv1.RecordMirrorFaultRequest,
) (*multiraftv1.RecordMirrorFaultResponse, error) {
	c := &metav1.RecordMirrorFault{TopicId: req.GetTopicId(), Fault: toStoredFault(req.GetFault(), s.nowMillis())}
	return proposeAtLeader[multiraftv1.RecordMirrorFaultResponse](ctx, s.deps, req,
		&metav1.Command{Command: &metav1.Command_RecordMirrorFault{RecordMirrorFault: c}})
}

// AdvanceLogStart deletes the oldest records of a following topic. It rejects any other topic, so
// that a cleanup at the source deletes nothing here after the promotion.
func (s *Service) AdvanceLogStart(
	ctx context.Context, req *multiraftv1.AdvanceLogStartRequest,
) (*multiraftv1.AdvanceLogStartResponse, error) {
	if req.GetOffset() < 0 {
		return nil, reason.InvalidField("offset", "%d is negative", req.GetOffset())
	}

	g, err := request.RaftGroupOf(s.deps.Backend.Table(), req.GetTopicId(), req.GetPartition())
	if err != nil {
		return nil, request.ClientError(s.deps.Backend, err)
	}

	return ServeAtLeader(ctx, s.deps, g, request.ConnLostOutcomeUnknown, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.AdvanceLogStartResponse, error) {
			if _, err := s.deps.Backend.Table().Meta.FollowingTopic(req.GetTopicId()); err != nil {
				return nil, err
			}

			err := s.logs.DeleteRecords(ctx, h, raftcore.Offset(req.GetOffset()))
			return new(multiraftv1.AdvanceLogStartResponse), err
		})
}
