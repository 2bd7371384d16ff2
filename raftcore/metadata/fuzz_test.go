package metadata

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

// fuzzRunner turns fuzz input into commands and applies them to two replicas, one of which
// restarts.
type fuzzRunner struct {
	t                                        *testing.T
	fuzzInput, rawCommand                    []byte
	neverRestartedReplica, restartingReplica *fixture
}

func (x *fuzzRunner) nextByte() byte {
	if len(x.fuzzInput) == 0 {
		return 0
	}
	b := x.fuzzInput[0]
	x.fuzzInput = x.fuzzInput[1:]
	return b
}

func (x *fuzzRunner) run() {
	var commands [][]byte
	for len(x.fuzzInput) > 0 {
		switch x.nextByte() % 14 {
		case 0:
			x.restartingReplica.reopenStateMachine()
		case 1:
			commands = append(commands, x.rawCommand)
		case 2:
			commands = append(commands, allocateProducerIDsCmd(uint32(x.nextByte())<<(x.nextByte()%32)))
		case 3, 4:
			x.applyEntry(commands)
			commands = nil
		case 5, 6:
			rack := []string{
				"", "a", "b", strings.Repeat("c", NodeFieldBytesMax), strings.Repeat("c", NodeFieldBytesMax+1),
			}[x.nextByte()%5]
			commands = append(commands, registerNodeCmd(&metav1.Node{
				NodeId:      uint64(x.nextByte() % 7),
				StoreId:     "st"[:x.nextByte()%3],
				StartNumber: uint64(x.nextByte() % 4),
				Rack:        rack,
			}))
		case 7, 8, 9:
			name := []string{"a", "b", "c", "d", "e", "", ".", "a/b"}[x.nextByte()%8]
			commands = append(commands,
				createTopicCmd(int(x.nextByte()%9), name, uint32(x.nextByte()%7), uint32(x.nextByte()%5)))
		case 10, 11, 12, 13:
			commands = append(commands, x.nextFuzzedCommand())
		}
	}
	x.applyEntry(commands)
}

// nextFuzzedCommand decodes a command that changes nodes, placement, topics, access or the cluster
// version.
func (x *fuzzRunner) nextFuzzedCommand() []byte {
	node := uint64(x.nextByte() % 9)
	group := uint64(x.nextByte() % 12)
	switch x.nextByte() % 14 {
	case 12:
		return softDeleteCmd(group%5, int64(node%3))
	case 13:
		if node == 0 {
			return randomDeletedTopicCmd(group%5, x.nextByte())
		}
		return undeleteCmd(group%5, "abcd"[:x.nextByte()%5])
	case 11:
		return changeUsersAndACLsCmd(&metav1.ChangeAccess{
			Revision: revisionFromByte(x.nextByte()),
			Users:    []*metav1.User{userFromByte(x.nextByte())},
			Gone:     userNamesFromByte(x.nextByte()),
			Rules:    aclsFromByte(x.nextByte()),
			Lifted:   aclsFromByte(x.nextByte()),
		})
	case 9:
		return createCoordinatorTopicCmd(uint32(x.nextByte() % 5))
	case 10:
		return addPartitionsCmd(uint64(x.nextByte()%5), uint32(x.nextByte()%12))
	case 0:
		return joinNodeCmd("store"[:x.nextByte()%6])
	case 1:
		return drainNodeCmd(node, x.nextByte()%2 == 0)
	case 2:
		return removeNodeCmd(node, x.nextByte()%2 == 0)
	case 3, 4:
		voters := make([]uint64, x.nextByte()%6)
		for i := range voters {
			voters[i] = uint64(x.nextByte() % 9)
		}
		return startReplicaMoveCmd(group, x.nextByte()%2 == 0, voters...)
	case 5:
		return replicaMoveCompletedCmd(group, uint64(x.nextByte()%8))
	case 6:
		return replicaDeletedCmd(node, group, uint64(x.nextByte()%8))
	case 7:
		x.neverRestartedReplica.entryClusterVersion, x.restartingReplica.entryClusterVersion =
			raftcore.LatestSupportedVersion, raftcore.LatestSupportedVersion
		return raiseVersionCmd(raftcore.Version(x.nextByte()%6), uint64(x.nextByte())<<(x.nextByte()%64))
	default:
		topic := x.nextByte()
		if topic >= 128 {
			return setReplicationFactorCmd(uint64(topic%5), uint32(x.nextByte()%9))
		}
		return deleteTopicCmd(uint64(topic % 5))
	}
}

// applyEntry applies the commands to both replicas and checks that they agree.
func (x *fuzzRunner) applyEntry(commands [][]byte) {
	before := x.neverRestartedReplica.machine.State()
	outcomes := x.neverRestartedReplica.applyCommands(commands...)
	others := x.restartingReplica.applyCommands(commands...)
	if !slices.EqualFunc(outcomes, others, sameOutcome) {
		x.t.Fatalf("Apply() on the restarted replica = %v, want %v as without restarts", others, outcomes)
	}

	a := dumpState(x.neverRestartedReplica.machine.State())
	b := dumpState(x.restartingReplica.machine.State())
	if a != b || !slices.Equal(x.neverRestartedReplica.machine.nodeLoads, x.restartingReplica.machine.nodeLoads) {
		x.t.Fatalf("state and node loads of the restarted replica:\n%s%v\nwant, as without restarts:\n%s%v",
			b, x.restartingReplica.machine.nodeLoads, a, x.neverRestartedReplica.machine.nodeLoads)
	}

	accepted := false
	for _, o := range outcomes {
		accepted = accepted || o.Verdict == raftcore.Accepted
		checkOutcome(x.t, o)
	}

	if !accepted && x.neverRestartedReplica.machine.State() != before {
		x.t.Fatalf("Apply() = %v and changed the state, want no change without an accepted command", outcomes)
	}
	checkStateLookups(x.t, x.neverRestartedReplica.machine.State())
}

var commandRejectionErrors = []error{
	ErrInvalid, ErrTopicExists, ErrNotEnoughNodes, ErrClusterLimitReached, ErrDataDirChanged, ErrDataDirOutdated,
	ErrDataDirCopied, ErrUnknownNode, ErrNodeRemoved, ErrNodeDraining,
	ErrNodeInUse, ErrMetadataVotersUnknown, ErrUnknownRaftGroup, ErrUnknownTopic, ErrMoveInProgress,
	ErrReplicaRemovalPending, ErrBuildTooOld, ErrUnknownUser, ErrUsersOrACLsChanged, ErrUnknownDeletedTopic,
	ErrUnknownShareGroup, ErrShareGroupExists,
}

// checkOutcome checks that the error of a Refused outcome wraps exactly one of
// commandRejectionErrors, and that no other outcome carries an error.
func checkOutcome(t *testing.T, o raftcore.Outcome) {
	err, failed := o.Value.(error)
	wrapped := 0
	for _, reason := range commandRejectionErrors {
		if errors.Is(err, reason) {
			wrapped++
		}
	}

	switch {
	case o.Verdict == raftcore.Refused && wrapped == 1:
	case o.Verdict == raftcore.Invalid && o.Value == nil:
	case (o.Verdict == raftcore.Accepted || o.Verdict == raftcore.Duplicate) && !failed:
	default:
		t.Fatalf("Apply(command) = %v, %v, want Refused with one known error, Invalid with nil, "+
			"or Accepted or Duplicate without an error", o.Verdict, o.Value)
	}
}

// fuzzInputBytesMax limits the size of a fuzz input, so that no input runs long enough for the
// fuzzer to report a hang.
const fuzzInputBytesMax = 4 << 10

// FuzzApply checks that no command makes Apply panic, that replicas agree whether or not they
// restart, and that a refused command changes nothing.
func FuzzApply(f *testing.F) {
	f.Add([]byte{5, 0, 1, 1, 1, 5, 1, 2, 1, 1, 3, 7, 0, 1, 2, 2, 2, 10, 0, 3, 0, 7, 0, 1, 2, 2, 3},
		createTopicCmd(7, "raw", 2, 1))
	f.Add([]byte{5, 0, 1, 1, 1, 1, 3, 1, 0, 1, 3}, registerNodeCmd(&metav1.Node{
		NodeId:      9,
		StoreId:     "s",
		StartNumber: 1,
		ClientAddr:  "a:1",
		PeerAddr:    "b:1",
	}))

	f.Add([]byte{
		5, 0, 1, 1, 1, 5, 0, 2, 1, 1, 7, 0, 1, 2, 3, 10, 0, 0, 7, 3, 0, 10, 0, 0, 8, 131, 2, 10, 0, 2, 3, 0, 2, 1, 2,
		3, 10, 0, 2, 5, 1,
	}, createTopicCmd(7, "raw", 2, 1))
	f.Add([]byte{1, 3, 1, 1}, allocateProducerIDsCmd(ProducerIDsPerCommandMax))
	f.Add([]byte{5, 0, 1, 1, 1, 10, 0, 0, 7, 0, 0, 0, 1, 3, 0, 7, 0, 1, 1, 1, 3}, blockAutoCreateCmd("why", "a", "b"))
	f.Add([]byte{1}, []byte{0xff})
	f.Fuzz(func(t *testing.T, program, raw []byte) {
		x := &fuzzRunner{
			t:                     t,
			fuzzInput:             program[:min(len(program), fuzzInputBytesMax)],
			rawCommand:            raw,
			neverRestartedReplica: newFixture(t),
			restartingReplica:     newFixture(t),
		}
		x.run()
	})
}

// FuzzOpen checks that Open either succeeds or returns ErrCorrupt for any stored data. An opened
// machine must accept further commands and reopen in the same state.
func FuzzOpen(f *testing.F) {
	w := newFixtureWithNodes(f, "a", "b")
	w.applyCommands(createTopicCmd(1, "one", 2, 2), createTopicCmd(2, "two", 1, 1), allocateProducerIDsCmd(5))
	values := func(space byte, ids ...uint64) (all [][]byte) {
		for _, id := range ids {
			v, err := w.kv.View()
			if err != nil {
				f.Fatal(err)
			}

			key := w.machine.storeKey(space, nil)
			if id > 0 {
				key = w.machine.storeKeyForIDs(space, id)
			}

			value, err := v.Get(key)
			if err := errors.Join(err, v.Close()); err != nil {
				f.Fatal(err)
			}
			all = append(all, value)
		}
		return all
	}

	nodes := values(nodeKeySpace, 1, 2)
	topics := values(topicKeySpace, 1, 2)
	allocators := values(allocatorKeySpace, 0)[0]
	f.Add(allocators, uint64(1), nodes[0], uint64(2), nodes[1], uint64(1), topics[0], uint64(2), topics[1])
	f.Add(allocators, uint64(2), nodes[0], uint64(1), nodes[1], uint64(2), topics[0], uint64(1), topics[1])
	f.Add(allocators, uint64(1), nodes[0], uint64(2), nodes[0], uint64(1), topics[1], uint64(2), topics[1])
	f.Add([]byte{formatVersion}, uint64(1), nodes[0], uint64(2), nodes[1], uint64(1), []byte{}, uint64(2), []byte{})
	f.Fuzz(func(
		t *testing.T,
		allocators []byte,
		n1 uint64,
		node1 []byte,
		n2 uint64,
		node2 []byte,
		t1 uint64,
		topic1 []byte,
		t2 uint64,
		topic2 []byte,
	) {
		w := &fixture{t: t, kv: store.NewMem()}
		prefix := newMachine(testKeyPrefix)
		var b store.Batch
		for _, kv := range []struct{ key, value []byte }{
			{prefix.storeKey(allocatorKeySpace, nil), allocators},
			{prefix.storeKeyForIDs(nodeKeySpace, n1), node1},
			{prefix.storeKeyForIDs(nodeKeySpace, n2), node2},
			{prefix.storeKeyForIDs(topicKeySpace, t1), topic1},
			{prefix.storeKeyForIDs(topicKeySpace, t2), topic2},
		} {
			if len(kv.value) > 0 {
				b.Set(kv.key, kv.value)
			}
		}

		w.commitBatch(&b)
		decodetest.Bounded(t, len(allocators)+len(node1)+len(node2)+len(topic1)+len(topic2), decodetest.PerByte,
			func() { checkOpenAndReopen(t, w) })
	})
}

func checkOpenAndReopen(t *testing.T, w *fixture) {
	m, err := w.openStateMachine()
	if err != nil {
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("Open() = %v, want nil or ErrCorrupt", err)
		}
		return
	}

	w.machine = m
	checkStateInvariants(t, m)
	for _, o := range w.applyCommands(registerNodeCmd(&metav1.Node{NodeId: 3, StoreId: "s", StartNumber: 1}),
		createTopicCmd(77, "three", 3, 1), createTopicCmd(78, "four", 1, 3), allocateProducerIDsCmd(3)) {
		checkOutcome(t, o)
	}

	want := dumpState(w.machine.State()) + fmt.Sprint(w.machine.nodeLoads)
	w.reopenStateMachine()
	if got := dumpState(w.machine.State()) + fmt.Sprint(w.machine.nodeLoads); got != want {
		t.Errorf("state after a restart:\n%s\nwant:\n%s", got, want)
	}
	checkStateInvariants(t, w.machine)
}

// checkStateInvariants checks that a loaded state satisfies the invariants that Apply maintains.
func checkStateInvariants(t *testing.T, m *StateMachine) {
	s := m.State()
	for i, n := range s.Nodes() {
		if err := ValidateNodeFields(n); err != nil || i > 0 && n.GetNodeId() <= s.Nodes()[i-1].GetNodeId() {
			t.Errorf("Nodes() contains %v (validation error %v), want valid nodes in ascending ID order", n, err)
		}
	}

	names := map[string]bool{}
	requests := map[string]bool{}
	last := raftcore.MetadataGroup
	for topic := range s.Topics() {
		if err := ValidateTopic(topic.GetName(), uint32(len(topic.GetPartitions())), topic.GetReplicas()); err != nil {
			t.Errorf("ValidateTopic(loaded topic %v) = %v, want nil", topic, err)
		}
		if names[topic.GetName()] || requests[string(topic.GetRequestId())] {
			t.Errorf("loaded topic %v repeats a name or request ID, want both unique", topic)
		}

		names[topic.GetName()] = true
		requests[string(topic.GetRequestId())] = true
		for _, p := range topic.GetPartitions() {
			if g := raftcore.GroupID(p.GetGroupId()); g <= last || len(p.GetReplicas()) == 0 {
				t.Errorf("loaded partition %v has Raft group %d, want a group above %d and at least one replica",
					p, g, last)
			} else {
				last = g
			}

			if g, ok := s.Group(last); !ok || g.Topic != topic {
				t.Errorf("Group(%d) = %+v, %v, want a group of topic %q", last, g, ok, topic.GetName())
			}
		}
	}

	if a := s.Allocators(); a.Group <= last || a.Topic == 0 || a.Producer < initialIDAllocators.Producer {
		t.Errorf("Allocators() = %+v, want Group above %d, Topic above 0 and Producer at least %d",
			a, last, initialIDAllocators.Producer)
	}
}

var validTopicNameRegexp = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,249}$`)

// FuzzValidateTopic checks that a topic is valid exactly if Kafka accepts its name and its counts
// are within the limits, and that errors are short and name the invalid field.
func FuzzValidateTopic(f *testing.F) {
	for _, name := range []string{
		"", ".", "..", "...", "orders", "a/b", "a\x00b", "ü", "a b",
		"A-Za.z_0-9", "orders\n", strings.Repeat("x", 249), strings.Repeat("x", 250),
	} {
		f.Add(name, uint32(1), uint32(3))
	}

	f.Add("a", uint32(0), uint32(1))
	f.Add("a", uint32(PartitionsMax+1), uint32(math.MaxUint32))
	f.Fuzz(func(t *testing.T, name string, partitions, replicas uint32) {
		err := ValidateTopic(name, partitions, replicas)
		good := validTopicNameRegexp.MatchString(name) && name != "." && name != ".."
		want := good && partitions >= 1 && partitions <= PartitionsMax && replicas >= 1 && replicas <= ReplicasMax
		var e *InvalidError
		if (err == nil) != want || err != nil && (!errors.As(err, &e) || (e.Field == "name") == good) {
			t.Errorf("ValidateTopic(%q, %d, %d) = %v, want valid = %v, and any error to name the invalid field",
				name, partitions, replicas, err, want)
		}
		if err != nil && len(err.Error()) > 6*TopicNameBytesMax {
			t.Errorf("ValidateTopic(%d-byte name) returned a %d-byte error, want at most %d bytes",
				len(name), len(err.Error()), 6*TopicNameBytesMax)
		}
	})
}
