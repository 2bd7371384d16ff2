package transactional

import (
	"errors"

	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// isProducerRejected reports whether err means that the producer cannot continue its transaction.
func isProducerRejected(err error) bool {
	return errors.Is(err, transaction.ErrFenced) || errors.Is(err, transaction.ErrUnknownProducer) ||
		errors.Is(err, transaction.ErrInvalidState) || errors.Is(err, transaction.ErrAbortedByCoordinator)
}

// isMemberRejected reports whether err means that the consumer must rejoin its consumer group.
func isMemberRejected(err error) bool {
	return errors.Is(err, coordinator.ErrFencedInstance) || errors.Is(err, coordinator.ErrUnknownMember) ||
		errors.Is(err, coordinator.ErrOldGeneration) || errors.Is(err, coordinator.ErrRebalancing)
}
