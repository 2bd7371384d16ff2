package metadata

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Before cluster version 9, the state machine must accept the removal, as earlier builds do.
func TestRemoveNodeBlockedByCoordinator(t *testing.T) {
	w := newFixtureWithNodes(t, "", "", "")
	w.entryClusterVersion = raftcore.Version9
	w.mustApplyCommand(moveReplicasCmd(1, 1))
	w.mustApplyCommand(createCoordinatorTopicCmd(2))

	var use *NodeInUseError
	err := mustBeRejected(t, w.applyCommand(removeNodeCmd(3, false)))
	if !errors.As(err, &use) || use.CoordinatorCount != 2 {
		t.Fatalf("RemoveNode(3) = %v, want a NodeInUseError for 2 coordinator replicas", err)
	}

	w.entryClusterVersion = raftcore.Version8
	w.mustApplyCommand(removeNodeCmd(3, false))
}

func TestUseOfNodeCoversUnfinishedMove(t *testing.T) {
	w := newLatestVersionFixture(t)
	w.mustApplyCommand(moveReplicasCmd(1, 5))

	w.mustApplyCommand(moveReplicasCmd(2, 4))
	if got, want := w.machine.State().UseOfNode(4), (NodeUse{Partitions: 1}); got != want {
		t.Errorf("UseOfNode(destination) = %+v, want %+v", got, want)
	}

	w.mustApplyCommand(softDeleteCmd(1, 5))
	if got, want := w.machine.State().UseOfNode(4), (NodeUse{DeletedTopic: "t"}); got != want {
		t.Errorf("UseOfNode(destination) after the topic's deletion = %+v, want %+v", got, want)
	}
}
