package rollout

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// PlacementView is what the local node knows about the placement of all replicas.
type PlacementView struct {
	SelfID raftcore.NodeID
	// Joined is true if the local node joined the cluster instead of bootstrapping it.
	Joined bool
	Meta   *metadata.State
	// IsUp reports whether a member of the cluster is in contact with the local node.
	IsUp func(raftcore.NodeID) bool
	// MetadataVoters and IsMetadataJoint give the actual membership of the metadata Raft group.
	MetadataVoters  []raftcore.NodeID
	IsMetadataJoint bool
	// ReplaceAfter is how long the controller waits for a node that is down. It is not positive if
	// the controller waits forever.
	ReplaceAfter time.Duration
}

// ReplacementTracker tracks whether a node that may replace a lost node must still wait for the
// lost replicas to be rebuilt. The zero value is ready to use.
//
// A lost node is a node that is down or was removed. The local node may replace it in these cases:
//
//   - The local node has the lost node's peer address.
//   - The local node has joined the cluster in this run.
//   - The local node is the last one that joined, and could take over a lost replica. This covers a
//     replacement at a new address that restarts, because no node stores that it is a replacement.
//
// No other node waits, so that a lost node cannot make the rest of the cluster unready. For the
// same reason, a node that has passed the check once never waits again.
type ReplacementTracker struct {
	mu            sync.Mutex
	isReplacement bool
	hasPassed     bool
}

// Check returns nil if the node need not wait, and otherwise the reason and the remedy. The node's
// copy of the cluster metadata must be up to date.
func (t *ReplacementTracker) Check(buildView func() *PlacementView) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.hasPassed {
		return nil
	}

	v := buildView()
	work := v.pendingRebuilds()
	t.isReplacement = t.isReplacement || v.mayBeReplacement(work)
	if t.isReplacement {
		if err := v.waitReason(work); err != nil {
			return err
		}
	}

	t.hasPassed = true
	return nil
}

// rebuilds is the work that remains until every Raft group has all its voters again.
type rebuilds struct {
	byLostNode map[raftcore.NodeID]*lostReplicas
	// incompleteGroups counts the Raft groups that have no voter on a lost node, but have yet to gain
	// a voter. The removal of a node shrinks the coordinators and the metadata Raft group, and a
	// disaster recovery leaves a Raft group with one voter.
	incompleteGroups int
	// couldUseSelf is true if some Raft group that can be rebuilt has no voter on the local node.
	couldUseSelf bool
}

// lostReplicas counts the Raft groups that have a voter on one lost node.
type lostReplicas struct {
	rebuildable, withoutQuorum int
}

func (v *PlacementView) isRemoved(n raftcore.NodeID) bool {
	_, removed := v.Meta.Removed(n)
	return removed
}

func (v *PlacementView) isLost(n raftcore.NodeID) bool {
	return n != v.SelfID && (v.isRemoved(n) || !v.IsUp(n))
}

func (v *PlacementView) hasAddressOf(n raftcore.NodeID) bool {
	return v.Meta.Successor(n, func(id raftcore.NodeID) bool { return id == v.SelfID }) != nil
}

func (v *PlacementView) pendingRebuilds() *rebuilds {
	work := &rebuilds{byLostNode: map[raftcore.NodeID]*lostReplicas{}}

	for _, g := range v.Meta.AllGroups() {
		switch g.Kind {
		case metadata.KindDeletedPartition: // its replicas do not move
		case metadata.KindMetadata:
			v.addMetadataGroup(work, g.PlacedNodes())
		default:
			v.addGroup(work, &g.Group)
		}
	}
	return work
}

func (v *PlacementView) addGroup(work *rebuilds, g *metadata.Group) {
	// Only an operator can remove a node that still has replicas, and thereby gives up the Raft
	// groups that cannot do without it.
	if !g.CanRebuildWithout(v.isRemoved) {
		return
	}

	canRebuild := g.CanRebuildWithout(v.isLost)
	hasLost := v.countLostVoters(work, g.PlacedNodes(), canRebuild)
	isIncomplete := !hasLost && len(g.Current) < min(g.Copies(), v.usableNodeCount())
	if isIncomplete {
		work.incompleteGroups++
	}

	hasSelf := slices.ContainsFunc(g.Current, func(m metadata.Member) bool { return m.Node == v.SelfID })
	work.couldUseSelf = work.couldUseSelf || (hasLost || isIncomplete) && canRebuild && !hasSelf
}

// faultTolerantVoters is the least number of voters with which a Raft group survives a failure.
const faultTolerantVoters = 3

func (v *PlacementView) addMetadataGroup(work *rebuilds, desired []raftcore.NodeID) {
	hasLost := v.countLostVoters(work, slices.Concat(desired, v.MetadataVoters), true)

	// During joint consensus, a lost node may be among the outgoing voters.
	isIncomplete := !hasLost && (v.IsMetadataJoint ||
		len(v.MetadataVoters) < faultTolerantVoters && v.usableNodeCount() >= faultTolerantVoters)
	if isIncomplete {
		work.incompleteGroups++
	}

	hasSelf := slices.Contains(v.MetadataVoters, v.SelfID)
	work.couldUseSelf = work.couldUseSelf || (hasLost || isIncomplete) && !hasSelf
}

// countLostVoters counts one Raft group for each lost node among its voters, and reports whether
// there is such a node.
func (v *PlacementView) countLostVoters(work *rebuilds, voters []raftcore.NodeID, canRebuild bool) (found bool) {
	for i, n := range voters {
		if !v.isLost(n) || slices.Contains(voters[:i], n) {
			continue
		}

		found = true
		if work.byLostNode[n] == nil {
			work.byLostNode[n] = new(lostReplicas)
		}
		if canRebuild {
			work.byLostNode[n].rebuildable++
		} else {
			work.byLostNode[n].withoutQuorum++
		}
	}
	return found
}

// usableNodeCount returns the number of nodes that are up and not draining.
func (v *PlacementView) usableNodeCount() (count int) {
	for _, n := range v.Meta.Nodes() {
		if n.GetState() != metav1.NodeState_NODE_STATE_DRAINING && !v.isLost(raftcore.NodeID(n.GetNodeId())) {
			count++
		}
	}
	return count
}

func (v *PlacementView) mayBeReplacement(work *rebuilds) bool {
	self, _ := v.Meta.Node(v.SelfID)
	nodes := v.Meta.Nodes()
	isNewest := len(nodes) > 0 && nodes[len(nodes)-1] == self

	return v.Joined && (self.GetStartNumber() <= 1 || isNewest && work.couldUseSelf) ||
		slices.ContainsFunc(slices.Collect(maps.Keys(work.byLostNode)), v.hasAddressOf)
}

// waitReason returns one line for each thing that the node waits for, or nil if there is none.
func (v *PlacementView) waitReason(work *rebuilds) error {
	var lines []string
	for _, n := range slices.Sorted(maps.Keys(work.byLostNode)) {
		lines = append(lines, v.describeLostNode(n, work.byLostNode[n]))
	}

	if work.incompleteGroups > 0 {
		lines = append(lines, fmt.Sprintf("this node is new, and %d Raft groups have yet to gain a voter. %s",
			work.incompleteGroups, stalledRebuildAdvice))
	}

	if len(lines) == 0 {
		return nil
	}
	return errors.New(strings.Join(lines, "\n"))
}

const stalledRebuildAdvice = "If that number does not fall, run mrctl cluster health, " +
	"which reports causes such as too little disk space or too few nodes"

func (v *PlacementView) describeLostNode(n raftcore.NodeID, lost *lostReplicas) string {
	subject := fmt.Sprintf("this node may be the replacement for node %d, which is down", n)
	switch {
	case v.isRemoved(n):
		subject = fmt.Sprintf("this node may be the replacement for node %d, which was removed", n)
	case v.hasAddressOf(n):
		subject = fmt.Sprintf("this node has replaced node %d", n)
	}

	if lost.withoutQuorum > 0 {
		return fmt.Sprintf("%s, but %d Raft groups cannot be rebuilt, because a majority of their replicas is on "+
			"nodes that are down. To find them, run mrctl cluster health. If those nodes still have their data, "+
			"start them. Otherwise delete the affected topics, or give up the replicas with mrctl node remove %d "+
			"--force and see docs/disaster-recovery.md", subject, lost.withoutQuorum, n)
	}

	return fmt.Sprintf("%s, and the replicas of %d Raft groups have yet to be rebuilt. %s",
		subject, lost.rebuildable, v.rebuildAdvice(n))
}

func (v *PlacementView) rebuildAdvice(n raftcore.NodeID) string {
	node, _ := v.Meta.Node(n)
	isUp := func(id raftcore.NodeID) bool { return !v.isLost(id) }
	isReplaced := v.Meta.Successor(n, isUp) != nil
	if v.isRemoved(n) || node.GetState() == metav1.NodeState_NODE_STATE_DRAINING || isReplaced {
		return stalledRebuildAdvice
	}

	start := "The rebuild does not start by itself, because --replace-after is 0"
	if v.ReplaceAfter > 0 {
		start = fmt.Sprintf("The rebuild starts when node %d has been down for %s (--replace-after)", n, v.ReplaceAfter)
	}
	return fmt.Sprintf("%s. Start node %d. If its data is lost, start the rebuild now: mrctl node remove %d --force",
		start, n, n)
}
