package rpcs

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/reason"
)

var consumerService = newService("ConsumerService", []*RPC{
	{
		Name:      "ConsumerHeartbeat",
		HandledBy: "ConsumerGroups",
		Requires:  []Permission{onConsumerGroup(acl.Read), onEachTopicName(acl.Read)},
		Reasons: leaderReasons(reason.ConsumerReplaced, reason.ConsumerGroupInUse, reason.QueueExists,
			reason.InvalidArgument),
	},
	{
		Name:      "CommitOffsets",
		HandledBy: "ConsumerGroups",
		Requires:  []Permission{onConsumerGroup(acl.Read), onEachCommittedTopic(acl.Read)},
		Reasons: leaderReasons(reason.UnknownTopic, reason.UnknownPartition, reason.ConsumerGroupInUse,
			reason.ConsumerReplaced, reason.QueueExists, reason.InvalidArgument),
		Audit: auditWith(commitOffsetsActions, audit.ResetOffsets),
	},
	{
		Name:      "ListConsumerGroups",
		HandledBy: "ConsumerGroups",
		Requires:  []Permission{anyCaller},
		Reasons:   leaderReasons(reason.InvalidArgument),
		filterResponse: adaptResponseFilter(func(a *Authorizer, r *multiraftv1.ListConsumerGroupsResponse) {
			r.Groups = slices.DeleteFunc(r.GetGroups(), func(g *multiraftv1.ConsumerGroupSummary) bool {
				return !a.canDescribe(acl.Group, g.GetGroup())
			})
			for _, g := range r.GetGroups() {
				g.Behind = slices.DeleteFunc(g.GetBehind(), func(t *multiraftv1.TopicLag) bool {
					return !a.canDescribeTopic(t.GetTopic())
				})
			}
		}),
	},
	{
		Name:           "DescribeConsumerGroup",
		HandledBy:      "ConsumerGroups",
		Requires:       []Permission{onConsumerGroup(acl.Describe)},
		Reasons:        leaderReasons(reason.UnknownConsumerGroup),
		filterResponse: adaptResponseFilter(removeUnauthorizedTopics),
	},
	{
		Name:      "DeleteConsumerGroup",
		HandledBy: "ConsumerGroups",
		Requires:  []Permission{onConsumerGroup(acl.Delete)},
		Reasons:   leaderReasons(reason.UnknownConsumerGroup, reason.ConsumerGroupInUse),
		Audit: auditAs(audit.DeleteGroup,
			func(_ *metadata.State, r *multiraftv1.DeleteConsumerGroupRequest) audit.Action {
				return actionOn(audit.ConsumerGroupTarget(r.GetGroup()))
			}),
	},
	{
		Name:      "MeasureLag",
		HandledBy: "ConsumerGroups",
		Requires:  []Permission{onCluster(acl.ClusterAction)},
		Reasons:   nodeReasons(reason.InvalidArgument),
	},
})

// removeUnauthorizedTopics removes the topics that the caller may not describe from a consumer
// group's description.
func removeUnauthorizedTopics(a *Authorizer, r *multiraftv1.DescribeConsumerGroupResponse) {
	hidden := func(p *multiraftv1.TopicPartition) bool { return !a.canDescribeTopic(p.GetTopic()) }
	before := len(r.GetPositions())
	r.Positions = slices.DeleteFunc(r.GetPositions(), func(p *multiraftv1.ConsumerPosition) bool {
		return !a.canDescribeTopic(p.GetTopic())
	})
	for _, m := range r.GetMembers() {
		m.Partitions = slices.DeleteFunc(m.GetPartitions(), hidden)
	}

	if len(r.GetPositions()) < before {
		r.Notes = nil // these free-text notes could name a hidden topic
	}
}

func commitOffsetsActions(meta *metadata.State, r *multiraftv1.CommitOffsetsRequest) iter.Seq[audit.Action] {
	if r.GetMemberId() != "" && r.GetMemberEpoch() >= 0 {
		return nil // a consumer group member's own commit is not administrative
	}
	return resetOffsetsActions(meta, r)
}

// resetOffsetsActions returns one reset-offsets audit action for each topic in r.
func resetOffsetsActions(meta *metadata.State, r *multiraftv1.CommitOffsetsRequest) iter.Seq[audit.Action] {
	if len(r.GetOffsets()) == 0 {
		return singleAction(audit.NewAction(audit.ResetOffsets, audit.ConsumerGroupTarget(r.GetGroup())))
	}

	return func(yield func(audit.Action) bool) {
		sorted := slices.Clone(r.GetOffsets())
		slices.SortStableFunc(sorted, func(a, b *multiraftv1.OffsetToCommit) int {
			return cmp.Compare(a.GetTopicId(), b.GetTopicId())
		})
		var offsets []string

		for i, o := range sorted {
			if len(offsets) <= metadata.PartitionsMax {
				offsets = append(offsets, fmt.Sprint(o.GetPartition(), ":", o.GetOffset()))
			}
			if i+1 < len(sorted) && sorted[i+1].GetTopicId() == o.GetTopicId() {
				continue
			}
			if !yield(audit.NewAction(audit.ResetOffsets, audit.ConsumerGroupTarget(r.GetGroup())).
				WithTopic(audit.TopicTargetByID(meta, o.GetTopicId())).
				WithDetail("offsets", audit.JoinWithCommas(offsets))) {
				return
			}
			offsets = nil
		}
	}
}
