package transaction

import (
	"slices"
	"testing"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func participantCommand(
	producerID int64, sequence uint64, result coordinatorv1.TransactionResult,
) *coordinatorv1.ParticipantCommand {
	return &coordinatorv1.ParticipantCommand{
		Id:       testTransactionalID,
		Producer: Producer{ID: producerID}.Proto(),
		Number:   &coordinatorv1.TransactionNumber{Term: 1, Sequence: sequence},
		Result:   result,
	}
}

// applyAndRestart applies and stores a command in participant groupA. It then discards the
// participant's in-memory state, so that the next use reloads it from the store.
func (f *fixture) applyAndRestart(c *coordinatorv1.ParticipantCommand) (raftcore.Outcome, Effect) {
	var b store.Batch
	o, e := f.participant(groupA).state.Apply(c, f.nowMillis, &b)
	f.commitStoreBatch(&b)
	delete(f.participants, groupA)
	return o, e
}

func TestParticipantOrdersCommandsByNumber(t *testing.T) {
	f := newFixture(t, Limits{})
	for i, step := range []struct {
		sequence            uint64
		result              coordinatorv1.TransactionResult
		want                raftcore.Verdict
		committed, orphaned bool
	}{
		{sequence: 0, want: raftcore.Invalid},
		{sequence: 1, result: Aborted},
		{sequence: 1, want: raftcore.Refused}, // a begin command that arrives after its end command
		{sequence: 2},
		{sequence: 2, want: raftcore.Duplicate},
		{sequence: 1, result: Committed, want: raftcore.Duplicate},
		{sequence: 2, result: Committed, committed: true},
		{sequence: 2, result: Aborted, want: raftcore.Duplicate},
		{sequence: 3},
		{sequence: 4, orphaned: true},
		{sequence: 5, result: Committed, orphaned: true},
	} {
		o, e := f.applyAndRestart(participantCommand(1, step.sequence, step.result))
		if o.Verdict != step.want || e.Committed != step.committed || e.Orphaned != step.orphaned {
			t.Fatalf("step %d: Apply(participant command) = %v, %+v, want %+v", i, o.Verdict, e, step)
		}
	}
}

func TestParticipantExpiresOnlyEndedTxns(t *testing.T) {
	f := newFixture(t, Limits{})
	f.applyAndRestart(participantCommand(1, 1, Aborted))
	f.applyAndRestart(participantCommand(2, 1, NotEnded))
	f.nowMillis += endedTxnRetentionMillis + 1
	f.applyAndRestart(participantCommand(3, 1, Aborted))
	if s := f.participant(groupA).state; s.endedTxns.find(1) != nil || s.Open(2) == nil || s.endedTxns.find(3) == nil {
		t.Errorf("after expiry: open transactions %v, ended %v, want producer 1 expired, 2 open and 3 ended",
			s.AllOpen(), s.endedTxns.all)
	}
}

func TestAdmitKeepsOrderAndRetries(t *testing.T) {
	f := newFixture(t, Limits{})
	w := Writer{testTransactionalID, f.newProducer(), true}
	order := []int(nil)
	f.isUnreachable[coordinatorGroup] = true

	for i := range 3 {
		if !f.participant(groupA).MustWaitForCoordinator(w) {
			t.Fatalf("write %d: MustWaitForCoordinator() = false while the coordinator is unreachable, want true", i)
		}
		f.participant(groupA).Admit(w, func(err error) { order = append(order, must(i, err)) })
		f.runPendingEvents()
	}

	f.isUnreachable[coordinatorGroup] = false
	f.advanceClock(resendMillisMin)
	if !slices.Equal(order, []int{0, 1, 2}) || f.participant(groupA).MustWaitForCoordinator(w) ||
		f.participant(groupA).NeedsTicks() {
		t.Errorf("writes admitted once the coordinator is reachable = %v, want [0 1 2] and an idle participant", order)
	}
}

func TestAdmitFailsWithoutCoordinator(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.isUnreachable[coordinatorGroup] = true
	first := f.writeV2(groupA, p)
	f.advanceClock(5000)

	second := f.writeV2(groupA, p)
	f.wantReplyError(first, errNoReply)
	f.advanceClock(1)
	f.wantReplyError(first, ErrTransactionNotOpen)
	f.wantReplyError(second, ErrTransactionNotOpen)

	third := f.writeV2(groupA, p)
	f.participant(groupA).Shutdown(errDeposed)
	f.runPendingEvents()
	f.wantReplyError(third, errDeposed)
}

// commitThenLoseEndCommand simulates a disaster recovery in which partition groupA loses a
// transaction's commit. It commits the transaction with version 1 of Kafka's transaction protocol,
// and then resets groupA to its state before the commit.
func (f *fixture) commitThenLoseEndCommand(p Producer) {
	f.t.Helper()
	f.wantReplyError(f.addParticipants(p, groupA), nil)
	f.wantReplyError(f.writeV1(groupA, p), nil)
	var b store.Batch

	s := f.participant(groupA).state
	b.Set(s.key(p.ID), encodeValue(s.Open(p.ID)))
	f.wantReplyError(f.endTransaction(p, commitV1), nil)
	f.advanceClock(100)
	f.commitStoreBatch(&b)
	delete(f.participants, groupA)
	clear(f.txnResultsByGroup)
}

// A producer's writes must not join an old transaction that only appears open. In the test, a
// disaster recovery loses the old transaction's commit in the partition. The producer's next
// transaction has the same epoch as the old one.
func TestWriteDoesNotJoinOrphanedTxn(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.commitThenLoseEndCommand(p)
	f.wantReplyError(f.addParticipants(p, groupA), nil)
	f.wantReplyError(f.writeV1(groupA, p), nil)
	f.wantReplyError(f.endTransaction(p, commitV1), nil)
	f.wantTxnResults(groupA, "AC")
}

func TestOrphanCheckAbortsOnlyOrphans(t *testing.T) {
	f := newFixture(t, Limits{})
	check := func() {
		delete(f.participants, groupA)
		f.participant(groupA).CheckOrphanedTransactions(f.nowMillis)
		f.runPendingEvents()
	}

	p := f.newProducer()
	f.commitThenLoseEndCommand(p)
	check()
	f.wantTxnResults(groupA, "A")

	f.wantReplyError(f.writeV2(groupA, p), nil)
	check()
	f.isUnreachable[groupA] = true
	f.wantReplyError(f.endTransaction(p, commitV2), nil)
	f.isUnreachable[groupA] = false
	check()
	f.advanceClock(resendMillisMin)
	f.wantTxnResults(groupA, "AC")
	if f.counters.Orphaned.Load() != 1 {
		t.Errorf("Orphaned counter = %d, want 1", f.counters.Orphaned.Load())
	}
}
