package dispatch

import (
	"maps"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// A node transfers its leaderships while the metadata demotes it, and while it cannot confirm its
// ACLs. It still campaigns, because a slow leader is better than none, and then transfers again.

const (
	// demotionTransfersMax limits the transfers that a demoted node starts in one report interval.
	demotionTransfersMax = 256
	// A transfer that fails delays appends, so the next one waits for this many election timeouts.
	demotionRetryElectionTimeouts = 3
)

// hasUnconfirmedACLs reports whether this node's ACLs have used up two thirds of their validity.
// The rest is the time for the transfers, before the node refuses clients.
func (q *metadataFreshnessChecker) hasUnconfirmedACLs() bool {
	if q.cfg.InformedMax == 0 || !q.queryInFlight || !q.meta.Access().Authorization() {
		return false
	}

	since := q.queryStartedAtMillis
	if at := q.cfg.Tables.metadataConfirmedAtMillis.Load(); at != nil {
		since = *at
	}
	return q.cfg.monotonicClock.SteadyMillis()-since >= q.cfg.InformedMax.Milliseconds()*2/3
}

func (h *livenessTracker) setACLsUnconfirmed(n raftcore.NodeID, isUnconfirmed bool) {
	if _, isMember := h.meta.Node(n); isMember && isUnconfirmed {
		h.nodesWithUnconfirmedACLs[n] = true
	} else {
		delete(h.nodesWithUnconfirmedACLs, n)
	}
}

// demotedNodes returns the nodes that should not lead, in ascending order.
func (h *livenessTracker) demotedNodes() []raftcore.NodeID {
	nodes := slices.AppendSeq(h.meta.DemotedNodes(), maps.Keys(h.nodesWithUnconfirmedACLs))
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// isLastChoiceForLeader is safe to call from a replica's goroutine.
func (r *routerState) isLastChoiceForLeader(n raftcore.NodeID) bool {
	live := r.cfg.Tables.Liveness()
	return live.recentlyRecovered(n) || live != nil && slices.Contains(live.demotedNodes, n)
}

// transferLeadershipsIfDemoted starts the transfers of the Raft groups that have a better leader.
func (r *Router) transferLeadershipsIfDemoted(ctx actor.Context, live *Liveness) {
	if !slices.Contains(live.demotedNodes, r.cfg.Replica.Node) {
		return
	}

	nodes := r.nodesForLeadership(live)
	why := func(successor raftcore.NodeID) leadership.Reason {
		g := leadership.Group{Leader: r.cfg.Replica.Node, Successors: []raftcore.NodeID{successor}}
		_, reason := nodes.BestLeaders(&g, leadership.Preference{})
		return reason
	}

	started := 0
	for _, h := range r.refreshReplicaStatusCache().leaderReplicas {
		if started == demotionTransfersMax {
			return
		}
		if live.Tick() < h.nextDemotionTransferTick {
			continue
		}

		// The pin and the preference do not matter here, because the replica picks the successor.
		isBetter := func(n raftcore.NodeID) bool { return !live.MayBeDown(n) && why(n) != leadership.ReasonUnknown }
		voters := h.Status.Load().Voters
		better := slices.IndexFunc(voters, isBetter)
		if better < 0 {
			continue
		}

		started++
		h.nextDemotionTransferTick = live.Tick() + demotionRetryElectionTimeouts*r.electionTimeoutTicks()
		ctx.Send(h.PID, &actors.TransferLeadership{
			AvoidNodes: slices.DeleteFunc(slices.Clone(voters), isBetter), Term: h.term, Reason: why(voters[better]),
		})
	}
}

// bestSuccessors implements actors.Config.BestSuccessors. It is safe to call from a replica's goroutine.
func (r *routerState) bestSuccessors(id raftcore.GroupID, voters []raftcore.NodeID) []raftcore.NodeID {
	meta := r.cfg.Tables.Load().Meta
	placement, ok := meta.Group(id)
	if !ok {
		return voters
	}

	// The leader has to go, so it ranks below the other voters, whose fitness the replica has checked.
	var nodes leadership.Nodes
	for _, n := range meta.Nodes() {
		node := leadership.Node{ID: raftcore.NodeID(n.GetNodeId()), Rack: n.GetRack()}
		if node.ID == r.cfg.Replica.Node {
			node.Condition = leadership.Demoted
		}
		nodes = append(nodes, node)
	}

	best, why := nodes.BestLeaders(&leadership.Group{
		Leader: r.cfg.Replica.Node, Successors: voters, FirstReplica: placement.Current[0].Node,
		IsPinned: placement.Pinned,
	}, meta.LeaderPreference(placement.Topic))
	if why == leadership.ReasonUnknown {
		return voters
	}
	return best
}

// nodesForLeadership returns the nodes' conditions as far as this node knows them without the controller.
func (r *Router) nodesForLeadership(live *Liveness) (nodes leadership.Nodes) {
	unready := slices.Concat(r.cfg.Tables.Load().Full, metadata.NodesLackingKafkaListener(r.meta.Nodes()))
	for _, n := range r.meta.Nodes() {
		node := leadership.Node{ID: raftcore.NodeID(n.GetNodeId()), Rack: n.GetRack()}
		switch {
		case r.liveness.nodesWithUnconfirmedACLs[node.ID]:
			node.Condition = leadership.UnconfirmedACLs
		case slices.Contains(live.demotedNodes, node.ID):
			node.Condition = leadership.Demoted
		case slices.Contains(unready, node.ID) || n.GetState() == metav1.NodeState_NODE_STATE_DRAINING:
			node.Condition = leadership.Unready
		}
		nodes = append(nodes, node)
	}
	return nodes
}
