package controller

import (
	"fmt"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// softDeleteTopic deletes a topic so that it can still be undeleted, and returns its ID.
func (r *testCluster) softDeleteTopic(name string, at int64, bytes uint64) uint64 {
	r.t.Helper()
	r.clusterVersion = raftcore.Version6
	t, _ := r.metadataStateMachine.State().TopicByName(name)
	for _, p := range t.GetPartitions() {
		delete(r.groups, raftcore.GroupID(p.GetGroupId()))
	}

	r.applyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_DeleteTopic{
			DeleteTopic: &metav1.DeleteTopic{TopicId: t.GetTopicId(), Waits: true, TimeMs: at, RecordBytes: bytes},
		},
	})
	return t.GetTopicId()
}

func (r *testCluster) softDeletedTopics() (names []string) {
	for _, d := range r.metadataStateMachine.State().Deleted() {
		names = append(names, d.GetTopic().GetName())
	}
	return names
}

func TestPurgeAfterUndeletePeriod(t *testing.T) {
	const day = 24 * 60 * 60_000
	r := newTestCluster(t, 0, "", "", "")
	for _, name := range []string{"old", "young", "undated"} {
		r.createTopic(name, 1, 3)
	}

	r.softDeleteTopic("old", 1000, 0)
	r.softDeleteTopic("young", 2000, 0)
	r.softDeleteTopic("undated", 0, 0)
	r.clusterTime = actors.Time{Millis: 10 * day, Known: true}
	r.tick(50)
	if got := r.softDeletedTopics(); len(got) != 3 {
		t.Fatalf("soft-deleted topics without a majority-agreed time = %v, want all 3 kept", got)
	}

	r.clusterTime = actors.Time{Millis: 1000 + day, Known: true, Agreed: true}
	r.tick(50)
	if got := r.softDeletedTopics(); !slices.Equal(got, []string{"young", "undated"}) {
		t.Fatalf("soft-deleted topics after the oldest expired = %v, want [young undated]", got)
	}

	// Topic "undated" was deleted without a deletion time. Its undelete period therefore began
	// later, when a majority of the nodes first agreed on the time.
	r.clusterTime.Millis = 2*day + 999
	r.tick(50)
	if got := r.softDeletedTopics(); !slices.Equal(got, []string{"undated"}) {
		t.Fatalf("soft-deleted topics 1 ms before the last expires = %v, want [undated]", got)
	}

	r.clusterTime.Millis++
	r.tick(50)
	if got := r.softDeletedTopics(); len(got) > 0 {
		t.Fatalf("soft-deleted topics after all expired = %v, want none", got)
	}
}

func TestPurgeOldestWhenDiskIsNearlyFull(t *testing.T) {
	r := newTestCluster(t, 0, "", "", "", "")
	for i := range 8 {
		r.createTopic(fmt.Sprint("t", i), 1, 2)
	}

	full := raftcore.NodeID(3)
	var there, elsewhere []string
	for i := range 8 {
		name := fmt.Sprint("t", i)
		topic, _ := r.metadataStateMachine.State().TopicByName(name)
		if slices.ContainsFunc(topic.GetPartitions()[0].GetReplicas(), func(m *metav1.Replica) bool {
			return m.GetNodeId() == uint64(full)
		}) {
			there = append(there, name)
		} else {
			elsewhere = append(elsewhere, name)
		}
		r.softDeleteTopic(name, int64(i+1), emergencyPurgeBytes)
	}

	if len(there) < 3 || len(elsewhere) == 0 {
		t.Fatalf("setup: topics on node 3 = %v and elsewhere = %v, want at least 3 and 1", there, elsewhere)
	}

	r.tick(50)
	if got := r.softDeletedTopics(); len(got) != 8 {
		t.Fatalf("soft-deleted topics with no full disk = %v, want all 8 kept", got)
	}

	r.nodeReportMutators[full] = func(rep *raftv1.NodeReport) { rep.DiskFull = true }
	r.tick(50)
	if got := r.softDeletedTopics(); len(got) != 7 || slices.Contains(got, there[0]) {
		t.Fatalf("soft-deleted topics after a disk filled = %v, want only %s, the oldest on that disk, purged",
			got, there[0])
	}

	r.tick(len(there) * actors.TicksPerMinuteDefault)
	if got := r.softDeletedTopics(); !slices.Equal(got, elsewhere) {
		t.Fatalf("soft-deleted topics after the disk stayed full = %v, want %v", got, elsewhere)
	}
}
