package actors

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// raftRPCQueue holds the AppendEntries, RequestVote and InstallSnapshot gRPC requests that have
// not been passed to Raft yet.
type raftRPCQueue struct {
	*sharedState
	queuedRPCs []*RaftRPC
}

// advanceTicks does nothing, because queued RPCs are served within a few iterations of the event
// loop and need no timeout.
func (c *raftRPCQueue) advanceTicks(int) {}

func (c *raftRPCQueue) hasPendingWork() bool { return len(c.queuedRPCs) > 0 }

func (c *raftRPCQueue) shutdown() {
	failRPCs(c.queuedRPCs, ErrStopped)
	c.queuedRPCs = nil
}

func failRPCs(all []*RaftRPC, err error) {
	for _, u := range all {
		u.Reply.OnRPCResponse(RaftRPCResponse{Err: err})
	}
}

func (c *raftRPCQueue) convertToRaftMessage(u *RaftRPC) (err error) {
	if u.Append != nil {
		u.raftMessage, err = c.raftCore.FromAppendEntries(u.Append)
	} else {
		u.raftMessage, err = c.raftCore.FromRequestVote(u.Vote)
	}
	return err
}

func (c *raftRPCQueue) buildResponse(u *RaftRPC, resp *raftpb.Message) RaftRPCResponse {
	term := c.raftCore.Status().Term
	switch {
	case u.Append != nil:
		return RaftRPCResponse{Append: c.raftCore.ToAppendEntriesResponse(u.Append, u.raftMessage, resp)}
	case u.Snapshot != nil:
		return RaftRPCResponse{Snapshot: raftcore.ToInstallSnapshotResponse(u.raftMessage, resp, term)}
	default:
		return RaftRPCResponse{Vote: raftcore.ToRequestVoteResponse(u.raftMessage, resp, term)}
	}
}

func (u *RaftRPC) senderReplicaID() uint64 {
	switch {
	case u.Append != nil:
		return u.Append.GetHeader().GetFromReplica()
	case u.Snapshot != nil:
		return u.Snapshot.GetHeader().GetFromReplica()
	default:
		return u.Vote.GetHeader().GetFromReplica()
	}
}

// isAnsweredBy reports whether m is Raft's response to the RPC u. It returns false if u is nil.
func (u *RaftRPC) isAnsweredBy(m *raftpb.Message) bool {
	return u != nil && raftcore.IsResponseToRequest(u.raftMessage, m)
}
