package kafka

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/reason"
)

// placementHandler serves leader elections and partition reassignments.
type placementHandler struct {
	broker  *broker.Direct
	auth    *authorizer
	catalog *catalog
}

const (
	partitionsAtOnceMax = 16 // of one request, that are elected for or moved
	successorTimeout    = time.Second
	preferredElection   = 0 // the other kind would take a replica that may have lost something
)

// patience is how long a request about partitions may take.
func patience(ctx context.Context, millis int32) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, min(topicTimeoutMax, time.Duration(max(0, millis))*time.Millisecond))
}

// some runs f for 0 to n-1, several at once, and returns when all have ended.
func some(n int, f func(i int)) {
	var wg sync.WaitGroup
	turns := make(chan struct{}, partitionsAtOnceMax)
	for i := range n {
		turns <- struct{}{}
		wg.Go(func() {
			defer func() { <-turns }()
			f(i)
		})
	}
	wg.Wait()
}

// electLeaders hands leadership to the replicas that should have it. Who asks for all partitions hears of those alone with which
// something was to do, as in Kafka.
func (h *placementHandler) electLeaders(ctx context.Context, req *kmsg.ElectLeadersRequest) kmsg.Response {
	ctx, cancel := patience(ctx, req.TimeoutMillis)
	defer cancel()
	resp, all := kmsg.NewPtrElectLeadersResponse(), req.Topics == nil
	denied := h.auth.mayCluster(ctx, req)
	if resp.ErrorCode = codeOf(denied); all && denied == nil {
		for _, t := range h.broker.Table().Meta.TopicsByName() {
			req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: t.GetName(), Partitions: allPartitions(len(t.GetPartitions()))})
		}
	}
	for _, t := range req.Topics {
		results := make([]kmsg.ElectLeadersResponseTopicPartition, len(t.Partitions))
		some(len(results), func(i int) {
			results[i].Partition = t.Partitions[i]
			err := denied
			if err == nil {
				err = h.elect(ctx, t.Topic, t.Partitions[i], req.ElectionType)
			}
			results[i].ErrorCode, results[i].ErrorMessage = describeProblem(err)
		})
		got := kmsg.NewElectLeadersResponseTopic()
		got.Topic = t.Topic
		for _, r := range results {
			if !all || r.ErrorCode != kerr.ElectionNotNeeded.Code {
				got.Partitions = append(got.Partitions, r)
			}
		}
		if len(got.Partitions) > 0 {
			resp.Topics = append(resp.Topics, got)
		}
	}
	return resp
}

// handOver makes a node lead a partition. For a moment after another handover nobody knows whether it has all records: that passes.
func (h *placementHandler) handOver(ctx context.Context, topic string, n int32, to raftcore.NodeID) error {
	enough := time.NewTimer(successorTimeout)
	defer enough.Stop()
	look := time.NewTicker(handoverLook)
	defer look.Stop()
	for {
		err := h.broker.TransferLeader(ctx, topic, n, to)
		if reason.Of(err) != reason.NoSuccessor {
			return err
		}
		select {
		case <-look.C:
		case <-enough.C:
			return err
		case <-ctx.Done():
			return err
		}
	}
}

func (h *placementHandler) elect(ctx context.Context, topic string, n int32, kind int8) error {
	p, err := h.catalog.partitionOf(topic, n)
	if err != nil {
		return err
	}
	v := h.broker.Partition(p)
	to := v.Replicas[0]
	switch {
	case kind != preferredElection && v.Node == 0:
		return &problem{kerr.EligibleLeadersNotAvailable.Code, "unclean leader election is not supported: the partition elects a leader when a majority of its replicas is available"}
	case v.Node == to, kind != preferredElection:
		return &problem{kerr.ElectionNotNeeded.Code, fmt.Sprintf("node %d is already the leader", v.Node)}
	case !h.broker.Alive(to):
		return &problem{kerr.PreferredLeaderNotAvailable.Code, fmt.Sprintf("the preferred leader, node %d, is not available", to)}
	}
	err = h.handOver(ctx, topic, n, to)
	if r := reason.Of(err); r == reason.NoSuccessor || r == reason.NoLeader {
		return &problem{kerr.PreferredLeaderNotAvailable.Code, err.Error()}
	}
	return adminProblem(err)
}

// alterReassignments moves partitions to other nodes, or takes that back. Each answer says that a move has begun.
func (h *placementHandler) alterReassignments(ctx context.Context, req *kmsg.AlterPartitionAssignmentsRequest) kmsg.Response {
	ctx, cancel := patience(ctx, req.TimeoutMillis)
	defer cancel()
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	if err := h.auth.mayCluster(ctx, req); err != nil {
		resp.ErrorCode, resp.ErrorMessage = describeProblem(err)
		return resp
	}
	for _, t := range req.Topics {
		got := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		got.Topic, got.Partitions = t.Topic, make([]kmsg.AlterPartitionAssignmentsResponseTopicPartition, len(t.Partitions))
		some(len(t.Partitions), func(i int) {
			p := &got.Partitions[i]
			p.Partition = t.Partitions[i].Partition
			p.ErrorCode, p.ErrorMessage = describeProblem(h.reassign(ctx, t.Topic, t.Partitions[i]))
		})
		resp.Topics = append(resp.Topics, got)
	}
	return resp
}

func (h *placementHandler) reassign(ctx context.Context, topic string, to kmsg.AlterPartitionAssignmentsRequestTopicPartition) error {
	p, err := h.catalog.partitionOf(topic, to.Partition)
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
	case to.Replicas == nil && !h.broker.Partition(p).Moving:
		return &problem{kerr.NoReassignmentInProgress.Code, "no reassignment is in progress for this partition"}
	}
	err = h.broker.Move(ctx, topic, to.Partition, nodes)
	switch reason.Of(err) {
	case reason.InvalidArgument, reason.UnknownNode, reason.NodeRemoved, reason.NodeDraining:
		return &problem{kerr.InvalidReplicaAssignment.Code, err.Error()}
	case reason.RemovalPending:
		return &problem{kerr.ReassignmentInProgress.Code, err.Error()}
	}
	return adminProblem(err)
}

// listReassignments lists the partitions that are on their way to other nodes, whoever has ordered that.
func (h *placementHandler) listReassignments(ctx context.Context, req *kmsg.ListPartitionReassignmentsRequest) kmsg.Response {
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	if err := h.auth.mayCluster(ctx, req); err != nil {
		resp.ErrorCode, resp.ErrorMessage = describeProblem(err)
		return resp
	}
	if req.Topics == nil {
		for _, t := range h.auth.topicsSeen(ctx) {
			req.Topics = append(req.Topics, kmsg.ListPartitionReassignmentsRequestTopic{Topic: t.GetName(), Partitions: allPartitions(len(t.GetPartitions()))})
		}
	}
	for _, t := range req.Topics {
		got := kmsg.NewListPartitionReassignmentsResponseTopic()
		got.Topic = t.Topic
		for _, n := range t.Partitions {
			p, err := h.catalog.partitionOf(t.Topic, n)
			if err != nil || !h.auth.seesTopic(ctx, t.Topic) {
				continue // it is not on its way
			}
			if v := h.broker.Partition(p); v.Moving {
				got.Partitions = append(got.Partitions, moving(n, v))
			}
		}
		if len(got.Partitions) > 0 {
			resp.Topics = append(resp.Topics, got)
		}
	}
	return resp
}

func moving(n int32, v broker.Partition) kmsg.ListPartitionReassignmentsResponseTopicPartition {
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
