package rpcs

import (
	"fmt"
	"iter"
	"maps"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/reason"
)

var queueService = newService("QueueService", []*RPC{
	{
		Name:      "CreateQueue",
		HandledBy: "QueueAdmin",
		Requires:  []Permission{onConsumerGroup(acl.AlterConfigs), onEachTopicName(acl.Read), toConfigureDeadLetters()},
		Reasons:   queueReasons(reason.QueueExists, reason.UnknownTopic, reason.InvalidArgument),
		Audit: auditAs("create-queue",
			func(_ *metadata.State, r *multiraftv1.CreateQueueRequest) audit.Action {
				return withQueueSettings(withList(actionOnQueue(r), "topics", r.GetTopics()), r.GetSettings())
			}),
	},
	{
		Name:      "AlterQueue",
		HandledBy: "QueueAdmin",
		Requires: []Permission{
			onlyIf("unless it changes only topics", altersQueueSettings, onConsumerGroup(acl.AlterConfigs)),
			toChangeQueueTopics("to add a topic", acl.AlterConfigs, (*multiraftv1.AlterQueueRequest).GetAddTopics),
			toChangeQueueTopics("to remove a topic", acl.Delete, (*multiraftv1.AlterQueueRequest).GetRemoveTopics),
			toConfigureDeadLetters("alter-configs group:g", "read topic:orders"),
		},
		Reasons: queueReasons(reason.UnknownQueue, reason.QueueExists, reason.UnknownTopic, reason.InvalidArgument),
		Audit:   auditWith(alterQueueActions, audit.AlterQueue),
		filterResponse: adaptResponseFilter(func(a *Authorizer, r *multiraftv1.AlterQueueResponse) {
			removeHiddenQueueTopics(a, r.GetQueue())
		}),
	},
	{
		Name:      "SubscribeQueue",
		HandledBy: "QueueAdmin",
		Requires:  []Permission{onConsumerGroup(acl.Read), onEachTopicName(acl.Read)},
		Reasons:   queueReasons(reason.QueueExists, reason.UnknownTopic, reason.InvalidArgument),
		Audit: auditAs("subscribe-queue",
			func(_ *metadata.State, r *multiraftv1.SubscribeQueueRequest) audit.Action {
				return withList(actionOnQueue(r), "topics", r.GetTopics())
			}),
	},
	{
		Name:      "ResetQueue",
		HandledBy: "QueueAdmin",
		Requires:  []Permission{onConsumerGroup(acl.Read), onTopicName(acl.Read), toResetManagedQueue},
		Reasons:   queuePartitionReasons(reason.QueueExists, reason.InvalidArgument),
		Audit:     auditWith(resetQueueActions, audit.ResetQueue),
	},
	{
		Name:      "DeleteQueue",
		HandledBy: "QueueAdmin",
		Requires:  []Permission{onConsumerGroup(acl.Delete)},
		Reasons:   queueReasons(reason.UnknownQueue, reason.InvalidArgument),
		Audit: auditAs(audit.DeleteQueue,
			func(_ *metadata.State, r *multiraftv1.DeleteQueueRequest) audit.Action { return actionOnQueue(r) }),
	},
	{
		Name:      "ListQueues",
		HandledBy: "QueueAdmin",
		Requires:  []Permission{anyCaller},
		Reasons:   nodeReasons(),
		filterResponse: adaptResponseFilter(func(a *Authorizer, r *multiraftv1.ListQueuesResponse) {
			r.Queues = slices.DeleteFunc(r.GetQueues(), func(q *multiraftv1.Queue) bool {
				return !a.canDescribe(acl.Group, q.GetGroup())
			})
			for _, q := range r.GetQueues() {
				removeHiddenQueueTopics(a, q)
			}
		}),
	},
	{
		Name:      "DescribeQueue",
		HandledBy: "QueueAdmin",
		Requires:  []Permission{onConsumerGroup(acl.Describe)},
		Reasons:   nodeReasons(reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.UnknownQueue),
		filterResponse: adaptResponseFilter(func(a *Authorizer, r *multiraftv1.DescribeQueueResponse) {
			removeHiddenQueueTopics(a, r.GetQueue())
			r.Partitions = slices.DeleteFunc(r.GetPartitions(), func(p *multiraftv1.QueuePartition) bool {
				return !a.canDescribeTopic(p.GetTopic())
			})
		}),
	},
	{
		Name:      "DescribeQueuePartition",
		HandledBy: "Queues",
		Requires:  []Permission{onConsumerGroup(acl.Describe), onTopicID(acl.Describe)},
		Reasons: nodeReasons(reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.Overloaded,
			reason.UnknownQueue, reason.UnknownTopic, reason.UnknownPartition),
	},
	{
		Name:      "RestoreQueuePartition",
		HandledBy: "Queues",
		Requires:  []Permission{onConsumerGroup(acl.Read), onTopicID(acl.Read), toResetManagedQueue},
		Reasons:   queuePartitionReasons(reason.DiskFull, reason.InvalidArgument),
		Audit: auditAs("restore-queue",
			func(meta *metadata.State, r *multiraftv1.RestoreQueuePartitionRequest) audit.Action {
				return actionOnQueue(r).WithTopic(audit.TopicTargetByID(meta, r.GetTopicId())).
					WithDetail("partition", r.GetPartition()).
					WithDetail("end", r.GetEndOffset())
			}),
	},
	{
		Name:      "RetryDeadRecords",
		HandledBy: "Queues",
		Requires:  []Permission{onConsumerGroup(acl.Read), onTopicID(acl.Read)},
		Reasons:   queuePartitionReasons(reason.DiskFull, reason.InvalidArgument),
		Audit:     auditAs("retry-dead-records", retryDeadRecordsAction),
	},
	{
		Name:      "ClearQueueLosses",
		HandledBy: "Queues",
		Requires:  []Permission{onConsumerGroup(acl.Read), onTopicID(acl.Read), toResetManagedQueue},
		Reasons:   queuePartitionReasons(),
		Audit: auditAs("clear-queue-losses",
			func(meta *metadata.State, r *multiraftv1.ClearQueueLossesRequest) audit.Action {
				return actionOnQueue(r).WithTopic(audit.TopicTargetByID(meta, r.GetTopicId())).
					WithDetail("partition", r.GetPartition())
			}),
	},
	{
		Name:      "RedriveDeadLetters",
		HandledBy: "QueueAdmin",
		Requires: []Permission{
			onConsumerGroup(acl.AlterConfigs),
			checkedByBroker(Permission{ACLs: []string{"read topic:dead", "write topic:orders"}}),
		},
		Reasons: nodeReasons(reason.NoLeader, reason.UnknownQueue, reason.UnknownTopic,
			reason.DiskFull, reason.InvalidArgument),
		Audit: auditAs("redrive-dead-letters",
			func(_ *metadata.State, r *multiraftv1.RedriveDeadLettersRequest) audit.Action {
				return actionOnQueue(r)
			}),
	},
	{
		Name:      "Receive",
		HandledBy: "Queues",
		Requires:  []Permission{onConsumerGroup(acl.Read), checkedByBroker(onTopicID(acl.Read))},
		Reasons: nodeReasons(reason.NoLeader, reason.UnknownQueue,
			reason.QuotaExceeded, reason.InvalidArgument),
	},
	{
		Name:      "Acknowledge",
		HandledBy: "Queues",
		Requires:  []Permission{onConsumerGroup(acl.Read), checkedByBroker(onTopicID(acl.Read))},
		Reasons: queueReasons(reason.UnknownQueue, reason.UnknownTopic, reason.InvalidReceipt,
			reason.InvalidArgument),
	},
	{
		Name:      "AcknowledgeBatch",
		HandledBy: "Queues",
		Requires:  []Permission{onConsumerGroup(acl.Read), checkedByBroker(onTopicID(acl.Read))},
		Reasons: queueReasons(reason.UnknownQueue, reason.UnknownTopic, reason.InvalidReceipt,
			reason.InvalidArgument),
	},
})

func queueReasons(more ...reason.Reason) []reason.Reason {
	return leaderReasons(more...)
}

func queuePartitionReasons(more ...reason.Reason) []reason.Reason {
	return append(queueReasons(reason.UnknownQueue, reason.UnknownTopic, reason.UnknownPartition), more...)
}

// toConfigureDeadLetters documents Write on the dead-letter topic, together with other ACLs.
func toConfigureDeadLetters(others ...string) Permission {
	return checkedByBroker(Permission{ACLs: append(others, "write topic:dead"), Condition: "to configure dead letters"})
}

var toResetManagedQueue = checkedByBroker(Permission{
	ACLs: onConsumerGroup(acl.AlterConfigs).ACLs, Condition: "unless Kafka clients have created the queue",
})

func altersQueueSettings(r *multiraftv1.AlterQueueRequest) bool {
	return r.GetCreate() || len(r.GetSettings())+len(r.GetRemoveSettings()) > 0 ||
		len(r.GetAddTopics())+len(r.GetRemoveTopics()) == 0
}

// toChangeQueueTopics requires op on the queue and Read on the selected topics, if there are any.
func toChangeQueueTopics(
	condition string, op acl.Operation, topics func(*multiraftv1.AlterQueueRequest) []string,
) Permission {
	onGroup, onTopics := onConsumerGroup(op), onEachTopicName(acl.Read)
	check := func(a *Authorizer, req any) error {
		names := topics(req.(*multiraftv1.AlterQueueRequest))
		if len(names) == 0 {
			return nil
		}

		if err := onGroup.check(a, req); err != nil {
			return err
		}
		return onTopics.check(a, &multiraftv1.SubscribeQueueRequest{Topics: names})
	}
	return Permission{ACLs: slices.Concat(onGroup.ACLs, onTopics.ACLs), Condition: condition, check: check}
}

func removeHiddenQueueTopics(a *Authorizer, q *multiraftv1.Queue) {
	q.Topics = slices.DeleteFunc(q.GetTopics(), func(t *multiraftv1.QueueTopic) bool {
		return !a.canDescribeTopic(t.GetName())
	})
	q.RecreatedTopics = slices.DeleteFunc(q.GetRecreatedTopics(), func(name string) bool {
		return !a.canDescribeTopic(name)
	})
}

func actionOnQueue(r interface{ GetGroup() string }) audit.Action {
	return actionOn(audit.ConsumerGroupTarget(r.GetGroup()))
}

// withList adds a list to the details, unless it is empty. It shortens only an invalid list.
func withList(a audit.Action, name string, items []string) audit.Action {
	if len(items) == 0 {
		return a
	}

	const itemsMax = max(metadata.ShareGroupTopicsMax, metadata.PartitionsMax)
	return a.WithDetail(name, audit.JoinWithCommas(items[:min(len(items), itemsMax)]))
}

func withQueueSettings(a audit.Action, settings map[string]string) audit.Action {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		a = a.WithSetting(name, new(settings[name]))
	}
	return a
}

func alterQueueActions(_ *metadata.State, r *multiraftv1.AlterQueueRequest) iter.Seq[audit.Action] {
	if r.GetValidateOnly() {
		return nil
	}

	a := withQueueSettings(audit.NewAction(audit.AlterQueue, audit.ConsumerGroupTarget(r.GetGroup())), r.GetSettings())
	for _, name := range r.GetRemoveSettings() {
		a = a.WithSetting(name, nil)
	}

	a = withList(a, "add_topics", r.GetAddTopics())
	return singleAction(withList(a, "remove_topics", r.GetRemoveTopics()))
}

// resetQueueActions omits the resets with which a copier moves a copied position, because it sends
// them every few seconds. The first one, which replaces the queue's own position, is included.
func resetQueueActions(meta *metadata.State, r *multiraftv1.ResetQueueRequest) iter.Seq[audit.Action] {
	g, isQueue := meta.ShareGroup(r.GetGroup())
	t, _ := meta.TopicByName(r.GetTopic())
	if r.GetOnlyIfFollowing() && r.GetIsFromRestore() && isQueue && g.AwaitsPromotion(t) {
		return nil
	}

	a := resetQueueAction(r)
	a.Operation = audit.ResetQueue
	return singleAction(a)
}

func resetQueueAction(r *multiraftv1.ResetQueueRequest) audit.Action {
	a := actionOnQueue(r).WithTopic(audit.TopicTarget(r.GetTopic()))
	if len(r.GetOffsets()) == 0 {
		return a.WithDetail("time_ms", r.GetTimeMs())
	}

	var offsets []string
	for _, p := range slices.Sorted(maps.Keys(r.GetOffsets())) {
		offsets = append(offsets, fmt.Sprint(p, ":", r.GetOffsets()[p]))
	}
	return withList(a, "offsets", offsets)
}

func retryDeadRecordsAction(meta *metadata.State, r *multiraftv1.RetryDeadRecordsRequest) audit.Action {
	a := actionOnQueue(r).WithTopic(audit.TopicTargetByID(meta, r.GetTopicId())).WithDetail("partition",
		r.GetPartition())
	if r.Offset != nil {
		return a.WithDetail("offset", r.GetOffset())
	}
	return a
}
