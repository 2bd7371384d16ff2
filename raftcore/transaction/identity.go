package transaction

import (
	"cmp"
	"math"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// Producer is a producer ID and one of its epochs.
type Producer struct {
	ID    int64
	Epoch int16
}

// NoProducer stands for a producer that has no ID yet.
var NoProducer = Producer{ID: -1, Epoch: -1}

// ProducerOf converts a protobuf ProducerIdentity to a Producer. It returns NoProducer for nil.
func ProducerOf(p *coordinatorv1.ProducerIdentity) Producer {
	if p == nil {
		return NoProducer
	}
	return Producer{p.GetId(), int16(p.GetEpoch())}
}

// Proto is the inverse of ProducerOf.
func (p Producer) Proto() *coordinatorv1.ProducerIdentity {
	if p == NoProducer {
		return nil
	}
	return &coordinatorv1.ProducerIdentity{Id: p.ID, Epoch: int32(p.Epoch)}
}

func isValidProducer(p *coordinatorv1.ProducerIdentity) bool {
	return p != nil && p.GetId() >= 0 && p.GetEpoch() >= 0 && p.GetEpoch() <= math.MaxInt16
}

// isSameProducer reports whether a and b are both set and equal.
func isSameProducer(a, b *coordinatorv1.ProducerIdentity) bool {
	return a != nil && b != nil && a.GetId() == b.GetId() && a.GetEpoch() == b.GetEpoch()
}

// compareTxnNumbers compares the numbers of two transactions of one transactional ID. A later
// transaction has a greater number, and nil sorts first.
func compareTxnNumbers(a, b *coordinatorv1.TransactionNumber) int {
	return cmp.Or(cmp.Compare(a.GetTerm(), b.GetTerm()), cmp.Compare(a.GetSequence(), b.GetSequence()))
}

// The states of a transaction.
const (
	NotEnded    = coordinatorv1.TransactionResult_TRANSACTION_RESULT_UNSPECIFIED
	Committed   = coordinatorv1.TransactionResult_TRANSACTION_RESULT_COMMITTED
	Aborted     = coordinatorv1.TransactionResult_TRANSACTION_RESULT_ABORTED
	ForcedAbort = coordinatorv1.TransactionResult_TRANSACTION_RESULT_FORCED_ABORT
)
