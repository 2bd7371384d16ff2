package admin

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/outcome"
)

// AccessAdmin manages users, ACLs and quotas.
type AccessAdmin struct {
	deps    *Deps
	changes *accessQueue
}

// commitAccessChange commits a change to the users and ACLs, and returns their previous state. The
// build callback computes the change from the current state, and runs again if another change
// commits first. h is this node's replica of the metadata Raft group, and must be the leader.
func (s *AccessAdmin) commitAccessChange(
	ctx context.Context, h *dispatch.ReplicaHandle, build func(*metadata.Access) (*metav1.ChangeAccess, error),
) (*metadata.Access, error) {
	buildAndCheck := func(before *metadata.Access) (*metav1.ChangeAccess, error) {
		c, err := build(before)
		if err != nil {
			return nil, err
		}
		return c, cmp.Or(checkUserNames(before, c), s.checkDeniedUsers(before, c))
	}

	for isAlone := false; ; {
		c := &accessChange{ctx: ctx, replica: h, build: buildAndCheck, isAlone: isAlone}
		switch err := s.changes.commit(c); {
		case err == nil:
			request.RecordEffect(ctx)
			audit.SetAccessChange(ctx, c.before, c.change)
			return c.before, nil
		case ctx.Err() != nil:
			return nil, err
		case errors.Is(err, metadata.ErrUsersOrACLsChanged):
		case c.wasMerged && !outcome.IsUnknown(err):
			isAlone = true // the error may belong to another change
		default:
			return nil, err
		}
	}
}

// changeAccessAndWait calls change, which modifies users or ACLs and returns their new revision. It
// waits until this node has applied that revision. Otherwise a login right after the change could
// be rejected.
func (s *AccessAdmin) changeAccessAndWait(ctx context.Context, change func() (revision uint64, err error)) error {
	ctx, cancel := request.WithDefaultTimeout(ctx)
	defer cancel()

	revision, err := change()
	if err != nil {
		return err
	}

	s.deps.AwaitMetadata(ctx, func(meta *metadata.State) bool { return meta.Access().Revision() >= revision })
	return nil
}

// runAccessChangeOnLeader runs a request that modifies users or ACLs on the metadata leader. If
// this node is the leader, it calls serveLocally. Otherwise it forwards req.
func runAccessChangeOnLeader[T any](
	ctx context.Context,
	s *AccessAdmin,
	req proto.Message,
	serveLocally func(context.Context, *dispatch.ReplicaHandle) (*T, error),
) (*T, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown,
		req, serveLocally)
}

// runAccessQueryOnLeader runs a read-only request for users or ACLs on the metadata leader. It
// calls serveLocally with the local metadata if this node is the leader or cannot reach the leader.
func runAccessQueryOnLeader[T any](
	ctx context.Context, s *AccessAdmin, req proto.Message, serveLocally func(*metadata.Access) *T,
) (*T, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	if resp, ok := request.QueryMetadataLeader[T](ctx, s.deps.Routes, req); ok {
		return resp, nil
	}
	return serveLocally(s.deps.Backend.Table().Meta.Access()), nil
}

// AuthorizeTopic checks whether the caller in ctx may perform op on a topic. A topic that the
// caller may not describe is reported as unknown.
func (s *AccessAdmin) AuthorizeTopic(ctx context.Context, op acl.Operation, topicID uint64) error {
	return request.AuthorizeTopic(ctx, s.deps.Deps, op, topicID)
}
