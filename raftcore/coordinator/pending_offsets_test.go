package coordinator

import (
	"errors"
	"fmt"
	"testing"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// beginOrEndTransactionCmd encodes a command that begins a transaction at the consumer group's
// coordinator, or ends it with the given result. The transaction is always the producer's first, in
// producer epoch 0.
func beginOrEndTransactionCmd(t testing.TB, producerID int64, result coordinatorv1.TransactionResult) []byte {
	return encodeCommand(t, &coordinatorv1.Command{
		Command: &coordinatorv1.Command_Participant{Participant: &coordinatorv1.ParticipantCommand{
			Id:       "id",
			Producer: &coordinatorv1.ProducerIdentity{Id: producerID},
			Number:   &coordinatorv1.TransactionNumber{Sequence: 1},
			Result:   result,
		}},
	})
}

// newTransactionFixture returns a fixture in which producers 1 and 2 have open transactions.
func newTransactionFixture(t testing.TB) *fixture {
	r := newFixture(t)
	r.clusterVersion = raftcore.Version8
	r.applyCommands(beginOrEndTransactionCmd(t, 1, transaction.NotEnded),
		beginOrEndTransactionCmd(t, 2, transaction.NotEnded))
	return r
}

// commitOffsetAsProducer commits an offset for consumer group "g" inside the producer's
// transaction. If producerID is 0, the commit is not transactional.
func (r *fixture) commitOffsetAsProducer(producerID, offset int64) (err error) {
	request := &OffsetCommitRequest{
		Group:      "g",
		Generation: -1,
		Offsets:    []*coordinatorv1.Committed{{TopicId: 1, Offset: offset}},
		Reply:      func(e error) { err = e },
	}

	if producerID != 0 {
		request.Producer = &transaction.Producer{ID: producerID}
	}

	r.coordinator.Serve(request)
	r.completeProposals(nil)
	return err
}

// checkOffsetsAfterRestart restarts the replica, and checks the committed offsets of consumer group
// "g".
func (r *fixture) checkOffsetsAfterRestart(want string, isStable bool) {
	r.t.Helper()
	r.reopenStateMachine()
	r.startNewTerm()
	for _, requireStable := range []bool{false, true} {
		got := ""
		r.coordinator.Serve(&OffsetFetchRequest{
			Group:         "g",
			MemberEpoch:   -1,
			RequireStable: requireStable,
			Reply: func(offsets []*coordinatorv1.Committed, err error) {
				for _, o := range offsets {
					got += fmt.Sprint(o.GetOffset())
				}
				if err != nil {
					got = err.Error()
				}
			},
		})

		if requireStable && !isStable {
			want = ErrUnstableOffsets.Error()
		}
		if got != want {
			r.t.Fatalf("OffsetFetch(RequireStable %v) after a restart = %q, want %q", requireStable, got, want)
		}
	}
}

func TestTxnOffsetCommitsApplyInLogOrder(t *testing.T) {
	type commit struct{ producerID, offset int64 }
	const committed, aborted = transaction.Committed, transaction.Aborted
	for name, c := range map[string]struct { // the order does not matter
		commits []commit
		before  string
		// result2 and result1 are the results of the transactions of producers 2 and 1. Producer
		// 2's transaction ends first.
		result2, result1   coordinatorv1.TransactionResult
		want               string
		isStableBeforeEnds bool
	}{
		"commit":                  {[]commit{{0, 1}, {1, 5}, {1, 6}}, "1", aborted, committed, "6", false},
		"abort":                   {[]commit{{0, 1}, {1, 5}}, "1", committed, aborted, "1", false},
		"later plain commit":      {[]commit{{1, 5}, {0, 3}}, "3", aborted, committed, "3", true},
		"later transaction":       {[]commit{{1, 5}, {2, 7}}, "", committed, committed, "7", false},
		"earlier transaction":     {[]commit{{2, 7}, {1, 5}}, "", committed, committed, "5", false},
		"later transaction fails": {[]commit{{1, 5}, {2, 7}}, "", aborted, committed, "5", false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTransactionFixture(t)
			for _, one := range c.commits {
				if err := r.commitOffsetAsProducer(one.producerID, one.offset); err != nil {
					t.Fatal(err)
				}
			}

			r.checkOffsetsAfterRestart(c.before, c.isStableBeforeEnds)
			r.applyCommands(beginOrEndTransactionCmd(t, 2, c.result2), beginOrEndTransactionCmd(t, 1, c.result1))
			if r.machine.pendingOffsets.count != 0 {
				t.Errorf("%d offsets are pending after both transactions ended, want 0", r.machine.pendingOffsets.count)
			}
			r.checkOffsetsAfterRestart(c.want, true)
		})
	}
}

func TestTxnOffsetCommitNeedsOpenTransaction(t *testing.T) {
	r := newTransactionFixture(t)
	if err := r.commitOffsetAsProducer(3, 5); !errors.Is(err, ErrWriteNotConfirmed) {
		t.Errorf("TxnOffsetCommit without an open transaction = %v, want ErrWriteNotConfirmed", err)
	}

	r.checkOffsetsAfterRestart("", true)
	r = newFixture(t)
	r.clusterVersion = raftcore.Version7
	if o := r.applyCommands(beginOrEndTransactionCmd(t, 1, transaction.NotEnded)); o[0].Verdict != raftcore.Invalid {
		t.Errorf("Apply(begin transaction) at cluster version 7 = %v, want Invalid", o[0].Verdict)
	}
}

func TestOpenTransactionBlocksGroupDeletion(t *testing.T) {
	r := newTransactionFixture(t)
	var deleteErr error
	if err := errors.Join(r.commitOffsetAsProducer(0, 1), r.commitOffsetAsProducer(1, 5)); err != nil {
		t.Fatal(err)
	}

	r.coordinator.Serve(&DeleteGroupRequest{Group: "g", Reply: func(err error) { deleteErr = err }})
	forget := encodeCommand(t, &coordinatorv1.Command{
		Command: &coordinatorv1.Command_Forget{Forget: &coordinatorv1.Forget{Group: "g", Whole: true}},
	})
	r.applyCommands(forget)
	if !errors.Is(deleteErr, ErrGroupNotEmpty) {
		t.Errorf("DeleteGroup with an open transaction = %v, want ErrGroupNotEmpty", deleteErr)
	}
	r.checkOffsetsAfterRestart("1", false)
}

func TestTxnOffsetCommitWritesPartitionOnce(t *testing.T) {
	r := newTransactionFixture(t)
	b := new(store.Batch)
	offsets := []*coordinatorv1.Committed{{TopicId: 1, Offset: 4}, {TopicId: 1, Offset: 5}}
	r.machine.applyTransactionalCommit(&coordinatorv1.TransactionalCommit{
		Producer: &coordinatorv1.ProducerIdentity{Id: 1},
		Commit:   &coordinatorv1.Commit{Group: "g", Offsets: offsets},
	}, b)

	got := r.machine.pendingOffsets.entries(groupPartition{"g", Partition{TopicID: 1}})
	if len(b.Ops()) != 1 || len(got) != 1 || got[0].GetOffset().GetOffset() != 5 {
		t.Errorf("TxnOffsetCommit listing a partition twice made %d writes and pending offsets %v, "+
			"want one write of offset 5", len(b.Ops()), got)
	}
}

func TestTxnOffsetCommitCountsTowardGroupLimit(t *testing.T) {
	r := newTransactionFixture(t)
	r.coordinator.limits.Groups = 1
	if err := errors.Join(r.commitOffsetAsProducer(1, 5), r.commitOffsetAsProducer(2, 6)); err != nil {
		t.Fatal(err)
	}

	var err error
	r.coordinator.Serve(&OffsetCommitRequest{
		Group:      "other",
		Generation: -1,
		Producer:   &transaction.Producer{ID: 1},
		Offsets:    []*coordinatorv1.Committed{{TopicId: 1}},
		Reply:      func(e error) { err = e },
	})

	if !errors.Is(err, ErrLimitReached) {
		t.Errorf("TxnOffsetCommit for a second group with a limit of 1 = %v, want ErrLimitReached", err)
	}
}

// FuzzTransactionCommand applies two arbitrary commands, and checks that a restart does not change
// the pending offsets or the transactions.
func FuzzTransactionCommand(f *testing.F) {
	pending := encodeCommand(f, &coordinatorv1.Command{
		Command: &coordinatorv1.Command_TransactionalCommit{TransactionalCommit: &coordinatorv1.TransactionalCommit{
			Producer: &coordinatorv1.ProducerIdentity{Id: 2},
			Commit: &coordinatorv1.Commit{
				Group:   "g",
				Offsets: []*coordinatorv1.Committed{committedOffset(0), committedOffset(0)},
			},
		}},
	})

	f.Add(pending, beginOrEndTransactionCmd(f, 2, transaction.Committed))
	f.Add(encodeCommand(f, &coordinatorv1.Command{
		Command: &coordinatorv1.Command_Transaction{Transaction: &coordinatorv1.TransactionCommand{
			Id:              "id",
			SpareProducerId: new(int64(1)),
			Operation:       &coordinatorv1.TransactionCommand_Init_{Init: &coordinatorv1.TransactionCommand_Init{}},
		}},
	}),
		encodeCommand(f, &coordinatorv1.Command{
			Command: &coordinatorv1.Command_RecoverTransactions{
				RecoverTransactions: &coordinatorv1.RecoverTransactions{CoordinatorTruncated: true},
			},
		}))

	summarize := func(m *StateMachine) string {
		s := fmt.Sprint(m.pendingOffsets.count, m.committedOffsetCount, m.transactions.All(),
			m.offsetCommitTransactions.AllOpen())
		m.ForEachPendingOffset(func(group string, o *coordinatorv1.Committed, p *coordinatorv1.ProducerIdentity) {
			s += fmt.Sprint(group, o, p)
		})
		return s
	}

	f.Fuzz(func(t *testing.T, first, second []byte) {
		r := newTransactionFixture(t)
		for _, command := range [][]byte{pending, first, second, first} {
			r.applyCommands(command)
			before := summarize(r.machine)
			r.reopenStateMachine()
			if summarize(r.machine) != before {
				t.Fatalf("state after a restart = %s, want it unchanged: %s", summarize(r.machine), before)
			}
		}
	})
}
