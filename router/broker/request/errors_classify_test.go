package request

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestRejectedProposalMapsToInvalidArgument(t *testing.T) {
	err := RejectedProposal(raftcore.Outcome{Verdict: raftcore.Refused})
	if got := reason.FromError(err); got != reason.InvalidArgument {
		t.Errorf("RejectedProposal(Refused) = %v with reason %q, want INVALID_ARGUMENT", err, got.Name())
	}
}

// Consumers retry REPLICA_FAILED at the same offset. The cause must not select another reason.
func TestRemoteReadErrorIsRetriable(t *testing.T) {
	for _, cause := range []error{nil, errors.New("the bucket is down"), recordbatch.ErrCorrupt} {
		err := &partition.RemoteError{Err: cause}
		if got := ClassifyError(err, nil).Reason; got != reason.ReplicaFailed {
			t.Errorf("ClassifyError(%q) = %q, want REPLICA_FAILED", err, got.Name())
		}
	}
}
