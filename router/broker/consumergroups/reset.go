package consumergroups

import (
	"cmp"
	"context"
	"time"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

// resetOffsets serves a commit that has a reset ID. Until the cluster has raftcore.FeatureRunningReset, that is
// an ordinary commit of a non-member.
func (s *ConsumerGroups) resetOffsets(
	ctx context.Context, req *multiraftv1.CommitOffsetsRequest, offsets []*coordinatorv1.Committed,
) error {
	group, user := req.GetGroup(), access.UserFromContext(ctx)
	upgradeErr := s.checkRunningResetEnabled()
	err := s.runAtCoordinator(ctx, group, req, new(multiraftv1.CommitOffsetsResponse),
		func(reply func(error)) coordinator.Request {
			if upgradeErr != nil {
				return &coordinator.OffsetCommitRequest{
					Group: group, User: user, Generation: -1, Offsets: offsets, Reply: reply,
				}
			}

			return &coordinator.ResetRequest{
				Group:     group,
				User:      user,
				ID:        req.GetResetId(),
				Offsets:   offsets,
				NowMillis: time.Now().UnixMilli(),
				Reply:     reply,
			}
		})

	if upgradeErr != nil && reason.FromError(err) == reason.ConsumerGroupInUse {
		return upgradeErr
	}
	return err
}

func (s *ConsumerGroups) checkRunningResetEnabled() error {
	if s.deps.Backend.Version().Has(raftcore.FeatureRunningReset) {
		return nil
	}
	return request.NeedsUpgrade(s.deps.Backend, "resetting a consumer group that has members",
		raftcore.FeatureRunningReset)
}

// describeResetRefusal returns why resetOffsets would refuse the consumer group, or "".
func (s *ConsumerGroups) describeResetRefusal(d coordinator.GroupDescription) string {
	err := d.ResetRefusal
	if len(d.Members)+len(d.ServerAssignedMembers) > 0 {
		err = cmp.Or(err, s.checkRunningResetEnabled())
	}
	if err == nil {
		return ""
	}
	return err.Error()
}
