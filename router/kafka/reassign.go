package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/reason"
)

// alterReassignments moves partitions to other nodes, or takes that back. Each answer says that a move has begun.
func (c *conn) alterReassignments(ctx context.Context, req *kmsg.AlterPartitionAssignmentsRequest) kmsg.Response {
	ctx, cancel := patience(ctx, req.TimeoutMillis)
	defer cancel()
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	if err := c.mayCluster(ctx, req); err != nil {
		resp.ErrorCode, resp.ErrorMessage = describeProblem(err)
		return resp
	}
	for _, t := range req.Topics {
		got := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		got.Topic, got.Partitions = t.Topic, make([]kmsg.AlterPartitionAssignmentsResponseTopicPartition, len(t.Partitions))
		some(len(t.Partitions), func(i int) {
			p := &got.Partitions[i]
			p.Partition = t.Partitions[i].Partition
			p.ErrorCode, p.ErrorMessage = describeProblem(c.reassign(ctx, t.Topic, t.Partitions[i]))
		})
		resp.Topics = append(resp.Topics, got)
	}
	return resp
}

func (c *conn) reassign(ctx context.Context, topic string, to kmsg.AlterPartitionAssignmentsRequestTopicPartition) error {
	p, err := c.partitionOf(topic, to.Partition)
	if err != nil {
		return err
	}
	var nodes []uint64
	for _, n := range to.Replicas {
		nodes = append(nodes, uint64(max(0, n))) // 0 is none
	}
	switch {
	case to.Replicas != nil && len(nodes) == 0:
		return &problem{kerr.InvalidReplicaAssignment.Code, "the replica list is empty"}
	case to.Replicas == nil && !c.Seam.Partition(p).Moving:
		return &problem{kerr.NoReassignmentInProgress.Code, "no reassignment is in progress for this partition"}
	}
	err = c.Seam.Move(ctx, topic, to.Partition, nodes)
	switch api.ReasonOf(err) {
	case reason.InvalidArgument, reason.UnknownNode, reason.NodeRemoved, reason.NodeDraining:
		return &problem{kerr.InvalidReplicaAssignment.Code, err.Error()}
	case reason.RemovalPending:
		return &problem{kerr.ReassignmentInProgress.Code, err.Error()}
	}
	return adminProblem(err)
}

// listReassignments lists the partitions that are on their way to other nodes, whoever has ordered that.
func (c *conn) listReassignments(ctx context.Context, req *kmsg.ListPartitionReassignmentsRequest) kmsg.Response {
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	if err := c.mayCluster(ctx, req); err != nil {
		resp.ErrorCode, resp.ErrorMessage = describeProblem(err)
		return resp
	}
	if req.Topics == nil {
		for _, t := range c.topicsSeen(ctx) {
			req.Topics = append(req.Topics, kmsg.ListPartitionReassignmentsRequestTopic{Topic: t.GetName(), Partitions: allPartitions(len(t.GetPartitions()))})
		}
	}
	for _, t := range req.Topics {
		got := kmsg.NewListPartitionReassignmentsResponseTopic()
		got.Topic = t.Topic
		for _, n := range t.Partitions {
			p, err := c.partitionOf(t.Topic, n)
			if err != nil || !c.seesTopic(ctx, t.Topic) {
				continue // it is not on its way
			}
			if v := c.Seam.Partition(p); v.Moving {
				got.Partitions = append(got.Partitions, moving(n, v))
			}
		}
		if len(got.Partitions) > 0 {
			resp.Topics = append(resp.Topics, got)
		}
	}
	return resp
}

func moving(n int32, v api.Partition) kmsg.ListPartitionReassignmentsResponseTopicPartition {
	p := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
	p.Partition, p.AddingReplicas, p.RemovingReplicas = n, numbers(v.Adding), numbers(v.Removing)
	p.Replicas = append(numbers(v.Replicas), p.AddingReplicas...)
	return p
}

func numbers(nodes []raftcore.NodeID) []int32 {
	all := make([]int32, len(nodes))
	for i, n := range nodes {
		all[i] = int32(n)
	}
	return all
}
