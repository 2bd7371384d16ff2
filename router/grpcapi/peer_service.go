package grpcapi

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// Peers handles the standard Raft RPCs from other nodes. Each request addresses one Raft group, and
// the Router actor passes it to the local replica. The transport authenticates the sending node,
// and package raftcore validates the sending replica.
type Peers struct{ deps *serviceDeps }

// Peers returns the Raft RPC handler for the node's transport.
func (s *Services) Peers() *Peers { return &Peers{s.serviceDeps} }

// raftRPCReplyChan delivers the result of an actors.RaftRPC message to the waiting handler.
type raftRPCReplyChan chan actors.RaftRPCResponse

// OnRPCResponse implements actors.RaftRPCReply.
func (u raftRPCReplyChan) OnRPCResponse(a actors.RaftRPCResponse) {
	select {
	case u <- a:
	default: // drop a second response, because the handler waits for only one
	}
}

// AppendEntries handles the Raft RPC of that name. It responds once the acknowledged entries and
// the hard state are durable.
func (p *Peers) AppendEntries(
	ctx context.Context, req *raftv1.AppendEntriesRequest,
) (*raftv1.AppendEntriesResponse, error) {
	at, span := p.deps.startRaftRPCSpan(ctx, raftv1.RaftService_AppendEntries_FullMethodName)
	a, err := p.callLocalReplica(ctx, req.GetHeader(), &actors.RaftRPC{Append: req, Trace: at})
	endCallSpan(span, err)
	if err != nil {
		return nil, err
	}
	a.Append.Header = p.responseHeader(req.GetHeader())
	return a.Append, nil
}

// RequestVote handles the Raft RPC of that name. It responds once the vote is durable.
func (p *Peers) RequestVote(ctx context.Context, req *raftv1.RequestVoteRequest) (*raftv1.RequestVoteResponse, error) {
	at, span := p.deps.startRaftRPCSpan(ctx, raftv1.RaftService_RequestVote_FullMethodName)
	a, err := p.callLocalReplica(ctx, req.GetHeader(), &actors.RaftRPC{Vote: req, Trace: at})
	endCallSpan(span, err)
	if err != nil {
		return nil, err
	}
	a.Vote.Header = p.responseHeader(req.GetHeader())
	return a.Vote, nil
}

// InstallSnapshot receives one snapshot chunk. The response to the last chunk is sent once the
// snapshot is durably installed, or immediately if there is nothing to install.
func (p *Peers) InstallSnapshot(
	ctx context.Context, req *raftv1.InstallSnapshotRequest,
) (*raftv1.InstallSnapshotResponse, error) {
	a, err := p.callLocalReplica(ctx, req.GetHeader(), &actors.RaftRPC{
		Snapshot: req,
		Trace:    p.deps.incomingTraceContext(ctx),
	})
	if err != nil || a.Snapshot == nil {
		return nil, err
	}

	a.Snapshot.Header = p.responseHeader(req.GetHeader())
	return a.Snapshot, nil
}

func (p *Peers) callLocalReplica(
	ctx context.Context, h *raftv1.Header, u *actors.RaftRPC,
) (actors.RaftRPCResponse, error) {
	if err := p.deps.broker.CallTracker.BeginCall(); err != nil {
		return actors.RaftRPCResponse{}, toPeerStatusError(err)
	}
	defer p.deps.broker.CallTracker.EndCall()

	ctx, cancel := request.WithDefaultTimeout(ctx)
	defer cancel()

	answer := make(raftRPCReplyChan, 1)
	u.From = raftcore.NodeID(h.GetFromNode())
	u.Reply = answer
	p.deps.cfg.Core.Dispatch(dispatch.Routed{Group: raftcore.GroupID(h.GetGroupId()), Msg: u})

	select {
	case a := <-answer:
		return a, toPeerStatusError(a.Err)
	case <-ctx.Done():
		return actors.RaftRPCResponse{}, status.FromContextError(ctx.Err()).Err()
	case <-p.deps.broker.CallTracker.DrainEndedCtx.Done():
		return actors.RaftRPCResponse{}, toPeerStatusError(shuttingDownError())
	}
}

func (p *Peers) responseHeader(h *raftv1.Header) *raftv1.Header {
	return &raftv1.Header{
		ClusterId:   p.deps.cfg.Cluster,
		GroupId:     h.GetGroupId(),
		FromReplica: h.GetToReplica(),
		ToReplica:   h.GetFromReplica(),
		FromNode:    uint64(p.deps.cfg.Core.Node()),
		StartNumber: p.deps.cfg.Start,
		BootId:      p.deps.cfg.BootID,
		Recovery:    p.deps.cfg.Recovery,
	}
}

// toPeerStatusError converts an error to a gRPC status without details, because other nodes use
// only the status code.
func toPeerStatusError(err error) error {
	var refusal *raftcore.RejectionError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, dispatch.ErrNotHosted):
		return status.Error(codes.NotFound, err.Error())
	case errors.As(err, &refusal), errors.Is(err, store.ErrInvalidSnapshot),
		errors.Is(err, actors.ErrSnapshotChunkTooLarge):
		return status.Error(codes.InvalidArgument, err.Error())
	case errors.Is(err, actors.ErrSnapshotChecksum):
		return status.Error(codes.DataLoss, err.Error())
	case errors.Is(err, actors.ErrNoSpace):
		return status.Error(codes.ResourceExhausted, err.Error())
	default: // the replica is stopped or quarantined, or the node is stopping
		return status.Error(codes.Unavailable, err.Error())
	}
}

// SnapshotChunkReceiver passes snapshot chunks from the transport directly to a Core, without
// [Services].
type SnapshotChunkReceiver struct{ Core *dispatch.Core }

// OnSnapshotChunk passes one InstallSnapshot request from a peer to the replica, without blocking.
// reply is called exactly once. A call of reply(nil, nil) means that the peer may send the next
// chunk.
func (c SnapshotChunkReceiver) OnSnapshotChunk(
	from uint64, req *raftv1.InstallSnapshotRequest, reply func(*raftv1.InstallSnapshotResponse, error),
) {
	c.Core.SnapshotChunk(from, req, func(resp *raftv1.InstallSnapshotResponse, err error) {
		reply(resp, toPeerStatusError(err))
	})
}
