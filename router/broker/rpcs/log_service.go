package rpcs

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/reason"
)

var logService = newService("LogService", []*RPC{
	{
		Name:      "Describe",
		HandledBy: "TopicAdmin",
		Requires:  []Permission{onTopic(acl.Describe)},
		Reasons: nodeReasons(reason.NoLeader, reason.Overloaded, reason.UnknownTopic, reason.UnknownPartition,
			reason.InvalidArgument),
	},
	{
		Name:      "InitProducer",
		HandledBy: "ProducerIDAllocator",
		Requires:  []Permission{onAnyTopic(acl.Write)},
		Reasons:   leaderReasons(),
	},
	{
		Name:     "Append",
		Requires: []Permission{checkedByBroker(onTopicID(acl.Write)), checkedByBroker(toAppendInTransaction)},
		Reasons:  nodeReasons(reason.OutcomeUnknown, reason.InvalidArgument, reason.Overloaded),
	},
	{
		Name: "AppendOnce",
		Requires: []Permission{
			within((*multiraftv1.AppendOnceRequest).GetItem, onTopicID(acl.Write)),
			within((*multiraftv1.AppendOnceRequest).GetItem, toAppendInTransaction),
		},
		Reasons: leaderReasons(reason.QuotaExceeded, reason.DiskFull, reason.SequenceGap, reason.UnknownProducer,
			reason.ProducerFenced, reason.UnknownTransactionalID, reason.InvalidTransactionState,
			reason.OffsetInUse, reason.RecordTooLarge, reason.BatchTooLarge, reason.InvalidBatch,
			reason.InvalidTimestamp, reason.CorruptBatch, reason.UnknownTopic,
			reason.UnknownPartition, reason.TopicReadOnly, reason.InvalidArgument),
	},
	{
		Name:     "Read",
		Requires: []Permission{checkedByBroker(onTopicID(acl.Read))},
		Reasons: nodeReasons(reason.NotLeader, reason.NoLeader, reason.ReplicaFailed, reason.Overloaded,
			reason.QuotaExceeded, reason.UnknownTopic, reason.UnknownPartition, reason.OffsetOutOfRange,
			reason.OffsetGap, reason.InvalidArgument),
	},
})

var toAppendInTransaction = onlyIf("in a transaction",
	func(item *multiraftv1.AppendItem) bool { return item.GetTransactionalId() != "" },
	onTransactionalID(acl.Write))
