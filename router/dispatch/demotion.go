package dispatch

import (
	"maps"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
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

	avoid := r.nodesNoBetterAsLeader(live)
	isBetter := func(n raftcore.NodeID) bool { return !slices.Contains(avoid, n) && !live.MayBeDown(n) }

	started := 0
	for _, h := range r.refreshReplicaStatusCache().leaderReplicas {
		if started == demotionTransfersMax {
			return
		}
		if live.Tick() < h.nextDemotionTransferTick || !slices.ContainsFunc(h.Board.Load().Voters, isBetter) {
			continue
		}

		started++
		h.nextDemotionTransferTick = live.Tick() + demotionRetryElectionTimeouts*r.electionTimeoutTicks()
		ctx.Send(h.PID, &actors.TransferLeadership{AvoidNodes: avoid, Term: h.term})
	}
}

// nodesNoBetterAsLeader includes this node. A node with unconfirmed ACLs refuses clients, so its
// leaderships may move to a slow node, and never back.
func (r *Router) nodesNoBetterAsLeader(live *Liveness) []raftcore.NodeID {
	if r.liveness.nodesWithUnconfirmedACLs[r.cfg.Replica.Node] {
		return slices.Sorted(maps.Keys(r.liveness.nodesWithUnconfirmedACLs))
	}

	avoid := slices.Concat(live.demotedNodes, r.cfg.Tables.Load().Full,
		metadata.NodesLackingKafkaListener(r.meta.Nodes()))
	for _, n := range r.meta.Nodes() {
		if n.GetState() == metav1.NodeState_NODE_STATE_DRAINING {
			avoid = append(avoid, raftcore.NodeID(n.GetNodeId()))
		}
	}
	return avoid
}
