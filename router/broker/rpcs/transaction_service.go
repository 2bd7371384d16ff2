package rpcs

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/reason"
)

var transactionService = newService("TransactionService", []*RPC{
	{
		Name:      "InitTransactions",
		Purpose:   "Registers a producer with a transactional ID, and fences the previous producer.",
		HandledBy: "TransactionalProducers",
		Requires:  []Permission{onTransactionalID(acl.Write)},
		Reasons:   leaderReasons(reason.ProducerFenced, reason.InvalidArgument),
	},
	{
		Name:      "CommitTransactionOffsets",
		Purpose:   "Adds the offsets of a consumer group member to the producer's [transaction](#transactions).",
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
		Purpose:   "Commits or aborts the transaction.",
		HandledBy: "TransactionalProducers",
		Requires:  []Permission{onTransactionalID(acl.Write)},
		Reasons: nodeReasons(reason.NotLeader, reason.NoLeader, reason.OutcomeUnknown, reason.ProducerFenced,
			reason.UnknownTransactionalID, reason.InvalidTransactionState, reason.InvalidArgument),
	},
})
