package consumergroups

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// resetOffsets serves a commit that has a reset ID. Until the cluster has raftcore.FeatureRunningReset, that is
// an ordinary commit of a non-member.
func (s *ConsumerGroups) resetOffsets(
	ctx context.Context, req *multiraftv1.CommitOffsetsRequest, offsets []*coordinatorv1.Committed,
) error {
	group, user := req.GetGroup(), access.UserFromContext(ctx)
	if upgradeErr := s.checkRunningResetEnabled(); upgradeErr != nil {
		err := s.runAtCoordinator(ctx, group, req, new(multiraftv1.CommitOffsetsResponse),
			func(reply func(error)) coordinator.Request {
				return &coordinator.OffsetCommitRequest{
					Group: group, User: user, Generation: -1, Offsets: offsets, Reply: reply,
				}
			})
		if reason.FromError(err) == reason.ConsumerGroupInUse {
			return upgradeErr
		}
		return err
	}

	return s.serveAtCoordinator(ctx, group, req, new(multiraftv1.CommitOffsetsResponse),
		func(ctx context.Context, h *dispatch.ReplicaHandle) error {
			d, committed, err := s.queryGroup(ctx, h, group)
			if err != nil {
				return err
			}
			if err := s.checkNonMembersStopped(ctx, d, committed); err != nil {
				return MapCoordinatorError(err)
			}

			reset := &coordinator.ResetRequest{
				Group: group, User: user, ID: req.GetResetId(), Offsets: offsets,
				Starts: s.findStarts(ctx, d, committed), NowMillis: time.Now().UnixMilli(),
			}
			return s.sendToCoordinator(ctx, h, func(reply func(error)) coordinator.Request {
				reset.Reply = reply
				return reset
			})
		})
}

// findStarts returns the offsets of the empty partitions without a commit. For the others, the fetches do not tell
// where a member has begun: clients fetch ahead and share client IDs, and a new leader has not seen the first fetch.
func (s *ConsumerGroups) findStarts(
	ctx context.Context, d coordinator.GroupDescription, committed []*coordinatorv1.Committed,
) (starts []*coordinatorv1.Committed) {
	group := describeConsumerGroup(s.deps.Backend, d, committed)
	group.Members = nil // makes the leaders measure from the log start
	group.Positions = slices.DeleteFunc(group.GetPositions(),
		func(p *multiraftv1.ConsumerPosition) bool { return p.Committed != nil })

	for _, m := range s.lagMonitor.FindFetches(ctx, group) {
		if a := m.LeaderResponse; a != nil && a.GetNext() == a.GetEnd() {
			starts = append(starts, &coordinatorv1.Committed{
				TopicId: m.Position.GetTopicId(), Partition: m.Position.GetPartition(), Offset: a.GetNext(),
				LeaderEpoch: -1,
			})
		}
	}
	return starts
}

// checkNonMembersStopped returns an error if a consumer that assigns its own partitions still fetches. Such a
// consumer commits nothing while it is idle or stuck, and would not notice a reset.
func (s *ConsumerGroups) checkNonMembersStopped(
	ctx context.Context, d coordinator.GroupDescription, committed []*coordinatorv1.Committed,
) error {
	if len(d.Members)+len(d.ServerAssignedMembers) > 0 {
		return nil
	}

	// Each offset gets a member, whose ID no gRPC read has.
	group := &multiraftv1.DescribeConsumerGroupResponse{Group: d.Group}
	for _, o := range committed {
		if sender := o.GetNonMember(); sender != nil {
			id := fmt.Sprintf("the client %q on %s", sender.GetClientId(), sender.GetHost())
			group.Members = append(group.Members,
				&multiraftv1.ConsumerGroupMember{MemberId: id, ClientId: sender.GetClientId(), Host: sender.GetHost()})
			group.Positions = append(group.Positions, &multiraftv1.ConsumerPosition{
				TopicId: o.GetTopicId(), Partition: o.GetPartition(), Committed: new(o.GetOffset()), MemberId: id,
			})
		}
	}

	for _, m := range s.lagMonitor.FindFetches(ctx, group) {
		if m.SinceLastFetch >= 0 && m.SinceLastFetch.Milliseconds() < coordinator.NonMemberIdleMillis &&
			m.LastFetchOffset >= m.Position.GetCommitted() {
			return fmt.Errorf("%w: %s has committed offsets without being a member, and still fetches. It would "+
				"overwrite the reset; stop it, or delete the consumer group if that client no longer uses it",
				coordinator.ErrUnsafeReset, m.Position.GetMemberId())
		}
	}
	return nil
}

func (s *ConsumerGroups) checkRunningResetEnabled() error {
	if s.deps.Backend.Version().Has(raftcore.FeatureRunningReset) {
		return nil
	}
	return request.NeedsUpgrade(s.deps.Backend, "resetting a consumer group that has members",
		raftcore.FeatureRunningReset)
}

// describeResetRefusal returns why resetOffsets would refuse the consumer group, or "".
func (s *ConsumerGroups) describeResetRefusal(
	ctx context.Context, d coordinator.GroupDescription, committed []*coordinatorv1.Committed,
) string {
	err := d.ResetRefusal
	if err == nil {
		err = s.checkNonMembersStopped(ctx, d, committed)
	}
	if len(d.Members)+len(d.ServerAssignedMembers) > 0 {
		err = cmp.Or(err, s.checkRunningResetEnabled())
	}
	if err == nil {
		return ""
	}
	return err.Error()
}
