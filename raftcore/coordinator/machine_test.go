package coordinator

import (
	"errors"
	"maps"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/proto/consumerprotocol"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

func committedOffset(partition uint32) *coordinatorv1.Committed {
	return &coordinatorv1.Committed{TopicId: 1, Partition: partition, Offset: 5}
}

func protocolsWithMetadataSize(size int) []*coordinatorv1.Protocol {
	return []*coordinatorv1.Protocol{{Name: "range", Metadata: make([]byte, size)}}
}

func encodeCommand(t testing.TB, c *coordinatorv1.Command) []byte {
	t.Helper()
	b, err := proto.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestMachineRefusesDeletingActiveGroup(t *testing.T) {
	r := newFixture(t)
	generation := encodeCommand(t, newStoreGenerationCommand(&coordinatorv1.Generation{
		Group:   "g",
		Number:  1,
		Members: []*coordinatorv1.Member{{Id: "a"}},
	}))

	forget := encodeCommand(t, &coordinatorv1.Command{
		Command: &coordinatorv1.Command_Forget{Forget: &coordinatorv1.Forget{Group: "g", Whole: true}},
	})
	o := r.applyCommands(generation, forget, []byte("nonsense"), nil)
	if o[0].Verdict != raftcore.Accepted || o[1].Verdict != raftcore.Invalid || o[2].Verdict != raftcore.Invalid ||
		o[3].Verdict != raftcore.Invalid {
		t.Errorf("Apply(generation, delete active group, garbage, empty) = %v, want Accepted and 3 Invalid", o)
	}

	r.reopenStateMachine()
	if r.machine.groups["g"] == nil {
		t.Error("group g is missing after a rejected deletion and a restart, want it kept")
	}
}

// FuzzApply checks that a replica that restarts after each entry reaches the same state as one that
// does not.
func FuzzApply(f *testing.F) {
	f.Add(encodeCommand(f, &coordinatorv1.Command{
		Command: &coordinatorv1.Command_Commit{
			Commit: &coordinatorv1.Commit{Group: "g", Offsets: []*coordinatorv1.Committed{committedOffset(1)}},
		},
	}),
		encodeCommand(f, &coordinatorv1.Command{
			Command: &coordinatorv1.Command_Forget{
				Forget: &coordinatorv1.Forget{Group: "g", Offsets: []*coordinatorv1.Committed{committedOffset(1)}},
			},
		}))

	f.Add(encodeCommand(f, newStoreGenerationCommand(&coordinatorv1.Generation{Group: "g", Number: 1})),
		encodeCommand(f, newStoreGenerationCommand(&coordinatorv1.Generation{Group: "h", Number: 1})))
	join := &coordinatorv1.Consumers{
		Generation: &coordinatorv1.Generation{Group: "g", Number: 1},
		Changed:    []*coordinatorv1.Consumer{{Id: "a", Reads: partitionSet{{1, 2}}.toProto()}},
	}
	leave := &coordinatorv1.Consumers{
		Generation: &coordinatorv1.Generation{Group: "g", Number: 2},
		Follows:    1,
		Gone:       []string{"a"},
	}

	f.Add(encodeCommand(f, &coordinatorv1.Command{Command: &coordinatorv1.Command_Consumers{Consumers: join}}),
		encodeCommand(f, &coordinatorv1.Command{Command: &coordinatorv1.Command_Consumers{Consumers: leave}}))
	reset := &coordinatorv1.Reset{Id: "r", Commit: &coordinatorv1.Commit{Group: "g"}}
	f.Add(encodeCommand(f, &coordinatorv1.Command{Command: &coordinatorv1.Command_Consumers{Consumers: join}}),
		encodeCommand(f, &coordinatorv1.Command{Command: &coordinatorv1.Command_ResetOffsets{ResetOffsets: reset}}))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		steady := newFixture(t)
		restarting := newFixture(t)
		steady.clusterVersion, restarting.clusterVersion = raftcore.Version12, raftcore.Version12
		for _, command := range [][]byte{first, second, first} {
			steady.applyCommands(command)
			restarting.applyCommands(command)
			restarting.reopenStateMachine()
		}

		if a, b := steady.machine, restarting.machine; len(a.groups) != len(b.groups) ||
			a.committedOffsetCount != b.committedOffsetCount {
			t.Fatalf("restarted replica has %d groups and %d offsets, want %d and %d as without restarts",
				len(b.groups), b.committedOffsetCount, len(a.groups), a.committedOffsetCount)
		}

		// Groups are independent, so order does not matter.
		for id, g := range steady.machine.groups {
			other := restarting.machine.groups[id]
			same := func(a, b *coordinatorv1.Consumer) bool { return proto.Equal(a, b) }
			if !proto.Equal(g.generation, other.generation) || len(g.offsets) != len(other.offsets) ||
				!maps.EqualFunc(g.consumers, other.consumers, same) {
				t.Fatalf("group %q after restarts = %v, want %v as without restarts", id, other, g)
			}
		}
	})
}

// FuzzOpen checks that Open either succeeds or returns ErrCorrupt for any stored record, with
// memory use bounded by the record's size.
func FuzzOpen(f *testing.F) {
	f.Add([]byte{groupKeySpace, 'g'}, []byte{formatVersion, 10, 1, 'g'})
	f.Add(offsetKey(nil, "g", Partition{1, 2}), []byte{formatVersion, 8, 1, 16, 2})
	f.Add(pendingOffsetKey(nil, groupPartition{group: "g"}), []byte{formatVersion, 10, 1, 'g', 18, 2, 18, 0})
	f.Add([]byte{resetHistoryKeySpace, 'g'}, []byte{formatVersion, 10, 1, 'g', 18, 1, 'r'})
	f.Add([]byte{transactionKeySpace, 'i'}, []byte{formatVersion, 10, 1, 'i', 18, 0})
	f.Add([]byte{offsetCommitTransactionKeySpace, 1}, []byte{formatVersion})
	f.Fuzz(func(t *testing.T, key, value []byte) {
		r := newFixture(t)
		var b store.Batch
		b.Set(append(store.StateMachineKeyPrefix(7, 1), key...), value)
		r.commitBatch(&b)
		decodetest.Bounded(t, len(key)+len(value), decodeMemoryFactorMax, func() {
			if _, err := r.openStateMachine(); err != nil && !errors.Is(err, ErrCorrupt) {
				t.Errorf("Open() with an arbitrary stored record = %v, want nil or ErrCorrupt", err)
			}
		})
	})
}

const decodeMemoryFactorMax = 300

// FuzzClassicGroupConversion stores a classic group with an arbitrary subscription and assignment.
// It then sends a KIP-848 heartbeat and a classic JoinGroup. Both must get a reply, and the stored
// state must still load.
func FuzzClassicGroupConversion(f *testing.F) {
	reads := []consumerprotocol.Partitions{{Topic: "t", Partitions: []uint32{0, 1}}}
	f.Add(consumerprotocol.AppendSubscription(nil, consumerprotocol.Subscription{Topics: []string{"t"}, Owned: reads}),
		consumerprotocol.AppendAssignment(nil, reads))
	f.Fuzz(func(t *testing.T, metadata, assignment []byte) {
		r := newFixture(t)
		r.topics = func() Topics { return singleTestTopic }
		protocols := []*coordinatorv1.Protocol{{Name: "range", Metadata: metadata}}
		r.applyCommands(encodeCommand(t, newStoreGenerationCommand(&coordinatorv1.Generation{
			Group:        "g",
			Number:       1,
			ProtocolType: consumerProtocolType,
			Protocol:     "range",
			Leader:       "a",
			Members: []*coordinatorv1.Member{{
				Id:          "a",
				SessionMs:   10_000,
				RebalanceMs: 10_000,
				Protocols:   protocols,
				Assignment:  assignment,
			}},
		})))

		r.startNewTerm()
		answers := 0
		r.coordinator.Serve(&ConsumerHeartbeatRequest{
			Group:            "g",
			MemberID:         "b",
			SubscribedTopics: []string{"t"},
			OwnedPartitions:  []Partition{},
			Reply:            func(ConsumerHeartbeatResponse, error) { answers++ },
		})

		r.completeProposals(nil)
		r.coordinator.Serve(&JoinRequest{
			Group:                "g",
			MemberID:             "a",
			SessionTimeoutMillis: 10_000,
			ProtocolType:         consumerProtocolType,
			Protocols:            protocols,
			Reply:                func(JoinResponse, error) { answers++ },
		})

		r.completeProposals(nil)
		r.coordinator.Shutdown(ErrWriteNotConfirmed)
		if answers != 2 {
			t.Errorf("ConsumerGroupHeartbeat and JoinGroup got %d responses in total, want 2", answers)
		}
		r.reopenStateMachine()
	})
}

var singleTestTopic = &testTopics{all: []Topic{{1, "t", 4, 0}}}

// FuzzSubscriptionPattern checks that any subscription pattern is rejected or compiled within
// bounded memory.
func FuzzSubscriptionPattern(f *testing.F) {
	for _, pattern := range []string{
		".*(?:(?:orders)|(?:bills)).*", "((a{100}){100}){100}", `\pL{1000}`, "a)(b", "(?i)[^a-z]*$",
	} {
		f.Add(pattern)
	}

	f.Fuzz(func(t *testing.T, pattern string) {
		decodetest.Bounded(t, patternInstructionsMax, bytesPerRegexpInstruction, func() {
			if re, err := CompilePattern(pattern); err == nil {
				re.MatchString("orders-eu")
			}
		})
	})
}

const bytesPerRegexpInstruction = 2000

// A deletion that is still in the log must not be reported as rejected, even if a concurrent request
// has deleted the consumer group.
func TestOutcomeOfInterruptedDeletion(t *testing.T) {
	r := newFixture(t)
	var got error
	reply := func(err error) { got = err }
	offsets := []*coordinatorv1.Committed{{TopicId: 1}}
	r.coordinator.Serve(&OffsetCommitRequest{Group: "g", Generation: -1, Offsets: offsets, Reply: reply})
	r.completeProposals(nil)

	r.coordinator.Serve(&DeleteGroupRequest{Group: "g", Reply: reply})
	r.applyCommands(r.pendingProposals[0].command)
	leadershipLost := errors.New("leadership was lost")
	r.completeProposals(leadershipLost)

	if !errors.Is(got, leadershipLost) {
		t.Errorf("interrupted DeleteGroup = %v, want %v", got, leadershipLost)
	}
}
