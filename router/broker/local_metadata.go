package broker

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// Node returns this node's ID.
func (d *Local) Node() uint64 { return uint64(d.deps.Backend.Node()) }

// Partition describes a partition's leader and replicas, for metadata responses.
type Partition struct {
	dispatch.Leader
	// Replicas lists the nodes that have a replica, with the preferred leader first. Adding and
	// Removing list the nodes that gain or lose a replica in a move that is in progress.
	Replicas, Adding, Removing []raftcore.NodeID
	Moving                     bool
	// OutOfSync lists the nodes whose replicas are not in sync, as far as this node knows.
	OutOfSync []raftcore.NodeID
}

// Partition describes a partition from local state, without querying other nodes.
func (d *Local) Partition(p *metav1.Partition) Partition {
	g := metadata.RaftGroupOfPartition(p)
	v := describePlacement(g, d.deps.Backend.Leader(g.ID))
	if core, ok := d.deps.Backend.(*dispatch.Core); ok {
		v.OutOfSync = core.NodesOutsideISR(g.ID)

		// An idle leader does not announce that a node is down, because the other nodes can see that.
		for _, n := range v.Replicas {
			if core.Liveness().IsUnseen(n) {
				v.OutOfSync = append(slices.Clip(v.OutOfSync), n)
			}
		}
	}
	return v
}

// describePlacement returns the leader and replicas of Raft group g as Kafka clients see them.
//
// It hides automatic moves. Otherwise kafka-reassign-partitions would refuse to start while the
// cluster rebalances, and monitoring tools would count the partition as under-replicated. During an
// automatic move it lists the old replicas, until the move ends or a new replica becomes the
// leader.
func describePlacement(g metadata.Group, leader dispatch.Leader) Partition {
	v := Partition{Leader: leader, Moving: g.Moving && !g.Open.Automatic()}
	for _, m := range g.Current {
		v.Replicas = append(v.Replicas, m.Node)
	}

	target := g.Open.Nodes()
	if !v.Moving {
		if slices.Contains(target, leader.Node) && !slices.Contains(v.Replicas, leader.Node) {
			v.Replicas = target
		}
		return v
	}

	for _, n := range target {
		if !slices.Contains(v.Replicas, n) {
			v.Adding = append(v.Adding, n)
		}
	}

	for _, n := range v.Replicas {
		if !slices.Contains(target, n) {
			v.Removing = append(v.Removing, n)
		}
	}
	return v
}

// RecordBytes returns the size of a partition's records on this node, or false if the partition has
// no local replica.
func (d *Local) RecordBytes(p *metav1.Partition) (int64, bool) {
	h, ok := d.Table().Replica(raftcore.GroupID(p.GetGroupId()))
	if !ok || h.Status.Load() == nil {
		return 0, false
	}
	return h.Status.Load().Bytes, true
}

// DiskBytes returns the free space and the total size of this node's disk.
func (d *Local) DiskBytes() (free, total uint64) { return d.deps.Config.DiskSpace.Bytes() }
