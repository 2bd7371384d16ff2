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
	started := 0
	for _, h := range r.refreshReplicaStatusCache().leaderReplicas {
		if started == demotionTransfersMax {
			return
		}
		if live.Tick() < h.nextDemotionTransferTick {
			continue
		}

		st := h.Board.Load()
		best, why := r.bestSuccessors(nodes, st, live)
		if why == leadership.ReasonUnknown {
			continue
		}

		started++
		h.nextDemotionTransferTick = live.Tick() + demotionRetryElectionTimeouts*r.electionTimeoutTicks()
		avoid := slices.DeleteFunc(slices.Clone(st.Voters), func(n raftcore.NodeID) bool {
			return slices.Contains(best, n)
		})
		ctx.Send(h.PID, &actors.TransferLeadership{AvoidNodes: avoid, Term: h.term, Reason: why})
	}
}

// bestSuccessors ranks the reachable voters of a local leader. Those outside the ISR are the last resort:
// on a slow leader, any follower may seem to lag.
func (r *Router) bestSuccessors(
	nodes leadership.Nodes, st *actors.Status, live *Liveness,
) (best []raftcore.NodeID, why leadership.Reason) {
	g := leadership.Group{Leader: r.cfg.Replica.Node}
	var preference leadership.Preference
	if placement, ok := r.meta.Group(st.Group); ok {
		g.FirstReplica, g.IsPinned = placement.Current[0].Node, placement.Pinned
		preference = r.meta.LeaderPreference(placement.Topic)
	}

	for _, skipped := range [...][]raftcore.NodeID{st.NodesOutsideISR(), nil} {
		g.Successors = slices.DeleteFunc(slices.Clone(st.Voters), func(n raftcore.NodeID) bool {
			return n == g.Leader || live.MayBeDown(n) || live.Leaving(n) || slices.Contains(skipped, n)
		})
		if best, why = nodes.BestLeaders(&g, preference); why != leadership.ReasonUnknown {
			break
		}
	}
	return best, why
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
