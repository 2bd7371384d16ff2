package rpcs

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/reason"
)

var transactionService = newService("TransactionService", []*RPC{
	{
		Name:      "InitTransactions",
		HandledBy: "TransactionalProducers",
		Requires:  []Permission{onTransactionalID(acl.Write)},
		Reasons:   leaderReasons(reason.ProducerFenced, reason.InvalidArgument),
	},
	{
		Name:      "CommitTransactionOffsets",
		HandledBy: "TransactionalProducers",
		Requires: []Permission{
			onTransactionalID(acl.Write),
			within((*multiraftv1.CommitTransactionOffsetsRequest).GetCommit, onConsumerGroup(acl.Read)),
			within((*multiraftv1.CommitTransactionOffsetsRequest).GetCommit, onEachCommittedTopic(acl.Read)),
		},
		Reasons: leaderReasons(reason.ProducerFenced, reason.UnknownTransactionalID,
			reason.ConsumerReplaced, reason.UnknownTopic, reason.UnknownPartition, reason.InvalidBatch,
			reason.InvalidArgument),
	},
	{
		Name:      "EndTransaction",
		HandledBy: "TransactionalProducers",
		Requires:  []Permission{onTransactionalID(acl.Write)},
		Reasons: nodeReasons(reason.NotLeader, reason.NoLeader, reason.OutcomeUnknown, reason.ProducerFenced,
			reason.UnknownTransactionalID, reason.InvalidTransactionState, reason.InvalidArgument),
	},
})
