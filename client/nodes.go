package client

import (
	"context"
	"errors"
	"fmt"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// DrainNode starts moving all replicas off a node, or cancels the drain if cancel is true. It
// returns what remains on the node without waiting. Call it again to poll the progress.
func (c *Client) DrainNode(ctx context.Context, node uint64, cancel bool) (*multiraftv1.DrainNodeResponse, error) {
	return callRPC(ctx, &c.rpcClient, fmt.Sprintf("drain node %d", node),
		multiraftv1.AdminServiceClient.DrainNode, &multiraftv1.DrainNodeRequest{NodeId: node, Cancel: cancel})
}

// DemoteNode makes a node transfer its leaderships and keep its replicas, or ends the demotion if
// cancel is true. It does not wait for the transfers. At most a minority of the nodes can be demoted.
func (c *Client) DemoteNode(ctx context.Context, node uint64, cancel bool) error {
	_, err := callRPC(ctx, &c.rpcClient, fmt.Sprintf("demote node %d", node),
		multiraftv1.AdminServiceClient.DemoteNode, &multiraftv1.DemoteNodeRequest{NodeId: node, Cancel: cancel})
	return err
}

// RemoveNode permanently removes a node from the cluster. Set force to remove a lost node that
// still has replicas assigned to it.
func (c *Client) RemoveNode(ctx context.Context, node uint64, force bool) error {
	_, err := callRPC(ctx, &c.rpcClient, fmt.Sprintf("remove node %d", node),
		multiraftv1.AdminServiceClient.RemoveNode, &multiraftv1.RemoveNodeRequest{NodeId: node, Force: force})
	return err
}

// CanStop reports whether every Raft group would stay available if the node were stopped. If not,
// the response gives the reasons.
func (c *Client) CanStop(ctx context.Context, node uint64) (*multiraftv1.CanStopResponse, error) {
	return callRPC(ctx, &c.rpcClient, fmt.Sprintf("check whether node %d can stop", node),
		multiraftv1.AdminServiceClient.CanStop, &multiraftv1.CanStopRequest{NodeId: node})
}

// CanStopRack is like [Client.CanStop] for stopping all nodes of a rack together.
func (c *Client) CanStopRack(ctx context.Context, rack string) (*multiraftv1.CanStopResponse, error) {
	if rack == "" {
		return nil, errors.New("check whether a rack can stop: the rack name is empty")
	}

	return callRPC(ctx, &c.rpcClient, fmt.Sprintf("check whether rack %q can stop", rack),
		multiraftv1.AdminServiceClient.CanStop, &multiraftv1.CanStopRequest{Rack: rack})
}

// MovePartition starts reassigning a partition to the given nodes. The first node is the preferred
// leader. MovePartition does not wait for the move; poll it with [Client.MoveProgress].
//
// The move replaces any move that automatic rebalancing has started for the partition. It also pins
// the partition: rebalancing skips it until [Client.UnpinPartition] is called.
func (c *Client) MovePartition(
	ctx context.Context, topic string, partition uint32, nodes []uint64,
) (*multiraftv1.MovePartitionResponse, error) {
	return c.movePartition(ctx, &multiraftv1.MovePartitionRequest{Topic: topic, Partition: partition, Nodes: nodes})
}

// CancelMove cancels a partition move that is in progress, even if the move is waiting for a node
// that is down. It returns the partition's current placement without waiting for the move to be
// rolled back. Use [Client.MoveProgress] to follow the rollback.
func (c *Client) CancelMove(
	ctx context.Context, topic string, partition uint32,
) (*multiraftv1.MovePartitionResponse, error) {
	return c.movePartition(ctx, &multiraftv1.MovePartitionRequest{Topic: topic, Partition: partition, Cancel: true})
}

// MoveProgress returns the progress of a partition move. targetID identifies the move: pass the
// TargetId from the response of MovePartition or CancelMove.
func (c *Client) MoveProgress(
	ctx context.Context, topic string, partition uint32, targetID uint64,
) (*multiraftv1.MovePartitionResponse, error) {
	return c.movePartition(ctx, &multiraftv1.MovePartitionRequest{
		Topic:     topic,
		Partition: partition,
		TargetId:  targetID,
	})
}

func (c *Client) movePartition(
	ctx context.Context, req *multiraftv1.MovePartitionRequest,
) (*multiraftv1.MovePartitionResponse, error) {
	return callRPC(ctx, &c.rpcClient, fmt.Sprintf("move %s/%d", req.GetTopic(), req.GetPartition()),
		multiraftv1.AdminServiceClient.MovePartition, req)
}

// TransferLeader transfers the leadership of a partition to a node and returns the new leader. If
// node is 0, the cluster chooses the node.
func (c *Client) TransferLeader(ctx context.Context, topic string, partition uint32, node uint64) (uint64, error) {
	resp, err := callRPC(ctx, &c.rpcClient, fmt.Sprintf("transfer leadership of %s/%d", topic, partition),
		multiraftv1.AdminServiceClient.TransferLeader, &multiraftv1.TransferLeaderRequest{
			Topic:     topic,
			Partition: partition,
			NodeId:    node,
		})
	return resp.GetLeader(), err
}

// DescribeRebalancing returns the automatic replica moves that are running and planned, and the
// pinned partitions, which rebalancing skips.
func (c *Client) DescribeRebalancing(ctx context.Context) (*multiraftv1.DescribeRebalancingResponse, error) {
	return callRPC(ctx, &c.rpcClient, "describe rebalancing", multiraftv1.AdminServiceClient.DescribeRebalancing,
		&multiraftv1.DescribeRebalancingRequest{})
}

// SetRebalancing turns automatic replica moves on or off. Moves in progress continue.
func (c *Client) SetRebalancing(ctx context.Context, enabled bool) error {
	_, err := callRPC(ctx, &c.rpcClient, "turn rebalancing on or off",
		multiraftv1.AdminServiceClient.SetRebalancing, &multiraftv1.SetRebalancingRequest{Enabled: enabled})
	return err
}

// SpreadTopics turns automatic replica moves on, including those that only even out a topic. A new
// cluster makes those from the start, and an upgraded one only after this call.
func (c *Client) SpreadTopics(ctx context.Context) error {
	_, err := callRPC(ctx, &c.rpcClient, "turn on the spreading of topics",
		multiraftv1.AdminServiceClient.SetRebalancing,
		&multiraftv1.SetRebalancingRequest{Enabled: true, SpreadTopics: true})
	return err
}

// UnpinPartition allows automatic moves of a partition that [Client.MovePartition] has pinned. It
// returns 1 if the partition was pinned, and 0 if not.
func (c *Client) UnpinPartition(ctx context.Context, topic string, partition uint32) (unpinned uint32, err error) {
	return c.unpinPartitions(ctx, &multiraftv1.UnpinPartitionsRequest{Topic: topic, Partition: &partition})
}

// UnpinTopic is like [Client.UnpinPartition] for all partitions of a topic. It returns the number of
// partitions that were pinned.
func (c *Client) UnpinTopic(ctx context.Context, topic string) (unpinned uint32, err error) {
	return c.unpinPartitions(ctx, &multiraftv1.UnpinPartitionsRequest{Topic: topic})
}

func (c *Client) unpinPartitions(ctx context.Context, req *multiraftv1.UnpinPartitionsRequest) (uint32, error) {
	resp, err := callRPC(ctx, &c.rpcClient, "unpin partitions of "+req.GetTopic(),
		multiraftv1.AdminServiceClient.UnpinPartitions, req)
	return resp.GetUnpinned(), err
}
