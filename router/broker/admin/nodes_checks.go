package admin

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/healthkind"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// DrainProgress returns what is left on node n. b must be the metadata leader. status is the
// response of node n, or nil if n is down.
func DrainProgress(b request.Backend, n raftcore.NodeID,
	status *multiraftv1.NodeStatusResponse) *multiraftv1.DrainNodeResponse {
	use := useOfNode(b.Table(), n)
	resp := &multiraftv1.DrainNodeResponse{
		ReplicasLeft: uint32(use.Partitions + use.Coordinators),
		Votes:        use.IsMetadataVoter,
	}

	for _, st := range status.GetReplicas() {
		if st.GetRole() == multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER {
			resp.LeadersLeft++
		}
	}

	resp.Done = resp.ReplicasLeft == 0 && resp.LeadersLeft == 0 && !resp.Votes
	for _, f := range b.Findings() {
		blocksDrain := f.Kind == healthkind.ReplicasUnmovable || f.Kind == healthkind.ReplicasLackSpace
		if blocksDrain && f.Node == n && !resp.Done {
			resp.Stuck = f.What + ": " + f.Why
			resp.Try = f.Try
		}
	}

	return resp
}

// CheckNodeRemoval returns an error if the metadata leader b must not propose c. The state machine
// checks c again, but it does not know the actual voters of the metadata Raft group.
func CheckNodeRemoval(b request.Backend, c *metav1.RemoveNode) error {
	t := b.Table()
	n := raftcore.NodeID(c.GetNodeId())
	if _, member := t.Meta.Node(n); !member {
		return nil // the state machine reports whether the node is unknown or already removed
	}

	if c.GetForce() {
		return checkMetadataQuorumWithout(t.Meta, metadataStatus(t), n)
	}
	return useOfNode(t, n).RemovalError(n)
}

// useOfNode returns what node n is needed for. The metadata lists only the desired voters of the
// metadata Raft group, so useOfNode adds the actual ones. Their replica IDs equal their node IDs.
func useOfNode(t *dispatch.Table, n raftcore.NodeID) metadata.NodeUse {
	use := t.Meta.UseOfNode(n)
	st := metadataStatus(t)
	if slices.Contains(slices.Concat(st.VoterIDs, st.OutgoingIDs), raftcore.ReplicaID(n)) {
		use.IsMetadataVoter = true
	}
	return use
}

var errQuorumUnconfirmed = reason.Errorf(reason.NoLeader,
	"cannot remove the node yet: too few other voters of the metadata Raft group are in sync; retry shortly")

// checkMetadataQuorumWithout returns an error if the metadata Raft group, whose leader has the
// status st, needs node n to commit. A removed node is disconnected immediately, so the other
// voters could not even commit the membership change that drops it.
//
// st.Progress is up to a tick old, so a node that looks inactive may be needed too. The result is
// then errQuorumUnconfirmed. If the node is really lost, the voters that commit without it soon
// appear as in sync.
func checkMetadataQuorumWithout(meta *metadata.State, st *actors.Status, n raftcore.NodeID) error {
	for _, voters := range [][]raftcore.ReplicaID{st.VoterIDs, st.OutgoingIDs} {
		var others []raftcore.NodeID
		takesPart := false

		for _, p := range st.Progress {
			_, removed := meta.Removed(p.Node)
			switch {
			case removed || !slices.Contains(voters, p.Replica):
			case p.Node == n:
				takesPart = p.Active || p.InSync
			case p.InSync:
				others = append(others, p.Node)
			}
		}

		switch {
		case !slices.Contains(voters, raftcore.ReplicaID(n)), len(others) > len(voters)/2:
		case !takesPart:
			return errQuorumUnconfirmed
		default:
			return fmt.Errorf("%w: node %d is running, and the metadata Raft group needs it for its quorum: "+
				"only nodes %v of %d voters would remain in sync", metadata.ErrNodeInUse, n, others, len(voters))
		}
	}
	return nil
}

// metadataStatus returns the status of the local metadata replica, which is empty until it opens.
func metadataStatus(t *dispatch.Table) *actors.Status {
	if h, ok := t.Replica(raftcore.MetadataGroup); ok && h.Status.Load() != nil {
		return h.Status.Load()
	}
	return new(actors.Status)
}
