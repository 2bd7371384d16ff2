package controller

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// replacedNodeGraceMinutes is the least time for which a replaced node must have been down before
// it is removed, if its successor may be an older node that has changed its address.
const replacedNodeGraceMinutes = 5

// successorOf returns the node that has taken over the peer address of node n, or nil. A successor
// counts only once it sends status reports, so that it can be chosen for the replicas of n.
func (c *controller) successorOf(n raftcore.NodeID) *metav1.Node {
	if c.isAlive(n) {
		return nil
	}

	return c.latestClusterTick.ClusterMetadata.Successor(n, func(id raftcore.NodeID) bool {
		return c.isAlive(id) && c.recentNodeReport(id) != nil
	})
}

// planReplacedNodeRemovals removes each replaced node that no Raft group needs any more. The
// command is not forced, so the state machine checks that again.
func (p *planningRound) planReplacedNodeRemovals() {
	// Another command of this round could place a replica on the node.
	if len(p.metadataCommands) > 0 {
		return
	}

	for _, n := range p.clusterMetadata.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if p.controller.isReplacedPermanently(id) && !p.isNeeded(id) {
			p.metadataCommands = append(p.metadataCommands, &metav1.Command{
				Command: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{NodeId: uint64(id), Forget: true}},
			})
			return
		}
	}
}

// isReplacedPermanently reports whether node n has a successor and is not expected back.
//
// A newer node in its first run has joined at the address of n, so it was meant to replace n. Any
// other successor may have swapped addresses with n, which is then about to start elsewhere.
func (c *controller) isReplacedPermanently(n raftcore.NodeID) bool {
	successor := c.successorOf(n)
	if successor == nil {
		return false
	}
	if successor.GetNodeId() > uint64(n) && successor.GetStartNumber() <= 1 {
		return true
	}

	// An older node can get the address by accident, for example from DHCP.
	if successor.GetNodeId() < uint64(n) && c.cfg.ReplaceAfterTicks <= 0 {
		return false
	}

	grace := max(c.cfg.ReplaceAfterTicks, replacedNodeGraceMinutes*c.cfg.MinuteTicks)
	return c.latestClusterTick.TicksSinceLastMessage[n] >= grace
}

// isNeeded reports whether a Raft group needs node n. The metadata lists only the desired voters of
// the metadata Raft group, so isNeeded also checks the actual ones.
func (p *planningRound) isNeeded(n raftcore.NodeID) bool {
	st := p.controller.latestClusterTick.MetadataReplicaStatus
	return st.Joint || slices.Contains(st.Voters, n) || p.clusterMetadata.UseOfNode(n) != metadata.NodeUse{}
}
