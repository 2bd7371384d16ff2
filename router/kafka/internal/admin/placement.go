package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
)

// PlacementHandler serves leader elections and partition reassignments.
type PlacementHandler struct {
	broker         *broker.Local
	authorizer     *handler.Authorizer
	metadataLookup *handler.MetadataLookup
}

// ConcurrentChangesMax is how many items of one request, such as topics or users, are changed at a time.
// The metadata leader commits the changes that reach it together in one Raft entry.
const ConcurrentChangesMax = 64

// These are the election types of an ElectLeaders request. This server never carries out an unclean
// election, because it can lose records.
const (
	preferredElection = 0
	uncleanElection   = 1
)

// withRequestTimeout applies the timeout of an admin request to ctx, capped at adminTimeoutMax.
func withRequestTimeout(ctx context.Context, millis int32) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, min(adminTimeoutMax, time.Duration(max(0, millis))*time.Millisecond))
}

// partitionChange is the leader election or reassignment that a request asks for on one partition.
// errorCode and errorMessage point to the response fields that receive the result.
type partitionChange struct {
	topic        string
	partition    int32
	errorCode    *int16
	errorMessage **string
	apply        func(context.Context) error
}

// changePartitions applies the changes, or fails all of them if requestErr is not nil. Different
// partitions are changed concurrently, and the changes of one partition in the given order.
func changePartitions(ctx context.Context, timeoutMillis int32, changes []partitionChange, requestErr error) {
	ctx, cancel := withRequestTimeout(ctx, timeoutMillis)
	defer cancel()

	slices.SortStableFunc(changes, compareByPartition)
	async.ForEach(ConcurrentChangesMax, len(changes), func(first int) {
		if first > 0 && compareByPartition(changes[first-1], changes[first]) == 0 {
			// Skip a change that repeats the previous change's partition. The goroutine that
			// handles the partition's first change applies all of them in order.
			return
		}

		for _, c := range changes[first:] {
			if compareByPartition(c, changes[first]) != 0 {
				break
			}
			err := cmp.Or(requestErr, mapAdminError(ctx.Err()))
			if err == nil {
				err = c.apply(ctx)
			}
			*c.errorCode, *c.errorMessage = handler.CodeWithMessage(err)
		}
	})
}

func compareByPartition(a, b partitionChange) int {
	return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
}

// ElectLeaders transfers leadership to the preferred replicas. As in Kafka, the response to a
// request for all partitions lists every topic, but omits the partitions that needed no election.
func (h *PlacementHandler) ElectLeaders(ctx context.Context, req *kmsg.ElectLeadersRequest) kmsg.Response {
	resp := kmsg.NewPtrElectLeadersResponse()
	all := req.Topics == nil
	requestErr := h.authorizer.AuthorizeCluster(ctx, req)
	switch {
	case requestErr != nil, !all && len(req.Topics) == 0:
	case req.TimeoutMillis <= 0:
		requestErr = errZeroTimeout
	case req.ElectionType != preferredElection && req.ElectionType != uncleanElection:
		requestErr = handler.NewError(kerr.InvalidRequest.Code,
			fmt.Sprintf("unknown election type %d", req.ElectionType))
	case all:
		for t := range h.broker.Table().Meta.TopicsByName() {
			req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{
				Topic:      t.GetName(),
				Partitions: allPartitionNumbers(len(t.GetPartitions())),
			})
		}
	}

	resp.ErrorCode, _ = handler.CodeWithMessage(requestErr)
	var changes []partitionChange
	for _, t := range req.Topics {
		got := kmsg.NewElectLeadersResponseTopic()
		got.Topic = t.Topic
		got.Partitions = make([]kmsg.ElectLeadersResponseTopicPartition, len(t.Partitions))
		for i, n := range t.Partitions {
			p := &got.Partitions[i]
			p.Partition = n
			changes = append(changes, partitionChange{
				t.Topic, n, &p.ErrorCode, &p.ErrorMessage, func(ctx context.Context) error {
					return h.electPreferredLeader(ctx, t.Topic, n, req.ElectionType)
				},
			})
		}
		resp.Topics = append(resp.Topics, got)
	}

	changePartitions(ctx, req.TimeoutMillis, changes, requestErr)
	for i, t := range resp.Topics {
		resp.Topics[i].Partitions = slices.DeleteFunc(t.Partitions,
			func(p kmsg.ElectLeadersResponseTopicPartition) bool {
				return all && p.ErrorCode == kerr.ElectionNotNeeded.Code
			})
	}

	return resp
}

func (h *PlacementHandler) electPreferredLeader(ctx context.Context, topic string, n int32, electionType int8) error {
	p, err := h.metadataLookup.FindPartition(topic, n)
	if err != nil {
		return mapLookupError(err)
	}

	v := h.broker.Partition(p)
	to := v.Replicas[0]
	switch {
	case electionType != preferredElection && v.Node == 0:
		return handler.NewError(kerr.EligibleLeadersNotAvailable.Code,
			"unclean leader election is not supported: the partition elects a leader when a majority of its "+
				"replicas is available")
	case v.Node == to, electionType != preferredElection:
		return handler.NewError(kerr.ElectionNotNeeded.Code, fmt.Sprintf("node %d is already the leader", v.Node))
	case !h.broker.Alive(to):
		return handler.NewError(kerr.PreferredLeaderNotAvailable.Code,
			fmt.Sprintf("the preferred leader, node %d, is not available", to))
	}

	if why := h.broker.ReasonToLeave(p, to); why != leadership.ReasonUnknown {
		return handler.NewError(kerr.ElectionNotNeeded.Code, fmt.Sprintf(
			"the first replica, node %d, is demoted or outside the leader preference (%s)", to, why))
	}

	err = h.broker.TransferLeader(ctx, topic, n, to)
	if r := reason.FromError(err); r == reason.NoSuccessor || r == reason.NoLeader {
		return handler.NewError(kerr.PreferredLeaderNotAvailable.Code, err.Error())
	}
	return mapAdminError(err)
}

// AlterReassignments starts or cancels partition reassignments. Success means that the reassignment
// has started, not that it has finished.
func (h *PlacementHandler) AlterReassignments(
	ctx context.Context, req *kmsg.AlterPartitionAssignmentsRequest,
) kmsg.Response {
	resp := kmsg.NewPtrAlterPartitionAssignmentsResponse()
	requestErr := h.authorizer.AuthorizeCluster(ctx, req)
	switch {
	case requestErr != nil, len(req.Topics) == 0:
	case req.TimeoutMillis <= 0:
		requestErr = errZeroTimeout
	default:
		resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	}

	resp.ErrorCode, resp.ErrorMessage = handler.CodeWithMessage(requestErr)
	var changes []partitionChange
	for _, t := range req.Topics {
		got := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		got.Topic = t.Topic
		got.Partitions = make([]kmsg.AlterPartitionAssignmentsResponseTopicPartition, len(t.Partitions))
		for i, to := range t.Partitions {
			p := &got.Partitions[i]
			p.Partition = to.Partition
			changes = append(changes, partitionChange{
				t.Topic, to.Partition, &p.ErrorCode, &p.ErrorMessage, func(ctx context.Context) error {
					return h.reassign(ctx, t.Topic, to, req.AllowReplicationFactorChange)
				},
			})
		}
		resp.Topics = append(resp.Topics, got)
	}

	changePartitions(ctx, req.TimeoutMillis, changes, requestErr)
	return resp
}

func (h *PlacementHandler) reassign(
	ctx context.Context,
	topic string,
	to kmsg.AlterPartitionAssignmentsRequestTopicPartition,
	allowReplicationFactorChange bool,
) error {
	p, err := h.metadataLookup.FindPartition(topic, to.Partition)
	if err != nil {
		return mapLookupError(err)
	}

	v := h.broker.Partition(p)
	nodes, err := h.parseReplicas(to.Replicas)
	switch current := len(v.Replicas) + len(v.Adding) - len(v.Removing); {
	case err != nil:
		return err
	case nodes == nil && !v.Moving:
		return handler.NewError(kerr.NoReassignmentInProgress.Code,
			"no reassignment is in progress for this partition")
	case nodes != nil && len(nodes) != current && !allowReplicationFactorChange:
		return handler.NewError(kerr.InvalidReplicationFactor.Code,
			fmt.Sprintf(
				"the reassignment would change the replication factor from %d to %d, "+
					"which the request does not allow", current, len(nodes)))
	}

	err = h.broker.Move(ctx, topic, to.Partition, nodes)
	switch reason.FromError(err) {
	case reason.InvalidArgument, reason.UnknownNode, reason.NodeRemoved, reason.NodeDraining:
		return handler.NewError(kerr.InvalidReplicaAssignment.Code, err.Error())
	case reason.RemovalPending:
		return handler.NewError(kerr.ReassignmentInProgress.Code, err.Error())
	case reason.UnknownGroup: // the topic has just been deleted
		return handler.NewError(kerr.UnknownTopicOrPartition.Code, err.Error())
	}

	return mapAdminError(err)
}

// parseReplicas converts the replica list of a reassignment to node IDs. It returns nil for a null
// list, which cancels the reassignment.
func (h *PlacementHandler) parseReplicas(replicas []int32) (nodes []uint64, err error) {
	if replicas != nil && len(replicas) == 0 {
		return nil, handler.NewError(kerr.InvalidReplicaAssignment.Code, "the replica list is empty")
	}

	meta := h.broker.Table().Meta
	for _, id := range replicas {
		if _, known := meta.Node(raftcore.NodeID(max(0, id))); !known {
			return nil, handler.NewError(kerr.InvalidReplicaAssignment.Code,
				fmt.Sprintf("the replica list includes broker %d, which is not a member of the cluster", id))
		}

		if slices.Contains(nodes, uint64(id)) {
			return nil, handler.NewError(kerr.InvalidReplicaAssignment.Code,
				fmt.Sprintf("the replica list includes broker %d more than once", id))
		}

		nodes = append(nodes, uint64(id))
	}

	return nodes, nil
}

// ListReassignments lists the partition moves in progress, including those that were not started
// through the Kafka API. It omits the moves that automatic rebalancing started. Those never
// conflict with a client's reassignment, which overrides them.
func (h *PlacementHandler) ListReassignments(
	ctx context.Context, req *kmsg.ListPartitionReassignmentsRequest,
) kmsg.Response {
	resp := kmsg.NewPtrListPartitionReassignmentsResponse()
	if err := h.authorizer.AuthorizeCluster(ctx, req); err != nil {
		resp.ErrorCode, resp.ErrorMessage = handler.CodeWithMessage(err)
		for _, t := range req.Topics { // as in Kafka, an error response repeats the request's partitions
			got := kmsg.ListPartitionReassignmentsResponseTopic{Topic: t.Topic}
			for _, n := range t.Partitions {
				got.Partitions = append(got.Partitions,
					kmsg.ListPartitionReassignmentsResponseTopicPartition{Partition: n})
			}
			resp.Topics = append(resp.Topics, got)
		}
		return resp
	}

	if req.Topics == nil {
		for _, t := range h.authorizer.DescribableTopics(ctx) {
			req.Topics = append(req.Topics, kmsg.ListPartitionReassignmentsRequestTopic{
				Topic:      t.GetName(),
				Partitions: allPartitionNumbers(len(t.GetPartitions())),
			})
		}
	}

	for _, t := range req.Topics {
		got := kmsg.NewListPartitionReassignmentsResponseTopic()
		got.Topic = t.Topic
		for _, n := range t.Partitions {
			p, err := h.metadataLookup.FindPartition(t.Topic, n)
			if err != nil || !h.authorizer.CanDescribeTopic(ctx, t.Topic) {
				continue // unknown and hidden partitions are omitted
			}
			if v := h.broker.Partition(p); v.Moving {
				got.Partitions = append(got.Partitions,
					describeReassignment(n, v, metadata.RaftGroupOfPartition(p).Open))
			}
		}

		if len(got.Partitions) > 0 {
			resp.Topics = append(resp.Topics, got)
		}
	}

	return resp
}

// describeReassignment describes the move of partition n to the nodes in target. As in Kafka, the
// replica list starts with the target nodes in the requested order, and the lists of added and
// removed replicas are sorted.
func describeReassignment(
	n int32, v broker.Partition, target metadata.Target,
) kmsg.ListPartitionReassignmentsResponseTopicPartition {
	p := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
	p.Partition = n
	p.AddingReplicas = brokerIDs(v.Adding)
	p.RemovingReplicas = brokerIDs(v.Removing)
	slices.Sort(p.AddingReplicas)
	slices.Sort(p.RemovingReplicas)
	p.Replicas = append(brokerIDs(target.Nodes()), p.RemovingReplicas...)
	return p
}

func brokerIDs(nodes []raftcore.NodeID) []int32 {
	all := make([]int32, len(nodes))
	for i, n := range nodes {
		all[i] = int32(n)
	}
	return all
}
