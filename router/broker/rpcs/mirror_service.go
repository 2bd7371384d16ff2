package rpcs

import (
	"iter"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/reason"
)

const promoteMirrorOperation = "promote-mirror"

var mirrorService = newService("MirrorService", []*RPC{
	{
		Name:      "ListMirrors",
		HandledBy: "Mirrors",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.Overloaded),
	},
	{
		Name:      "StartMirror",
		HandledBy: "Mirrors",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.UnknownTopic, reason.InvalidArgument),
		Audit: auditAs("start-mirror",
			func(meta *metadata.State, r *multiraftv1.StartMirrorRequest) audit.Action {
				return actionOn(audit.TopicTargetByID(meta, r.GetTopicId())).
					WithDetail("source_cluster", r.GetSource().GetClusterId())
			}),
	},
	{
		Name:      "PromoteMirrors",
		HandledBy: "Mirrors",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.UnknownTopic, reason.InvalidArgument),
		Audit:     auditWith(promoteMirrorsActions, promoteMirrorOperation),
	},
	{
		Name:      "RecordMirrorFault",
		HandledBy: "Mirrors",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.UnknownTopic, reason.InvalidArgument),
		Audit: auditAs("record-mirror-fault",
			func(meta *metadata.State, r *multiraftv1.RecordMirrorFaultRequest) audit.Action {
				f := r.GetFault()
				return actionOn(audit.PartitionTarget(audit.TopicTargetByID(meta, r.GetTopicId()), f.GetPartition())).
					WithDetail("from", f.GetFromOffset()).
					WithDetail("to", f.GetToOffset()).
					WithFlag("diverged", f.GetDiverged())
			}),
	},
	{
		Name:      "AdvanceLogStart",
		HandledBy: "Mirrors",
		Requires:  []Permission{onTopicID(acl.Delete)},
		Reasons: leaderReasons(reason.UnknownTopic, reason.UnknownPartition,
			reason.OffsetOutOfRange, reason.InvalidArgument),
		Audit: auditAs(audit.DeleteRecords,
			func(meta *metadata.State, r *multiraftv1.AdvanceLogStartRequest) audit.Action {
				return actionOn(audit.PartitionTarget(audit.TopicTargetByID(meta, r.GetTopicId()), r.GetPartition())).
					WithDetail("before", r.GetOffset())
			}),
	},
	{
		Name:      "CopyOffsets",
		HandledBy: "ConsumerGroups",
		Requires:  []Permission{onConsumerGroup(acl.Read), onEachCommittedTopic(acl.Read)},
		Reasons: leaderReasons(reason.UnknownTopic, reason.UnknownPartition,
			reason.QueueExists, reason.InvalidArgument),
	},
	{
		Name:      "ReportMirrors",
		HandledBy: "Mirrors",
		Requires:  []Permission{toReportMirrors},
		Reasons:   nodeReasons(reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.InvalidArgument),
	},
})

// toReportMirrors writes no audit event for an allowed call, because a copier reports every few
// seconds.
var toReportMirrors = newPermission(acl.Alter, "cluster", func(a *Authorizer, _ any) error {
	if a.gate.HasPermission(a.ctx, acl.Alter, acl.ClusterResource) {
		return nil
	}
	return a.authorizeClusterOp(acl.Alter)
})

func promoteMirrorsActions(meta *metadata.State, r *multiraftv1.PromoteMirrorsRequest) iter.Seq[audit.Action] {
	return func(yield func(audit.Action) bool) {
		for _, cut := range r.GetCuts() {
			action := audit.NewAction(promoteMirrorOperation, audit.TopicTargetByID(meta, cut.GetTopicId()))
			if !yield(action.WithFlag("forced", r.GetForced()).WithFlag("returned", r.GetReturned())) {
				return
			}
		}
	}
}
