package admin

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// TransferLeader transfers a partition's leadership to a node and returns once that node is the
// leader.
func (d *Local) TransferLeader(ctx context.Context, topic string, partition int32, to raftcore.NodeID) error {
	_, err := d.admin.Placement.TransferLeader(ctx, &multiraftv1.TransferLeaderRequest{
		Topic:     topic,
		Partition: uint32(partition),
		NodeId:    uint64(to),
	})
	return err
}

// Move reassigns a partition to the given nodes, replacing any move in progress. If nodes is empty,
// it cancels the move in progress. It returns once the change is visible on this node, without
// waiting for the move to finish.
func (d *Local) Move(ctx context.Context, topic string, partition int32, nodes []uint64) error {
	resp, err := d.admin.Placement.MovePartition(ctx, &multiraftv1.MovePartitionRequest{
		Topic:     topic,
		Partition: uint32(partition),
		Nodes:     nodes,
		Supersede: len(nodes) > 0,
		Cancel:    len(nodes) == 0,
	})
	if err != nil {
		return err
	}

	// The move is committed, so a failed lookup only means that there is no partition to wait for.
	g, err := d.admin.Placement.lookupPartitionRaftGroup(topic, uint32(partition))
	if err == nil {
		d.admin.Placement.awaitMoveApplied(ctx, g, resp.GetTargetId())
	}
	return nil
}
