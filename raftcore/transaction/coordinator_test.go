package transaction

import (
	"strings"
	"testing"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestCoordinatorCommitsAndAbortsV1(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.want(f.writeV1(groupA, p), ErrInvalidState)
	f.want(f.end(p, commitV1), ErrInvalidState)
	for _, end := range []EndRequest{commitV1, abortV1} {
		f.want(f.add(p, groupA, groupB), nil)
		f.want(f.writeV1(groupA, p), nil)
		f.want(f.end(p, end), nil)
		f.want(f.end(p, end), nil)
		f.want(f.end(p, EndRequest{Commit: !end.Commit}), ErrInvalidState)
	}
	f.wantResults(groupA, "CA")
	f.wantResults(groupB, "")
	f.advance(100)
	if f.advance(100); f.coordinator.IsBusy() || !isIdle(f.coordinator.state.byID[testID]) || f.counters.Committed.Load() != 1 || f.counters.Aborted.Load() != 1 {
		t.Errorf("want an idle coordinator with one commit and one abort, got the state %v", f.coordinator.state.All())
	}
}

// In version 2 of Kafka's transaction protocol, each transaction gets a new epoch. A retried EndTxn
// must get the same response, even when the epochs have run out and the producer ID changes.
func TestCoordinatorRaisesEpochV2(t *testing.T) {
	f := newFixture(t, Limits{Epoch: 2})
	p := f.newProducer()
	for _, want := range []Producer{{p.ID, 1}, {f.nextSpareID + 3, 0}} {
		f.want(f.writeV2(groupA, p), nil)
		next := f.want(f.end(p, commitV2), nil)
		if again := f.want(f.end(p, commitV2), nil); next != want || again != want {
			t.Fatalf("got the producer %v and then %v, want %v", next, again, want)
		}
		f.want(f.writeV2(groupA, p), ErrFenced)
		p = next
	}
	f.wantResults(groupA, "CC")
	if next := f.want(f.end(p, abortV2), nil); next.Epoch != 1 {
		t.Errorf("an abort without a transaction returned %v, want epoch 1", next)
	}
}

func TestInitFencesPreviousProducer(t *testing.T) {
	f := newFixture(t, Limits{})
	old := f.newProducer()
	f.want(f.writeV2(groupA, old), nil)
	current := f.newProducer()
	f.wantResults(groupA, "A")
	f.want(f.writeV2(groupB, old), ErrFenced)
	f.want(f.add(old, groupA), ErrFenced)
	f.want(f.end(old, commitV1), ErrFenced)
	f.want(f.initID(testID, old), ErrFenced)
	f.want(f.add(Producer{ID: 5}, groupA), ErrUnknownProducer)
	next := f.want(f.initID(testID, current), nil)
	if again := f.want(f.initID(testID, current), nil); old.Epoch != 0 || next != (Producer{old.ID, 2}) || again != next {
		t.Errorf("got the producers %v, %v and %v, want the epochs 0, 2 and 2", old, next, again)
	}
}

func TestTimeoutAbortsAndRaisesEpoch(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.want(f.writeV2(groupA, p), nil)
	f.advance(testTimeout)
	p = f.want(f.end(p, commitV2), nil)
	f.want(f.writeV2(groupA, p), nil)
	f.advance(testTimeout)
	f.wantResults(groupA, "C")
	f.advance(1)
	f.wantResults(groupA, "CA")
	f.want(f.writeV2(groupA, p), ErrFenced)
	f.want(f.end(p, commitV1), ErrFenced)
	f.want(f.end(p, commitV2), ErrInvalidState)
	if next := f.want(f.end(p, abortV2), nil); next.Epoch != p.Epoch+1 || f.want(f.initID(testID, p), nil) != next || f.counters.TimedOut.Load() != 1 {
		t.Errorf("producer %v continues as %v after %d timeouts", p, next, f.counters.TimedOut.Load())
	}
}

func TestNewLeaderGrantsGracePeriod(t *testing.T) {
	f := newFixture(t, Limits{GraceMillis: 500})
	f.want(f.writeV2(groupA, f.newProducer()), nil)
	f.nowMillis += 2 * testTimeout
	f.restartCoordinator()
	f.advance(500)
	f.wantResults(groupA, "")
	f.advance(1)
	f.wantResults(groupA, "A")
}

func TestWriteWithoutProducerIDIsRejected(t *testing.T) {
	f := newFixture(t, Limits{})
	f.newProducer()
	f.want(f.writeV2(groupA, NoProducer), ErrUnknownProducer)
}

func TestFrequentLeaderChangesDoNotKeepTransactionOpen(t *testing.T) {
	f := newFixture(t, Limits{GraceMillis: 500})
	f.want(f.writeV2(groupA, f.newProducer()), nil)
	f.nowMillis += 2 * testTimeout
	for range graceTermsMax + 1 {
		f.restartCoordinator()
		f.advance(499)
	}
	f.wantResults(groupA, "A")
}

// A new transaction must wait until the participants have stored the result of the previous one. A
// new leader of the coordinator resends that result.
func TestNewLeaderResendsEnds(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.want(f.add(p, groupA), nil)
	f.want(f.writeV1(groupA, p), nil)
	f.isUnreachable[groupA] = true
	f.want(f.end(p, commitV1), nil)
	f.want(f.add(p, groupB), nil)
	waiting := f.add(p, groupA, groupB)
	f.want(waiting, errNoReply)
	f.advance(1001)
	f.want(waiting, ErrPreviousStillEnding)
	waiting = f.add(p, groupA)
	f.restartCoordinator()
	f.want(waiting, errDeposed)
	waiting = f.add(p, groupA)
	f.isUnreachable[groupA] = false
	f.advance(resendMillisMin)
	f.want(waiting, nil)
	f.wantResults(groupA, "C")
}

func TestEndAwaitsAllParticipants(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.want(f.add(p, groupA, groupB), nil)
	f.isUnreachable[groupB] = true
	waiting := f.end(p, EndRequest{Commit: true, AwaitParticipants: true})
	f.want(waiting, errNoReply)
	f.isUnreachable[groupB] = false
	f.advance(resendMillisMin)
	f.want(waiting, nil)
}

// If a transaction wrote to a topic that is now deleted, the coordinator keeps the transaction's
// result until the topic is undeleted or purged.
func TestEndWaitsForDeletedTopic(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.want(f.writeV2(groupA, p), nil)
	f.want(f.writeV2(groupB, p), nil)
	f.status[groupA], f.status[groupB] = GroupSuspended, GroupSuspended
	f.want(f.end(p, commitV2), nil)
	f.newProducer()
	if f.advance(100); f.coordinator.IsBusy() {
		t.Error("suspended participants keep the coordinator busy")
	}
	f.status[groupA], f.status[groupB] = GroupRunning, GroupDeleted
	f.advance(100)
	f.advance(100)
	if f.wantResults(groupA, "C"); !isIdle(f.coordinator.state.byID[testID]) {
		t.Errorf("the transaction has not finished: %v", f.coordinator.state.All())
	}
}

func TestConfirmationSurvivesFailedCommand(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	f.want(f.add(p, groupA), nil)
	f.want(f.end(p, commitV1), nil)
	f.proposalErr = errDeposed
	f.advance(100)
	f.proposalErr = nil
	f.want(f.add(p, groupA), nil)
}

// In version 2 of Kafka's transaction protocol, each participant is added by its own command. The
// participants' confirmations of the previous transaction must be sent in only one of those
// commands, or the total size would grow quadratically.
func TestCommandsGrowLinearlyWithParticipants(t *testing.T) {
	const participants = 300
	f := newFixture(t, Limits{})
	p := f.newProducer()
	for range 2 {
		f.commandBytes = 0
		for g := range raftcore.GroupID(participants) {
			f.startWrite(groupA+g, p, true)
		}
		f.settle()
		p = f.want(f.end(p, commitV2), nil)
	}
	if f.wantResults(groupA+participants-1, "CC"); f.commandBytes > 30*participants {
		t.Errorf("the commands for %d participants have %d bytes", participants, f.commandBytes)
	}
}

// A deposed leader's state may be out of date, so that leader must not use the state to reject a
// request.
func TestDeposedLeaderRejectsNothing(t *testing.T) {
	f := newFixture(t, Limits{Participants: 1})
	p := f.newProducer()
	f.proposalErr = errDeposed
	f.want(f.end(p, commitV1), errDeposed)
	f.want(f.add(p, groupA, groupB), errDeposed)
	f.want(f.writeV1(groupA, p), errNoReply)
}

func TestCoordinatorEnforcesLimits(t *testing.T) {
	f := newFixture(t, Limits{IDs: 2, Open: 1, Participants: 1})
	f.want(f.initID("", NoProducer), ErrInvalidID)
	f.want(f.initID("\xff", NoProducer), ErrInvalidID)
	f.want(f.initID(strings.Repeat("x", IDBytesMax+1), NoProducer), ErrInvalidID)
	for _, millis := range []int32{0, TimeoutMillisMax + 1} {
		f.want(f.serve(func(r *reply) Request { return &InitRequest{ID: testID, TimeoutMillis: millis, Reply: r.set} }), ErrInvalidTimeout)
	}
	p, other := f.newProducer(), f.want(f.initID("other", NoProducer), nil)
	f.want(f.initID("third", NoProducer), ErrTooManyIDs)
	f.want(f.add(p, groupA, groupA), nil)
	f.want(f.writeV2(groupB, p), ErrTooManyParticipants)
	f.want(f.serve(func(r *reply) Request {
		return &AddRequest{ID: "other", Producer: other, Participants: []raftcore.GroupID{groupA}, Reply: r.setError}
	}), ErrTooManyOpen)
	if n := f.counters.RejectedByLimit.Load(); n != 3 {
		t.Errorf("%d rejections are counted, want 3", n)
	}
}

func TestExpireIDsKeepsIDsInUse(t *testing.T) {
	f := newFixture(t, Limits{IDs: 4, IDIdleMillis: 700})
	f.want(f.add(f.newProducer(), groupA), nil)
	f.want(f.initID("old", NoProducer), nil)
	f.nowMillis++
	f.want(f.initID("young", NoProducer), nil)
	for _, step := range []struct {
		millis int64
		want   string
	}{{99, "id old young"}, {50, "id young"}, {551, "id young"}, {1, "id"}} {
		f.nowMillis += step.millis
		f.coordinator.ExpireIDs(f.nowMillis)
		f.settle()
		var ids []string
		for _, s := range must(load(f, LoadCoordinatorState, coordinatorPrefix)).All() {
			ids = append(ids, s.GetId())
		}
		if got := strings.Join(ids, " "); got != step.want {
			t.Fatalf("after another %d ms: got the IDs %q, want %q", step.millis, got, step.want)
		}
	}
}

func TestOperatorAbortsTransaction(t *testing.T) {
	f := newFixture(t, Limits{})
	abort := func(id string, p Producer) *reply {
		return f.serve(func(r *reply) Request { return &AbortRequest{ID: id, Producer: p, Reply: r.setError} })
	}
	p := f.newProducer()
	f.want(abort("unknown", NoProducer), ErrUnknownID)
	f.want(abort(testID, NoProducer), ErrInvalidState)
	f.want(f.writeV2(groupA, p), nil)
	f.want(abort(testID, Producer{p.ID, 7}), ErrInvalidState)
	f.want(abort(testID, p), nil)
	f.wantResults(groupA, "A")
	var states []*coordinatorv1.TransactionalState
	f.want(f.serve(func(r *reply) Request {
		return &DescribeRequest{IDs: []string{"unknown", testID}, Reply: func(s []*coordinatorv1.TransactionalState, err error) { states, r.err = s, err }}
	}), nil)
	if len(states) != 1 || !isIdle(states[0]) || states[0].GetLastResult() != ForcedAbort {
		t.Errorf("got the states %v, want one finished forced abort", states)
	}
}

// In version 1 of Kafka's transaction protocol, an EndTxn on an older connection may be a delayed
// request. The coordinator executes it only if the client repeats it.
func TestDelayedEndIsRejectedOnce(t *testing.T) {
	f := newFixture(t, Limits{})
	p := f.newProducer()
	on := func(id uint64) EndRequest {
		return EndRequest{Commit: true, Connection: Connection{ID: id, NewestID: 2}}
	}
	f.want(f.add(p, groupA), nil)
	// The coordinator has recorded no connection for this producer yet, so it rejects the first
	// request.
	f.want(f.end(p, on(2)), ErrRepeatRequest)
	f.want(f.end(p, on(2)), nil)
	f.want(f.add(p, groupA), nil)
	f.want(f.end(p, on(1)), ErrRepeatRequest)
	if _, open := f.coordinator.Stats(); open != 1 {
		t.Fatal("the delayed request has ended the next transaction")
	}
	f.want(f.end(p, on(2)), nil)
}

func TestRecoveryAbortsAffectedTransactions(t *testing.T) {
	f := newFixture(t, Limits{})
	recoverWith := func(c *coordinatorv1.RecoverTransactions) {
		f.coordinator.state.ApplyRecovery(c, f.nowMillis)
		f.coordinator = NewCoordinator(f.coordinator.state, f.config(coordinatorGroup), f.nowMillis)
		f.settle()
	}
	p := f.newProducer()
	f.want(f.writeV2(groupA, p), nil)
	recoverWith(&coordinatorv1.RecoverTransactions{TruncatedGroups: []uint64{groupB}})
	f.wantResults(groupA, "")
	recoverWith(&coordinatorv1.RecoverTransactions{TruncatedGroups: []uint64{groupB, groupA}})
	f.wantResults(groupA, "A")
	p = f.want(f.initID(testID, p), nil)
	f.want(f.writeV2(groupA, p), nil)
	recoverWith(&coordinatorv1.RecoverTransactions{CoordinatorTruncated: true})
	f.wantResults(groupA, "AA")
	f.want(f.end(p, commitV2), ErrFenced)
	f.want(f.initID(testID, p), ErrFenced)
	if next := f.newProducer(); next.ID == p.ID {
		t.Errorf("the new producer %v has the old producer ID", next)
	}
}
