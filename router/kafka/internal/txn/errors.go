package txn

import (
	"cmp"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// producerFencedMinVersions holds the first version of each request that can return PRODUCER_FENCED
// instead of INVALID_PRODUCER_EPOCH.
var producerFencedMinVersions = map[kmsg.Key]int16{
	kmsg.InitProducerID:     4,
	kmsg.AddPartitionsToTxn: 2,
	kmsg.AddOffsetsToTxn:    2,
	kmsg.EndTxn:             2,
}

// transactionErrorCodes maps the errors of package transaction to Kafka errors. An error that is
// not listed becomes COORDINATOR_LOAD_IN_PROGRESS, after which clients repeat the request on the
// same connection.
var transactionErrorCodes = map[transaction.Error]*kerr.Error{
	transaction.ErrFenced:                 kerr.InvalidProducerEpoch,
	transaction.ErrUnknownProducer:        kerr.InvalidProducerIDMapping,
	transaction.ErrInvalidState:           kerr.InvalidTxnState,
	transaction.ErrAbortedByCoordinator:   kerr.TransactionAbortable,
	transaction.ErrInvalidID:              kerr.InvalidRequest,
	transaction.ErrInvalidTimeout:         kerr.InvalidTransactionTimeout,
	transaction.ErrTooManyParticipants:    kerr.PolicyViolation,
	transaction.ErrUnknownID:              kerr.TransactionalIDNotFound,
	transaction.ErrPreviousTxnStillEnding: kerr.ConcurrentTransactions,
}

// transactionErrorCode converts err, the result of req, to a Kafka error code. It returns 0 for
// nil. If it is unknown whether the request took effect, the code is always retriable.
func transactionErrorCode(req kmsg.Request, err error) int16 {
	rejection, ok := errors.AsType[transaction.Error](err)
	if !ok {
		return handler.CodeForGroup(err)
	}
	if since, ok := producerFencedMinVersions[kmsg.Key(req.Key())]; ok && rejection == transaction.ErrFenced &&
		req.GetVersion() >= since {
		return kerr.ProducerFenced.Code
	}
	return cmp.Or(transactionErrorCodes[rejection], kerr.CoordinatorLoadInProgress).Code
}
