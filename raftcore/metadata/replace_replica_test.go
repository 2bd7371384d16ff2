package metadata

import (
	"errors"
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func replaceReplicaCmd(group, replica uint64) []byte {
	return encodeCommand(&metav1.Command{Command: &metav1.Command_ReplaceReplica{
		ReplaceReplica: &metav1.ReplaceReplica{GroupId: group, ReplicaId: replica, Damage: "000001.seg"}}})
}

func TestReplaceReplicaAssignsNewID(t *testing.T) {
	w := newFixtureWithPartition(t)
	w.entryClusterVersion = raftcore.Version4
	got := w.mustApplyCommand(replaceReplicaCmd(2, 3)).(*Target)
	if want := []Member{{1, 1}, {2, 2}, {4, 3}}; !slices.Equal(got.Voters, want) {
		t.Fatalf("ReplaceReplica(3) = %+v, want voters %v", got, want)
	}

	w.reopenStateMachine()
	g := w.partitionRaftGroup()
	if n, ok := g.Replaces(); !ok || n != 3 || g.Open.Damage != "000001.seg" {
		t.Errorf("Group(2) = %+v, want a replacement on node 3 for corrupt file 000001.seg", g)
	}

	s := w.machine.State()
	if s.Removals(3) != nil || !s.Vouches(2, 3, 3) || !s.Vouches(2, 4, 3) {
		t.Errorf("during the replacement: removals on node 3 = %v, Vouches(old, new) = %v, %v, want none, true, true",
			s.Removals(3), s.Vouches(2, 3, 3), s.Vouches(2, 4, 3))
	}
	if o := w.applyCommand(replaceReplicaCmd(2, 3)); o.Verdict != raftcore.Duplicate {
		t.Errorf("repeated ReplaceReplica = %v, want Duplicate", o.Verdict)
	}

	// The new replica also becomes corrupt, before it is a voter. Replacing it must allocate yet
	// another replica ID.
	if got := w.mustApplyCommand(replaceReplicaCmd(2, 4)).(*Target); got.ID != 2 || got.Voters[2] != (Member{5, 3}) {
		t.Fatalf("ReplaceReplica(replacement 4) = %+v, want target 2 with replica 5 on node 3", got)
	}

	w.mustApplyCommand(replicaMoveCompletedCmd(2, 2))
	w.reopenStateMachine()
	if got, want := w.machine.State().Removals(3), []Removal{{2, 3}, {2, 4}}; !slices.Equal(got, want) {
		t.Errorf("Removals(node 3) after two replacements = %v, want %v", got, want)
	}
	if g := w.partitionRaftGroup(); !slices.Equal(g.Current, []Member{{1, 1}, {2, 2}, {5, 3}}) {
		t.Errorf("replicas after two replacements = %v, want [{1 1} {2 2} {5 3}]", g.Current)
	}
	if err := mustBeRejected(t, w.applyCommand(replaceReplicaCmd(2, 5))); !errors.Is(err, ErrReplicaRemovalPending) {
		t.Errorf("ReplaceReplica before the old replicas are deleted = %v, want ErrReplicaRemovalPending", err)
	}
}

func TestMoveKeepsReplacementOfCorruptReplica(t *testing.T) {
	w := newFixtureWithPartition(t)
	w.entryClusterVersion = raftcore.Version4
	w.mustApplyCommand(replaceReplicaCmd(2, 3))
	got := w.mustApplyCommand(encodeCommand(&metav1.Command{Command: &metav1.Command_SetTarget{
		SetTarget: &metav1.SetTarget{GroupId: 2, Voters: []uint64{4, 2, 3}, Supersede: true}}})).(*Target)
	if want := []Member{{5, 4}, {2, 2}, {4, 3}}; !slices.Equal(got.Voters, want) {
		t.Errorf("move that supersedes a replacement = %+v, want voters %v", got, want)
	}
}

func TestReplaceReplicaRejectsInvalidRequests(t *testing.T) {
	w := newFixtureWithPartition(t)
	if err := mustBeRejected(t, w.applyCommand(replaceReplicaCmd(2, 3))); !errors.Is(err, ErrInvalid) {
		t.Errorf("ReplaceReplica before cluster version 4 = %v, want ErrInvalid", err)
	}

	w.entryClusterVersion = raftcore.Version4
	if err := mustBeRejected(t, w.applyCommand(replaceReplicaCmd(1, 3))); !errors.Is(err, ErrUnknownRaftGroup) {
		t.Errorf("ReplaceReplica in the metadata group = %v, want ErrUnknownRaftGroup", err)
	}

	w.mustApplyCommand(drainNodeCmd(3, true))
	if err := mustBeRejected(t, w.applyCommand(replaceReplicaCmd(2, 3))); !errors.Is(err, ErrNodeDraining) {
		t.Errorf("ReplaceReplica on a draining node = %v, want ErrNodeDraining", err)
	}
}
