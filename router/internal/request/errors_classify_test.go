package request

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestRejectedProposalMapsToInvalidArgument(t *testing.T) {
	err := RejectedProposal(raftcore.Outcome{Verdict: raftcore.Refused})
	if got := reason.FromError(err); got != reason.InvalidArgument {
		t.Errorf("RejectedProposal(Refused) = %v with reason %q, want INVALID_ARGUMENT", err, got.Name())
	}
}
