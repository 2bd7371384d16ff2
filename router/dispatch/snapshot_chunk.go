package dispatch

import (
	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// SnapshotChunk passes one InstallSnapshot request from a peer to the replica, without blocking.
// reply is called exactly once. A call of reply(nil, nil) means that the peer may send the next
// chunk. The errors have no gRPC status; api.SnapshotChunkReceiver adds it.
func (c *Core) SnapshotChunk(
	from uint64, req *raftv1.InstallSnapshotRequest, reply func(*raftv1.InstallSnapshotResponse, error),
) {
	c.Dispatch(Routed{
		Group: raftcore.GroupID(req.GetHeader().GetGroupId()),
		Msg:   &actors.RaftRPC{From: raftcore.NodeID(from), Snapshot: req, Reply: snapshotChunkReplyFunc(reply)},
	})
}

type snapshotChunkReplyFunc func(*raftv1.InstallSnapshotResponse, error)

// OnRPCResponse implements actors.RaftRPCReply.
func (f snapshotChunkReplyFunc) OnRPCResponse(a actors.RaftRPCResponse) { f(a.Snapshot, a.Err) }
