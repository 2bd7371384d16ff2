package client

import (
	"context"
	"fmt"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// ListTransactions lists the unfinished transactions whose transactional ID starts with prefix,
// oldest first. If includeIdle is true, it then lists the transactional IDs that have no unfinished
// transaction. The response has at most 2000 entries, and reports how many more were omitted.
func (c *Client) ListTransactions(
	ctx context.Context, prefix string, includeIdle bool,
) (*multiraftv1.ListTransactionsResponse, error) {
	return callRPC(ctx, &c.rpcClient, "list transactions",
		multiraftv1.TransactionAdminServiceClient.ListTransactions, &multiraftv1.ListTransactionsRequest{
			Prefix:      prefix,
			IncludeIdle: includeIdle,
		})
}

// DescribeTransaction returns the state of a transactional ID and the partitions of its unfinished
// transaction. The error is [UnknownTransactionalID] if the ID does not exist.
func (c *Client) DescribeTransaction(
	ctx context.Context, id string,
) (*multiraftv1.DescribeTransactionResponse, error) {
	return callRPC(ctx, &c.rpcClient, fmt.Sprintf("describe transactional ID %.80q", id),
		multiraftv1.TransactionAdminServiceClient.DescribeTransaction,
		&multiraftv1.DescribeTransactionRequest{TransactionalId: id})
}

// AbortTransaction aborts the open transaction of a transactional ID on all its partitions, as a
// transaction timeout would. The error is [InvalidTransactionState] if no transaction is open.
//
// If the response is lost, AbortTransaction returns [OutcomeUnknown]. It does not retry, because a
// retry could abort the producer's next transaction.
func (c *Client) AbortTransaction(ctx context.Context, id string) error {
	req := &multiraftv1.AbortTransactionRequest{TransactionalId: id}
	request := unaryRequest{
		operationName:         fmt.Sprintf("abort the transaction of %.80q", id),
		atMostOnce:            true,
		unknownOutcomeMessage: "the transaction may or may not have been aborted; describe it before you try again",
	}
	_, err := callRPCWith(ctx, &c.rpcClient, request, multiraftv1.TransactionAdminServiceClient.AbortTransaction, req)
	return err
}
