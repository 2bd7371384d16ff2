package transaction

import (
	"strings"
	"testing"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestCommitAndAbortInProtocolV1(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.wantReplyError(f.writeV1(groupA, p), ErrInvalidState)
	f.wantReplyError(f.endTransaction(p, commitV1), ErrInvalidState)

	for _, end := range []EndRequest{commitV1, abortV1} {
		f.wantReplyError(f.addParticipants(p, groupA, groupB), nil)
		f.wantReplyError(f.writeV1(groupA, p), nil)
		f.wantReplyError(f.endTransaction(p, end), nil)
		f.wantReplyError(f.endTransaction(p, end), nil)
		f.wantReplyError(f.endTransaction(p, EndRequest{Commit: !end.Commit}), ErrInvalidState)
	}

	f.wantTxnResults(groupA, "CA")
	f.wantTxnResults(groupB, "")
	f.advanceClock(100)
	f.advanceClock(100)
	if f.coordinator.NeedsTicks() || !allTransactionsFinished(f.coordinator.state.byID[testTransactionalID]) ||
		f.counters.Committed.Load() != 1 || f.counters.Aborted.Load() != 1 {
		t.Errorf("want an idle coordinator with one commit and one abort, got the state %v", f.coordinator.state.All())
	}
}

// In version 2 of Kafka's transaction protocol, each transaction gets a new epoch. A retried EndTxn
// must get the same response, even when the epochs have run out and the producer ID changes.
func TestEndTxnRaisesEpochInProtocolV2(t *testing.T) {
	f := newFixture(t, Limits{Epoch: 2})
	p := f.newProducer()
	for _, want := range []Producer{{p.ID, 1}, {f.nextSpareProducerID + 3, 0}} {
		f.wantReplyError(f.writeV2(groupA, p), nil)
		next := f.wantReplyError(f.endTransaction(p, commitV2), nil)
		if again := f.wantReplyError(f.endTransaction(p, commitV2), nil); next != want || again != want {
			t.Fatalf("EndTxn returned producer %v and its retry %v, want %v from both", next, again, want)
		}
		f.wantReplyError(f.writeV2(groupA, p), ErrFenced)
		p = next
	}

	f.wantTxnResults(groupA, "CC")
	if next := f.wantReplyError(f.endTransaction(p, abortV2), nil); next.Epoch != 1 {
		t.Errorf("an abort without a transaction returned %v, want epoch 1", next)
	}
}

func TestInitFencesPreviousProducer(t *testing.T) {
	f := newFixture(t, Limits{})
	old := f.newProducer()
	f.wantReplyError(f.writeV2(groupA, old), nil)
	current := f.newProducer()
	f.wantTxnResults(groupA, "A")
	f.wantReplyError(f.writeV2(groupB, old), ErrFenced)
	f.wantReplyError(f.addParticipants(old, groupA), ErrFenced)
	f.wantReplyError(f.endTransaction(old, commitV1), ErrFenced)
	f.wantReplyError(f.initTransactionalID(testTransactionalID, old), ErrFenced)
	f.wantReplyError(f.addParticipants(Producer{ID: 5}, groupA), ErrUnknownProducer)

	next := f.wantReplyError(f.initTransactionalID(testTransactionalID, current), nil)
	again := f.wantReplyError(f.initTransactionalID(testTransactionalID, current), nil)
	if old.Epoch != 0 || next != (Producer{old.ID, 2}) || again != next {
		t.Errorf("InitProducerId returned %v first, %v on an epoch bump and %v on its retry, "+
			"want one ID with epochs 0, 2 and 2", old, next, again)
	}
}

func TestTimeoutAbortsAndRaisesEpoch(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.wantReplyError(f.writeV2(groupA, p), nil)
	f.advanceClock(testTimeoutMillis)
	p = f.wantReplyError(f.endTransaction(p, commitV2), nil)
	f.wantReplyError(f.writeV2(groupA, p), nil)
	f.advanceClock(testTimeoutMillis)
	f.wantTxnResults(groupA, "C")
	f.advanceClock(1)
	f.wantTxnResults(groupA, "CA")
	f.wantReplyError(f.writeV2(groupA, p), ErrFenced)
	f.wantReplyError(f.endTransaction(p, commitV1), ErrFenced)
	f.wantReplyError(f.endTransaction(p, commitV2), ErrAbortedByCoordinator)

	next := f.wantReplyError(f.endTransaction(p, abortV2), nil)
	if next.Epoch != p.Epoch+1 || f.wantReplyError(f.initTransactionalID(testTransactionalID, p), nil) != next ||
		f.counters.TimedOut.Load() != 1 {
		t.Errorf("abort by timed-out producer %v = %v with %d timeouts counted, want the next epoch, "+
			"also from InitProducerId, and 1 timeout", p, next, f.counters.TimedOut.Load())
	}
}

func TestNewLeaderGrantsGracePeriod(t *testing.T) {
	f := newFixture(t, Limits{GraceMillis: 500})
	f.wantReplyError(f.writeV2(groupA, f.newProducer()), nil)
	f.nowMillis += 2 * testTimeoutMillis
	f.restartCoordinator()
	f.advanceClock(500)
	f.wantTxnResults(groupA, "")
	f.advanceClock(1)
	f.wantTxnResults(groupA, "A")
}

func TestWriteWithoutProducerIDIsRejected(t *testing.T) {
	f := newFixture(t, Limits{})
	f.newProducer()
	f.wantReplyError(f.writeV2(groupA, NoProducer), ErrUnknownProducer)
}

func TestTimeoutAbortsDespiteLeaderChanges(t *testing.T) {
	f := newFixture(t, Limits{GraceMillis: 500})
	f.wantReplyError(f.writeV2(groupA, f.newProducer()), nil)
	f.nowMillis += 2 * testTimeoutMillis
	for range gracePeriodTermsMax + 1 {
		f.restartCoordinator()
		f.advanceClock(499)
	}
	f.wantTxnResults(groupA, "A")
}

// A new transaction must wait until the participants have stored the result of the previous one. A
// new leader of the coordinator resends that result.
func TestNewLeaderResendsEndCommands(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.wantReplyError(f.addParticipants(p, groupA), nil)
	f.wantReplyError(f.writeV1(groupA, p), nil)
	f.isUnreachable[groupA] = true
	f.wantReplyError(f.endTransaction(p, commitV1), nil)
	f.wantReplyError(f.addParticipants(p, groupB), nil)

	waiting := f.addParticipants(p, groupA, groupB)
	f.wantReplyError(waiting, errNoReply)
	f.advanceClock(1001)
	f.wantReplyError(waiting, ErrPreviousTxnStillEnding)
	waiting = f.addParticipants(p, groupA)
	f.restartCoordinator()
	f.wantReplyError(waiting, errDeposed)
	waiting = f.addParticipants(p, groupA)
	f.isUnreachable[groupA] = false
	f.advanceClock(resendMillisMin)
	f.wantReplyError(waiting, nil)
	f.wantTxnResults(groupA, "C")
}

func TestEndTxnAwaitsAllParticipants(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.wantReplyError(f.addParticipants(p, groupA, groupB), nil)
	f.isUnreachable[groupB] = true

	waiting := f.endTransaction(p, EndRequest{Commit: true, AwaitParticipants: true})
	f.wantReplyError(waiting, errNoReply)
	f.isUnreachable[groupB] = false
	f.advanceClock(resendMillisMin)
	f.wantReplyError(waiting, nil)
}

// If a transaction wrote to a topic that is now deleted, the coordinator keeps the transaction's
// result until the topic is undeleted or purged.
func TestTxnResultIsKeptForDeletedTopic(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.wantReplyError(f.writeV2(groupA, p), nil)
	f.wantReplyError(f.writeV2(groupB, p), nil)
	f.groupStatuses[groupA], f.groupStatuses[groupB] = GroupSoftDeleted, GroupSoftDeleted
	f.wantReplyError(f.endTransaction(p, commitV2), nil)
	f.newProducer()
	f.advanceClock(100)
	if f.coordinator.NeedsTicks() {
		t.Error("NeedsTicks() = true when all participants are soft-deleted, want false")
	}

	f.groupStatuses[groupA], f.groupStatuses[groupB] = GroupRunning, GroupDeleted
	f.advanceClock(100)
	f.advanceClock(100)
	f.wantTxnResults(groupA, "C")
	if !allTransactionsFinished(f.coordinator.state.byID[testTransactionalID]) {
		t.Errorf("coordinator state after undeleting one participant and purging the other = %v, "+
			"want all transactions finished", f.coordinator.state.All())
	}
}

func TestConfirmationSurvivesFailedCommand(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.wantReplyError(f.addParticipants(p, groupA), nil)
	f.wantReplyError(f.endTransaction(p, commitV1), nil)
	f.proposalErr = errDeposed
	f.advanceClock(100)
	f.proposalErr = nil
	f.wantReplyError(f.addParticipants(p, groupA), nil)
}

// The total size of the coordinator's Raft commands must grow linearly with the number of
// participants. In version 2 of Kafka's transaction protocol, each participant is added by its own
// command. If every such command repeated all confirmations of the previous transaction, the size
// would grow quadratically.
func TestCommandsGrowLinearlyWithParticipants(t *testing.T) {
	const participants = 300
	f := newFixture(t, Limits{})
	p := f.newProducer()
	for range 2 {
		f.commandBytes = 0
		for g := range raftcore.GroupID(participants) {
			f.startWrite(groupA+g, p, true)
		}
		f.runPendingEvents()
		p = f.wantReplyError(f.endTransaction(p, commitV2), nil)
	}

	f.wantTxnResults(groupA+participants-1, "CC")
	if f.commandBytes > 30*participants {
		t.Errorf("Raft commands for %d participants total %d bytes, want at most %d",
			participants, f.commandBytes, 30*participants)
	}
}

// A deposed leader's state may be out of date, so that leader must not use the state to reject a
// request.
func TestDeposedLeaderDoesNotUseStaleState(t *testing.T) {
	f := newFixture(t, Limits{Participants: 1})
	p := f.newProducer()
	f.proposalErr = errDeposed
	f.wantReplyError(f.endTransaction(p, commitV1), errDeposed)
	f.wantReplyError(f.addParticipants(p, groupA, groupB), errDeposed)
	f.wantReplyError(f.writeV1(groupA, p), errNoReply)
}

func TestCoordinatorEnforcesLimits(t *testing.T) {
	f := newFixture(t, Limits{IDs: 2, Open: 1, Participants: 1})
	f.wantReplyError(f.initTransactionalID("", NoProducer), ErrInvalidID)
	f.wantReplyError(f.initTransactionalID("\xff", NoProducer), ErrInvalidID)
	f.wantReplyError(f.initTransactionalID(strings.Repeat("x", IDBytesMax+1), NoProducer), ErrInvalidID)

	for _, millis := range []int32{0, TimeoutMillisMax + 1} {
		f.wantReplyError(f.sendCoordinatorRequest(func(r *capturedReply) Request {
			return &InitRequest{ID: testTransactionalID, TimeoutMillis: millis, Reply: r.set}
		}), ErrInvalidTimeout)
	}

	p := f.newProducer()
	other := f.wantReplyError(f.initTransactionalID("other", NoProducer), nil)
	f.wantReplyError(f.initTransactionalID("third", NoProducer), ErrTooManyIDs)
	f.wantReplyError(f.addParticipants(p, groupA, groupA), nil)
	f.wantReplyError(f.writeV2(groupB, p), ErrTooManyParticipants)
	f.wantReplyError(f.sendCoordinatorRequest(func(r *capturedReply) Request {
		return &AddRequest{ID: "other", Producer: other, Participants: []raftcore.GroupID{groupA}, Reply: r.setError}
	}), ErrTooManyOpenTxns)
	if n := f.counters.RejectedByLimit.Load(); n != 3 {
		t.Errorf("RejectedByLimit counter = %d, want 3", n)
	}
}

func TestExpireIDsKeepsIDsInUse(t *testing.T) {
	f := newFixture(t, Limits{IDs: 4, IDIdleMillis: 700})
	f.wantReplyError(f.addParticipants(f.newProducer(), groupA), nil)
	f.wantReplyError(f.initTransactionalID("old", NoProducer), nil)
	f.nowMillis++
	f.wantReplyError(f.initTransactionalID("young", NoProducer), nil)

	for _, step := range []struct {
		millis int64
		want   string
	}{{99, "id old young"}, {50, "id young"}, {551, "id young"}, {1, "id"}} {
		f.nowMillis += step.millis
		f.coordinator.ExpireIDs(f.nowMillis)
		f.runPendingEvents()
		var ids []string
		for _, s := range must(loadStoredState(f, LoadCoordinatorState, coordinatorPrefix)).All() {
			ids = append(ids, s.GetId())
		}

		if got := strings.Join(ids, " "); got != step.want {
			t.Fatalf("ExpireIDs() after another %d ms left transactional IDs %q, want %q", step.millis, got, step.want)
		}
	}
}

func TestOperatorAbortsTransaction(t *testing.T) {
	f := newFixture(t, Limits{})
	abort := func(id string, p Producer) *capturedReply {
		return f.sendCoordinatorRequest(func(r *capturedReply) Request {
			return &AbortRequest{ID: id, Producer: p, Reply: r.setError}
		})
	}

	p := f.newProducer()
	f.wantReplyError(abort("unknown", NoProducer), ErrUnknownID)
	f.wantReplyError(abort(testTransactionalID, NoProducer), ErrInvalidState)
	f.wantReplyError(f.writeV2(groupA, p), nil)
	f.wantReplyError(abort(testTransactionalID, Producer{p.ID, 7}), ErrInvalidState)
	f.wantReplyError(abort(testTransactionalID, p), nil)
	f.wantTxnResults(groupA, "A")
	var states []*coordinatorv1.TransactionalState
	f.wantReplyError(f.sendCoordinatorRequest(func(r *capturedReply) Request {
		return &DescribeRequest{
			IDs: []string{"unknown", testTransactionalID},
			Reply: func(s []*coordinatorv1.TransactionalState, err error) {
				states = s
				r.err = err
			},
		}
	}), nil)

	if len(states) != 1 || !allTransactionsFinished(states[0]) || states[0].GetLastResult() != ForcedAbort {
		t.Errorf("Describe after an operator abort = %v, want one finished forced abort", states)
	}
}

// In version 1 of Kafka's transaction protocol, an EndTxn on an older connection may be a delayed
// request. The coordinator executes it only if the client repeats it.
func TestDelayedEndTxnIsRejectedOnce(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	on := func(id uint64) EndRequest {
		return EndRequest{Commit: true, Connection: Connection{ID: id, NewestID: 2}}
	}
	f.wantReplyError(f.addParticipants(p, groupA), nil)

	// The coordinator rejects the first EndTxn once. It does not know yet which connection the
	// producer uses, so it cannot rule out a delayed request.
	f.wantReplyError(f.endTransaction(p, on(2)), ErrPossiblyDelayedRequest)
	f.wantReplyError(f.endTransaction(p, on(2)), nil)
	f.wantReplyError(f.addParticipants(p, groupA), nil)
	f.wantReplyError(f.endTransaction(p, on(1)), ErrPossiblyDelayedRequest)
	if _, open := f.coordinator.Stats(); open != 1 {
		t.Fatalf("%d transactions are open after a delayed EndTxn, want 1", open)
	}
	f.wantReplyError(f.endTransaction(p, on(2)), nil)
}

func TestEndTxnThatMayNotBeRepeatedIsRejectedOnlyIfOvertaken(t *testing.T) {
	f := newFixture(t, Limits{})
	fenced := f.newProducer()
	p := f.newProducer()
	on := func(id uint64) EndRequest {
		return EndRequest{Commit: true, Connection: Connection{ID: id, NewestID: 3, MayNotRepeat: true}}
	}

	f.wantReplyError(f.addParticipants(p, groupA), nil)
	f.restartCoordinator()
	f.wantReplyError(f.endTransaction(p, on(2)), nil)

	f.wantReplyError(f.addParticipants(p, groupA), nil)
	f.wantReplyError(f.endTransaction(p, on(1)), ErrPossiblyDelayedRequest)

	// Another producer's connection says nothing about the requests of p.
	f.wantReplyError(f.endTransaction(fenced, on(3)), ErrFenced)
	f.wantReplyError(f.endTransaction(p, on(2)), nil)
}

// A write to a recreated topic joins the open transaction. It must not open a new transaction if it
// arrives while that one is ending.
func TestWriteToRecreatedTopicOpensNoTransaction(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.wantReplyError(f.addParticipants(p, groupA), nil)
	f.groupStatuses[groupA] = GroupDeleted

	write := f.startWrite(groupB, p, false)
	f.wantReplyError(f.endTransaction(p, abortV1), nil)
	f.advanceClock(resendMillisMax)

	f.wantReplyError(write, ErrInvalidState)
	if _, open := f.coordinator.Stats(); open != 0 {
		t.Errorf("%d transactions are open after the abort, want 0", open)
	}
}

func TestRecoveryAbortsAffectedTransactions(t *testing.T) {
	f := newFixture(t, Limits{})
	recoverWith := func(c *coordinatorv1.RecoverTransactions) {
		f.coordinator.state.ApplyRecovery(c, f.nowMillis)
		f.coordinator = NewCoordinator(f.coordinator.state, f.config(coordinatorGroup), f.nowMillis)
		f.runPendingEvents()
	}

	p := f.newProducer()
	f.wantReplyError(f.writeV2(groupA, p), nil)
	recoverWith(&coordinatorv1.RecoverTransactions{TruncatedGroups: []uint64{groupB}})
	f.wantTxnResults(groupA, "")
	recoverWith(&coordinatorv1.RecoverTransactions{TruncatedGroups: []uint64{groupB, groupA}})
	f.wantTxnResults(groupA, "A")
	p = f.wantReplyError(f.initTransactionalID(testTransactionalID, p), nil)
	f.wantReplyError(f.writeV2(groupA, p), nil)
	recoverWith(&coordinatorv1.RecoverTransactions{CoordinatorTruncated: true})
	f.wantTxnResults(groupA, "AA")
	f.wantReplyError(f.endTransaction(p, commitV2), ErrFenced)
	f.wantReplyError(f.initTransactionalID(testTransactionalID, p), ErrFenced)
	if next := f.newProducer(); next.ID == p.ID {
		t.Errorf("InitProducerId after the coordinator lost data = %v, want a producer ID other than %d", next, p.ID)
	}
}
