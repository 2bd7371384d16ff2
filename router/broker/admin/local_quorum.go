package admin

import (
	"context"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Quorum describes a Raft group as its leader sees it.
type Quorum struct {
	Leader      raftcore.NodeID
	Term        uint64
	CommitIndex raftcore.Index
	Members     []QuorumMember // includes the leader
}

// QuorumMember is the replication progress of one member of a Raft group.
type QuorumMember struct {
	Node      raftcore.NodeID
	Voter     bool           // false for a learner
	LastIndex raftcore.Index // last entry that the member is known to have; 0 if unknown
	Reachable bool           // the leader has recently received a message from the node
}

// MetadataQuorum queries the leader of the metadata Raft group for the progress of its members.
// During an election, it waits for a new leader until ctx ends. The caller is responsible for
// authorization.
func (d *Local) MetadataQuorum(ctx context.Context) (q Quorum, err error) {
	req := &multiraftv1.NodeStatusRequest{GroupIds: []uint64{uint64(raftcore.MetadataGroup)}, Detail: true}
	var queryErr error // the error of the most recent failed query, if any
	if d.deps.CallTracker.PollUntil(ctx, func() (found bool) {
		leader := d.deps.Backend.Leader(raftcore.MetadataGroup).Node
		if leader == 0 {
			return false
		}

		status, err := d.deps.Status.QueryNodeStatus(ctx, leader, req)
		if err != nil {
			queryErr = err
			return false
		}

		q, found = quorumFromLeaderStatus(status)
		return found
	}) {
		return q, nil
	}

	if queryErr != nil {
		return q, reason.Errorf(reason.NoLeader, "cannot query the leader of the metadata Raft group: %v", queryErr)
	}
	return q, reason.Errorf(reason.NoLeader, "the metadata Raft group has no leader that node %d can reach",
		d.deps.Backend.Node())
}

// quorumFromLeaderStatus builds a Quorum from a node's detailed status of one Raft group. It
// returns false if the node does not lead that Raft group.
func quorumFromLeaderStatus(status *multiraftv1.NodeStatusResponse) (Quorum, bool) {
	if len(status.GetReplicas()) != 1 {
		return Quorum{}, false
	}

	st := status.GetReplicas()[0]
	q := Quorum{
		Leader:      raftcore.NodeID(st.GetNodeId()),
		Term:        st.GetTerm(),
		CommitIndex: raftcore.Index(st.GetCommit()),
	}

	for _, m := range st.GetDetail().GetMembers() {
		member := QuorumMember{
			Node:      raftcore.NodeID(m.GetNodeId()),
			Voter:     m.GetVoter(),
			LastIndex: raftcore.Index(m.GetMatch()),
			Reachable: slices.Contains(status.GetHears(), m.GetNodeId()),
		}
		if member.Node == q.Leader {
			// Use the leader's last index instead of its match index. The match index excludes
			// entries that the leader has not fsynced yet, so it can be lower than a follower's.
			member.LastIndex = raftcore.Index(st.GetLastIndex())
			member.Reachable = true
		}
		q.Members = append(q.Members, member)
	}

	return q, st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER && len(q.Members) > 0
}
