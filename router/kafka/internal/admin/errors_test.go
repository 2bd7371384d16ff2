package admin

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/router/internal/audit"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestAppliedChangeHasRetriableCode(t *testing.T) {
	applied := audit.MarkChangeApplied(reason.Errorf(reason.OutcomeUnknown, "a leader has not confirmed the change"))
	if got, _ := handler.CodeWithMessage(mapAdminError(applied)); got != kerr.NotController.Code {
		t.Errorf("code for an applied but unconfirmed change = %d, want NOT_CONTROLLER", got)
	}
}
