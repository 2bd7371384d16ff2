package metadata

import (
	"errors"
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func TestCoordinatorTopicIsUniqueAndInternal(t *testing.T) {
	w := newFixtureWithNodes(t, "", "")
	// Coordinators require cluster version 4.
	checkCommandRejected(t, w, createCoordinatorTopicCmd(4), ErrInvalid)
	w.entryClusterVersion = raftcore.Version4
	checkCommandRejected(t, w, createCoordinatorTopicCmd(0), ErrInvalid)
	if _, ok := w.machine.State().CoordinatorOf("billing"); ok {
		t.Error("CoordinatorOf() = true before the coordinator topic exists, want false")
	}

	w.mustApplyCommand(createTopicCmd(1, CoordinatorTopicName, 1, 2))
	made := w.mustApplyCommand(createCoordinatorTopicCmd(4)).(*metav1.Topic)
	if len(made.GetPartitions()) != 4 || len(made.GetPartitions()[3].GetReplicas()) != 2 {
		t.Errorf("created coordinator topic = %v, want 4 partitions with 2 replicas", made)
	}
	if o := w.applyCommand(createCoordinatorTopicCmd(9)); o.Verdict != raftcore.Duplicate || o.Value != made {
		t.Errorf("creating the coordinator topic again = %v, want Duplicate with the existing topic", o)
	}

	w.mustApplyCommand(createTopicCmd(2, "later", 3, 1))
	w.reopenStateMachine()
	s := w.machine.State()
	if topic, ok := s.TopicByName(CoordinatorTopicName); !ok || topic.GetTopicId() != 1 || s.TopicCount() != 2 {
		t.Errorf("TopicByName(%q) = %v among %d topics, want user topic 1 among 2",
			CoordinatorTopicName, topic, s.TopicCount())
	}

	p, ok := s.CoordinatorOf("billing")
	g, known := s.Group(raftcore.GroupID(s.Coordinators().GetPartitions()[p].GetGroupId()))
	if !ok || !known || g.Topic != s.Coordinators() || g.Partition != p {
		t.Errorf("CoordinatorOf(billing) = %d, %v with Raft group %+v, want that partition of the coordinator topic",
			p, ok, g)
	}
	checkStateLookups(t, s)
}

func TestCoordinatorReplicasFollowNodeCount(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	w.entryClusterVersion = raftcore.Version4
	w.mustApplyCommand(createCoordinatorTopicCmd(1))
	copies := func(want int) {
		t.Helper()
		if g, _ := w.machine.State().Group(2); g.Copies() != want {
			t.Errorf("coordinator replication factor = %d, want %d", g.Copies(), want)
		}
	}

	copies(1)
	for n := uint64(2); n <= 4; n++ {
		w.mustApplyCommand(registerNodeCmd(&metav1.Node{NodeId: n, StoreId: "s", StartNumber: 1}))
	}

	copies(3)
	w.mustApplyCommand(drainNodeCmd(1, true))
	copies(3)
	w.mustApplyCommand(drainNodeCmd(2, true))
	copies(2)
}

func TestAddPartitionsAllocatesRaftGroups(t *testing.T) {
	w := newFixtureWithNodes(t, "", "", "")
	w.mustApplyCommand(createTopicCmd(1, "a", 2, 3))

	// Adding partitions requires cluster version 4.
	checkCommandRejected(t, w, addPartitionsCmd(1, 4), ErrInvalid)
	w.entryClusterVersion = raftcore.Version4
	w.mustApplyCommand(createTopicCmd(2, "b", 2, 1))

	wide := w.mustApplyCommand(addPartitionsCmd(1, 5)).(*metav1.Topic)
	if o := w.applyCommand(addPartitionsCmd(1, 5)); o.Verdict != raftcore.Duplicate {
		t.Errorf("repeated AddPartitions = %v, want Duplicate", o)
	}

	checkCommandRejected(t, w, addPartitionsCmd(1, 4), ErrInvalid)
	checkCommandRejected(t, w, addPartitionsCmd(1, PartitionsMax+1), ErrInvalid)
	checkCommandRejected(t, w, addPartitionsCmd(9, 5), ErrUnknownTopic)
	w.mustApplyCommand(createTopicCmd(3, "c", 1, 1))
	w.reopenStateMachine()

	s := w.machine.State()
	for i, want := range []raftcore.GroupID{2, 3, 6, 7, 8} {
		if g := wide.GetPartitions()[i]; raftcore.GroupID(g.GetGroupId()) != want || len(g.GetReplicas()) != 3 {
			t.Errorf("partition %d after AddPartitions = %v, want Raft group %d with 3 replicas", i, g, want)
		}
		if topic, p, ok := s.Partition(want); !ok || topic.GetName() != "a" || p != uint32(i) {
			t.Errorf("Partition(group %d) = topic %q, partition %d, want topic \"a\", partition %d",
				want, topic.GetName(), p, i)
		}
	}

	checkStateLookups(t, s)
	w.mustApplyCommand(deleteTopicCmd(1))
	if _, _, ok := w.machine.State().Partition(7); ok {
		t.Error("Partition(group 7) = true after its topic was deleted, want false")
	}
	checkStateLookups(t, w.machine.State())
}

func TestOpenRejectsRaftGroupInTwoTopics(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	w.entryClusterVersion = raftcore.Version4
	first := w.mustApplyCommand(createTopicCmd(1, "a", 2, 1)).(*metav1.Topic)
	second := w.mustApplyCommand(createTopicCmd(2, "b", 2, 1)).(*metav1.Topic)
	second.Partitions[0].GroupId = first.GetPartitions()[1].GetGroupId()
	var b store.Batch
	putProtoMessage(&b, w.machine.storeKeyForIDs(topicKeySpace, second.GetTopicId()), second)
	w.commitBatch(&b)
	if _, err := w.openStateMachine(); !errors.Is(err, ErrCorrupt) {
		t.Errorf("Open() with one Raft group in two topics = %v, want ErrCorrupt", err)
	}
}

// checkCoordinatorReplicas checks the result both before and after the state is loaded again.
func (w *fixture) checkCoordinatorReplicas(when string, want int) {
	w.t.Helper()
	for range 2 {
		if got := w.machine.State().CoordinatorReplicationFactor(); got != want {
			w.t.Fatalf("CoordinatorReplicationFactor() %s = %d, want %d", when, got, want)
		}
		w.reopenStateMachine()
	}
}

func TestCoordinatorReplicasFollowTopics(t *testing.T) {
	w := newFixtureWithNodes(t, "", "", "", "", "")
	w.entryClusterVersion = raftcore.Version10
	w.mustApplyCommand(raiseVersionCmd(raftcore.Version9, 1))
	w.mustApplyCommand(createTopicCmd(1, "a", 1, 5))
	w.checkCoordinatorReplicas("at cluster version 9", 3)

	for _, step := range []struct {
		name    string
		command []byte
		want    int
	}{
		{"the upgrade", raiseVersionCmd(raftcore.Version10, 1), 5},
		{"a drain", drainNodeCmd(5, true), 3},
		{"the canceled drain", drainNodeCmd(5, false), 5},
		{"a deletion that can be undone", softDeleteCmd(1, 1000), 5},
		{"the undelete", undeleteCmd(1, ""), 5},
		{"a second deletion", softDeleteCmd(1, 1000), 5},
		{"the purge", purgeDeletedTopicCmd(1, 1000), 3},
		{"a topic with 3 replicas", createTopicCmd(2, "b", 1, 3), 3},
		{"raising its replication factor to 4", setReplicationFactorCmd(2, 4), 5},
		{"lowering it", setReplicationFactorCmd(2, 3), 3},
		{"a move to five nodes", operatorMoveCmd(3, 1, 2, 3, 4, 5), 5},
		{"a permanent deletion", deleteTopicCmd(2), 3},
		{"a topic with 5 replicas", createTopicCmd(3, "c", 1, 5), 5},
	} {
		w.mustApplyCommand(step.command)
		w.checkCoordinatorReplicas("after "+step.name, step.want)
	}
}

// Five replicas in the racks a, a, a, b and c would lose their majority with rack a.
func TestCoordinatorReplicasRespectRacks(t *testing.T) {
	for racks, want := range map[string]int{"aaabc": 3, "aabbc": 5, "aaabbc": 5, "aaabb": 5, "abcdefg": 5} {
		w := newFixtureWithNodes(t, strings.Split(racks, "")...)
		w.entryClusterVersion = raftcore.Version10
		w.mustApplyCommand(raiseVersionCmd(raftcore.Version10, 1))
		w.mustApplyCommand(createTopicCmd(1, "a", 1, uint32(len(racks))))
		w.checkCoordinatorReplicas("in the racks "+racks, want)
	}
}
