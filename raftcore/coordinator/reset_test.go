package coordinator

import (
	"errors"
	"fmt"
	"testing"

	"github.com/multiraftd/multiraftd/proto/consumerprotocol"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// resetOffset differs from the offset 0 that fixture.commit stores.
const resetOffset = 5

func newResetFixture(t *testing.T) *fixture {
	r := newFixtureWithTopics(t)
	r.clusterVersion = raftcore.LatestSupportedVersion
	return r
}

func (r *fixture) beginReset(id string) *error {
	var starts []*coordinatorv1.Committed
	for _, p := range r.coordinator.assignedPartitions("g") {
		starts = append(starts, &coordinatorv1.Committed{TopicId: p.TopicID, Partition: p.PartitionIndex})
	}

	result := errNoReply
	r.coordinator.Serve(&ResetRequest{
		Group: "g", ID: id, NowMillis: r.nowMillis, Reply: func(err error) { result = err },
		Offsets: []*coordinatorv1.Committed{{TopicId: 1, Offset: resetOffset}}, Starts: starts,
	})
	return &result
}

func (r *fixture) reset(id string) error {
	result := r.beginReset(id)
	r.completeProposals(nil)
	return *result
}

func (r *fixture) restart() {
	r.reopenStateMachine()
	r.startNewTerm()
}

func (r *fixture) wantOffsetAndMembers(offset int64, members int) {
	r.t.Helper()
	got := r.machine.committedOffset("g", Partition{1, 0}).GetOffset()
	if got != offset || r.coordinator.memberCount != members {
		r.t.Errorf("the group has offset %d and %d members, want %d and %d",
			got, r.coordinator.memberCount, offset, members)
	}
}

// sendConsumerHeartbeat sends a KIP-848 heartbeat of the client "app", and returns the member as a committer.
func (r *fixture) sendConsumerHeartbeat(id string, epoch int32) (member OffsetCommitRequest, err error) {
	err = errNoReply
	r.coordinator.Serve(&ConsumerHeartbeatRequest{
		Group: "g", MemberID: id, MemberEpoch: epoch, ClientID: "app", SubscribedTopics: []string{"orders"},
		RebalanceTimeoutMillis: 10_000,
		Reply: func(resp ConsumerHeartbeatResponse, e error) {
			member, err = OffsetCommitRequest{Group: "g", MemberID: id, Generation: resp.MemberEpoch}, e
		},
	})
	r.completeProposals(nil)
	return member, err
}

func (r *fixture) joinConsumer(id string) OffsetCommitRequest {
	r.t.Helper()
	member, err := r.sendConsumerHeartbeat(id, MemberEpochJoin)
	r.wantError(err, nil)
	return member
}

func (r *fixture) joinClassic() OffsetCommitRequest {
	r.t.Helper()
	member, err := r.startGroup("g")
	r.wantError(err, nil)
	return member
}

func kafkaNonMember(clientID string) OffsetCommitRequest {
	return OffsetCommitRequest{Group: "g", Generation: -1, KafkaClientID: &clientID}
}

// Invariant 82: wherever a member's commit falls relative to the reset, the reset's offset stays.
func TestResetOutlastsCommitsOfRemovedMembers(t *testing.T) {
	for _, usesKIP848 := range []bool{false, true} {
		t.Run(fmt.Sprint("KIP-848=", usesKIP848), func(t *testing.T) {
			r := newResetFixture(t)
			join, clientID := r.joinClassic, ""
			if usesKIP848 {
				join, clientID = func() OffsetCommitRequest { return r.joinConsumer("m") }, "app"
			}

			member := join()
			before := r.beginCommit(member, 1, 1, "")
			reset := r.beginReset("a")
			during := r.beginCommit(member, 1, 1, "")
			r.completeProposals(nil)
			r.wantError(errors.Join(*before, *reset), nil)
			r.wantError(*during, ErrWriteNotConfirmed)

			for range 2 {
				r.coordinator.AdvanceClock(RebalanceTimeoutMillisMax)
				r.wantError(r.commit(member, 1, 1, ""), ErrUnknownMember)
				r.wantError(r.commit(kafkaNonMember(clientID), 1, 1, ""), ErrUnknownMember)
				r.wantOffsetAndMembers(resetOffset, 0)
				r.restart()
			}

			rejoined := join()
			if err := r.commit(member, 1, 1, ""); err == nil {
				t.Error("a commit with the generation from before the reset succeeded after the rejoin")
			}
			r.wantOffsetAndMembers(resetOffset, 1)

			r.leave(rejoined)
			r.wantError(r.commit(kafkaNonMember(clientID), 1, 1, ""), nil)
		})
	}
}

func TestResetFenceAwaitsAllMembers(t *testing.T) {
	r := newResetFixture(t)
	r.joinConsumer("a")
	r.joinConsumer("b")
	r.wantError(r.reset("first"), nil)
	r.wantError(r.reset("second"), nil)

	r.leave(r.joinConsumer("a"))
	r.wantError(r.commit(kafkaNonMember("app"), 1, 1, ""), ErrUnknownMember)
	producer := OffsetCommitRequest{Group: "g", Generation: -1, Producer: &transaction.Producer{ID: 1}}
	r.wantError(r.commit(producer, 1, 1, ""), ErrUnknownMember)
	r.wantError(r.commit(kafkaNonMember("tool"), 1, 1, ""), nil)

	late := kafkaNonMember("app")
	late.NowMillis = r.nowMillis + fenceMillis + 1
	r.wantError(r.commit(late, 1, 1, ""), nil)
}

// commitOffset commits one offset of topic 1.
func (r *fixture) commitOffset(member OffsetCommitRequest, partition uint32, offset int64) error {
	member.Offsets = []*coordinatorv1.Committed{{TopicId: 1, Partition: partition, Offset: offset}}
	return r.commit(member, 1, 0, "")
}

func TestResetNeedsStartOfOtherPartitions(t *testing.T) {
	r := newResetFixture(t)
	r.joinConsumer("m")

	err := errNoReply
	r.coordinator.Serve(&ResetRequest{
		Group: "g", ID: "a", Offsets: []*coordinatorv1.Committed{{TopicId: 1, Partition: 99}},
		Reply: func(e error) { err = e },
	})
	r.wantError(err, errResetWithoutStart)
	r.wantOffsetAndMembers(0, 1)
}

func TestRejoinedMemberCannotUndoSkip(t *testing.T) {
	r := newResetFixture(t)
	r.joinClassic()
	r.wantError(r.reset("a"), nil)

	member := r.joinClassic()
	member.NowMillis = r.machine.groups["g"].resets.GetFenceTimeMs() + fenceMillis
	r.restart()
	r.wantError(r.commitOffset(member, 0, resetOffset-1), nil)
	r.wantOffsetAndMembers(resetOffset, 1)

	transactional := member
	transactional.Producer = &transaction.Producer{ID: 1}
	r.wantError(r.commitOffset(transactional, 0, resetOffset-1), ErrOldGeneration)

	// An application that seeks backward by itself is not blocked for longer.
	member.NowMillis++
	r.wantError(r.commitOffset(member, 0, 1), nil)
	r.wantOffsetAndMembers(1, 1)
}

func TestCommitForOtherMemberIsRecognized(t *testing.T) {
	r := newResetFixture(t)
	g := &classicGroup{}
	for p := range uint32(2) {
		assigned := []consumerprotocol.Partitions{{Topic: "orders", Partitions: []uint32{p}}}
		g.members = append(g.members, &classicMember{Member: &coordinatorv1.Member{
			Id: fmt.Sprint(p), Assignment: consumerprotocol.AppendAssignment(nil, assigned),
		}})
	}

	// No member has partition 2, as after a cooperative revocation.
	for p, want := range []bool{false, true, false} {
		offsets := []*coordinatorv1.Committed{{TopicId: 1, Partition: uint32(p)}}
		if got := r.coordinator.isForOtherMember(g, g.members[0], offsets); got != want {
			t.Errorf("isForOtherMember(partition %d) = %v, want %v", p, got, want)
		}
	}
}

func TestResetRefusesJoinThatKeepsPartitions(t *testing.T) {
	r := newResetFixture(t)
	r.joinClassic()
	r.wantError(r.reset("a"), nil)

	owned := []consumerprotocol.Partitions{{Topic: "orders", Partitions: []uint32{0}}}
	metadata := consumerprotocol.AppendSubscription(nil,
		consumerprotocol.Subscription{Topics: []string{"orders"}, Owned: owned})
	r.wantError(r.joinWith(consumerProtocolType, "cooperative-sticky", metadata), ErrOldGeneration)
	r.wantOffsetAndMembers(resetOffset, 0)
}

func (r *fixture) joinWith(protocolType, protocol string, metadata []byte) error {
	err := errNoReply
	r.coordinator.Serve(&JoinRequest{
		Group: "g", GeneratedMemberID: "n", SessionTimeoutMillis: SessionTimeoutMillisMin, ProtocolType: protocolType,
		Protocols: []*coordinatorv1.Protocol{{Name: protocol, Metadata: metadata}},
		Reply:     func(_ JoinResponse, e error) { err = e },
	})
	return err
}

func TestResetMemberCommitsOnlyAfterFetch(t *testing.T) {
	fetch := func(r *fixture, req OffsetFetchRequest) {
		err := errNoReply
		req.Group, req.Partitions = "g", []Partition{{1, 0}}
		req.Reply = func(_ []*coordinatorv1.Committed, e error) { err = e }
		r.coordinator.Serve(&req)
		r.completeProposals(nil)
		r.wantError(err, nil)
	}

	for name, catchUp := range map[string]func(*fixture, OffsetCommitRequest){ // the order does not matter
		"member ID": func(r *fixture, _ OffsetCommitRequest) { fetch(r, OffsetFetchRequest{MemberID: "m"}) },
		"client ID": func(r *fixture, _ OffsetCommitRequest) {
			fetch(r, OffsetFetchRequest{KafkaClientID: new("app")})
		},
		"timeout": func(r *fixture, m OffsetCommitRequest) {
			r.coordinator.AdvanceClock(10_001)
			_, err := r.sendConsumerHeartbeat("m", m.Generation)
			r.wantError(err, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newResetFixture(t)
			r.joinConsumer("m")
			r.wantError(r.reset("a"), nil)
			member := r.joinConsumer("m")

			fetch(r, OffsetFetchRequest{KafkaClientID: new("monitor")})
			r.restart()
			r.wantError(r.commitOffset(member, 0, resetOffset+1), ErrStaleEpoch)

			catchUp(r, member)
			r.restart()
			r.wantError(r.commitOffset(member, 0, resetOffset+1), nil)
		})
	}
}

func TestResetTakesEffectOnce(t *testing.T) {
	r := newResetFixture(t)
	member := r.joinClassic()

	// The command is applied although its proposal fails, so the member must stay fenced.
	result := r.beginReset("a")
	command := r.pendingProposals[0].command
	r.completeProposals(ErrWriteNotConfirmed)
	r.wantError(*result, ErrWriteNotConfirmed)
	r.applyCommands(command)
	r.wantError(r.commit(member, 1, 1, ""), ErrWriteNotConfirmed)
	r.coordinator.AdvanceClock(writeRetryBackoffMillis)
	r.completeProposals(nil)
	r.wantOffsetAndMembers(resetOffset, 0)

	r.wantError(r.reset("b"), nil)
	r.wantError(r.commitOffset(r.joinClassic(), 0, resetOffset+1), nil)
	r.applyCommands(command)
	r.restart()
	r.wantError(r.reset("a"), nil)
	r.wantOffsetAndMembers(resetOffset+1, 1)
}

// A write of the old members that is queued behind the reset must not bring them back.
func TestResetDiscardsQueuedMemberChanges(t *testing.T) {
	r := newResetFixture(t)
	r.joinConsumer("a")
	var errs []error
	for _, id := range []string{"in flight", "queued"} {
		r.coordinator.Serve(&ConsumerHeartbeatRequest{
			Group: "g", MemberID: id, SubscribedTopics: []string{"orders"},
			Reply: func(_ ConsumerHeartbeatResponse, err error) { errs = append(errs, err) },
		})
	}

	r.wantError(r.reset("a"), nil)
	if len(errs) != 2 {
		t.Errorf("the two joins got the replies %v, want one each", errs)
	}
	r.restart()
	r.wantOffsetAndMembers(resetOffset, 0)
}

func TestResetRefusesUnsafeGroups(t *testing.T) {
	commitInTransaction := func(r *fixture, sender OffsetCommitRequest) {
		r.applyCommands(beginOrEndTransactionCmd(t, 1, transaction.NotEnded))
		sender.Producer = &transaction.Producer{ID: 1}
		r.wantError(r.commit(sender, 1, 1, ""), nil)
	}

	for want, prepare := range map[error]func(*fixture){ // the order does not matter
		errResetOfOtherProtocol: func(r *fixture) { r.wantError(r.joinWith("connect", "sessioned", nil), nil) },
		errResetOfStreams:       func(r *fixture) { r.wantError(r.joinWith(consumerProtocolType, "stream", nil), nil) },
		errResetInTransaction:   func(r *fixture) { commitInTransaction(r, r.joinClassic()) },
		errResetOfNonMembers:    func(r *fixture) { r.wantError(r.commit(kafkaNonMember("app"), 1, 1, ""), nil) },
		errResetOfUnfencedProducer: func(r *fixture) {
			r.joinClassic()
			commitInTransaction(r, nonMemberOf("g"))
			r.applyCommands(beginOrEndTransactionCmd(t, 1,
				coordinatorv1.TransactionResult_TRANSACTION_RESULT_COMMITTED))
			r.restart()
		},
	} {
		r := newResetFixture(t)
		prepare(r)
		members := r.coordinator.memberCount
		r.wantError(r.reset("a"), want)
		r.wantOffsetAndMembers(0, members)

		var described error
		r.coordinator.Serve(&DescribeGroupRequest{Group: "g", NowMillis: r.nowMillis,
			Reply: func(d GroupDescription, err error) { described = errors.Join(d.ResetRefusal, err) }})
		r.wantError(described, want)
	}
}

func TestResetFollowsStoppedNonMember(t *testing.T) {
	r := newResetFixture(t)
	r.wantError(r.commit(kafkaNonMember("app"), 1, 1, ""), nil)
	r.restart()
	r.nowMillis += NonMemberIdleMillis - 1
	r.wantError(r.reset("a"), errResetOfNonMembers)
	r.nowMillis++
	r.wantError(r.reset("a"), nil)

	// The history must not outlive the group.
	r.coordinator.Serve(&DeleteGroupRequest{Group: "g", Reply: func(err error) { r.wantError(err, nil) }})
	r.completeProposals(nil)
	bytes := r.machine.storedBytes
	r.restart()
	if len(r.machine.groups) > 0 || bytes != 0 {
		t.Errorf("after the deletion, %d groups and %d bytes remain, want none", len(r.machine.groups), bytes)
	}
}

func TestResetNeedsClusterVersion(t *testing.T) {
	r := newResetFixture(t)
	r.clusterVersion = raftcore.Version11
	r.wantError(r.commit(kafkaNonMember("app"), 1, 1, ""), nil)
	if got := r.machine.committedOffset("g", Partition{1, 0}).GetSender(); got != 0 {
		t.Errorf("the sender stored at version 11 = %v, want none", got)
	}

	r.wantError(r.reset("a"), ErrWriteNotConfirmed)
	r.wantOffsetAndMembers(0, 0)
}
