package broker

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestRejectedProposalMapsToInvalidArgument(t *testing.T) {
	wantReason(t, rejectedProposalError(raftcore.Outcome{Verdict: raftcore.Refused}), reason.InvalidArgument)
}
