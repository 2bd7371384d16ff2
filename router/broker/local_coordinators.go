package broker

import (
	"context"
	"iter"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/broker/transactions"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Coordinate passes a request to the coordinator of a consumer group. The request fails immediately
// if the coordinator is on another node.
func (d *Local) Coordinate(group string, r coordinator.Request) {
	g, err := d.localCoordinatorOf(group)
	if err != nil {
		r.Refuse(err)
		return
	}
	d.deps.Backend.Dispatch(dispatch.Routed{Group: g, Msg: &actors.ConsumerGroupRequest{Request: r}})
}

// CoordinateEach is like Coordinate, for many consumer groups. Each coordinator gets its requests in one
// message, so that it confirms its leadership or writes to its log once for all of them.
func (d *Local) CoordinateEach(requests iter.Seq2[string, coordinator.Request]) {
	batches := map[raftcore.GroupID]actors.ConsumerGroupRequests{}
	for group, r := range requests {
		if g, err := d.localCoordinatorOf(group); err != nil {
			r.Refuse(err)
		} else {
			batches[g] = append(batches[g], actors.ConsumerGroupRequest{Request: r})
		}
	}

	for g, batch := range batches { // coordinators are independent, so the order does not matter
		d.deps.Backend.Dispatch(dispatch.Routed{Group: g, Msg: batch})
	}
}

// localCoordinatorOf returns the Raft group that coordinates a consumer group, if this node leads it.
func (d *Local) localCoordinatorOf(group string) (raftcore.GroupID, error) {
	t := d.Table()
	p, ok := t.Meta.CoordinatorOf(group)
	if !ok {
		return 0, request.NoCoordinators()
	}

	g := raftcore.GroupID(t.Meta.Coordinators().GetPartitions()[p].GetGroupId())
	_, err := d.deps.Routes.FindLeader(t, g, request.Origin{NoForward: true})
	return g, err
}

// CoordinateAll calls newRequest once for each consumer group coordinator that this node leads, and
// sends the request to that coordinator. It returns the number of requests sent.
func (d *Local) CoordinateAll(newRequest func() coordinator.Request) (n int) {
	t := d.Table()
	for _, p := range t.Meta.Coordinators().GetPartitions() {
		h, ok := t.Replica(raftcore.GroupID(p.GetGroupId()))
		if !ok || h.Status.Load() == nil || h.Status.Load().Leader != d.deps.Backend.Node() {
			continue
		}

		d.deps.Backend.Dispatch(dispatch.Routed{
			Group: h.Group,
			Msg:   &actors.ConsumerGroupRequest{Request: newRequest()},
		})
		n++
	}
	return n
}

// CoordinatorNode returns the node that coordinates a consumer group, without querying other nodes.
// During an election it waits until a live node has won or ctx ends, because some clients give up
// if they receive an error or the address of a dead node.
func (d *Local) CoordinatorNode(ctx context.Context, group string) (leader raftcore.NodeID, err error) {
	meta := d.Table().Meta
	p, ok := meta.CoordinatorOf(group)
	if !ok {
		return 0, request.NoCoordinators()
	}

	g := raftcore.GroupID(meta.Coordinators().GetPartitions()[p].GetGroupId())
	d.deps.CallTracker.PollUntil(ctx, func() bool {
		leader = d.deps.Backend.Leader(g).Node
		return leader != 0 && !d.deps.Backend.Liveness().MayBeDown(leader)
	})
	if leader == 0 {
		return 0, reason.Errorf(reason.NoLeader,
			"the consumer group's coordinator is unavailable: a leader election is in progress")
	}
	return leader, nil
}

// Coordinates reports whether this node is currently the coordinator of a consumer group.
func (d *Local) Coordinates(group string) bool {
	meta := d.Table().Meta
	p, ok := meta.CoordinatorOf(group)
	return ok &&
		d.deps.Backend.Leader(raftcore.GroupID(meta.Coordinators().GetPartitions()[p].GetGroupId())).Node ==
			d.deps.Backend.Node()
}

// Transactions returns the transaction coordinators of this node.
func (d *Local) Transactions() *transactions.LocalTransactions { return d.broker.LocalTransactions }
