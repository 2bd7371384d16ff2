package controller

import (
	"cmp"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// metadataVoterPlanner keeps the voters of the metadata Raft group on live nodes.
type metadataVoterPlanner struct {
	*sharedPlannerState
}

// planMetadataVoters chooses the voters of the metadata Raft group. If the cluster metadata does
// not list them yet, it proposes to record the current voters. Otherwise it proposes a new voter
// set whenever the voters should change.
func (v *metadataVoterPlanner) planMetadataVoters() {
	st := v.controller.latestClusterTick.MetadataReplicaStatus
	t, ok := v.clusterMetadata.Target(raftcore.MetadataGroup)
	if !ok {
		if !st.Joint {
			v.setTargetReplicas(raftcore.MetadataGroup, st.Voters, false)
		}
		return
	}

	current := t.Nodes()
	next := v.desiredVoters(current)
	if sameSet(current, next) {
		next = v.spreadVotersOverRacks(current)
	}
	if sameSet(current, next) || len(next) < len(current) && len(next) < 3 && v.spareNodeMayBeRestarting(current) {
		return
	}

	// Normally, start a voter change only after the previous one has finished. Do not wait if the
	// previous change chose a voter that is now draining or has been dead for too long.
	settled := sameSet(current, st.Voters) && !st.Joint
	if settled || slices.ContainsFunc(current, v.shouldRemoveVoter) {
		v.setTargetReplicas(raftcore.MetadataGroup, next, false)
	}
}

// desiredVoters returns the nodes that should be voters of the metadata Raft group:
//
//   - The number of voters grows with the cluster, to an odd number of at most five (see
//     votersMax). Two voters are not reduced to one, because that voter would hold the only copy of
//     the metadata.
//   - A voter on a draining node is removed. A non-voter replaces it if one is available.
//   - If that removal would leave fewer than three voters, it waits until the node's other replicas
//     have moved. A stuck drain therefore does not reduce fault tolerance.
//   - A voter that has been dead for too long is removed only if a non-voter can replace it.
//   - A voter that has a successor is also removed if three voters remain. Its successor may be a
//     voter already, and no further node will join.
//   - A voter that is only briefly unreachable stays, because it has the data.
func (v *metadataVoterPlanner) desiredVoters(current []raftcore.NodeID) []raftcore.NodeID {
	keep := slices.DeleteFunc(slices.Clone(current), v.shouldRemoveVoter)
	spare := v.nodesEligibleAsNewVoters(current)
	all := v.countPeerAddrs(slices.Concat(keep, spare))
	want := largestOddUpTo(all, v.votersMax(current))
	if all < 3 {
		want = min(all, len(current))
	}

	for len(keep) < want && len(spare) > 0 {
		best := slices.MinFunc(spare, func(a, b raftcore.NodeID) int {
			return cmp.Compare(v.countNodesInSameRack(keep, a), v.countNodesInSameRack(keep, b))
		})
		keep = append(keep, best)
		spare = withoutNode(spare, best)
	}

	least := len(current)
	if slices.ContainsFunc(current, v.isDraining) {
		least = min(least, 2)
	}

	for _, n := range current { // keep dead voters for which there is no replacement node
		if len(keep) >= 3 && v.controller.successorOf(n) != nil {
			continue
		}
		if len(keep) < least && !slices.Contains(keep, n) && !v.isDraining(n) {
			keep = append(keep, n)
		}
	}

	// While fewer than three voters would remain, keep a draining or dead voter whose node still
	// hosts partition replicas that are not being moved.
	for _, n := range current {
		if len(keep) < min(3, len(current)) && !slices.Contains(keep, n) && v.replicasPerNode[n] > 0 {
			keep = append(keep, n)
		}
	}

	if len(keep) > 3 {
		keep = v.removeExcessVoters(keep, largestOddUpTo(len(keep), v.votersMax(current)))
	}
	if len(keep) == 0 {
		return current
	}
	return keep
}

// countPeerAddrs counts the nodes, and those with the same peer address as one. A node that was just
// replaced still counts as alive. If the voters grew because of it, they would need it for a majority.
func (v *metadataVoterPlanner) countPeerAddrs(nodes []raftcore.NodeID) int {
	count, seen := 0, map[string]bool{}
	for _, id := range nodes {
		n, _ := v.clusterMetadata.Node(id)
		if addr := n.GetPeerAddr(); addr == "" || !seen[addr] {
			count++
			seen[addr] = true
		}
	}
	return count
}

// votersMax returns the maximum number of voters for the metadata Raft group, which is normally
// five. With some rack layouts, three voters can survive the loss of any one rack but five voters
// cannot. The maximum is then three, with two exceptions:
//
//   - There are more than three voters, and canMoveVoters is false. Removing voters counts as
//     rebalancing, so it has to wait.
//   - Losing one rack would cost the current voters their quorum, and rebalancing is off. Nothing
//     would spread three voters over the racks, so they may grow to five.
func (v *metadataVoterPlanner) votersMax(current []raftcore.NodeID) int {
	_, exposed := v.racks.RackWithMostVoters(current)
	staysAtThree := len(current) <= 3 && (!exposed || v.clusterMetadata.RebalancingEnabled())
	if staysAtThree || v.canMoveVoters(current) {
		return v.racks.MetadataVotersMax()
	}
	return metadata.MetadataVotersMax
}

// canMoveVoters reports whether the voters of the metadata Raft group may be rebalanced now.
// Automatic replica moves must be allowed, and every voter must be up and caught up.
func (v *metadataVoterPlanner) canMoveVoters(current []raftcore.NodeID) bool {
	return v.automaticMovesAllowed() &&
		!slices.ContainsFunc(current, func(n raftcore.NodeID) bool { return !v.isMetadataReplicaCaughtUp(n) })
}

func (v *metadataVoterPlanner) isMetadataReplicaCaughtUp(n raftcore.NodeID) bool {
	report := v.controller.leaderReport(raftcore.MetadataGroup)
	return report != nil && v.controller.isAlive(n) && !slices.Contains(report.GetLagging(), uint64(n))
}

// spreadVotersOverRacks returns the voters that the metadata Raft group should have for rack
// diversity. If the loss of one rack would cost the Raft group its quorum, it replaces one voter in
// that rack with a node in another rack. It never replaces this node, which is the leader.
func (v *metadataVoterPlanner) spreadVotersOverRacks(current []raftcore.NodeID) []raftcore.NodeID {
	rack, exposed := v.racks.RackWithMostVoters(current)
	if !exposed || !v.racks.AllNodesHaveRacks() || !v.canMoveVoters(current) {
		return current
	}

	for _, from := range slices.Backward(current) {
		if v.rackOf(from) != rack || from == v.controller.cfg.Node {
			continue
		}

		spare := slices.DeleteFunc(v.nodesEligibleAsNewVoters(current), func(to raftcore.NodeID) bool {
			return v.racks.RackSpreadGain(current, from, to) <= 0 || !v.isMetadataReplicaCaughtUp(to)
		})
		if len(spare) > 0 {
			return append(withoutNode(current, from), slices.MaxFunc(spare, func(a, b raftcore.NodeID) int {
				return cmp.Compare(v.racks.RackSpreadGain(current, from, a), v.racks.RackSpreadGain(current, from, b))
			}))
		}
	}

	return current
}

func withoutNode(nodes []raftcore.NodeID, n raftcore.NodeID) []raftcore.NodeID {
	return slices.DeleteFunc(slices.Clone(nodes), func(other raftcore.NodeID) bool { return other == n })
}

// shouldRemoveVoter reports whether a voter is draining, replaced or dead for too long.
func (v *metadataVoterPlanner) shouldRemoveVoter(n raftcore.NodeID) bool {
	after := v.controller.cfg.ReplaceAfterTicks
	return v.isDraining(n) ||
		v.controller.successorOf(n) != nil ||
		after > 0 && n != v.controller.cfg.Node && v.controller.latestClusterTick.TicksSinceLastMessage[n] >= after
}

// spareNodeWaitElectionTimeouts is how many election timeouts the controller waits for an
// unreachable node that could replace a draining voter of the metadata Raft group. After that time,
// the controller removes the draining voter without a replacement.
const spareNodeWaitElectionTimeouts = 10

// spareNodeMayBeRestarting reports whether a node that could become a voter of the metadata Raft
// group may only be restarting, because it was reachable recently. The controller waits for such a
// node to replace a departing voter. Otherwise only two voters would remain, and they could not
// tolerate any failure.
func (v *metadataVoterPlanner) spareNodeMayBeRestarting(current []raftcore.NodeID) bool {
	return slices.ContainsFunc(v.clusterMetadata.Nodes(), func(n *metav1.Node) bool {
		id := raftcore.NodeID(n.GetNodeId())
		return !slices.Contains(current, id) && n.GetState() != metav1.NodeState_NODE_STATE_DRAINING &&
			v.controller.latestClusterTick.TicksSinceLastMessage[id] <
				spareNodeWaitElectionTimeouts*v.controller.cfg.ElectionTicks
	})
}

// nodesEligibleAsNewVoters returns the nodes that could be added as voters of the metadata Raft
// group, in ascending order.
func (v *metadataVoterPlanner) nodesEligibleAsNewVoters(current []raftcore.NodeID) (spare []raftcore.NodeID) {
	for _, n := range v.clusterMetadata.Nodes() {
		id := raftcore.NodeID(n.GetNodeId())
		if !slices.Contains(current, id) && v.controller.isAlive(id) && v.controller.recentNodeReport(id) != nil &&
			n.GetState() != metav1.NodeState_NODE_STATE_DRAINING {
			spare = append(spare, id)
		}
	}
	return spare
}

// removeExcessVoters reduces voters to the wanted number of nodes. It removes unreachable nodes
// first, then nodes in the rack with the most voters, then the nodes with the highest IDs. The
// local node is removed last.
func (v *metadataVoterPlanner) removeExcessVoters(voters []raftcore.NodeID, want int) []raftcore.NodeID {
	rank := func(n raftcore.NodeID) int {
		switch {
		case n == v.controller.cfg.Node:
			return 0
		case v.controller.isAlive(n):
			return 1
		}
		return 2
	}

	for len(voters) > want {
		voters = withoutNode(voters, slices.MaxFunc(voters, func(a, b raftcore.NodeID) int {
			return cmp.Or(cmp.Compare(rank(a), rank(b)),
				cmp.Compare(v.countNodesInSameRack(voters, a), v.countNodesInSameRack(voters, b)), cmp.Compare(a, b))
		}))
	}

	slices.Sort(voters)
	return voters
}

// largestOddUpTo returns the largest odd number that is at most min(n, limit), or 1 if there is
// none.
func largestOddUpTo(n, limit int) int {
	n = max(1, min(n, limit))
	return n - 1 + n%2
}

func sameSet(a, b []raftcore.NodeID) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}
