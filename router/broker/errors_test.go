package broker

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestRefusalWithoutErrorIsInvalidArgument(t *testing.T) {
	wantReason(t, judged(raftcore.Outcome{Verdict: raftcore.Refused}), reason.InvalidArgument)
}
