package metadata

import (
	"errors"
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func setRebalancingCmd(enabled bool) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_SetRebalancing{SetRebalancing: &metav1.SetRebalancing{Enabled: enabled}},
	})
}

func unpinCmd(topic uint64, partition *uint32) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_UnpinPartitions{
			UnpinPartitions: &metav1.UnpinPartitions{TopicId: topic, Partition: partition},
		},
	})
}

func automaticMoveCmd(group uint64, voters ...uint64) []byte {
	return encodeCommand(&metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: &metav1.SetTarget{
		GroupId: group, Voters: voters, Reason: metav1.MoveReason_MOVE_REASON_REPLICA_COUNT}}})
}

// newFixtureWithRebalancing returns a fixture with five nodes and automatic rebalancing on. Its one
// partition is Raft group 2, on nodes 1 to 3.
func newFixtureWithRebalancing(t *testing.T) *fixture {
	w := newFixtureWithPartition(t)
	w.entryClusterVersion = raftcore.Version8
	w.mustApplyCommand(setRebalancingCmd(true))
	return w
}

// checkPartitionPinned checks whether Raft group 2 is pinned, before and after a restart.
func (w *fixture) checkPartitionPinned(want bool) {
	w.t.Helper()
	for range 2 {
		if got := w.partitionRaftGroup().Pinned; got != want {
			w.t.Fatalf("Group(2).Pinned = %v, want %v", got, want)
		}
		w.reopenStateMachine()
	}
}

func TestRebalancingIsOnOnlyInNewClusters(t *testing.T) {
	for _, c := range []struct {
		name   string
		before []byte
		want   bool
	}{
		{"new", allocateProducerIDsCmd(1), true},
		{"upgraded from version 7", raiseVersionCmd(raftcore.Version7, 1), false},
		{"upgraded from version 2", createTopicCmd(1, "t", 1, 1), false},
	} {
		w := newFixtureWithNodes(t, "")
		w.entryClusterVersion = raftcore.Version8
		w.mustApplyCommand(c.before)
		w.mustApplyCommand(raiseVersionCmd(raftcore.Version8, 1))
		w.reopenStateMachine()
		if got := w.machine.State().RebalancingEnabled(); got != c.want {
			t.Errorf("%s: RebalancingEnabled() = %v, want %v", c.name, got, c.want)
		}

		w.applyCommand(setRebalancingCmd(false))
		if got := w.machine.State().RebalancingWasConfigured(); got != c.want {
			t.Errorf("%s: after a pause, RebalancingWasConfigured is %v, want %v", c.name, got, c.want)
		}
	}
}

func TestClusterSettingsAreIndependent(t *testing.T) {
	w := newFixtureWithRebalancing(t)
	w.mustApplyCommand(setUndeletePeriodCmd(5))
	if !w.machine.State().RebalancingEnabled() {
		t.Error("RebalancingEnabled() = false after changing the undelete period, want true")
	}

	w.mustApplyCommand(setRebalancingCmd(false))
	if got := w.machine.State().KeepDeletedMillis(); got != 5 {
		t.Errorf("undelete period after disabling rebalancing = %d ms, want 5", got)
	}

	err := mustBeRejected(t, w.applyCommand(automaticMoveCmd(2, 1, 2, 4)))
	if !errors.Is(err, ErrAutomaticMoveDisabled) {
		t.Errorf("automatic move while rebalancing is off = %v, want ErrAutomaticMoveDisabled", err)
	}
}

func TestOperatorMoveOverridesAutomaticMove(t *testing.T) {
	for _, nodes := range [][]uint64{{1, 2, 5}, {1, 2, 4}} {
		w := newFixtureWithRebalancing(t)
		w.mustApplyCommand(automaticMoveCmd(2, 1, 2, 4))
		w.checkPartitionPinned(false)
		w.mustApplyCommand(operatorMoveCmd(2, nodes...))
		w.checkPartitionPinned(true)

		open := w.partitionRaftGroup().Open
		if open.Automatic() || !slices.Contains(open.Nodes(), raftcore.NodeID(nodes[2])) {
			t.Errorf("target after an operator move to %v = %+v, want a non-automatic move to those nodes", nodes, open)
		}
		if err := mustBeRejected(t, w.applyCommand(operatorMoveCmd(2, 3, 4, 5))); !errors.Is(err, ErrMoveInProgress) {
			t.Errorf("second operator move = %v, want ErrMoveInProgress", err)
		}
	}
}

func TestLateCancelDoesNotUndoOperatorMove(t *testing.T) {
	w := newFixtureWithRebalancing(t)
	w.mustApplyCommand(automaticMoveCmd(2, 1, 2, 4))
	cancel := encodeCommand(&metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: &metav1.SetTarget{
		GroupId: 2, Voters: []uint64{1, 2, 3}, Supersede: true, ExpectedTargetId: w.partitionRaftGroup().Open.ID}}})
	w.mustApplyCommand(operatorMoveCmd(2, 1, 2, 5))
	mustBeRejected(t, w.applyCommand(cancel))
	w.checkPartitionPinned(true)
}

func TestPartitionPinningAndUnpinning(t *testing.T) {
	w := newFixtureWithRebalancing(t)
	settle := func() { w.mustApplyCommand(replicaMoveCompletedCmd(2, w.partitionRaftGroup().Open.ID)) }
	w.mustApplyCommand(operatorMoveCmd(2, 1, 2, 4))
	settle()
	w.mustApplyCommand(replaceReplicaCmd(2, 1))
	settle()
	w.mustApplyCommand(softDeleteCmd(1, 1))
	w.mustApplyCommand(undeleteCmd(1, ""))
	w.checkPartitionPinned(true)

	err := mustBeRejected(t, w.applyCommand(automaticMoveCmd(2, 1, 2, 5)))
	if !errors.Is(err, ErrAutomaticMoveDisabled) {
		t.Errorf("automatic move of a pinned partition = %v, want ErrAutomaticMoveDisabled", err)
	}

	mustBeRejected(t, w.applyCommand(unpinCmd(1, new(uint32(1)))))
	mustBeRejected(t, w.applyCommand(unpinCmd(9, nil)))
	if count := w.mustApplyCommand(unpinCmd(1, nil)); count != 1 {
		t.Errorf("unpinned %v partitions, want 1", count)
	}

	w.checkPartitionPinned(false)

	w.mustApplyCommand(operatorMoveCmd(2, 1, 2, 5))
	settle()

	// A move by the controller, not by an operator, unpins the partition.
	w.mustApplyCommand(moveReplicasCmd(2, 1, 2))
	w.checkPartitionPinned(false)
}

func TestPartitionPinningRequiresVersion8(t *testing.T) {
	w := newFixtureWithPartition(t)
	w.entryClusterVersion = raftcore.Version7
	w.mustApplyCommand(operatorMoveCmd(2, 1, 2, 4))
	w.checkPartitionPinned(false)

	for _, o := range w.applyCommands(setRebalancingCmd(true), unpinCmd(1, nil)) {
		if o.Verdict != raftcore.Invalid {
			t.Errorf("enabling rebalancing or unpinning at cluster version 7 = %v, want Invalid", o.Verdict)
		}
	}
}
