package api

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// transactionAdminService implements multiraftv1.TransactionAdminServiceServer.
type transactionAdminService struct{ *serviceDeps }

func (s *transactionAdminService) ListTransactions(
	ctx context.Context, req *multiraftv1.ListTransactionsRequest,
) (*multiraftv1.ListTransactionsResponse, error) {
	return callBroker(ctx, req, s.broker.TransactionAdmin.ListTransactions)
}

func (s *transactionAdminService) DescribeTransaction(
	ctx context.Context, req *multiraftv1.DescribeTransactionRequest,
) (*multiraftv1.DescribeTransactionResponse, error) {
	return callBroker(ctx, req, s.broker.TransactionAdmin.DescribeTransaction)
}

func (s *transactionAdminService) AbortTransaction(
	ctx context.Context, req *multiraftv1.AbortTransactionRequest,
) (*multiraftv1.AbortTransactionResponse, error) {
	return callBroker(ctx, req, s.broker.TransactionAdmin.AbortTransaction)
}
