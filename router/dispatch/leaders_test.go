package dispatch

import (
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// countLeaderAnnouncements runs the given number of ticks and counts the leadership announcements
// for each Raft group.
func (r *coreFixture) countLeaderAnnouncements(ticks int) map[uint64]int {
	r.sentControlMessages = nil
	r.tick(ticks)
	told := map[uint64]int{}
	for _, c := range r.sentControlMessages {
		if c.GetKind() == raftv1.Control_KIND_LEADS &&
			c.GetTerm() == r.publishedReplicaStatus(raftcore.GroupID(c.GetGroupId())).Term {
			told[c.GetGroupId()]++
		}
	}
	return told
}

func TestLeadershipAnnouncedAndRepeated(t *testing.T) {
	r := newCoreFixture(t)
	r.addSecondNode(t)
	r.createTopic("t", 6*repeatedAnnouncementsMax) // half of the partitions are placed on node 2
	r.tick(4 * electionTimeoutTicksDefault)

	groups := len(r.core.Table().Groups()) - 1 // the partitions and the coordinators
	r.core.Frame(2, newFrame(2, 1).Frame)
	const turn = electionTimeoutTicksDefault / reportsPerElectionTimeout
	if told := r.countLeaderAnnouncements(turn); len(told) != groups || told[1] != 0 {
		t.Errorf("announced leadership of %d groups to a new node, want %d, excluding the metadata group",
			len(told), groups)
	}

	if told := r.countLeaderAnnouncements(turn); len(told) != 0 {
		t.Errorf("announced leadership of %d groups in the second round, want none", len(told))
	}

	r.lossyNode = 2
	if told := r.countLeaderAnnouncements(4 * turn); groups < 3*repeatedAnnouncementsMax || len(told) != groups {
		t.Errorf("announced %d groups again in the 4 rounds after a loss, want all", len(told))
	}

	r.lossyNode = 0
	r.core.Frame(2, newFrame(2, 2).Frame)
	if told := r.countLeaderAnnouncements(turn); len(told) != groups {
		t.Errorf("announced %d groups to a restarted node, want all", len(told))
	}
}

func TestIdleNodeRepeatsAnnouncementsSlowly(t *testing.T) {
	r := newCoreFixture(t)
	r.addSecondNode(t)
	r.createTopic("t", 10)
	r.tick(4 * electionTimeoutTicksDefault)

	told := r.countLeaderAnnouncements(2 * idleRepeatElectionTimeouts * electionTimeoutTicksDefault)
	if groups := len(r.core.Table().Groups()) - 1; len(told) != groups {
		t.Errorf("idle node announced %d groups, want all %d", len(told), groups)
	}

	for g, times := range told {
		if times != 2 {
			t.Errorf("idle node announced group %d %d times in two repeat intervals, want 2", g, times)
		}
	}
}

func TestMessageLossAssumedWithoutCounter(t *testing.T) {
	if r := newRouter(Config{}); !r.checkForMessageLoss() {
		t.Error("checkForMessageLoss() without Config.MessageLosses = false, want true")
	}
}

func TestAnnouncedLeaderExpiresWhenNodeDies(t *testing.T) {
	r := newCoreFixture(t)
	r.addSecondNode(t)
	says := func(group, term uint64) {
		r.core.Frame(2, &raftv1.Frame{
			Controls: []*raftv1.Control{{Kind: raftv1.Control_KIND_LEADS, GroupId: group, Term: term}},
		})
		r.tick(1)
	}

	says(70, 5)
	if l := r.core.Leader(70); l != (Leader{2, 5}) {
		t.Errorf("Leader() after node 2 announced term 5 = %+v, want node 2, term 5", l)
	}

	says(70, 4)
	if l := r.core.Leader(70); l != (Leader{2, 5}) {
		t.Errorf("Leader() after a stale announcement for term 4 = %+v, want node 2, term 5", l)
	}
	if l := r.core.Leader(71); l != (Leader{}) {
		t.Errorf("Leader(unannounced group) = %+v, want the zero value", l)
	}

	r.tick(2 * electionTimeoutTicksDefault)
	if l := r.core.Leader(70); l != (Leader{0, 5}) {
		t.Errorf("Leader() after the leader's node timed out = %+v, want node 0, term 5", l)
	}

	st := r.publishedReplicaStatus(raftcore.MetadataGroup)
	if r.core.Leader(raftcore.MetadataGroup) != (Leader{1, st.Term}) {
		t.Errorf("Leader(metadata group) = %+v, want node 1, term %d from the local replica",
			r.core.Leader(raftcore.MetadataGroup), st.Term)
	}
}

func TestLeaderCacheEvictsUnknownGroups(t *testing.T) {
	var l Leaders
	for g := range metadata.ClusterPartitionsMax + 10 {
		l.recordLeader(raftcore.GroupID(g+2), Leader{2, 1}, metadata.EmptyState())
	}
	if len(l.byGroup) != 10 {
		t.Errorf("leader cache has %d entries after overflowing by 10 unknown groups, want 10", len(l.byGroup))
	}
}

func TestLeaderCacheEvictsDeletedGroups(t *testing.T) {
	r := newCoreFixture(t)
	r.addSecondNode(t)
	r.createTopic("kept", 1)
	r.createTopic("scratch", 100)
	meta := r.core.Table().Meta
	kept, _ := meta.TopicByName("kept")
	scratch, _ := meta.TopicByName("scratch")

	var l Leaders
	for g := range meta.NextGroupID() {
		l.recordLeader(g+1, Leader{2, 1}, meta) // the last one is newer than the metadata
	}

	r.proposeCommand(&metav1.Command{
		Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{TopicId: scratch.GetTopicId()}},
	})
	for g := range raftcore.GroupID(200) {
		l.recordLeader(1000+g, Leader{2, 1}, r.core.Table().Meta)
	}

	has := func(g uint64) bool { return l.byGroup[raftcore.GroupID(g)].Node != 0 }
	if has(scratch.GetPartitions()[0].GetGroupId()) || !has(kept.GetPartitions()[0].GetGroupId()) ||
		!has(uint64(meta.NextGroupID())) || !has(uint64(raftcore.MetadataGroup)) {
		t.Errorf("the leader cache has %v, want only the deleted topic's Raft groups evicted", l.byGroup)
	}
}

func TestNewLeaderAnnouncedBeforeISRChange(t *testing.T) {
	var l leaderAnnouncer
	leaders := []leaderReplica{{ReplicaHandle: &ReplicaHandle{Group: 2}, term: 1},
		{ReplicaHandle: &ReplicaHandle{Group: 3}, term: 1}}
	l.takeUnannounced(leaders, 2)

	leaders[0].outsideISR = 1
	leaders[1].term = 2
	for _, want := range []raftcore.GroupID{3, 2} {
		if got := l.takeUnannounced(leaders, 1); len(got) != 1 || got[0].Group != want {
			t.Fatalf("takeUnannounced(limit 1) = %+v, want only Raft group %d", got, want)
		}
	}
}

func TestRotationSurvivesReplacedReplica(t *testing.T) {
	leadersOf := func(groups ...raftcore.GroupID) (leaders []leaderReplica) {
		for _, g := range groups {
			leaders = append(leaders, leaderReplica{ReplicaHandle: &ReplicaHandle{Group: g}})
		}
		return leaders
	}

	rotation := announcementRotation{pending: 3}
	rotation.advance(leadersOf(2, 4, 6), 1)
	rotation.allowForNewLeaders(1, 3)

	var got []raftcore.GroupID
	for rotation.pending > 0 {
		got = append(got, rotation.advance(leadersOf(4, 5, 6), 1)[0].Group)
	}
	if !slices.Equal(got, []raftcore.GroupID{4, 5, 6}) {
		t.Errorf("rest of the pass after group 5 replaced group 2 = %v, want [4 5 6]", got)
	}
}

func TestAnnouncementsRepeatOnlyToAffectedPeer(t *testing.T) {
	r := newCoreFixture(t)
	const groups = 3 * repeatedAnnouncementsMax
	r.addSecondNode(t)
	r.createTopic("t", 2*groups) // half of the partitions are placed on node 2
	r.tick(4 * electionTimeoutTicksDefault)

	r.proposeCommand(&metav1.Command{
		Command: &metav1.Command_JoinNode{JoinNode: &metav1.JoinNode{Node: newJoiningNode("u")}},
	})
	r.tick(electionTimeoutTicksDefault)

	sent := map[raftcore.NodeID]int{}
	r.onControl = func(to raftcore.NodeID, c *raftv1.Control) {
		if c.GetKind() == raftv1.Control_KIND_LEADS {
			sent[to]++
		}
	}

	wantOnlyNode2 := func(event string) {
		t.Helper()
		r.tick(electionTimeoutTicksDefault)
		if sent[2] < groups || sent[3] != 0 {
			t.Errorf("announcements by node after %s = %v, want all %d for node 2 only", event, sent, groups)
		}
		clear(sent)
	}

	r.core.Frame(2, newFrame(2, 2).Frame)
	wantOnlyNode2("a restart")

	r.lossyNode = 2
	r.messageLosses++
	wantOnlyNode2("a loss")
}
