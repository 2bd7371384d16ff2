package client

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// ListTransactions lists the unfinished transactions whose transactional ID starts with prefix,
// oldest first. If includeIdle is true, it then lists the transactional IDs that have no unfinished
// transaction. The response has at most 2000 entries, and reports how many more were omitted.
func (c *Client) ListTransactions(
	ctx context.Context, prefix string, includeIdle bool,
) (resp *multiraftv1.ListTransactionsResponse, err error) {
	err = c.rpcClient.callTransactionAdminService(ctx, "list transactions",
		func(ctx context.Context, s multiraftv1.TransactionAdminServiceClient) (err error) {
			resp, err = s.ListTransactions(ctx, &multiraftv1.ListTransactionsRequest{
				Prefix:      prefix,
				IncludeIdle: includeIdle,
			})
			return err
		})
	return resp, err
}

// DescribeTransaction returns the state of a transactional ID and the partitions of its unfinished
// transaction. The error is [UnknownTransactionalID] if the ID does not exist.
func (c *Client) DescribeTransaction(
	ctx context.Context, id string,
) (resp *multiraftv1.DescribeTransactionResponse, err error) {
	err = c.rpcClient.callTransactionAdminService(ctx, fmt.Sprintf("describe transactional ID %.80q", id),
		func(ctx context.Context, s multiraftv1.TransactionAdminServiceClient) (err error) {
			resp, err = s.DescribeTransaction(ctx, &multiraftv1.DescribeTransactionRequest{TransactionalId: id})
			return err
		})
	return resp, err
}

// AbortTransaction aborts the open transaction of a transactional ID on all its partitions, as a
// transaction timeout would. The error is [InvalidTransactionState] if no transaction is open.
//
// If the response is lost, AbortTransaction returns [OutcomeUnknown]. It does not retry, because a
// retry could abort the producer's next transaction.
func (c *Client) AbortTransaction(ctx context.Context, id string) error {
	req := &multiraftv1.AbortTransactionRequest{TransactionalId: id}
	return c.rpcClient.callWithRetries(ctx, unaryRequest{
		operationName:         fmt.Sprintf("abort the transaction of %.80q", id),
		attemptTimeout:        rpcAttemptTimeout,
		atMostOnce:            true,
		unknownOutcomeMessage: "the transaction may or may not have been aborted; describe it before you try again",
		call: func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := multiraftv1.NewTransactionAdminServiceClient(conn).AbortTransaction(ctx, req)
			return err
		},
	})
}

func (c *rpcClient) callTransactionAdminService(
	ctx context.Context, op string, call func(context.Context, multiraftv1.TransactionAdminServiceClient) error,
) error {
	return c.callWithRetries(ctx, unaryRequest{
		operationName:  op,
		attemptTimeout: rpcAttemptTimeout,
		changesState:   true,
		call: func(ctx context.Context, conn *grpc.ClientConn) error {
			return call(ctx, multiraftv1.NewTransactionAdminServiceClient(conn))
		},
	})
}
