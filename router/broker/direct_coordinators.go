package broker

import (
	"context"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Coordinate brings a request about a consumer group to its coordinator, if that is led here. Else it ends at once.
func (d *Direct) Coordinate(group string, r coordinator.Request) {
	t := d.Table()
	p, ok := t.Meta.CoordinatorOf(group)
	if !ok {
		r.Refuse(errNoCoordinators())
		return
	}
	g := raftcore.GroupID(t.Meta.Coordinators().GetPartitions()[p].GetGroupId())
	to, err := d.s.routes.leaderOf(t, g, Origin{NoForward: true})
	if err != nil {
		r.Refuse(err)
		return
	}
	d.s.core.Dispatch(dispatch.Routed{Group: to.Here.Group, Msg: &actors.Coordinate{Request: r}})
}

// CoordinateAll brings a request of its own to each coordinator that is led here, and says how many these are.
func (d *Direct) CoordinateAll(ask func() coordinator.Request) (n int) {
	t := d.Table()
	for _, p := range t.Meta.Coordinators().GetPartitions() {
		h, ok := t.Hosted(raftcore.GroupID(p.GetGroupId()))
		if !ok || h.Board.Load() == nil || h.Board.Load().Leader != d.s.core.Node() {
			continue
		}
		d.s.core.Dispatch(dispatch.Routed{Group: h.Group, Msg: &actors.Coordinate{Request: ask()}})
		n++
	}
	return n
}

// CoordinatorNode returns the node that leads the coordinator of a consumer group. It asks nobody, and until ctx ends it waits for the
// end of an election: some clients give up when they are told that there is no coordinator now, or one that has gone.
func (d *Direct) CoordinatorNode(ctx context.Context, group string) (leader raftcore.NodeID, err error) {
	meta := d.Table().Meta
	p, ok := meta.CoordinatorOf(group)
	if !ok {
		return 0, errNoCoordinators()
	}
	g := raftcore.GroupID(meta.Coordinators().GetPartitions()[p].GetGroupId())
	d.s.calls.Poll(ctx, func() bool {
		leader = d.s.core.Leader(g).Node
		return leader != 0 && !d.s.core.Liveness().MayBeDown(leader)
	})
	if leader == 0 {
		return 0, reason.Errorf(reason.NoLeader, "the consumer group's coordinator is unavailable: a leader election is in progress")
	}
	return leader, nil
}

// Coordinates says whether this node speaks for a consumer group now.
func (d *Direct) Coordinates(group string) bool {
	meta := d.Table().Meta
	p, ok := meta.CoordinatorOf(group)
	return ok && d.s.core.Leader(raftcore.GroupID(meta.Coordinators().GetPartitions()[p].GetGroupId())).Node == d.s.core.Node()
}
