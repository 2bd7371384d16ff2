package metadata

import (
	"errors"
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func raiseVersionCmd(v raftcore.Version, firstTopic uint64) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_RaiseVersion{
			RaiseVersion: &metav1.RaiseVersion{Version: uint32(v), FirstTopicId: firstTopic},
		},
	})
}

func registerNodeWithVersionCmd(node uint64, v raftcore.Version) []byte {
	return registerNodeCmd(&metav1.Node{NodeId: node, StoreId: "s", StartNumber: 1, SupportedVersion: uint32(v)})
}

func checkCommandRejected(t *testing.T, w *fixture, command []byte, want error) {
	t.Helper()
	if err := mustBeRejected(t, w.applyCommand(command)); !errors.Is(err, want) {
		t.Errorf("Apply(command) was rejected with %v, want %v", err, want)
	}
}

func TestClusterVersionNeverDecreases(t *testing.T) {
	w := newFixture(t)
	if v := w.machine.State().Version(); v != raftcore.Version2 {
		t.Fatalf("Version() of an empty state = %d, want 2", v)
	}

	w.mustApplyCommand(registerNodeWithVersionCmd(1, raftcore.Version3))
	// The Raft entry that raises the cluster version must itself have the new version. Otherwise
	// older builds would skip the command and diverge.
	checkCommandRejected(t, w, raiseVersionCmd(raftcore.Version3, 1000), ErrInvalid)
	w.entryClusterVersion = raftcore.Version3
	w.mustApplyCommand(raiseVersionCmd(raftcore.Version3, 1000))

	for range 2 {
		w.reopenStateMachine()
		if v := w.machine.State().Version(); v != raftcore.Version3 {
			t.Fatalf("Version() after an upgrade and a restart = %d, want 3", v)
		}

		for _, v := range []raftcore.Version{0, raftcore.Version2, raftcore.Version3} {
			if o := w.applyCommand(raiseVersionCmd(v, 1<<40)); o.Verdict != raftcore.Duplicate {
				t.Errorf("raising cluster version 3 to %d = %v, want Duplicate", v, o)
			}
		}
	}
}

func TestRaiseVersionSetsFirstTopicID(t *testing.T) {
	w := newFixture(t)
	w.mustApplyCommand(registerNodeWithVersionCmd(1, raftcore.Version3))
	before := w.mustApplyCommand(createTopicCmd(1, "before", 1, 1)).(*metav1.Topic)
	w.entryClusterVersion = raftcore.Version3
	checkCommandRejected(t, w, raiseVersionCmd(raftcore.Version3, InitialTopicIDMax+1), ErrInvalid)
	w.mustApplyCommand(raiseVersionCmd(raftcore.Version3, InitialTopicIDMax))
	w.reopenStateMachine()

	after := w.mustApplyCommand(createTopicCmd(2, "after", 1, 1)).(*metav1.Topic)
	w.reopenStateMachine()
	if before.GetTopicId() != 1 || after.GetTopicId() != InitialTopicIDMax {
		t.Errorf("topic IDs before and after the upgrade = %d and %d, want 1 and InitialTopicIDMax",
			before.GetTopicId(), after.GetTopicId())
	}

	got, _, _ := w.machine.State().Partition(raftcore.GroupID(after.GetPartitions()[0].GetGroupId()))
	if got.GetName() != "after" {
		t.Errorf("Partition(Raft group of the new topic) = %v, want topic \"after\"", got)
	}
}

func TestOldBuildRejectedAfterRaiseVersion(t *testing.T) {
	w := newFixture(t)
	for node, v := range []raftcore.Version{raftcore.Version3, raftcore.Version2, raftcore.Version3} {
		w.mustApplyCommand(registerNodeWithVersionCmd(uint64(node+1), v))
	}

	if v, behind := w.machine.State().SupportedByAll(); v != raftcore.Version2 ||
		!slices.Equal(behind, []raftcore.NodeID{2}) {
		t.Fatalf("SupportedByAll() = version %d, outdated nodes %v, want 2 and [2]", v, behind)
	}

	w.mustApplyCommand(registerNodeWithVersionCmd(2, raftcore.Version3))
	if v, behind := w.machine.State().SupportedByAll(); v != raftcore.Version3 || behind != nil {
		t.Fatalf("SupportedByAll() after upgrading node 2 = version %d, outdated nodes %v, want 3 and none", v, behind)
	}

	w.mustApplyCommand(moveReplicasCmd(1, 1, 2, 3))
	w.entryClusterVersion = raftcore.Version3
	w.mustApplyCommand(raiseVersionCmd(raftcore.Version3, 0))
	checkCommandRejected(t, w, registerNodeWithVersionCmd(2, raftcore.Version2), ErrBuildTooOld)
	checkCommandRejected(t, w, joinNodeCmd("new"), ErrBuildTooOld)
}

func TestOpenRejectsNewerClusterVersion(t *testing.T) {
	w := newFixture(t)
	w.entryClusterVersion = raftcore.LatestSupportedVersion + 1
	w.mustApplyCommand(raiseVersionCmd(w.entryClusterVersion, 0))
	var newer *raftcore.NewerVersionError
	if _, err := w.openStateMachine(); !errors.As(err, &newer) || newer.RequiredVersion != w.entryClusterVersion {
		t.Errorf("Open() = %v, want a NewerVersionError for version %d", err, w.entryClusterVersion)
	}
}

func TestVersionInUseAnticipatesRaise(t *testing.T) {
	const oldest, latest = raftcore.OldestRunningVersion, raftcore.LatestSupportedVersion
	w := newFixture(t)
	want := func(when string, want raftcore.Version) {
		t.Helper()
		if got := w.machine.State().VersionInUse(latest); got != want {
			t.Errorf("VersionInUse() %s = %d, want %d", when, got, want)
		}
	}

	want("of a new cluster", latest)
	w.mustApplyCommand(registerNodeWithVersionCmd(1, oldest))
	want("beside the previous release", raftcore.Version2)

	w.entryClusterVersion = oldest
	w.mustApplyCommand(raiseVersionCmd(oldest, 0))
	want("after a raise", oldest)
}
