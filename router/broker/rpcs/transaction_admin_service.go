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
		Name:      "ListTransactions",
		HandledBy: "TransactionAdmin",
		Requires:  []Permission{anyCaller},
		Reasons:   leaderReasons(reason.InvalidArgument),
	},
	{
		Name:      "DescribeTransaction",
		HandledBy: "TransactionAdmin",
		Requires:  []Permission{onTransactionalID(acl.Describe)},
		Reasons:   leaderReasons(reason.InvalidArgument, reason.UnknownTransactionalID),
	},
	{
		Name:      "AbortTransaction",
		HandledBy: "TransactionAdmin",
		Requires:  []Permission{onCluster(acl.Alter)},
		Reasons: leaderReasons(reason.InvalidArgument, reason.UnknownTransactionalID,
			reason.InvalidTransactionState),
		Audit: auditAs(audit.AbortTransaction,
			func(_ *metadata.State, r *multiraftv1.AbortTransactionRequest) audit.Action {
				return actionOn(audit.TransactionalIDTarget(r.GetTransactionalId()))
			}),
	},
})
