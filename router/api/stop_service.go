package api

import (
	"context"
	"fmt"
	"slices"
	"sync"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
)

// CanStop says whether every group goes on without a node.
func (s *statusService) CanStop(ctx context.Context, req *multiraftv1.CanStopRequest) (*multiraftv1.CanStopResponse, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	ctx, cancel := bounded(ctx)
	defer cancel()
	if resp, ok, err := asLeaderSees(ctx, s.seam, func(ctx context.Context, leader multiraftv1.AdminServiceClient) (*multiraftv1.CanStopResponse, error) {
		return leader.CanStop(ctx, req)
	}); ok || err != nil {
		return resp, s.refused(err)
	}
	n, meta := raftcore.NodeID(req.GetNodeId()), s.core.Table().Meta
	if _, known := meta.Node(n); !known {
		if _, removed := meta.Removed(n); removed {
			return nil, fail(reason.NodeRemoved, "node %d was removed", n)
		}
		return nil, fail(reason.UnknownNode, "no node with ID %d", n)
	}
	reasons := s.census(ctx).needs(n)
	return &multiraftv1.CanStopResponse{CanStop: len(reasons) == 0, Reasons: reasons}, nil
}

// needs lists the groups that do not go on without a node.
func (c *census) needs(n raftcore.NodeID) []*multiraftv1.HealthReason {
	var needs reasonList
	room := sync.OnceValue(func() bool { return c.canLeave(n) })
	for _, g := range c.groups {
		if !slices.Contains(g.members, n) || g.learner(n) {
			continue
		}
		switch left, needed := g.without(n); {
		case g.leader == 0:
			needs.add(g.what+" has no leader", "the Raft group has no leader, so mrctl cannot check whether stopping the node is safe",
				"find out why there is no leader: mrctl cluster health")
		case g.joint:
			needs.add(g.what+" has a membership change in progress",
				"until the membership change completes, the Raft group needs a majority of both its old and its new voters", "wait a moment and check again")
		case len(left) < needed:
			needs.add(fmt.Sprintf("%s would lose its quorum without node %d", g.what, n),
				fmt.Sprintf("only nodes %v would remain running and caught up, but a quorum requires %d of %d voters", left, needed, len(g.voters)),
				c.stopTry(&g, n, room))
		}
	}
	return needs.all()
}

// stopTry is what lets a node stop. Others that are away come first: a drain then moves copies, and votes, that need not move.
// It is advised only where all that the node has can go somewhere.
func (c *census) stopTry(g *groupState, n raftcore.NodeID, room func() bool) string {
	others := func(nodes []raftcore.NodeID) []raftcore.NodeID {
		return slices.DeleteFunc(slices.Clone(nodes), func(m raftcore.NodeID) bool { return m == n || !slices.Contains(g.voters, m) })
	}
	if away := others(g.missing); len(away) > 0 {
		return fmt.Sprintf("bring nodes %v back up first. For instructions, run mrctl cluster health", away)
	}
	if behind := others(g.lagging); len(behind) > 0 {
		return fmt.Sprintf("wait for nodes %v to catch up and for the cluster to be healthy. To check, run mrctl cluster health", behind)
	}
	if room() {
		return fmt.Sprintf("move the node's replicas to other nodes: mrctl node drain %d", n)
	}
	return fmt.Sprintf("add a node, because no existing node can take over this node's replicas: multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join %s. Then run mrctl node drain %d", c.someAddr(n), n)
}

// canLeave says whether there is a node for each replica of n, and for its vote in the metadata group.
func (c *census) canLeave(n raftcore.NodeID) bool {
	for _, g := range c.groups {
		held := g.members
		if g.id == raftcore.MetadataGroup { // all nodes are members
			held = g.voters
		}
		if slices.Contains(held, n) && len(c.free(held)) == 0 {
			return false
		}
	}
	return true
}

func (g *groupState) learner(n raftcore.NodeID) bool {
	return len(g.voters) > 0 && !slices.Contains(g.voters, n)
}

// without returns the voters that would be left to go on, and how many are needed.
func (g *groupState) without(n raftcore.NodeID) (left []raftcore.NodeID, needed int) {
	for _, v := range g.voters {
		if v != n && !slices.Contains(g.missing, v) && !slices.Contains(g.lagging, v) {
			left = append(left, v)
		}
	}
	return left, len(g.voters)/2 + 1
}
