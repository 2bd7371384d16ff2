package request

import (
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/reason"
)

// transactionErrorReasons maps the errors of package transaction to the reasons that clients
// receive. An error that is not listed here is temporary.
var transactionErrorReasons = map[transaction.Error]reason.Reason{
	transaction.ErrFenced:               reason.ProducerFenced,
	transaction.ErrUnknownProducer:      reason.UnknownTransactionalID,
	transaction.ErrUnknownID:            reason.UnknownTransactionalID,
	transaction.ErrInvalidState:         reason.InvalidTransactionState,
	transaction.ErrAbortedByCoordinator: reason.InvalidTransactionState,
	transaction.ErrInvalidID:            reason.InvalidArgument,
	transaction.ErrInvalidTimeout:       reason.InvalidArgument,
	transaction.ErrTooManyParticipants:  reason.InvalidBatch,
	// The metadata already enables transactions, but the local store does not yet. The client
	// should retry.
	transaction.ErrNotEnabled: reason.NoLeader,
}

func classifyTransactionError(err transaction.Error) *reason.Error {
	r, isDefinite := transactionErrorReasons[err]
	if !isDefinite {
		r = reason.Overloaded
	}
	return reason.Errorf(r, "%v", err)
}
