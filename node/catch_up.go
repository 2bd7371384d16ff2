package node

import (
	"context"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/node/internal/rollout"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// learnerCatchUpTracker reports the progress of each local replica that has been added to an
// existing Raft group:
//
//	learner -> caught up -> voter
//
// It tracks a replica until it is a voter. The metadata replica may remain a learner.
type learnerCatchUpTracker struct {
	reportStage       func(stage string, g raftcore.GroupID)
	isVoter           map[raftcore.GroupID]bool // groups whose replica is a voter
	lastReportedStage map[raftcore.GroupID]int
	// lastTableWithoutLearners is the last routing table in which every local replica was a voter,
	// or nil. While the set of Raft groups matches this table, reportStageChanges has nothing to
	// do.
	lastTableWithoutLearners *dispatch.Table
}

var catchUpStages = [...]string{"", "learner", "learner -> caught up", "learner -> caught up -> voter"}

func newLearnerCatchUpTracker(report func(string, raftcore.GroupID)) *learnerCatchUpTracker {
	return &learnerCatchUpTracker{reportStage: report, isVoter: map[raftcore.GroupID]bool{}, lastReportedStage: map[raftcore.GroupID]int{}}
}

func (p *learnerCatchUpTracker) reportStageChanges(t *dispatch.Table) {
	if p.lastTableWithoutLearners != nil && t.SameGroups(p.lastTableWithoutLearners) {
		return
	}
	p.lastTableWithoutLearners = t
	for _, g := range t.Groups() {
		if p.isVoter[g] {
			continue
		}
		h, _ := t.Hosted(g)
		st := h.Board.Load()
		if st == nil || catchUpStageOf(st) < len(catchUpStages)-1 {
			p.lastTableWithoutLearners = nil
		}
		if st == nil {
			continue
		}
		stage := catchUpStageOf(st)
		// Report every stage that the replica has passed since the previous call.
		for p.lastReportedStage[g] < stage && (stage < len(catchUpStages)-1 || p.lastReportedStage[g] > 0 || h.Joined) {
			p.lastReportedStage[g]++
			p.reportStage(catchUpStages[p.lastReportedStage[g]], g)
		}
		if stage == len(catchUpStages)-1 {
			p.isVoter[g] = true
			delete(p.lastReportedStage, g)
		}
	}
}

// catchUpStageOf returns the index of a replica's stage in catchUpStages, or 0 if the replica is
// not a member of its Raft group yet.
func catchUpStageOf(st *actors.Status) int {
	switch {
	case slices.Contains(st.Voters, st.Node):
		return 3
	case !slices.Contains(st.Learners, st.Node):
		return 0
	case st.Leader != 0 && st.Commit > 0 && st.Applied >= st.Commit:
		return 2
	}
	return 1
}

// caughtUpProbeError returns the result of /readyz/caught-up: the node is ready, and its voters have
// caught up since it started.
func (p *httpHandlers) caughtUpProbeError(ctx context.Context) error {
	if err := p.registration.readinessProbeError(); err != nil {
		return err
	}
	// Finish the check even if the prober gives up, so that the next probe benefits from it.
	return p.catchUp.Check(context.WithoutCancel(ctx), p.rolloutCluster())
}

// stallElectionTimeoutsMax is how many election timeouts a stopping node waits for a silent peer
// before it concludes that the peer has stopped too.
const stallElectionTimeoutsMax = 10

// rolloutCluster returns the input for the checks of a rolling restart. Call it only after the
// actors have started.
func (h *sharedNodeState) rolloutCluster() *rollout.Cluster {
	t, live := h.core.Table(), h.core.Liveness()
	c := &rollout.Cluster{Self: h.ID(), Groups: assignedGroups(t, h.ID()), Alive: []raftcore.NodeID{h.ID()}, Status: h.grpcServices.NodeStatus}
	c.IsGone = func(n raftcore.NodeID) bool {
		silentTicks, isKnown := live.Silence(n)
		return live.Leaving(n) || !isKnown || silentTicks >= stallElectionTimeoutsMax*electionTicks
	}
	for _, n := range t.Meta.Nodes() {
		if id := raftcore.NodeID(n.GetNodeId()); id != c.Self && live.Alive(id) {
			c.Alive = append(c.Alive, id)
		}
	}
	return c
}

// assignedGroups returns the Raft groups that have a replica on this node. It includes replicas that
// the metadata assigns to the node, but that the node has not started yet.
func assignedGroups(t *dispatch.Table, self raftcore.NodeID) []raftcore.GroupID {
	groups := slices.Clone(t.Groups())
	t.Meta.Groups(func(g metadata.Group) bool {
		if _, started := t.Hosted(g.ID); !started && slices.ContainsFunc(g.Current, func(m metadata.Member) bool { return m.Node == self }) {
			groups = append(groups, g.ID)
		}
		return true
	})
	return groups
}
