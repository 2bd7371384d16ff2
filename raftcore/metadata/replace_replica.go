package metadata

import (
	"fmt"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// replaceReplica replaces a replica that is corrupt, or has no room for a snapshot, with an empty
// one on the same node. The new replica gets a new ID. Voting under the old ID would be unsafe,
// because the new replica lacks entries that the old one acknowledged.
//
// The replacement is an ordinary replica move, so the old replica stays in the voter set until the
// new one has caught up. Until then the metadata lists two replicas on the node, but only the new
// one runs.
func (m *placementCommandHandler) replaceReplica(
	c *metav1.ReplaceReplica, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	if !entryVersion.Has(raftcore.FeatureReplaceCorruptReplica) {
		return refusedOutcome(invalidFieldErrorf("replace_replica",
			"cluster version %d does not support replacing a replica on the same node; "+
				"upgrade all nodes, then run mrctl cluster finalize", entryVersion))
	}

	p := m.state.partition(raftcore.GroupID(c.GetGroupId()))
	if p == nil {
		return refusedOutcome(fmt.Errorf("%w: %d", ErrUnknownRaftGroup, c.GetGroupId()))
	}

	voters := slices.Clone(desiredReplicas(p))
	i := slices.IndexFunc(voters, func(r *metav1.Replica) bool { return r.GetReplicaId() == c.GetReplicaId() })
	if i < 0 {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}

	voters[i] = &metav1.Replica{NodeId: voters[i].GetNodeId()}
	if err := m.validateNewReplica(p, voters[i].GetNodeId()); err != nil {
		return refusedOutcome(err)
	}

	next := withTargetReplicas(m.withIDsSkippedAfterRecovery(p), voters)
	next.Target.Damage = c.GetDamage()
	next.ReplicasWish = p.GetReplicasWish()
	next.Pinned = p.GetPinned()
	m.putPartition(p, next, b)
	return raftcore.Outcome{Value: new(targetMembershipOf(next))}
}

// Replaces reports whether the replica move in progress replaces a corrupt replica. If so, it
// returns that replica's node.
func (g *Group) Replaces() (n raftcore.NodeID, ok bool) {
	if !g.Moving || g.Open.Damage == "" {
		return 0, false
	}

	for _, m := range g.Open.Voters {
		if slices.ContainsFunc(g.Current, func(old Member) bool { return old.Node == m.Node && old.ID != m.ID }) {
			return m.Node, true
		}
	}
	return 0, false
}

// RebuildsInPlace reports whether the move in progress only replaces replicas on their own nodes.
// Such a move cannot be canceled, because the old replicas never run again.
func (g *Group) RebuildsInPlace() bool {
	return g.Moving && slices.Equal(g.Open.Nodes(), nodesOf(g.Current)) && !slices.Equal(g.Open.Voters, g.Current)
}
