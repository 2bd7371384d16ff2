package health

import (
	"fmt"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// versionNotes says how far an upgrade is. It is no reason to call the cluster unhealthy: an operator who upgrades one node
// after the other waits for a healthy cluster in between.
func (c *ClusterView) versionNotes() []*multiraftv1.HealthReason {
	known, behind := c.meta.KnownByAll()
	switch {
	case len(behind) > 0:
		return []*multiraftv1.HealthReason{{
			What: fmt.Sprintf("an upgrade is in progress: nodes %v run an earlier build than the others", behind),
			Why:  fmt.Sprintf("the cluster is limited to version %d, the highest version that all nodes support", known),
			Try:  "upgrade the remaining nodes. A node that is permanently lost blocks the upgrade until you remove it: mrctl node remove ID --force",
		}}
	case known > max(c.meta.Version(), c.raised):
		return []*multiraftv1.HealthReason{{
			What: "an upgrade is ready to be finalized",
			Why:  fmt.Sprintf("all nodes support cluster version %d, but the cluster is still at version %d. The upgrade can be rolled back until it is finalized. The upgrade is finalized automatically once all nodes have been up for a day", known, c.meta.Version()),
			Try:  "mrctl cluster finalize",
		}}
	}
	return nil
}

// differing returns the nodes whose replicas have applied as much as the leader's and are not the same. The running hashes of
// log and machine tell; builds of before Version3 have none of the machine.
func differing(leader *multiraftv1.ReplicaStatus, replicas []*multiraftv1.ReplicaStatus) (nodes []raftcore.NodeID) {
	for _, st := range replicas {
		if st.GetFailure() != "" || st.GetApplied() != leader.GetApplied() {
			continue
		}
		hashed := min(st.GetVersion(), leader.GetVersion()) >= uint32(raftcore.FeatureVersionedState.Version())
		if st.GetHash() != leader.GetHash() || hashed && st.GetMachineHash() != leader.GetMachineHash() {
			nodes = append(nodes, raftcore.NodeID(st.GetNodeId()))
		}
	}
	return nodes
}

// differTry is how to have one state again: that of the leader.
func (c *ClusterView) differTry(g *groupState, n raftcore.NodeID) string {
	if g.topic == "" {
		return fmt.Sprintf("copy the data directories of nodes %d and %d for a bug report. Then stop node %d and replace it: %s", n, g.leader, n, c.anew(n))
	}
	return fmt.Sprintf("copy the data directories of nodes %d and %d for a bug report. Then replace the diverged replica: %s", n, g.leader, moveAwayAndBack(g, n))
}
