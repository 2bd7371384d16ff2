package rpcs

import (
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/reason"
)

var adminService = newService("AdminService", []*RPC{
	{
		Name:      "CreateTopic",
		HandledBy: "TopicAdmin",
		Requires: []Permission{
			onlyIf("for a mirror",
				func(r *multiraftv1.CreateTopicRequest) bool { return r.GetMirror() != nil },
				onCluster(acl.Alter)),
			onlyIf("for a restore",
				func(r *multiraftv1.CreateTopicRequest) bool { return r.GetRestore() != nil },
				onNewTopic(acl.Alter)),
			toCreateTopic((*multiraftv1.CreateTopicRequest).GetName),
		},
		Reasons: leaderReasons(reason.QuotaExceeded,
			reason.TopicExists, reason.NotEnoughNodes, reason.InvalidArgument),
		Audit: auditWith(createTopicActions, audit.CreateTopic, audit.AutoCreateTopic),
	},
	{
		Name:      "AlterTopic",
		HandledBy: "TopicAdmin",
		Requires: []Permission{
			onlyIf("to change settings", altersTopicSettings, onTopic(acl.AlterConfigs)),
			toChangeReplicationFactor(),
			onlyIf("to set the restore state",
				func(r *multiraftv1.AlterTopicRequest) bool { return !altersTopicSettings(r) },
				onTopic(acl.Alter)),
		},
		Reasons: leaderReasons(reason.UnknownTopic, reason.NotEnoughNodes, reason.InvalidArgument),
		Audit:   auditAs(audit.AlterTopic, alterTopicAction),
	},
	{
		Name:      "AddPartitions",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onTopic(acl.Alter)},
		Reasons: leaderReasons(reason.QuotaExceeded,
			reason.UnknownTopic, reason.NotEnoughNodes, reason.InvalidArgument),
		Audit: auditAs(audit.AddPartitions,
			func(meta *metadata.State, r *multiraftv1.AddPartitionsRequest) audit.Action {
				return actionOn(requestedTopicTarget(meta, r)).WithDetail("partitions", r.GetPartitions()).
					WithFlag("pinned", len(r.GetAssignments()) > 0)
			}),
	},
	{
		Name:      "DeleteTopic",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onTopic(acl.Delete)},
		Reasons: leaderReasons(reason.QuotaExceeded,
			reason.UnknownTopic, reason.InvalidArgument),
		Audit: auditAs(audit.DeleteTopic,
			func(meta *metadata.State, r *multiraftv1.DeleteTopicRequest) audit.Action {
				return actionOn(requestedTopicTarget(meta, r)).WithFlag("now", r.GetNow()).
					WithFlag("force", r.GetForce())
			}),
	},
	{
		Name:      "UndeleteTopic",
		HandledBy: "TopicAdmin",
		Requires: []Permission{
			onTopic(acl.Delete),
			onlyIf("with a new name",
				func(r *multiraftv1.UndeleteTopicRequest) bool { return r.GetNewName() != "" },
				toCreateTopic((*multiraftv1.UndeleteTopicRequest).GetNewName)),
		},
		Reasons: leaderReasons(reason.UnknownTopic, reason.TopicExists, reason.InvalidArgument),
		Audit: auditAs("undelete-topic",
			func(meta *metadata.State, r *multiraftv1.UndeleteTopicRequest) audit.Action {
				if r.GetNewName() != "" {
					return actionOn(requestedTopicTarget(meta, r)).WithDetail("new_name", r.GetNewName())
				}
				return actionOn(requestedTopicTarget(meta, r))
			}),
	},
	{
		Name:      "ListDeletedTopics",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{anyCaller},
		Reasons:   nodeReasons(),
		filterResponse: adaptResponseFilter(func(a *Authorizer, r *multiraftv1.ListDeletedTopicsResponse) {
			r.Topics = slices.DeleteFunc(r.GetTopics(), func(t *multiraftv1.DeletedTopicSummary) bool {
				return !a.canDescribeTopic(t.GetName())
			})
		}),
	},
	{
		Name:      "KeepDeletedTopics",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onCluster(acl.AlterConfigs)},
		Reasons:   leaderReasons(reason.InvalidArgument),
		Audit: auditAs("set-undelete-period",
			func(_ *metadata.State, r *multiraftv1.KeepDeletedTopicsRequest) audit.Action {
				return actionOn(audit.ClusterTarget).WithDetail("keep_ms", r.GetKeepMs())
			}),
	},
	{
		Name:      "DescribeClusterDefaults",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{anyCaller}, // every user who may create a topic needs them
		Reasons:   nodeReasons(),
	},
	{
		Name:      "AlterClusterDefaults",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onCluster(acl.AlterConfigs)},
		Reasons:   leaderReasons(reason.NotEnoughNodes, reason.InvalidArgument),
		Audit: auditAs(audit.AlterConfigs,
			func(_ *metadata.State, r *multiraftv1.AlterClusterDefaultsRequest) audit.Action {
				return withSettings(actionOn(audit.ClusterTarget), r.GetChanges())
			}),
	},
	{
		Name:      "ListAutoCreateBlocks",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{anyCaller},
		Reasons:   nodeReasons(),
		filterResponse: adaptResponseFilter(func(a *Authorizer, r *multiraftv1.ListAutoCreateBlocksResponse) {
			r.Blocks = slices.DeleteFunc(r.GetBlocks(), func(b *multiraftv1.AutoCreateBlock) bool {
				return !a.canDescribeTopic(b.GetName())
			})
		}),
	},
	{
		Name:      "UnblockAutoCreate",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.InvalidArgument),
		Audit: auditAs("unblock-auto-create",
			func(_ *metadata.State, r *multiraftv1.UnblockAutoCreateRequest) audit.Action {
				if r.GetAll() {
					return actionOn(audit.ClusterTarget)
				}
				return actionOn(audit.TopicTarget(r.GetName()))
			}),
	},
	{
		Name:      "BlockAutoCreate",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onCluster(acl.ClusterAction)},
		Reasons:   leaderReasons(reason.InvalidArgument),
		Audit:     auditWith(blockAutoCreateActions, audit.BlockAutoCreate),
	},
	{
		Name:      "ListTopics",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{anyCaller},
		Reasons:   nodeReasons(),
		filterResponse: adaptResponseFilter(func(a *Authorizer, r *multiraftv1.ListTopicsResponse) {
			r.Topics = slices.DeleteFunc(r.GetTopics(), func(t *multiraftv1.TopicSummary) bool {
				return !a.canDescribeTopic(t.GetName())
			})
		}),
	},
	{
		Name:      "DescribeRegistry",
		HandledBy: "StatusReporter",
		Requires:  []Permission{anyCaller}, // the registry hides the subjects that the caller may not describe
		Reasons:   nodeReasons(),
	},
	{
		Name:      "ClusterStatus",
		HandledBy: "StatusReporter",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(),
	},
	{
		Name:      "ClusterHealth",
		HandledBy: "StatusReporter",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(),
	},
	{
		Name:      "ListClients",
		HandledBy: "StatusReporter",
		Requires:  []Permission{newPermission(acl.Describe, "cluster", authorizeListClients)},
		Reasons:   nodeReasons(reason.InvalidArgument),
	},
	{
		Name:      "DescribeTraffic",
		HandledBy: "StatusReporter",
		Requires:  []Permission{newPermission(acl.Describe, "topic:orders", authorizeDescribeTraffic)},
		Reasons:   nodeReasons(reason.UnknownTopic),
	},
	{
		Name:      "RecordTopicUse",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onCluster(acl.ClusterAction)},
		Reasons:   leaderReasons(reason.InvalidArgument),
	},
	{
		Name:      "NodeStatus",
		HandledBy: "StatusReporter",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(reason.InvalidArgument),
	},
	{
		Name:      "DescribeGroup",
		HandledBy: "StatusReporter",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(reason.UnknownGroup, reason.InvalidArgument),
	},
	{
		Name:      "DrainNode",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.UnknownNode, reason.NodeRemoved),
		Audit:     auditWith(drainNodeActions, audit.DrainNode, audit.CancelDrain),
	},
	{
		Name:      "DemoteNode",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.UnknownNode, reason.NodeRemoved),
		Audit: auditAs("demote-node",
			func(_ *metadata.State, r *multiraftv1.DemoteNodeRequest) audit.Action {
				return actionOn(audit.NodeTarget(r.GetNodeId())).WithFlag("cancel", r.GetCancel())
			}),
	},
	{
		Name:      "RemoveNode",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.UnknownNode, reason.NodeInUse),
		Audit: auditAs("remove-node",
			func(_ *metadata.State, r *multiraftv1.RemoveNodeRequest) audit.Action {
				return actionOn(audit.NodeTarget(r.GetNodeId())).WithFlag("force", r.GetForce())
			}),
	},
	{
		Name:      "CanStop",
		HandledBy: "StatusReporter",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(reason.InvalidArgument, reason.UnknownNode, reason.NodeRemoved),
	},
	{
		Name:      "FinalizeUpgrade",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.UpgradeIncomplete),
		Audit: auditAs("finalize-upgrade",
			func(_ *metadata.State, _ *multiraftv1.FinalizeUpgradeRequest) audit.Action {
				return actionOn(audit.ClusterTarget)
			}),
	},
	{
		Name:      "MovePartition",
		HandledBy: "PlacementAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons: leaderReasons(reason.InvalidArgument, reason.UnknownTopic, reason.UnknownPartition,
			reason.UnknownGroup, reason.UnknownNode, reason.NodeRemoved, reason.NodeDraining,
			reason.MoveInProgress, reason.RemovalPending),
		Audit: auditWith(movePartitionActions, audit.MovePartition, audit.CancelMove),
	},
	{
		Name:      "TransferLeader",
		HandledBy: "PlacementAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons: nodeReasons(reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.OutcomeUnknown,
			reason.UnknownTopic, reason.UnknownPartition, reason.NoSuccessor),
		Audit: auditAs(audit.TransferLeader,
			func(_ *metadata.State, r *multiraftv1.TransferLeaderRequest) audit.Action {
				if r.GetNodeId() == 0 {
					return actionOn(requestedPartitionTarget(r))
				}
				return actionOn(requestedPartitionTarget(r)).WithDetail("node", r.GetNodeId())
			}),
	},
	{
		Name:      "DescribeRebalancing",
		HandledBy: "PlacementAdmin",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(),
	},
	{
		Name:      "SetRebalancing",
		HandledBy: "PlacementAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(),
		Audit: auditAs("set-rebalancing",
			func(_ *metadata.State, r *multiraftv1.SetRebalancingRequest) audit.Action {
				action := actionOn(audit.ClusterTarget).WithDetail("enabled", r.GetEnabled())
				if r.GetSpreadTopics() {
					return action.WithDetail("spread_topics", true)
				}
				return action
			}),
	},
	{
		Name:      "SetSealing",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.AlterConfigs)},
		Reasons:   leaderReasons(),
		Audit: auditAs("set-sealing",
			func(_ *metadata.State, r *multiraftv1.SetSealingRequest) audit.Action {
				return actionOn(audit.ClusterTarget).WithDetail("paused", r.GetPaused())
			}),
	},
	{
		Name:      "EraseDeletedData",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   nodeReasons(reason.ErasureIncomplete),
		Audit: auditAs("erase-deleted-data",
			func(*metadata.State, *multiraftv1.EraseDeletedDataRequest) audit.Action {
				return actionOn(audit.ClusterTarget)
			}),
	},
	{
		Name:      "UnpinPartitions",
		HandledBy: "PlacementAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.UnknownTopic, reason.UnknownPartition),
		Audit: auditAs("unpin-partitions",
			func(_ *metadata.State, r *multiraftv1.UnpinPartitionsRequest) audit.Action {
				if r.Partition == nil {
					return actionOn(audit.TopicTarget(r.GetTopic()))
				}
				return actionOn(requestedPartitionTarget(r))
			}),
	},
	{
		Name:      "VerifyRemoteObjects",
		HandledBy: "RemoteAdmin",
		Requires:  []Permission{onTopicName(acl.Read)},
		Reasons: nodeReasons(reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.Overloaded,
			reason.InvalidArgument, reason.UnknownTopic, reason.UnknownPartition),
	},
	{
		Name:      "FindRemoteObject",
		HandledBy: "RemoteAdmin",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(reason.InvalidArgument),
	},
	{
		Name:      "ClaimRemoteStorage",
		HandledBy: "RemoteAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons: nodeReasons(reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.Overloaded,
			reason.InvalidArgument),
		Audit: auditAs("claim-remote-storage",
			func(*metadata.State, *multiraftv1.ClaimRemoteStorageRequest) audit.Action {
				return actionOn(audit.ClusterTarget)
			}),
	},
	{
		Name:      "FindCorruptPack",
		HandledBy: "PackAdmin",
		Requires:  []Permission{onTopicName(acl.Delete)}, // as for Kafka's DeleteRecords
		Reasons: nodeReasons(reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.Overloaded,
			reason.InvalidArgument, reason.UnknownTopic, reason.UnknownPartition),
	},
	{
		Name:      "DropCorruptPack",
		HandledBy: "PackAdmin",
		Requires:  []Permission{onTopicName(acl.Delete)}, // as for Kafka's DeleteRecords
		Reasons: leaderReasons(reason.InvalidArgument, reason.UnknownTopic, reason.UnknownPartition,
			reason.PackNotLost),
		Audit: auditWith(dropCorruptPackActions, audit.DropCorruptPack),
	},
	{
		Name:      "DeleteRecords",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onTopicID(acl.Delete)},
		Reasons: leaderReasons(reason.InvalidArgument, reason.UnknownTopic, reason.UnknownPartition,
			reason.OffsetOutOfRange, reason.TopicReadOnly),
		Audit: auditAs(audit.DeleteRecords,
			func(meta *metadata.State, r *multiraftv1.DeleteRecordsRequest) audit.Action {
				return actionOn(audit.PartitionTarget(audit.TopicTargetByID(meta, r.GetTopicId()), r.GetPartition())).
					WithDetail("before", r.GetBeforeOffset())
			}),
	},
	{
		Name:     "GetTrace",
		Requires: []Permission{describeAll},
		Reasons:  []reason.Reason{reason.WrongCluster, reason.InvalidArgument},
	},
	{
		Name:      "RegisterNode",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.ClusterAction)},
		Reasons: leaderReasons(reason.InvalidArgument, reason.StoreChanged, reason.StaleNodeStart,
			reason.StoreCopied, reason.UnknownNode, reason.NodeRemoved, reason.BuildTooOld),
		Audit: auditAs("register-node",
			func(_ *metadata.State, r *multiraftv1.RegisterNodeRequest) audit.Action {
				return actionOn(audit.NodeTarget(r.GetNodeId())).WithDetail("client_addr", r.GetClientAddr()).
					WithDetail("peer_addr", r.GetPeerAddr())
			}),
	},
	{
		Name:      "JoinNode",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.ClusterAction)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.NodeRemoved, reason.BuildTooOld),
		Audit: auditAs("join-node",
			func(_ *metadata.State, r *multiraftv1.JoinNodeRequest) audit.Action {
				return actionOn(audit.ClusterTarget).WithDetail("client_addr", r.GetClientAddr()).
					WithDetail("peer_addr", r.GetPeerAddr())
			}),
	},
})

// altersTopicSettings is false for a request that sets the restore state, which may change nothing else.
func altersTopicSettings(r *multiraftv1.AlterTopicRequest) bool { return r.GetRestoreState() == 0 }

// toChangeReplicationFactor also lists the permission that such a request needs as a change of settings.
func toChangeReplicationFactor() Permission {
	p := onlyIf("to change the replication factor",
		func(r *multiraftv1.AlterTopicRequest) bool { return r.Replicas != nil }, onCluster(acl.Alter))
	p.ACLs = slices.Concat(onTopic(acl.AlterConfigs).ACLs, p.ACLs)
	return p
}

// authorizeListClients lets a user who has logged in ask for its own load. The handler omits the others.
func authorizeListClients(a *Authorizer, r *multiraftv1.ListClientsRequest) error {
	if user := access.UserFromContext(a.ctx); user != "" && (r.GetUser() == "" || r.GetUser() == user) {
		return nil
	}
	return a.authorizeClusterOp(acl.Describe)
}

// authorizeDescribeTraffic allows a request for all topics. The handler omits the hidden ones.
func authorizeDescribeTraffic(a *Authorizer, r *multiraftv1.DescribeTrafficRequest) error {
	if r.GetTopic() == "" {
		return nil
	}
	return onTopicName(acl.Describe).check(a, r)
}
