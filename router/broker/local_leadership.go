package broker

import (
	"context"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// AwaitLeader waits until this node knows a leader of p, or ctx ends.
func (d *Local) AwaitLeader(ctx context.Context, p *metav1.Partition) {
	d.deps.AwaitTable(ctx, func(*dispatch.Table) bool { return d.Partition(p).Node != 0 })
}

// ReasonToLeave returns why the leadership of p would return to its current leader if node n had it. It
// returns ReasonUnknown if n is as good a leader.
func (d *Local) ReasonToLeave(p *metav1.Partition, n raftcore.NodeID) leadership.Reason {
	meta, id := d.deps.Backend.Table().Meta, raftcore.GroupID(p.GetGroupId())
	placement, ok := meta.Group(id)
	if !ok {
		return leadership.ReasonUnknown
	}

	var nodes leadership.Nodes
	demoted := meta.DemotedNodes()
	for _, record := range meta.Nodes() {
		node := leadership.Node{ID: raftcore.NodeID(record.GetNodeId()), Rack: record.GetRack()}
		if slices.Contains(demoted, node.ID) {
			node.Condition = leadership.Demoted
		}
		nodes = append(nodes, node)
	}

	_, why := nodes.BestLeaders(&leadership.Group{
		Leader: n, Successors: []raftcore.NodeID{d.deps.Backend.Leader(id).Node},
		FirstReplica: placement.Current[0].Node, IsPinned: placement.Pinned,
	}, meta.LeaderPreference(placement.Topic))
	return why
}
