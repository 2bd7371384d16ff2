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
		Purpose:   "Creates a topic.",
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
		Audit: auditWith(createTopicActions, "topic", audit.CreateTopic, audit.AutoCreateTopic),
	},
	{
		Name:      "AlterTopic",
		Purpose:   "Changes a topic's retention, replication factor or [Kafka topic settings](kafka.md).",
		HandledBy: "TopicAdmin",
		Requires: []Permission{
			onlyIf("to change settings", altersTopicSettings, onTopic(acl.AlterConfigs)),
			toChangeReplicationFactor(),
			onlyIf("to set the restore state",
				func(r *multiraftv1.AlterTopicRequest) bool { return !altersTopicSettings(r) },
				onTopic(acl.Alter)),
		},
		Reasons: leaderReasons(reason.UnknownTopic, reason.NotEnoughNodes, reason.InvalidArgument),
		Audit:   auditAs(audit.AlterTopic, "topic", alterTopicAction),
	},
	{
		Name:      "AddPartitions",
		Purpose:   "Increases a topic's partition count.",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onTopic(acl.Alter)},
		Reasons: leaderReasons(reason.QuotaExceeded,
			reason.UnknownTopic, reason.NotEnoughNodes, reason.InvalidArgument),
		Audit: auditAs(audit.AddPartitions, "topic",
			func(meta *metadata.State, r *multiraftv1.AddPartitionsRequest) audit.Action {
				return actionOn(requestedTopicTarget(meta, r)).WithDetail("partitions", r.GetPartitions()).
					WithFlag("pinned", len(r.GetAssignments()) > 0)
			}),
	},
	{
		Name:      "DeleteTopic",
		Purpose:   "Deletes a topic. If the request sets the `now` field, the deletion is permanent.",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onTopic(acl.Delete)},
		Reasons: leaderReasons(reason.QuotaExceeded,
			reason.UnknownTopic, reason.InvalidArgument),
		Audit: auditAs(audit.DeleteTopic, "topic",
			func(meta *metadata.State, r *multiraftv1.DeleteTopicRequest) audit.Action {
				return actionOn(requestedTopicTarget(meta, r)).WithFlag("now", r.GetNow()).
					WithFlag("force", r.GetForce())
			}),
	},
	{
		Name:      "UndeleteTopic",
		Purpose:   "Restores a [deleted topic](retention.md).",
		HandledBy: "TopicAdmin",
		Requires: []Permission{
			onTopic(acl.Delete),
			onlyIf("with a new name",
				func(r *multiraftv1.UndeleteTopicRequest) bool { return r.GetNewName() != "" },
				toCreateTopic((*multiraftv1.UndeleteTopicRequest).GetNewName)),
		},
		Reasons: leaderReasons(reason.UnknownTopic, reason.TopicExists, reason.InvalidArgument),
		Audit: auditAs("undelete-topic", "topic",
			func(meta *metadata.State, r *multiraftv1.UndeleteTopicRequest) audit.Action {
				if r.GetNewName() != "" {
					return actionOn(requestedTopicTarget(meta, r)).WithDetail("new_name", r.GetNewName())
				}
				return actionOn(requestedTopicTarget(meta, r))
			}),
	},
	{
		Name:      "ListDeletedTopics",
		Purpose:   "Lists the deleted topics that can still be restored.",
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
		Purpose:   "Sets how long deleted topics can be restored.",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onCluster(acl.AlterConfigs)},
		Reasons:   leaderReasons(reason.InvalidArgument),
		Audit: auditAs("set-undelete-period", "cluster",
			func(_ *metadata.State, r *multiraftv1.KeepDeletedTopicsRequest) audit.Action {
				return actionOn(audit.ClusterTarget).WithDetail("keep_ms", r.GetKeepMs())
			}),
	},
	{
		Name:      "DescribeClusterDefaults",
		Purpose:   "Returns the [cluster-wide defaults](defaults.md) that are set.",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{anyCaller}, // every user who may create a topic needs them
		Reasons:   nodeReasons(),
	},
	{
		Name:      "AlterClusterDefaults",
		Purpose:   "Sets or resets cluster-wide defaults.",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onCluster(acl.AlterConfigs)},
		Reasons:   leaderReasons(reason.NotEnoughNodes, reason.InvalidArgument),
		Audit: auditAs(audit.AlterConfigs, "cluster",
			func(_ *metadata.State, r *multiraftv1.AlterClusterDefaultsRequest) audit.Action {
				return withSettings(actionOn(audit.ClusterTarget), r.GetChanges())
			}),
	},
	{
		Name:      "ListAutoCreateBlocks",
		Purpose:   "Lists the [topic names that are not auto-created](kafka.md#blocked-topic-names).",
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
		Purpose:   "Allows the auto-creation of one blocked topic name, or of all names.",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.InvalidArgument),
		Audit: auditAs("unblock-auto-create", "topic or cluster",
			func(_ *metadata.State, r *multiraftv1.UnblockAutoCreateRequest) audit.Action {
				if r.GetAll() {
					return actionOn(audit.ClusterTarget)
				}
				return actionOn(audit.TopicTarget(r.GetName()))
			}),
	},
	{
		Name: "BlockAutoCreate",
		Purpose: "Internal: a node calls this RPC to block the auto-creation of a topic, before it rejects a " +
			"Kafka client's request to create that topic because of its settings.",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onCluster(acl.ClusterAction)},
		Reasons:   leaderReasons(reason.InvalidArgument),
		Audit:     auditWith(blockAutoCreateActions, "topic", audit.BlockAutoCreate),
	},
	{
		Name:      "ListTopics",
		Purpose:   "Lists all topics.",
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
		Purpose:   "Returns the port of the node's [schema registry](registry.md), and whether a topic has schemas.",
		HandledBy: "StatusReporter",
		Requires:  []Permission{anyCaller}, // the registry hides the subjects that the caller may not describe
		Reasons:   nodeReasons(),
	},
	{
		Name: "ClusterStatus",
		Purpose: "Returns the nodes, how many Raft groups each node leads, and any leaderless or under-replicated " +
			"Raft groups.",
		HandledBy: "StatusReporter",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(),
	},
	{
		Name:      "ClusterHealth",
		Purpose:   "Returns the cluster's problems, each with a cause and a suggested fix.",
		HandledBy: "StatusReporter",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(),
	},
	{
		Name: "ListClients",
		Purpose: "Ranks the users and client IDs by their recent load on all nodes. A user needs no permission " +
			"for its own load.",
		HandledBy: "StatusReporter",
		Requires:  []Permission{newPermission(acl.Describe, "cluster", authorizeListClients)},
		Reasons:   nodeReasons(reason.InvalidArgument),
	},
	{
		Name: "DescribeTraffic",
		Purpose: "Returns the sizes, rates and last use of the topics that the caller may describe, or the " +
			"[clients](monitoring.md#who-uses-what) of one topic.",
		HandledBy: "StatusReporter",
		Requires:  []Permission{newPermission(acl.Describe, "topic:orders", authorizeDescribeTraffic)},
		Reasons:   nodeReasons(reason.UnknownTopic),
	},
	{
		Name:      "RecordTopicUse",
		Purpose:   "Internal: a node calls this RPC to store when clients have last used topics.",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onCluster(acl.ClusterAction)},
		Reasons:   leaderReasons(reason.InvalidArgument),
	},
	{
		Name:      "NodeStatus",
		Purpose:   "Returns one node's local state and the peers that it can reach.",
		HandledBy: "StatusReporter",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(reason.InvalidArgument),
	},
	{
		Name:      "DescribeGroup",
		Purpose:   "Returns the state of each replica of one Raft group.",
		HandledBy: "StatusReporter",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(reason.UnknownGroup, reason.InvalidArgument),
	},
	{
		Name:      "DrainNode",
		Purpose:   "Moves all replicas off a node.",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.UnknownNode, reason.NodeRemoved),
		Audit:     auditWith(drainNodeActions, "node", audit.DrainNode, audit.CancelDrain),
	},
	{
		Name:      "DemoteNode",
		Purpose:   "Demotes a node, which moves all leaderships off it, or ends the demotion.",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.UnknownNode, reason.NodeRemoved),
		Audit: auditAs("demote-node", "node",
			func(_ *metadata.State, r *multiraftv1.DemoteNodeRequest) audit.Action {
				return actionOn(audit.NodeTarget(r.GetNodeId())).WithFlag("cancel", r.GetCancel())
			}),
	},
	{
		Name:      "RemoveNode",
		Purpose:   "Removes a node from the cluster.",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.UnknownNode, reason.NodeInUse),
		Audit: auditAs("remove-node", "node",
			func(_ *metadata.State, r *multiraftv1.RemoveNodeRequest) audit.Action {
				return actionOn(audit.NodeTarget(r.GetNodeId())).WithFlag("force", r.GetForce())
			}),
	},
	{
		Name:      "CanStop",
		Purpose:   "Checks whether every Raft group keeps its quorum if a node or a rack stops.",
		HandledBy: "StatusReporter",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(reason.InvalidArgument, reason.UnknownNode, reason.NodeRemoved),
	},
	{
		Name: "FinalizeUpgrade",
		Purpose: "Finalizes an [upgrade](upgrade.md) by switching the cluster to the new storage and replication " +
			"formats.",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.UpgradeIncomplete),
		Audit: auditAs("finalize-upgrade", "cluster",
			func(_ *metadata.State, _ *multiraftv1.FinalizeUpgradeRequest) audit.Action {
				return actionOn(audit.ClusterTarget)
			}),
	},
	{
		Name: "MovePartition",
		Purpose: "Moves a partition's replicas to other nodes, or cancels a move if the request sets the `cancel` " +
			"field.",
		HandledBy: "PlacementAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons: leaderReasons(reason.InvalidArgument, reason.UnknownTopic, reason.UnknownPartition,
			reason.UnknownGroup, reason.UnknownNode, reason.NodeRemoved, reason.NodeDraining,
			reason.MoveInProgress, reason.RemovalPending),
		Audit: auditWith(movePartitionActions, "partition", audit.MovePartition, audit.CancelMove),
	},
	{
		Name:      "TransferLeader",
		Purpose:   "Transfers a partition's leadership to another node.",
		HandledBy: "PlacementAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons: nodeReasons(reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.OutcomeUnknown,
			reason.UnknownTopic, reason.UnknownPartition, reason.NoSuccessor),
		Audit: auditAs(audit.TransferLeader, "partition",
			func(_ *metadata.State, r *multiraftv1.TransferLeaderRequest) audit.Action {
				if r.GetNodeId() == 0 {
					return actionOn(requestedPartitionTarget(r))
				}
				return actionOn(requestedPartitionTarget(r)).WithDetail("node", r.GetNodeId())
			}),
	},
	{
		Name: "DescribeRebalancing",
		Purpose: "Returns the running and planned [automatic moves](zones.md#rebalancing), and the pinned " +
			"partitions.",
		HandledBy: "PlacementAdmin",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(),
	},
	{
		Name:      "SetRebalancing",
		Purpose:   "Turns automatic moves on or off.",
		HandledBy: "PlacementAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(),
		Audit: auditAs("set-rebalancing", "cluster",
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
		Purpose:   "Pauses or resumes the copying of old records into [sealed files](storage.md#sealed-files).",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.AlterConfigs)},
		Reasons:   leaderReasons(),
		Audit: auditAs("set-sealing", "cluster",
			func(_ *metadata.State, r *multiraftv1.SetSealingRequest) audit.Action {
				return actionOn(audit.ClusterTarget).WithDetail("paused", r.GetPaused())
			}),
	},
	{
		Name:      "EraseDeletedData",
		Purpose:   "[Erases](compaction.md#erasing-data) deleted data from the files of all nodes, and waits for that.",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   nodeReasons(reason.ErasureIncomplete),
		Audit: auditAs("erase-deleted-data", "cluster",
			func(*metadata.State, *multiraftv1.EraseDeletedDataRequest) audit.Action {
				return actionOn(audit.ClusterTarget)
			}),
	},
	{
		Name:      "UnpinPartitions",
		Purpose:   "Allows automatic moves of partitions that were moved manually.",
		HandledBy: "PlacementAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons:   leaderReasons(reason.UnknownTopic, reason.UnknownPartition),
		Audit: auditAs("unpin-partitions", "partition or topic",
			func(_ *metadata.State, r *multiraftv1.UnpinPartitionsRequest) audit.Action {
				if r.Partition == nil {
					return actionOn(audit.TopicTarget(r.GetTopic()))
				}
				return actionOn(requestedPartitionTarget(r))
			}),
	},
	{
		Name: "VerifyRemoteObjects",
		Purpose: "Reads and checks the objects of a [tiered](tiered-storage.md) partition. " +
			"One call checks up to 16 MiB.",
		HandledBy: "RemoteAdmin",
		Requires:  []Permission{onTopicName(acl.Read)},
		Reasons: nodeReasons(reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.Overloaded,
			reason.InvalidArgument, reason.UnknownTopic, reason.UnknownPartition),
	},
	{
		Name: "FindRemoteObject",
		Purpose: "Reports whether a given object exists in the node's bucket. Nodes call this RPC to check " +
			"that they share one bucket.",
		HandledBy: "RemoteAdmin",
		Requires:  []Permission{describeAll},
		Reasons:   nodeReasons(reason.InvalidArgument),
	},
	{
		Name: "ClaimRemoteStorage",
		Purpose: "Makes the cluster the owner of its bucket, or switches the cluster to a [copy of the " +
			"bucket](tiered-storage.md#moving-to-another-location). The call is safe to retry.",
		HandledBy: "RemoteAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons: nodeReasons(reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.Overloaded,
			reason.InvalidArgument),
		Audit: auditAs("claim-remote-storage", "cluster",
			func(*metadata.State, *multiraftv1.ClaimRemoteStorageRequest) audit.Action {
				return actionOn(audit.ClusterTarget)
			}),
	},
	{
		Name: "FindCorruptPack",
		Purpose: "Searches a compacted partition for a [corrupt " +
			"pack](disaster-recovery.md#dropping-a-corrupt-pack). A pack is a Raft entry of compacted " +
			"records. One call checks up to 32 packs.",
		HandledBy: "PackAdmin",
		Requires:  []Permission{onTopicName(acl.Delete)}, // as for Kafka's DeleteRecords
		Reasons: nodeReasons(reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.Overloaded,
			reason.InvalidArgument, reason.UnknownTopic, reason.UnknownPartition),
	},
	{
		Name:      "DropCorruptPack",
		Purpose:   "Permanently deletes the records of a pack that no replica can read. It is safe to retry.",
		HandledBy: "PackAdmin",
		Requires:  []Permission{onTopicName(acl.Delete)}, // as for Kafka's DeleteRecords
		Reasons: leaderReasons(reason.InvalidArgument, reason.UnknownTopic, reason.UnknownPartition,
			reason.PackNotLost),
		Audit: auditWith(dropCorruptPackActions, "partition", audit.DropCorruptPack),
	},
	{
		Name:      "DeleteRecords",
		Purpose:   "Permanently deletes the records of a partition before an offset. It is safe to retry.",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onTopicID(acl.Delete)},
		Reasons: leaderReasons(reason.InvalidArgument, reason.UnknownTopic, reason.UnknownPartition,
			reason.OffsetOutOfRange, reason.TopicReadOnly),
		Audit: auditAs(audit.DeleteRecords, "partition",
			func(meta *metadata.State, r *multiraftv1.DeleteRecordsRequest) audit.Action {
				return actionOn(audit.PartitionTarget(audit.TopicTargetByID(meta, r.GetTopicId()), r.GetPartition())).
					WithDetail("before", r.GetBeforeOffset())
			}),
	},
	{
		Name:     "GetTrace",
		Purpose:  "Returns the spans that one node holds for a sampled [trace](traces.md).",
		Requires: []Permission{describeAll},
		Reasons:  []reason.Reason{reason.WrongCluster, reason.InvalidArgument},
	},
	{
		Name:      "RegisterNode",
		Purpose:   "Internal: a node calls this RPC to store its addresses in the cluster metadata.",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.ClusterAction)},
		Reasons: leaderReasons(reason.InvalidArgument, reason.StoreChanged, reason.StaleNodeStart,
			reason.StoreCopied, reason.UnknownNode, reason.NodeRemoved, reason.BuildTooOld),
		Audit: auditAs("register-node", "node",
			func(_ *metadata.State, r *multiraftv1.RegisterNodeRequest) audit.Action {
				return actionOn(audit.NodeTarget(r.GetNodeId())).WithDetail("client_addr", r.GetClientAddr()).
					WithDetail("peer_addr", r.GetPeerAddr())
			}),
	},
	{
		Name:      "JoinNode",
		Purpose:   "Internal: a new node calls this RPC to join the cluster.",
		HandledBy: "NodeAdmin",
		Requires:  []Permission{onCluster(acl.ClusterAction)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.NodeRemoved, reason.BuildTooOld),
		Audit: auditAs("join-node", "node",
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
