package admin

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestAppliedChangeHasRetriableCode(t *testing.T) {
	applied := audit.MarkChangeApplied(reason.Errorf(reason.OutcomeUnknown, "a leader has not confirmed the change"))
	if got, _ := handler.CodeWithMessage(mapAdminError(applied)); got != kerr.NotController.Code {
		t.Errorf("code for an applied but unconfirmed change = %d, want NOT_CONTROLLER", got)
	}
}

func TestUnknownChangeHasTimeoutCode(t *testing.T) {
	unknown := reason.Errorf(reason.OutcomeUnknown, "the leader has changed")
	for name, mapError := range map[string]func(error) error{ // order does not matter
		"mapAdminError":       mapAdminError,
		"mapCreateTopicError": mapCreateTopicError,
		"mapSecurityError":    mapSecurityError,
	} {
		if got, _ := handler.CodeWithMessage(mapError(unknown)); got != kerr.RequestTimedOut.Code {
			t.Errorf("%s(unknown outcome) = code %d, want REQUEST_TIMED_OUT", name, got)
		}
	}
}
