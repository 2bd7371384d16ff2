package txn

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/outcome"
)

func TestOutcomeUnknownHasRetriableCode(t *testing.T) {
	for cause, want := range map[error]*kerr.Error{
		actors.ErrStopped:                     kerr.NotCoordinator,
		transaction.ErrFenced:                 kerr.NotCoordinator,
		transaction.ErrPreviousTxnStillEnding: kerr.ConcurrentTransactions,
		coordinator.ErrWriteNotConfirmed:      kerr.CoordinatorNotAvailable,
	} {
		got := transactionErrorCode(kmsg.NewPtrInitProducerIDRequest(), &outcome.UnknownError{Cause: cause})
		if got != want.Code {
			t.Errorf("code for an unknown outcome after %q = %d, want %s", cause, got, want.Message)
		}
	}
}
