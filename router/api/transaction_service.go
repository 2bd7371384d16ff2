package api

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// transactionService implements multiraftv1.TransactionServiceServer.
type transactionService struct{ *serviceDeps }

func (s *transactionService) InitTransactions(
	ctx context.Context, req *multiraftv1.InitTransactionsRequest,
) (*multiraftv1.InitTransactionsResponse, error) {
	return callBroker(ctx, req, s.broker.TransactionalProducers.InitTransactions)
}

func (s *transactionService) CommitTransactionOffsets(
	ctx context.Context, req *multiraftv1.CommitTransactionOffsetsRequest,
) (*multiraftv1.CommitTransactionOffsetsResponse, error) {
	return callBroker(ctx, req, s.broker.TransactionalProducers.CommitTransactionOffsets)
}

func (s *transactionService) EndTransaction(
	ctx context.Context, req *multiraftv1.EndTransactionRequest,
) (*multiraftv1.EndTransactionResponse, error) {
	return callBroker(ctx, req, s.broker.TransactionalProducers.EndTransaction)
}

// transactionalRequest is a request or an append item that can name a transactional ID.
type transactionalRequest interface{ GetTransactionalId() string }

// authorizeTransactionalProducer requires the write permission on the transactional ID of r.
func authorizeTransactionalProducer(a *authorizer, r transactionalRequest) error {
	return a.deps.cfg.Gate.May(a.ctx, acl.Write, acl.Resource{Kind: acl.TransactionalID, Name: r.GetTransactionalId()})
}

// authorizeTransactionOffsets requires the write permission on the transactional ID, and the
// permissions of a non-transactional offset commit.
func authorizeTransactionOffsets(a *authorizer, r *multiraftv1.CommitTransactionOffsetsRequest) error {
	if err := authorizeTransactionalProducer(a, r); err != nil {
		return err
	}
	return authorizeOffsetCommit(a, r.GetCommit())
}
