package admin

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/rebalance"
	"github.com/multiraftd/multiraftd/router/broker/inspect"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// rebalancingListEntriesMax limits each list of moves or partitions in a DescribeRebalancing
// response.
const rebalancingListEntriesMax = 1000

// rebalanceStatusSource provides the plan of automatic replica moves. dispatch.Core implements it.
// The method is not in Backend, because Backend is public API and adding a method would break
// compatibility.
type rebalanceStatusSource interface{ RebalanceStatus() *rebalance.Status }

var _ rebalanceStatusSource = (*dispatch.Core)(nil)

// DescribeRebalancing returns the controller's plan of automatic moves. If the metadata leader is
// unreachable, the response has no plan.
func (s *PlacementAdmin) DescribeRebalancing(
	ctx context.Context, req *multiraftv1.DescribeRebalancingRequest,
) (*multiraftv1.DescribeRebalancingResponse, error) {
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()

	if resp, ok, err := request.ForwardStatusQueryToLeader[multiraftv1.DescribeRebalancingResponse](ctx, s.deps.Routes,
		req); ok || err != nil {
		return resp, request.ClientError(s.deps.Backend, err)
	}

	meta := s.deps.Backend.Table().Meta
	resp := &multiraftv1.DescribeRebalancingResponse{Enabled: meta.RebalancingEnabled()}
	for t := range meta.Topics() {
		for i, p := range t.GetPartitions() {
			if !p.GetPinned() {
				continue
			}

			resp.PinnedCount++
			if len(resp.Pinned) < rebalancingListEntriesMax {
				resp.Pinned = append(resp.Pinned, &multiraftv1.PinnedPartition{
					Topic:     t.GetName(),
					Partition: uint32(i),
				})
			}
		}
	}

	var status *rebalance.Status
	if source, ok := s.deps.Backend.(rebalanceStatusSource); ok {
		status = source.RebalanceStatus()
	}
	if status == nil {
		return resp, nil
	}

	tick := s.deps.Config.ElectionTimeout / actors.ElectionTicksDefault
	wait := time.Duration(status.WaitTicks) * tick
	resp.HasPlan, resp.WaitMs, resp.WaitingForNodes =
		true, wait.Milliseconds(), inspect.NodeIDsToUint64(status.WaitingFor)
	resp.Running = automaticMovesToAPI(meta, status.Running)
	resp.Planned = automaticMovesToAPI(meta, status.Planned)
	resp.Suggested = automaticMovesToAPI(meta, status.Suggested)
	resp.Completed = &multiraftv1.AutomaticMoves{Count: uint32(status.CompletedMoves), Bytes: status.CompletedBytes}

	for _, n := range status.LeaderTraffic {
		resp.LeaderTraffic = append(resp.LeaderTraffic,
			&multiraftv1.LeaderTraffic{NodeId: uint64(n.Node), BytesPerSecond: n.BytesPerSecond})
	}
	resp.PlannedTransfers = plannedTransfersToAPI(meta, status.Transfers)
	resp.TransferWaitMs = (time.Duration(status.TransferWaitTicks) * tick).Milliseconds()
	return resp, nil
}

// plannedTransfersToAPI omits the topics that were deleted after the plan was made.
func plannedTransfersToAPI(meta *metadata.State, transfers []rebalance.Transfer) (list []*multiraftv1.PlannedTransfer) {
	for _, t := range transfers {
		if topic, partition, ok := meta.Partition(t.Group); ok {
			list = append(list, &multiraftv1.PlannedTransfer{Topic: topic.GetName(), Partition: partition,
				FromNode: uint64(t.From), ToNode: uint64(t.To), BytesPerSecond: t.BytesPerSecond})
		}
	}
	return list
}

var moveReasonToAPI = map[metav1.MoveReason]multiraftv1.AutomaticMoveReason{
	metav1.MoveReason_MOVE_REASON_RACK:          multiraftv1.AutomaticMoveReason_AUTOMATIC_MOVE_REASON_RACK,
	metav1.MoveReason_MOVE_REASON_DISK:          multiraftv1.AutomaticMoveReason_AUTOMATIC_MOVE_REASON_DISK,
	metav1.MoveReason_MOVE_REASON_REPLICA_COUNT: multiraftv1.AutomaticMoveReason_AUTOMATIC_MOVE_REASON_REPLICA_COUNT,
	metav1.MoveReason_MOVE_REASON_TOPIC:         multiraftv1.AutomaticMoveReason_AUTOMATIC_MOVE_REASON_TOPIC,

	metav1.MoveReason_MOVE_REASON_LEADER_PREFERENCE: multiraftv1.
		AutomaticMoveReason_AUTOMATIC_MOVE_REASON_LEADER_PREFERENCE,
}

func automaticMovesToAPI(meta *metadata.State, moves []rebalance.Move) *multiraftv1.AutomaticMoves {
	list := new(multiraftv1.AutomaticMoves)
	for _, m := range moves {
		topic, partition, ok := meta.Partition(m.Group)
		if !ok {
			continue // the topic was deleted after the plan was made
		}

		list.Count = list.Count + 1
		list.Bytes = list.Bytes + m.Bytes
		if len(list.Moves) < rebalancingListEntriesMax {
			list.Moves = append(list.Moves, &multiraftv1.AutomaticMove{Topic: topic.GetName(), Partition: partition,
				FromNode: uint64(m.From), ToNode: uint64(m.To), Bytes: m.Bytes, Reason: moveReasonToAPI[m.Reason],
				Coordinator: topic.GetTopicId() == 0})
		}
	}
	return list
}

// runRebalancingRequest calls change on the metadata leader, to serve a request that alters replica
// rebalancing.
func runRebalancingRequest[T any](
	ctx context.Context,
	s *PlacementAdmin,
	req proto.Message,
	change func(context.Context, *dispatch.ReplicaHandle) (*T, error),
) (*T, error) {
	ctx, endCall, err := request.BeginCall(ctx, s.deps.CallTracker)
	if err != nil {
		return nil, err
	}
	defer endCall()

	return request.RunAtLeader(ctx, s.deps.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown, req, change)
}

// SetRebalancing turns automatic replica moves on or off.
func (s *PlacementAdmin) SetRebalancing(
	ctx context.Context, req *multiraftv1.SetRebalancingRequest,
) (*multiraftv1.SetRebalancingResponse, error) {
	return runRebalancingRequest(ctx, s, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.SetRebalancingResponse, error) {
			c := &metav1.SetRebalancing{Enabled: req.GetEnabled(), SpreadTopics: req.GetSpreadTopics()}
			_, err := s.deps.Proposer.ProposeCommand(ctx, h, &metav1.Command{
				Command: &metav1.Command_SetRebalancing{SetRebalancing: c},
			})
			if err != nil {
				return nil, err
			}

			awaitLocalMetadata(ctx, s.deps, func(meta *metadata.State) bool {
				return meta.RebalancingEnabled() == c.GetEnabled()
			})
			return &multiraftv1.SetRebalancingResponse{}, nil
		})
}

// UnpinPartitions allows automatic moves of one partition, or of all partitions of a topic.
func (s *PlacementAdmin) UnpinPartitions(
	ctx context.Context, req *multiraftv1.UnpinPartitionsRequest,
) (*multiraftv1.UnpinPartitionsResponse, error) {
	return runRebalancingRequest(ctx, s, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.UnpinPartitionsResponse, error) {
			g, err := s.lookupPartitionRaftGroup(req.GetTopic(), req.GetPartition())
			if err != nil {
				return nil, err
			}

			// topic is nil if it was just deleted. The metadata state machine then rejects the command.
			topic, _, _ := s.deps.Backend.Table().Meta.Partition(g)
			c := &metav1.UnpinPartitions{TopicId: topic.GetTopicId(), Partition: req.Partition}
			o, err := s.deps.Proposer.ProposeCommand(ctx, h, &metav1.Command{
				Command: &metav1.Command_UnpinPartitions{UnpinPartitions: c},
			})
			if err != nil {
				return nil, err
			}

			unpinned, ok := o.Value.(int)
			if !ok {
				return nil, reason.Errorf(reason.ReplicaFailed,
					"internal error: the metadata state machine returned %T for UnpinPartitions", o.Value)
			}

			awaitLocalMetadata(ctx, s.deps, func(meta *metadata.State) bool {
				if c.Partition != nil {
					group, _ := meta.Group(g)
					return !group.Pinned
				}
				t, _ := meta.Topic(c.GetTopicId())
				return !slices.ContainsFunc(t.GetPartitions(), (*metav1.Partition).GetPinned)
			})
			return &multiraftv1.UnpinPartitionsResponse{Unpinned: uint32(unpinned)}, nil
		})
}
