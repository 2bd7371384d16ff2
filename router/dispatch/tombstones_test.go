package dispatch

import (
	"fmt"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func (r *undeleteFixture) purgeCommand() *metav1.Command {
	purge := &metav1.DropDeleted{TopicId: r.topicID}
	return &metav1.Command{Command: &metav1.Command_DropDeleted{DropDeleted: purge}}
}

// wantTombstone lets the Router check its tombstones, and compares the stored record of the replica.
func (r *undeleteFixture) wantTombstone(when string, want bool) {
	r.t.Helper()
	r.tick(2)

	id, hasData := r.readStoredReplica(r.group)
	_, isHosted := r.core.Table().Replica(r.group)
	if id.IsTombstone != want || !want && id != (store.StoredReplica{}) || hasData || isHosted {
		r.t.Fatalf("%s: stored %+v, has data %v, hosted %v, want no replica and a tombstone: %v",
			when, id, hasData, isHosted, want)
	}
}

func TestTombstoneStaysUntilTopicIsPurged(t *testing.T) {
	r := newUndeleteFixture(t)
	r.completeMove(r.group, r.startMove(r.group, 2))
	r.confirmDeletion(metadata.Removal{Group: r.group, Replica: 1})
	r.wantTombstone("after a move", true)

	r.deleteTopic()
	r.wantTombstone("while the topic can be undeleted", true)
	r.simulatePowerLoss(func(n int) int { return n })
	r.wantTombstone("after a restart", true)

	r.mustApplyMetadataCommand(r.purgeCommand())
	r.wantTombstone("after the purge", false)

	r.core.Frame(2, &raftv1.Frame{Envelopes: []*raftv1.Envelope{{
		GroupId: uint64(r.group), FromReplica: 2, ToReplica: 1, Type: raftv1.MessageType_MESSAGE_TYPE_APPEND, Term: 9,
	}}})
	r.wantTombstone("after a late message", false)
}

// Whichever writes a crash loses, the replica stays deleted and its tombstone is removed in the end.
func TestTombstoneRemovalSurvivesPowerLoss(t *testing.T) {
	for kept, unsynced := 0, 0; kept <= unsynced; kept++ {
		r := newUndeleteFixture(t)
		r.deleteTopic()
		r.mustApplyMetadataCommand(r.purgeCommand())
		r.wantTombstone("before the deletion is confirmed", true)
		r.confirmDeletion(metadata.Removal{Group: r.group, Replica: 1})
		r.wantTombstone("after the confirmation", false)

		r.simulatePowerLoss(func(n int) int {
			unsynced = n
			return kept
		})
		if unsynced == 0 {
			t.Fatal("the power loss found no unsynced commit, want at least the removal of the tombstone")
		}
		r.wantTombstone(fmt.Sprintf("after keeping %d of %d unsynced commits", kept, unsynced), false)
	}
}

// An upgraded node can start with millions of obsolete tombstones among those that it needs.
func TestTombstoneBacklogIsRemovedInSteps(t *testing.T) {
	const total = 4 * tombstoneChecksPerTickMax
	all := tombstones{lastDeleted: map[raftcore.GroupID]raftcore.ReplicaID{}}
	for g := range raftcore.GroupID(total) {
		all.add(g, 1)
		all.add(g, 2)
	}

	for tick, want := range []int{1, 1, 1, 1, 0} {
		checks := 0
		all.removeObsolete(func(g raftcore.GroupID) bool {
			checks++
			return g%2 == 1
		})
		if checks != want*tombstoneChecksPerTickMax {
			t.Errorf("tick %d checked %d tombstones, want %d", tick, checks, want*tombstoneChecksPerTickMax)
		}
	}

	if len(all.lastDeleted) != total/2 || len(all.queue) != total/2 || all.lastDeleted[0] != 2 {
		t.Errorf("%d tombstones remain, %d are queued, and group 0 has replica %d, want %d, %[4]d and 2",
			len(all.lastDeleted), len(all.queue), all.lastDeleted[0], total/2)
	}
}
