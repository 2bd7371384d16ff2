package controller

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// lacksRemoteStorage reports whether node n could neither read nor upload the remote records of g.
func (s *sharedPlannerState) lacksRemoteStorage(n raftcore.NodeID, g metadata.Group) bool {
	return g.Topic.GetConfig().GetWasTiered() && s.controller.recentNodeReport(n).GetLacksRemoteStorage()
}

// moveLeadersToRemoteStorage moves the leaders of tiered partitions off the nodes that lack the bucket.
// It waits half a minute, in which the other nodes notice an outage that affects them too. Unlike leader
// balancing, it waits for nothing else, because Kafka consumers are stalled meanwhile.
func (l *leaderPlanner) moveLeadersToRemoteStorage() {
	c := l.controller
	if !slices.ContainsFunc(l.clusterMetadata.Nodes(), func(n *metav1.Node) bool {
		return c.recentNodeReport(raftcore.NodeID(n.GetNodeId())).GetLacksRemoteStorage()
	}) {
		return
	}

	l.clusterMetadata.Groups(func(g metadata.Group) bool {
		report := c.leaderReport(g.ID)
		last, hasMoved := c.lastLeaderChangeTick[g.ID]
		if report == nil || !l.lacksRemoteStorage(report.leaderNode, g) ||
			c.nowTicks-c.nodeReports[report.leaderNode].remoteStorageTick < c.cfg.MinuteTicks/2 ||
			hasMoved && c.nowTicks-last < c.cfg.ElectionTicks {
			return true
		}

		// Each partition starts at another replica, so that no node gets all the leaders.
		for i := range g.Current {
			m := g.Current[(i+int(g.Partition))%len(g.Current)]
			if l.acceptsLeaders(m.Node) && !l.lacksRemoteStorage(m.Node, g) && l.canLead(g, m, report) {
				l.moveLeader(report, m, leadership.ReasonNoRemoteStorage)
				break
			}
		}
		return len(l.leaderTransfers) < c.cfg.Plan.Transfers
	})
}
