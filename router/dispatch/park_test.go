package dispatch

import (
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// undeleteFixture is a clusterFixture with a topic that has one partition, on this node.
type undeleteFixture struct {
	*clusterFixture
	topicID    uint64
	group      raftcore.GroupID
	nextOffset raftcore.Offset
}

func newUndeleteFixture(t *testing.T) *undeleteFixture {
	t.Helper()
	r := &undeleteFixture{clusterFixture: newClusterFixture(t)}
	r.simulatePowerLoss(func(n int) int { return n })
	r.group = r.createPartition("t")
	topic, _ := r.core.Table().Meta.TopicByName("t")
	r.topicID = topic.GetTopicId()
	r.appendRecord()
	return r
}

// appendRecord stores a record and checks that it gets the next offset.
func (r *undeleteFixture) appendRecord() {
	r.t.Helper()
	payload, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{
		Value:           []byte("v"),
		TimestampMillis: 1,
	}})
	must(r.t, err)
	if res := r.propose(r.group, payload); res == nil || res.Err != nil || res.Outcome.Offset != r.nextOffset {
		r.t.Fatalf("append proposal = %+v, want success at offset %d", res, r.nextOffset)
	}
	r.nextOffset++
}

func (r *undeleteFixture) deleteTopic() {
	r.t.Helper()
	r.mustApplyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_DeleteTopic{
			DeleteTopic: &metav1.DeleteTopic{TopicId: r.topicID, Waits: true, TimeMs: 1},
		},
	})
}

func (r *undeleteFixture) undeleteTopic() {
	r.t.Helper()
	r.mustApplyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_UndeleteTopic{UndeleteTopic: &metav1.UndeleteTopic{TopicId: r.topicID}},
	})
	r.tick(2 * electionTimeoutTicksDefault)
}

// wantStoppedWithData fails the test unless the replica's data is stored and its actor is not
// running.
func (r *undeleteFixture) wantStoppedWithData() {
	r.t.Helper()
	_, runs := r.core.Table().Replica(r.group)
	if id, data := r.readStoredReplica(r.group); runs || id.IsTombstone || !data || len(r.core.Table().Deleted) > 0 {
		r.t.Fatalf("replica of a soft-deleted topic: running %v, stored %+v, has data %v, reported deleted %v, "+
			"want it stopped with its data and not deleted", runs, id, data, r.core.Table().Deleted)
	}
}

func TestStoppedReplicaResumesOnUndelete(t *testing.T) {
	r := newUndeleteFixture(t)
	term := r.publishedReplicaStatus(r.group).Term
	r.deleteTopic()
	r.wantStoppedWithData()
	r.undeleteTopic()
	if now := r.publishedReplicaStatus(r.group); now.Role != raftcore.Leader || now.Term <= term {
		t.Fatalf("replica after undelete is %v in term %d, want leader in a term above %d", now.Role, now.Term, term)
	}

	r.appendRecord()
	r.deleteTopic()
	r.simulatePowerLoss(func(int) int { return 0 })
	r.wantStoppedWithData()
	r.undeleteTopic()
	r.appendRecord()
	if len(r.fatalErrors) > 0 {
		t.Fatalf("fatal errors after delete and undelete = %v, want none", r.fatalErrors)
	}
}

func TestPurgingDeletedTopicRemovesReplica(t *testing.T) {
	r := newUndeleteFixture(t)
	r.deleteTopic()
	r.mustApplyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_DropDeleted{DropDeleted: &metav1.DropDeleted{TopicId: r.topicID}},
	})
	if id, data := r.readStoredReplica(r.group); !id.IsTombstone || data || len(r.core.Table().Deleted) != 1 {
		t.Fatalf("replica of a purged topic: stored %+v, has data %v, reported deleted %v, want a tombstone, "+
			"no data and one deletion", id, data, r.core.Table().Deleted)
	}
}

// lastLogIndexes returns the last index of the Raft group's log in the running replica and in the
// store.
func (r *undeleteFixture) lastLogIndexes() (inReplica, inStore raftcore.Index) {
	r.t.Helper()
	v, err := r.kv.View()
	must(r.t, err)
	defer v.Close()
	s, err := store.InspectReplica(v, r.group)
	must(r.t, err)
	return r.publishedReplicaStatus(r.group).Last, s.LastIndex
}

// After an undelete, a replica must not restart until its earlier writes are stored. On a busy
// disk, the undelete can arrive before then. To simulate that, the test commits one write at a time
// and runs the other actors during each commit.
func TestUndeleteWaitsForPendingWrites(t *testing.T) {
	r := newUndeleteFixture(t)
	r.commitBytesMax = 1
	r.simulatePowerLoss(func(n int) int { return n })
	record, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{
		Value:           []byte("v"),
		TimestampMillis: 1,
	}})
	must(t, err)

	appended := make(proposeResultChan, 3)
	r.kv.beforeCommit = func() {
		r.kv.beforeCommit = r.runUntilIdle
		for _, c := range []*metav1.Command{
			{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{TopicId: r.topicID, Waits: true}}},
			{Command: &metav1.Command_UndeleteTopic{UndeleteTopic: &metav1.UndeleteTopic{TopicId: r.topicID}}},
		} {
			r.core.Dispatch(Routed{raftcore.MetadataGroup, newProposal(marshalCommand(t, c))})
			r.runUntilIdle()
		}

		for range cap(appended) {
			r.core.Dispatch(Routed{r.group, &actors.Propose{Payload: record, Reply: appended}})
			r.runUntilIdle()
		}
	}

	r.mustApplyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_AllocateProducers{AllocateProducers: &metav1.AllocateProducers{Count: 1}},
	})
	r.tick(3 * electionTimeoutTicksDefault)

	for range cap(appended) {
		if res := <-appended; res.Err == nil {
			t.Fatalf("setup: append during topic deletion = %+v, want an error", res)
		}
	}

	has, stored := r.lastLogIndexes()
	if has != stored || r.publishedReplicaStatus(r.group).Role != raftcore.Leader || len(r.fatalErrors) > 0 {
		t.Fatalf("after undelete, last index = %d in memory and %d on disk, fatal errors = %v, "+
			"want a leader with equal indexes and no errors", has, stored, r.fatalErrors)
	}

	r.nextOffset = r.publishedReplicaStatus(r.group).HighWatermark
	r.appendRecord()
}

func TestOffsetsKeptWhileUndeletePossible(t *testing.T) {
	r := newUndeleteFixture(t)
	says := func(deleted bool, missedTo func(int64) bool) {
		t.Helper()
		shared := &routerState{cfg: r.core.cfg}
		until := shared.topicUnreadableUntil(r.topicID)
		if got := shared.isTopicPermanentlyDeleted(r.topicID); got != deleted || !missedTo(until) {
			t.Errorf("isTopicPermanentlyDeleted() = %v, want %v; topicUnreadableUntil() = %d, want the far future if "+
				"soft-deleted, the undelete time if undeleted, else 0", got, deleted, until)
		}
	}

	says(false, func(ms int64) bool { return ms == 0 })
	r.deleteTopic()
	says(false, func(ms int64) bool { return ms > 1<<60 })
	r.mustApplyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_UndeleteTopic{UndeleteTopic: &metav1.UndeleteTopic{TopicId: r.topicID, TimeMs: 7}},
	})
	says(false, func(ms int64) bool { return ms == 7 })
	r.deleteTopic()
	r.mustApplyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_DropDeleted{DropDeleted: &metav1.DropDeleted{TopicId: r.topicID}},
	})
	says(true, func(ms int64) bool { return ms == 0 })
}
