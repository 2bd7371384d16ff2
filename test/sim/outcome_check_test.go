package main

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/test/sim/compacted"
)

// The checker must match each kind of request to its payload in the log.
func TestOutcomeCheckerMatchesEveryWrite(t *testing.T) {
	encode := func(c *coordinatorv1.Command) []byte {
		payload, err := proto.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		return payload
	}

	propose := func(payload []byte) any {
		return &actors.Propose{Payload: payload, Reply: proposeReplyFunc(func(actors.ProposeResult) {})}
	}

	allocate := marshalCommand(metadata.NewAllocateProducerIDsCommand(1, raftcore.LatestSupportedVersion, "sim", 0))
	offsets := &coordinatorv1.Commit{Offsets: []*coordinatorv1.Committed{{Metadata: "1"}}}
	commitOffsets := func() *coordinator.OffsetCommitRequest {
		return &coordinator.OffsetCommitRequest{Offsets: offsets.GetOffsets(), Reply: func(error) {}}
	}
	end := &coordinatorv1.TransactionCommand{SpareProducerId: new(int64(7)),
		Operation: &coordinatorv1.TransactionCommand_End_{End: &coordinatorv1.TransactionCommand_End{Commit: true}}}

	for reply, wantViolation := range map[error]bool{actors.ErrStopped: true, actors.ErrOutcomeUnknown: false} {
		commit := &transaction.EndRequest{SpareProducerID: new(int64(7)), Reply: func(transaction.Producer, error) {}}

		for name, c := range map[string]struct {
			group   raftcore.GroupID
			machine actors.Machine
			msg     any
			payload []byte
		}{
			"append":           {2, nil, propose([]byte("batch")), []byte("batch")},
			"metadata command": {raftcore.MetadataGroup, nil, propose(allocate), allocate},
			"commit": {3, new(coordinator.StateMachine), &actors.TransactionRequest{Request: commit},
				encode(&coordinatorv1.Command{Command: &coordinatorv1.Command_Transaction{Transaction: end}})},
			"offset commit": {3, new(coordinator.StateMachine), &actors.ConsumerGroupRequest{Request: commitOffsets()},
				encode(&coordinatorv1.Command{Command: &coordinatorv1.Command_Commit{Commit: offsets}})},
			"transactional offset commit": {3, new(coordinator.StateMachine),
				&actors.TransactionalOffsetCommit{Request: commitOffsets()},
				encode(&coordinatorv1.Command{Command: &coordinatorv1.Command_TransactionalCommit{
					TransactionalCommit: &coordinatorv1.TransactionalCommit{Commit: offsets}}})},
		} {
			sim := new(simulation)
			checker := newOutcomeChecker(sim)

			checker.watch(&node{up: true}, c.group, c.msg)
			actors.FailRequest(c.msg, reply)
			checker.onEntryApplied(c.group, c.machine, &compacted.AppliedEntry{
				Entry:    raftcore.Entry{Payloads: [][]byte{c.payload}},
				Outcomes: []raftcore.Outcome{{Verdict: raftcore.Accepted}},
			})

			if (sim.violation != nil) != wantViolation {
				t.Errorf("%s applied after %q: violation = %v, want one: %v", name, reply, sim.violation, wantViolation)
			}
		}
	}
}
