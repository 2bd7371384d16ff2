package metadata

import (
	"errors"
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func assignmentsOf(nodes [][]uint64) (all []*metav1.ReplicaAssignment) {
	for _, n := range nodes {
		all = append(all, &metav1.ReplicaAssignment{Nodes: n})
	}
	return all
}

// createAssignedCmd creates a topic with two partitions of two replicas.
func createAssignedCmd(nodes ...[]uint64) []byte {
	return encodeCommand(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: "t", Partitions: 2, Replicas: 2,
		RequestId: make([]byte, RequestIDBytes), Assignments: assignmentsOf(nodes),
	}}})
}

func addAssignedCmd(partitions uint32, nodes ...[]uint64) []byte {
	return encodeCommand(&metav1.Command{Command: &metav1.Command_AddPartitions{AddPartitions: &metav1.AddPartitions{
		TopicId: 1, Partitions: partitions, Assignments: assignmentsOf(nodes),
	}}})
}

// A restart must rebuild the same state after each command. Different node loads would make the
// metadata replicas place the next topic differently.
func TestAssignmentSurvivesRestart(t *testing.T) {
	w := newFixtureWithNodes(t, "", "", "")
	w.entryClusterVersion = raftcore.Version9

	for i, command := range [][]byte{
		createAssignedCmd([]uint64{3, 1}, []uint64{3, 2}),
		addAssignedCmd(3, []uint64{2, 1}),
		operatorMoveCmd(2, 3, 1, 2),
		addAssignedCmd(4, []uint64{2, 3, 1}), // has the new size of partition 0
		unpinCmd(1, new(uint32(1))),
		softDeleteCmd(1, 1000),
		undeleteCmd(1, "t"),
	} {
		w.mustApplyCommand(command)
		state := dumpState(w.machine.state)
		loads := w.machine.nodeLoads

		w.reopenStateMachine()
		if got := dumpState(w.machine.state); got != state || !slices.Equal(w.machine.nodeLoads, loads) {
			t.Fatalf("state reloaded after command %d = %s%v, want %s%v", i, got, w.machine.nodeLoads, state, loads)
		}
	}

	for i, want := range [][]raftcore.NodeID{{3, 1, 2}, {3, 2}, {2, 1}, {2, 3, 1}} {
		g, _ := w.machine.state.Group(raftcore.GroupID(2 + i))
		if !slices.Equal(g.DesiredNodes(), want) || g.Pinned != (i != 1) {
			t.Errorf("partition %d = nodes %v, pinned %v, want %v, %v", i, g.DesiredNodes(), g.Pinned, want, i != 1)
		}
	}
}

func TestAssignmentIsRejectedAsAWhole(t *testing.T) {
	w := newFixtureWithNodes(t, "", "", "", "")
	w.mustApplyCommand(drainNodeCmd(4, true))

	wantRejected := func(command []byte) {
		t.Helper()
		before := dumpState(w.machine.state)

		err := mustBeRejected(t, w.applyCommand(command))
		invalid, ok := errors.AsType[*InvalidError](err)
		if !ok || invalid.Field != AssignmentsField || dumpState(w.machine.state) != before {
			t.Errorf("Apply = %v, want an invalid assignment and an unchanged state", err)
		}
	}

	valid := []uint64{1, 2}
	invalid := [][]uint64{{}, {1}, {1, 2, 3}, {1, 1}, {1, 0}, {1, 9}, {1, 4}}

	w.entryClusterVersion = raftcore.Version8
	wantRejected(createAssignedCmd(valid, valid))

	w.entryClusterVersion = raftcore.Version9
	wantRejected(createAssignedCmd(valid))
	for _, nodes := range invalid {
		wantRejected(createAssignedCmd(valid, nodes))
	}

	w.mustApplyCommand(createAssignedCmd(valid, valid))
	wantRejected(addAssignedCmd(3, valid, valid))
	for _, nodes := range invalid {
		wantRejected(addAssignedCmd(4, valid, nodes))
	}
}
