package broker

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestOutcomeErrorDefaultsToInvalidArgument(t *testing.T) {
	wantReason(t, outcomeError(raftcore.Outcome{Verdict: raftcore.Refused}), reason.InvalidArgument)
}
