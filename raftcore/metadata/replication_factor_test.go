package metadata

import (
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func (w *fixture) checkReplicaCount(why string, group raftcore.GroupID, want int) {
	w.t.Helper()
	for range 2 {
		g, ok := w.machine.State().Group(group)
		if !ok || g.Copies() != want {
			w.t.Fatalf("%s: replication factor of Raft group %d = %d, want %d", why, group, g.Copies(), want)
		}
		w.reopenStateMachine() // check again after loading from the store
	}
}

func TestReplicaCountFollowsLatestRequest(t *testing.T) {
	w := newFixtureWithNodes(t, "", "", "", "")
	w.mustApplyCommand(createTopicCmd(1, "t", 2, 3))
	w.mustApplyCommand(operatorMoveCmd(2, 1))
	w.mustApplyCommand(replicaMoveCompletedCmd(2, 1))
	w.entryClusterVersion = raftcore.Version3
	w.checkReplicaCount("after a manual move to one node", 2, 1)
	w.mustApplyCommand(setReplicationFactorCmd(1, 3))
	w.checkReplicaCount("the topic's number is asked for again", 2, 3)
	w.checkReplicaCount("and is that of this one already", 3, 3)

	// These nodes can get new replicas of the partition only after they have deleted their old
	// ones.
	for _, node := range []uint64{2, 3} {
		for _, old := range w.machine.State().Removals(raftcore.NodeID(node)) {
			w.mustApplyCommand(replicaDeletedCmd(node, 2, uint64(old.Replica)))
		}
	}

	w.mustApplyCommand(moveReplicasCmd(2, 2))
	w.mustApplyCommand(replicaMoveCompletedCmd(2, 2))
	w.checkReplicaCount("its only node was replaced meanwhile", 2, 3)
	w.mustApplyCommand(moveReplicasCmd(2, 2, 3, 4))
	w.mustApplyCommand(replicaMoveCompletedCmd(2, 3))
	w.checkReplicaCount("it has got them", 2, 3)
	w.mustApplyCommand(operatorMoveCmd(2, 2, 3))
	w.mustApplyCommand(replicaMoveCompletedCmd(2, 4))
	w.checkReplicaCount("after a later manual move", 2, 2)

	topic := w.mustApplyCommand(setReplicationFactorCmd(1, 4)).(*metav1.Topic)
	if topic.GetReplicas() != 4 {
		t.Errorf("replication factor = %d, want 4", topic.GetReplicas())
	}

	w.checkReplicaCount("another number", 2, 4)
	w.checkReplicaCount("for all", 3, 4)
}

func TestAlterReplicationFactorRequiresVersion3(t *testing.T) {
	w := newFixtureWithNodes(t, "", "", "")
	w.mustApplyCommand(createTopicCmd(1, "t", 1, 3))
	both := encodeCommand(&metav1.Command{
		Command: &metav1.Command_AlterTopic{
			AlterTopic: &metav1.AlterTopic{TopicId: 1, Replicas: proto.Uint32(1), RetentionMs: proto.Int64(7)},
		},
	})

	checkCommandRejected(t, w, both, ErrInvalid)
	if topic, _ := w.machine.State().Topic(1); topic.GetConfig().GetRetentionMs() != 0 {
		t.Errorf("retention after a rejected AlterTopic = %d ms, want 0 (unchanged)",
			topic.GetConfig().GetRetentionMs())
	}

	w.entryClusterVersion = raftcore.Version3
	topic := w.mustApplyCommand(both).(*metav1.Topic)
	if topic.GetReplicas() != 1 || topic.GetConfig().GetRetentionMs() != 7 {
		t.Errorf("AlterTopic at cluster version 3 = %v, want 1 replica and retention 7 ms", topic)
	}
}

func TestAlterReplicationFactorChecksNodeCount(t *testing.T) {
	w := newFixtureWithNodes(t, "", "", "")
	w.entryClusterVersion = raftcore.Version3
	w.mustApplyCommand(createTopicCmd(1, "t", 1, 3))
	checkCommandRejected(t, w, setReplicationFactorCmd(1, 4), ErrNotEnoughNodes)
	checkCommandRejected(t, w, setReplicationFactorCmd(1, 0), ErrInvalid)
	checkCommandRejected(t, w, setReplicationFactorCmd(1, ReplicasMax+1), ErrInvalid)
	checkCommandRejected(t, w, setReplicationFactorCmd(2, 1), ErrUnknownTopic)
	w.mustApplyCommand(drainNodeCmd(2, true))
	w.mustApplyCommand(drainNodeCmd(3, true))
	checkCommandRejected(t, w, setReplicationFactorCmd(1, 3), ErrNotEnoughNodes)
	w.mustApplyCommand(setReplicationFactorCmd(1, 2))
}
