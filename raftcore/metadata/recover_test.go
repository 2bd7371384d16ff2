package metadata

import (
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// disasterRecoveryCmd returns a disaster recovery command. The only replica that survives is node
// 1's replica of Raft group 2.
func disasterRecoveryCmd(lostNodes ...uint64) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_Recover{
			Recover: &metav1.Recover{Recovery: 9, Lost: lostNodes, Voter: 1, Groups: []*metav1.Recovered{
				{
					GroupId: 2,
					Replica: &metav1.Replica{ReplicaId: 1, NodeId: 1},
					Cut:     &metav1.Cut{Recovery: 9, Sure: 5, End: 7, Proven: 12},
				}}},
		},
	})
}

func TestDisasterRecoveryKeepsOneReplica(t *testing.T) {
	w := newFixtureWithPartition(t)
	w.mustApplyCommand(moveReplicasCmd(1, 1, 2, 3))
	w.mustApplyCommand(moveReplicasCmd(2, 1, 2, 4)) // this move is in progress when the disks are lost
	w.entryClusterVersion = raftcore.Version6
	w.mustApplyCommand(disasterRecoveryCmd(2, 3))

	for range 2 {
		s := w.machine.State()
		g := w.partitionRaftGroup()
		if g.Moving || !slices.Equal(g.Placed(), []Member{{1, 1}}) || g.Copies() != 3 {
			t.Errorf("Group(2) after recovery = %+v with replication factor %d, want only replica 1 on node 1, "+
				"no move and factor 3", g, g.Copies())
		}
		if got := s.Removals(4); !slices.Equal(got, []Removal{{2, 4}}) {
			t.Errorf("Removals(surviving node 4) after recovery = %v, want [{2 4}]", got)
		}

		for _, n := range []raftcore.NodeID{2, 3} {
			if _, removed := s.Removed(n); !removed {
				t.Errorf("Removed(lost node %d) = false after recovery, want true", n)
			}
		}

		if v, _ := s.Target(raftcore.MetadataGroup); !slices.Equal(v.Nodes(), []raftcore.NodeID{1}) {
			t.Errorf("metadata voters after recovery = %v, want [1]", v.Nodes())
		}
		if cuts := s.Cuts(2); len(cuts) != 1 || cuts[0].GetSure() != 5 || cuts[0].GetProven() != 12 {
			t.Errorf("Cuts(2) after recovery = %v, want one data loss record with Sure 5 and Proven 12", cuts)
		}
		if got, want := s.PartitionRecoveries(), s.Cuts(2)[0].GetRecovery(); !slices.Equal(got, []uint64{want}) {
			t.Errorf("PartitionRecoveries() = %v, want [%d]", got, want)
		}
		w.reopenStateMachine()
	}

	w.mustApplyCommand(moveReplicasCmd(2, 1, 5))
	w.mustApplyCommand(replicaMoveCompletedCmd(2, w.partitionRaftGroup().Open.ID))
	if len(w.machine.State().Cuts(2)) != 1 {
		t.Errorf("Cuts(2) after a move = %v, want the one data loss record kept", w.machine.State().Cuts(2))
	}
}

func TestDisasterRecoveryIsAtomic(t *testing.T) {
	w := newFixtureWithPartition(t)
	w.mustApplyCommand(moveReplicasCmd(1, 1, 2, 3))
	mustBeRejected(t, w.applyCommand(disasterRecoveryCmd(2, 3))) // recovery requires cluster version 6
	w.entryClusterVersion = raftcore.Version6

	before := w.machine.State()
	mustBeRejected(t, w.applyCommand(disasterRecoveryCmd(1, 2)))
	unknown := &metav1.Recover{
		Recovery: 9,
		Lost:     []uint64{2},
		Voter:    1,
		Groups:   []*metav1.Recovered{{GroupId: 99, Replica: &metav1.Replica{ReplicaId: 1, NodeId: 1}}},
	}

	mustBeRejected(t, w.applyCommand(encodeCommand(&metav1.Command{
		Command: &metav1.Command_Recover{Recover: unknown},
	})))
	if w.machine.State() != before {
		t.Error("a rejected recovery changed the state, want it unchanged")
	}
}

func TestDisasterRecoveryOfDeletedTopic(t *testing.T) {
	w := newFixtureWithPartition(t)
	w.entryClusterVersion = raftcore.LatestSupportedVersion
	topic := w.partitionRaftGroup().Topic.GetTopicId()
	w.mustApplyCommand(softDeleteCmd(topic, 1))

	g := &metav1.Recovered{GroupId: 2, Replica: &metav1.Replica{ReplicaId: 1, NodeId: 1}, Cut: &metav1.Cut{End: 7}}
	w.mustApplyCommand(encodeCommand(&metav1.Command{
		Command: &metav1.Command_Recover{Recover: &metav1.Recover{Voter: 1, DeletedGroups: []*metav1.Recovered{g}}},
	}))
	w.reopenStateMachine()
	w.mustApplyCommand(undeleteCmd(topic, ""))
	w.reopenStateMachine()

	s, got := w.machine.State(), w.partitionRaftGroup()
	if !slices.Equal(got.Placed(), []Member{{1, 1}}) || got.Copies() != 3 || len(s.Cuts(2)) != 1 {
		t.Errorf("undeleted partition = %+v with truncations %v, want one replica of 3, truncated once", got, s.Cuts(2))
	}
}
