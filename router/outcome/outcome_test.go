package outcome

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestOfReplyDefaultsToUnknown(t *testing.T) {
	notLeader := &actors.NotLeaderError{Leader: 2}
	end := &actors.TransactionRequest{Request: &transaction.EndRequest{}}
	endAndWait := &actors.TransactionRequest{Request: &transaction.EndRequest{AwaitParticipants: true}}
	commit := &actors.ConsumerGroupRequest{Request: &coordinator.OffsetCommitRequest{}}

	for _, c := range []struct {
		name        string
		msg         any
		err         error
		wantUnknown bool
	}{
		{"append", &actors.Propose{}, nil, false},
		{"append", &actors.Propose{}, notLeader, false},
		{"append", &actors.Propose{}, partition.ErrProducerMemoryFull, false},
		{"append", &actors.Propose{}, actors.ErrOutcomeUnknown, true},
		{"append", &actors.Propose{}, errors.New("an unlisted error"), true},
		{"unlisted request", struct{}{}, notLeader, true},
		{"unlisted request", struct{}{}, dispatch.ErrNotHosted, false},
		{"end", end, actors.ErrStopped, false},
		{"end and wait", endAndWait, actors.ErrStopped, true},
		{"end and wait", endAndWait, transaction.ErrPreviousTxnStillEnding, true},
		{"end and wait", endAndWait, transaction.ErrFenced, false},
		{"offset commit", commit, coordinator.ErrOldGeneration, false},
		{"offset commit", commit, coordinator.ErrWriteNotConfirmed, true},
		{"transfer", &actors.TransferLeadership{}, actors.ErrNoEligibleNewLeader, false},
		{"transfer", &actors.TransferLeadership{}, actors.ErrTransferAbandoned, true},
		{"transfer", &actors.TransferLeadership{}, actors.ErrStopped, true},
	} {
		got := OfReply(c.msg, c.err)

		// An unknown outcome must also hide its cause from errors.Is.
		if IsUnknown(got) != c.wantUnknown || errors.Is(got, c.err) == c.wantUnknown {
			t.Errorf("OfReply(%s, %v) = %#v, want an unknown outcome: %v", c.name, c.err, got, c.wantUnknown)
		}
	}
}

func TestOfDrainEndIsDefiniteOnlyForReads(t *testing.T) {
	read := OfDrainEnd(&actors.TransactionRequest{Request: &transaction.DescribeRequest{}})
	if reason.FromError(read) != reason.Stopping {
		t.Errorf("OfDrainEnd(describe) = %v, want STOPPING", read)
	}

	write := OfDrainEnd(&actors.TransactionRequest{Request: &transaction.EndRequest{}})
	if !IsUnknown(write) {
		t.Errorf("OfDrainEnd(end) = %v, want an unknown outcome", write)
	}
}
