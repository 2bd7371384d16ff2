package rpcs

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/reason"
)

// These RPCs need no filterResponse, because package broker already omits the transactional IDs
// and topics that the caller may not see. It has to do that itself, before it cuts a list to
// the maximum length.
var transactionAdminService = newService("TransactionAdminService", []*RPC{
	{
		Name: "ListTransactions",
		Purpose: "Lists unfinished [transactions](transactions.md), oldest first, and optionally the idle " +
			"transactional IDs.",
		HandledBy: "TransactionAdmin",
		Requires:  []Permission{anyCaller},
		Reasons:   leaderReasons(reason.InvalidArgument),
	},
	{
		Name:      "DescribeTransaction",
		Purpose:   "Returns the state of a transactional ID and the partitions of its transaction.",
		HandledBy: "TransactionAdmin",
		Requires:  []Permission{onTransactionalID(acl.Describe)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.UnknownTransactionalID),
	},
	{
		Name: "AbortTransaction",
		Purpose: "Aborts the open transaction of a transactional ID. Set `sequence` to the value from " +
			"`DescribeTransaction`, so that a retry cannot abort a later transaction.",
		HandledBy: "TransactionAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons: leaderReasons(reason.InvalidArgument, reason.UnknownTransactionalID,
			reason.InvalidTransactionState),
		Audit: auditAs(audit.AbortTransaction, "transactional ID",
			func(_ *metadata.State, r *multiraftv1.AbortTransactionRequest) audit.Action {
				return actionOn(audit.TransactionalIDTarget(r.GetTransactionalId()))
			}),
	},
})
