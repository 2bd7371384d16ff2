package transaction

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/internal/capacity"
)

// Error is a reason for rejecting a transactional request. The values are sent between nodes, so
// they must not change. An error of any other type means that the request's outcome is unknown, and
// the client should retry.
type Error uint32

// Errors after which a retry is pointless.
const (
	// ErrFenced means that a newer producer has the transactional ID, or that the coordinator has
	// aborted the transaction.
	ErrFenced Error = 1
	// ErrUnknownProducer means that the transactional ID has expired or has another producer ID.
	ErrUnknownProducer Error = 2
	// ErrInvalidState means that the request contradicts the state of the transaction.
	ErrInvalidState        Error = 3
	ErrInvalidID           Error = 4
	ErrInvalidTimeout      Error = 5
	ErrTooManyParticipants Error = 6
	// ErrUnknownID is the result of an admin request for a transactional ID that does not exist.
	ErrUnknownID Error = 7
	// ErrAbortedByCoordinator rejects the commit of a transaction that has timed out or that an
	// operator has aborted. The producer can abort it to get a new epoch.
	ErrAbortedByCoordinator Error = 15
)

// Errors after which the client should retry.
const (
	// ErrPreviousTxnStillEnding means that a participant (such as a partition) has not yet
	// confirmed that it stored the commit or abort of an earlier transaction.
	ErrPreviousTxnStillEnding Error = 8
	// ErrPossiblyDelayedRequest rejects a request that arrived on an older connection of the
	// client, because it may be a delayed request from an earlier transaction (see Connection).
	ErrPossiblyDelayedRequest Error = 9
	// ErrNeedsProducerID means that the transactional ID needs a new producer ID. The caller must
	// repeat the request with an unused ID in SpareProducerID.
	ErrNeedsProducerID Error = 10
	// ErrTransactionNotOpen rejects a write whose transaction is not open in the Raft group that
	// receives the write. Either the coordinator did not respond in time, or the transaction ended
	// before the write was applied.
	ErrTransactionNotOpen Error = 11
	ErrTooManyIDs         Error = 12
	ErrTooManyOpenTxns    Error = 13
	ErrNotEnabled         Error = 14
)

var errorMessages = map[Error]string{
	ErrFenced: "the producer is fenced: another producer has started with the same transactional ID, " +
		"or the transaction has timed out or was aborted by an operator",
	ErrUnknownProducer:        "the producer ID is not assigned to the transactional ID, which may have expired",
	ErrInvalidState:           "the request is not valid in the current state of the transaction",
	ErrInvalidID:              fmt.Sprintf("a transactional ID must be 1 to %d bytes of UTF-8", IDBytesMax),
	ErrInvalidTimeout:         "the transaction timeout must be positive and must not exceed the cluster's maximum",
	ErrTooManyParticipants:    "the transaction has reached the maximum number of partitions",
	ErrUnknownID:              "unknown transactional ID",
	ErrAbortedByCoordinator:   "the transaction has timed out or was aborted by an operator",
	ErrPreviousTxnStillEnding: "the previous transaction has not finished on all its partitions yet",
	ErrPossiblyDelayedRequest: "the request arrived on an older connection; send it again",
	ErrNeedsProducerID:        "the transactional ID needs a new producer ID",
	ErrTransactionNotOpen:     "the transaction's coordinator has not confirmed that the transaction is open",
	ErrTooManyIDs: "the coordinator has reached the maximum number of transactional IDs; " +
		capacity.TransactionalIDCount.Remedy,
	ErrTooManyOpenTxns: "the coordinator has reached the maximum number of open transactions",
	ErrNotEnabled: "transactions require cluster version 8; finish the upgrade with: " +
		"mrctl cluster finalize",
}

func (e Error) Error() string {
	if message, ok := errorMessages[e]; ok {
		return message
	}
	return fmt.Sprintf("transaction error %d", uint32(e))
}

// ErrCorrupt means that the stored state is inconsistent.
var ErrCorrupt = errors.New("transaction: stored state is corrupt")
