package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/internal/audit"
	"github.com/multiraftd/multiraftd/router/outcome"
	"github.com/multiraftd/multiraftd/router/reason"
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

	applied := audit.MarkChangeApplied(reason.Errorf(reason.OutcomeUnknown, "a leader has not confirmed the change"))
	if got, _ := codeAndMessage(mapAdminError(applied)); got != kerr.NotController.Code {
		t.Errorf("code for an applied but unconfirmed change = %d, want NOT_CONTROLLER", got)
	}
}
