package node

import (
	"context"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/node/internal/rollout"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// learnerCatchUpTracker reports the progress of each local replica that has been added to an
// existing Raft group. Such a replica passes through these stages:
//
//	learner -> caught up -> voter
//
// Tracking ends when the replica is a voter. The node's replica of the metadata Raft group may
// remain a learner permanently.
type learnerCatchUpTracker struct {
	reportStage func(stage string, g raftcore.GroupID)
	progress    map[raftcore.GroupID]replicaCatchUp
	// lastTableWithoutLearners lets reportStageChanges skip its scan when there is nothing to
	// track. It is the node's list of replicas from the last scan if all of them were voters, and
	// otherwise nil.
	lastTableWithoutLearners *dispatch.Table
}

// replicaCatchUp is the latest stage of a local replica. A Raft group that leaves the node and returns
// has a new replica, which starts from the first stage.
type replicaCatchUp struct {
	replica raftcore.ReplicaID
	stage   int
}

const voterStage = len(catchUpStages) - 1

var catchUpStages = [...]string{"", "learner", "learner -> caught up", "learner -> caught up -> voter"}

func newLearnerCatchUpTracker(report func(string, raftcore.GroupID)) *learnerCatchUpTracker {
	return &learnerCatchUpTracker{reportStage: report, progress: map[raftcore.GroupID]replicaCatchUp{}}
}

func (p *learnerCatchUpTracker) reportStageChanges(t *dispatch.Table) {
	if p.lastTableWithoutLearners != nil && t.SameGroups(p.lastTableWithoutLearners) {
		return
	}

	maps.DeleteFunc(p.progress, func(g raftcore.GroupID, _ replicaCatchUp) bool {
		_, isHosted := t.Replica(g)
		return !isHosted
	})

	p.lastTableWithoutLearners = t
	for _, g := range t.Groups() {
		if h, _ := t.Replica(g); p.advance(h, h.Status.Load()) < voterStage {
			p.lastTableWithoutLearners = nil
		}
	}
}

// advance reports each stage that a replica has reached since the previous call, and returns the latest.
func (p *learnerCatchUpTracker) advance(h *dispatch.ReplicaHandle, st *actors.Status) int {
	last := p.progress[h.Group]
	if last.replica != h.Replica {
		last = replicaCatchUp{replica: h.Replica}
	}
	if st == nil || last.stage == voterStage {
		return last.stage
	}

	stage := catchUpStageOf(st)
	wasAlwaysVoter := stage == voterStage && last.stage == 0 && !h.Joined
	for last.stage < stage {
		last.stage++
		if !wasAlwaysVoter {
			p.reportStage(catchUpStages[last.stage], h.Group)
		}
	}

	p.progress[h.Group] = last
	return last.stage
}

// catchUpStageOf returns the index of a replica's stage in catchUpStages, or 0 if the replica is
// not a member of its Raft group yet.
func catchUpStageOf(st *actors.Status) int {
	switch {
	case slices.Contains(st.Voters, st.Node):
		return voterStage
	case !slices.Contains(st.Learners, st.Node):
		return 0
	case st.Leader != 0 && st.Commit > 0 && st.Applied >= st.Commit:
		return 2
	}
	return 1
}

// checkNodeCaughtUp implements the /readyz/caught-up probe. It returns nil if the node is ready,
// the replicas of any node that it replaces are rebuilt, and its voting replicas have caught up
// with their leaders since the node started.
func (p *httpHandlers) checkNodeCaughtUp(ctx context.Context) error {
	if err := p.registration.readinessProbeError(); err != nil {
		return err
	}
	if err := p.checkLostReplicasRebuilt(); err != nil {
		return err
	}

	// Finish the check even if the HTTP client disconnects. The check remembers which replicas have
	// caught up, which saves work for the next probe.
	return p.catchUpTracker.Check(context.WithoutCancel(ctx), p.clusterViewForRollingRestart)
}

// peerGoneAfterElectionTimeouts is how many election timeouts may pass without a message from a
// peer before a stopping node concludes that the peer has stopped too.
const peerGoneAfterElectionTimeouts = 10

// clusterViewForRollingRestart returns this node's view of the cluster, which package rollout uses
// for its safety checks during a rolling restart. Call it only after the actors have started.
func (h *sharedNodeState) clusterViewForRollingRestart() *rollout.ClusterView {
	t := h.core.Table()
	live := h.core.Liveness()
	c := &rollout.ClusterView{
		SelfID:          h.ID(),
		LocalRaftGroups: assignedRaftGroups(t, h.ID()),
		LiveNodes:       []raftcore.NodeID{h.ID()},
		QueryNodeStatus: h.grpcServices.NodeStatus,
	}

	c.IsNodeGone = func(n raftcore.NodeID) bool {
		silentTicks, isKnown := live.Silence(n)
		return live.Leaving(n) || !isKnown || silentTicks >= peerGoneAfterElectionTimeouts*ticksPerElectionTimeout
	}
	c.IsPartition = func(id raftcore.GroupID) bool {
		g, ok := t.Meta.Group(id)
		return ok && !g.Coordinates()
	}
	c.VotersAroundMove = func(g raftcore.GroupID) (outgoing, desired []raftcore.NodeID) {
		if replica, ok := t.Replica(g); ok {
			outgoing = outgoingVoters(t.Meta, replica.Status.Load())
		}
		target, _ := t.Meta.Target(g)
		return outgoing, target.Nodes()
	}

	for _, n := range t.Meta.Nodes() {
		if id := raftcore.NodeID(n.GetNodeId()); id != c.SelfID && live.Alive(id) {
			c.LiveNodes = append(c.LiveNodes, id)
		}
	}
	return c
}

// outgoingVoters returns the outgoing voters of a Raft group whose leader is in joint consensus. st
// is the status of the local replica, which may not have applied that membership change yet.
func outgoingVoters(meta *metadata.State, st *actors.Status) (nodes []raftcore.NodeID) {
	if st == nil {
		return nil
	}
	if !st.Joint {
		return st.Voters
	}

	placement, _ := meta.Group(st.Group)
	for _, id := range st.OutgoingIDs {
		n := raftcore.NodeID(id) // in the metadata Raft group, replica IDs equal node IDs
		if st.Group != raftcore.MetadataGroup {
			n, _ = placement.Node(id) // an unknown replica yields node 0, which counts as down
		}
		nodes = append(nodes, n)
	}

	return nodes
}

// assignedRaftGroups returns the Raft groups that have a replica on this node. A replica counts as
// soon as the metadata assigns it to the node, even if the node has not started it yet.
func assignedRaftGroups(t *dispatch.Table, self raftcore.NodeID) []raftcore.GroupID {
	groups := slices.Clone(t.Groups())
	for _, g := range t.Meta.GroupsOnNode(self) {
		if _, started := t.Replica(g.ID); !started && g.Kind != metadata.KindDeletedPartition {
			groups = append(groups, g.ID)
		}
	}
	return groups
}
