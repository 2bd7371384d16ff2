package flow

import (
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestAdmissionEnforcesLimitsAndReleases(t *testing.T) {
	const partitionBytesMax, nodeBytesMax = 1000, 3000
	node := NewAdmission(Config{PartitionInFlightBytesMax: partitionBytesMax, NodeInFlightBytesMax: nodeBytesMax})
	h := &dispatch.ReplicaHandle{}
	admit := func(h *dispatch.ReplicaHandle, bytes int64) (*Proposal, error) {
		p := &Proposal{Replica: h, NodeAdmission: node, Bytes: bytes, ResultReceiver: make(ResultChan, 1)}
		return p, p.Admit(time.Now())
	}
	first, err := admit(h, partitionBytesMax-1)
	must(t, err)
	_, err = admit(h, 2)
	checkErrorReason(t, err, reason.Overloaded)

	second, err := admit(h, 1)
	must(t, err)
	_, err = admit(nil, nodeBytesMax)
	checkErrorReason(t, err, reason.Overloaded)

	other, err := admit(&dispatch.ReplicaHandle{}, partitionBytesMax)
	must(t, err)
	replicaProposalListOf(h).proposals.Store(partitionInFlightAppendsMax)
	_, err = admit(h, 0)
	checkErrorReason(t, err, reason.Overloaded)
	replicaProposalListOf(h).proposals.Store(2)

	// Complete the proposals out of order, to test removal from different list positions.
	for _, p := range []*Proposal{second, other, first} {
		p.OnProposalResult(actors.ProposeResult{})
		p.OnProposalResult(actors.ProposeResult{}) // a second result is ignored
	}

	if node.bytes.Load() != 0 || node.proposals.Load() != 0 || replicaProposalListOf(h).bytes.Load() != 0 ||
		replicaProposalListOf(h).listHead != nil {
		t.Fatalf("after all proposals completed, the node counts %d bytes and %d proposals, "+
			"want none on the node or the replica", node.bytes.Load(), node.proposals.Load())
	}
}
