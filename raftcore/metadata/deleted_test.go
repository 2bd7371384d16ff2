package metadata

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

func softDeleteCmd(id uint64, timeMillis int64) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_DeleteTopic{
			DeleteTopic: &metav1.DeleteTopic{TopicId: id, Waits: true, TimeMs: timeMillis},
		},
	})
}

func undeleteCmd(id uint64, name string) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_UndeleteTopic{
			UndeleteTopic: &metav1.UndeleteTopic{TopicId: id, Name: name, Rules: true, TimeMs: 77},
		},
	})
}

func purgeDeletedTopicCmd(id uint64, timeMillis int64) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_DropDeleted{DropDeleted: &metav1.DropDeleted{TopicId: id, TimeMs: &timeMillis}},
	})
}

func setDeletionTimeCmd(id uint64, timeMillis int64) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_DateDeletion{DateDeletion: &metav1.DateDeletion{TopicId: id, TimeMs: timeMillis}},
	})
}

func setUndeletePeriodCmd(ms int64) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_AlterCluster{AlterCluster: &metav1.AlterCluster{KeepDeletedMs: &ms}},
	})
}

// newLatestVersionFixture is like newFixtureWithPartition, but applies later commands at the latest
// cluster version.
func newLatestVersionFixture(t testingT) *fixture {
	w := newFixtureWithPartition(t)
	w.entryClusterVersion = raftcore.LatestSupportedVersion
	return w
}

func (w *fixture) countReplicaRemovals() (n int) {
	for _, node := range w.machine.State().Nodes() {
		n += len(w.machine.State().Removals(raftcore.NodeID(node.GetNodeId())))
	}
	return n
}

func TestUndeleteRestoresTopic(t *testing.T) {
	w := newLatestVersionFixture(t)
	w.mustApplyCommand(moveReplicasCmd(2, 2, 3, 4))
	before, _ := w.machine.State().Topic(1)
	hosts := slices.Clone(w.machine.nodeLoads)
	w.mustApplyCommand(softDeleteCmd(1, 5))
	w.reopenStateMachine()

	s := w.machine.State()
	if s.TopicCount() != 0 || s.Waits(2) != true || s.Waits(3) || s.partitionCount != 0 ||
		w.countReplicaRemovals() != 0 {
		t.Fatalf("after a soft delete: %d replica removals, want no removals, topics or partitions, "+
			"and only group 2 soft-deleted; state:\n%s", w.countReplicaRemovals(), dumpState(s))
	}

	// Create a newer topic, which gets higher Raft group IDs. The undelete must then insert the
	// older topic's IDs in front of them, to keep State.raftGroupIDRanges sorted.
	other := w.mustApplyCommand(createTopicCmd(2, "other", 2, 3)).(*metav1.Topic)
	w.mustApplyCommand(undeleteCmd(1, ""))
	w.mustApplyCommand(deleteTopicCmd(other.GetTopicId()))
	w.reopenStateMachine()

	after, _ := w.machine.State().Topic(1)
	want := shallowCopyTopic(before)
	want.UndeletedMs = 77
	if !proto.Equal(want, after) {
		t.Errorf("undeleted topic = %v\nwant %v", after, want)
	}
	if !slices.Equal(hosts, w.machine.nodeLoads) {
		t.Errorf("node loads after the undelete = %v, want %v", w.machine.nodeLoads, hosts)
	}
	if got := replicasAddedByMoves(w.machine.State(), 4); !slices.Equal(got, []string{"2/4"}) {
		t.Errorf("replicas moving to node 4 after the undelete = %v, want [2/4]", got)
	}
	if o := w.applyCommand(undeleteCmd(1, "")); o.Verdict != raftcore.Duplicate {
		t.Errorf("repeated undelete = %v, %v, want Duplicate", o.Verdict, o.Value)
	}
	if err := mustBeRejected(t, w.applyCommand(undeleteCmd(2, ""))); !errors.Is(err, ErrUnknownDeletedTopic) {
		t.Errorf("undelete of a permanently deleted topic = %v, want ErrUnknownDeletedTopic", err)
	}
}

func TestUndeleteUnderNewName(t *testing.T) {
	w := newLatestVersionFixture(t)
	w.mustApplyCommand(softDeleteCmd(1, 5))

	// Reuse the request ID that created the deleted topic. The command must not count as a
	// duplicate: it creates a new topic with the same name.
	again := w.mustApplyCommand(createTopicCmd(1, "t", 1, 3)).(*metav1.Topic)
	if err := mustBeRejected(t, w.applyCommand(undeleteCmd(1, ""))); !errors.Is(err, ErrTopicExists) {
		t.Fatalf("undelete under a name in use = %v, want ErrTopicExists", err)
	}
	if err := mustBeRejected(t, w.applyCommand(undeleteCmd(1, "a/b"))); !errors.Is(err, ErrInvalid) {
		t.Fatalf("undelete under the name a/b = %v, want ErrInvalid", err)
	}

	back := w.mustApplyCommand(undeleteCmd(1, "old")).(*metav1.Topic)
	w.reopenStateMachine()
	o := w.applyCommand(createTopicCmd(1, "t", 1, 3))
	if o.Verdict != raftcore.Duplicate || o.Value.(*metav1.Topic).GetTopicId() != again.GetTopicId() {
		t.Errorf("retried CreateTopic = %v, %v, want Duplicate with topic %d", o.Verdict, o.Value, again.GetTopicId())
	}
	if got, _ := w.machine.State().TopicByName("old"); got.GetTopicId() != 1 || back.GetTopicId() != 1 {
		t.Errorf("undelete returned topic %d and TopicByName(old) = %v, want topic 1 from both", back.GetTopicId(), got)
	}
}

func TestUndeleteCopiesACLsToNewName(t *testing.T) {
	w := newLatestVersionFixture(t)
	on := func(who, topic string, prefixed, deny bool) *metav1.Rule {
		return RuleToProto(acl.Rule{Principal: "User:" + who, Host: "*", Operation: acl.Read, Deny: deny,
			Pattern: acl.Pattern{Resource: acl.Resource{Kind: acl.Topic, Name: topic}, Prefixed: prefixed}})
	}
	rules := func(add, lift []*metav1.Rule) {
		w.mustApplyCommand(changeUsersAndACLsCmd(&metav1.ChangeAccess{Rules: add, Lifted: lift}))
	}
	rules([]*metav1.Rule{
		on("ada", "t", false, false), on("gone", "t", false, false), on("bob", "t", true, false),
		on("ada", "u", false, false),
	}, nil)
	w.mustApplyCommand(softDeleteCmd(1, 5))
	rules([]*metav1.Rule{on("new", "t", false, false), on("eve", "t", false, true)}, []*metav1.Rule{
		on("gone", "t", false, false),
	})

	revision := w.machine.State().Access().Revision()
	w.mustApplyCommand(undeleteCmd(1, "old"))
	w.reopenStateMachine()
	var got []string
	for _, r := range w.machine.State().Access().RulesOn("old") {
		got = append(got, fmt.Sprint(r.Principal, " ", r.Deny))
	}

	if want := []string{"User:ada false", "User:eve true"}; !slices.Equal(got, want) {
		t.Errorf("ACLs on the undeleted topic's new name = %v, want %v", got, want)
	}

	now := w.machine.State().Access().Revision()
	if now != revision+1 || len(w.machine.State().Access().RulesOn("t")) != 3 {
		t.Errorf("after the undelete: ACL revision %d, ACLs on the old name %v, want revision %d and 3 ACLs",
			now, w.machine.State().Access().RulesOn("t"), revision+1)
	}
}

func TestUndeleteUnderNewNameKeepsEveryDeny(t *testing.T) {
	w := newLatestVersionFixture(t)
	var rules []*metav1.Rule
	for who, on := range map[string]acl.Pattern{
		"exact":    topicPattern("t"),
		"prefix":   {Resource: topicPattern("t").Resource, Prefixed: true},
		"wildcard": topicPattern(acl.AnyName),
		"other":    topicPattern("u"),
	} {
		rule := acl.Rule{Principal: "User:" + who, Host: "*", Operation: acl.Read, Pattern: on}
		rules = append(rules, RuleToProto(rule))
		rule.Deny = true
		rules = append(rules, RuleToProto(rule))
	}
	w.mustApplyCommand(changeUsersAndACLsCmd(&metav1.ChangeAccess{Rules: rules}))
	w.mustApplyCommand(softDeleteCmd(1, 5))

	// The caller may not create ACLs.
	w.mustApplyCommand(encodeCommand(&metav1.Command{
		Command: &metav1.Command_UndeleteTopic{UndeleteTopic: &metav1.UndeleteTopic{TopicId: 1, Name: "old"}},
	}))

	var got []string
	for _, r := range w.machine.State().Access().RulesOn("old") {
		got = append(got, fmt.Sprint(r.Principal, " ", r.Deny))
	}
	if want := []string{"User:exact true", "User:prefix true"}; !slices.Equal(got, want) {
		t.Errorf("ACLs on the undeleted topic's new name = %v, want %v", got, want)
	}
}

func TestPurgeRequiresMatchingDeletionTime(t *testing.T) {
	w := newLatestVersionFixture(t)
	w.mustApplyCommand(softDeleteCmd(1, 0))
	w.mustApplyCommand(setDeletionTimeCmd(1, 5))
	for _, too := range [][]byte{setDeletionTimeCmd(1, 6), purgeDeletedTopicCmd(1, 6), purgeDeletedTopicCmd(9, 5)} {
		if o := w.applyCommand(too); o.Verdict != raftcore.Duplicate {
			t.Fatalf("second deletion time, or purge with a wrong time or topic = %v, %v, want Duplicate",
				o.Verdict, o.Value)
		}
	}

	w.mustApplyCommand(undeleteCmd(1, ""))
	o := w.applyCommand(purgeDeletedTopicCmd(1, 5))
	if o.Verdict != raftcore.Duplicate || w.machine.State().TopicCount() != 1 {
		t.Fatalf("purge of an undeleted topic = %v, want Duplicate and the topic kept", o.Verdict)
	}

	w.mustApplyCommand(softDeleteCmd(1, 8))
	w.applyCommand(purgeDeletedTopicCmd(1, 5))
	if _, ok := w.machine.State().DeletedTopic(1); !ok {
		t.Fatal("purge with a stale deletion time removed the soft-deleted topic, want it kept")
	}

	w.mustApplyCommand(purgeDeletedTopicCmd(1, 8))
	w.reopenStateMachine()
	if len(w.machine.State().Deleted()) != 0 || w.countReplicaRemovals() != 3 {
		t.Fatalf("after the purge: soft-deleted topics %v and %d replica removals, want none and 3",
			w.machine.State().Deleted(), w.countReplicaRemovals())
	}
	if err := mustBeRejected(t, w.applyCommand(undeleteCmd(1, ""))); !errors.Is(err, ErrUnknownDeletedTopic) {
		t.Fatalf("undelete of a purged topic = %v, want ErrUnknownDeletedTopic", err)
	}
}

func TestDeleteIsPermanentIfUndeleteDisabled(t *testing.T) {
	w := newFixtureWithPartition(t)
	// Cluster version 5 does not support undelete, so the deletion is permanent.
	w.entryClusterVersion = raftcore.Version5
	w.mustApplyCommand(softDeleteCmd(1, 5))
	if w.countReplicaRemovals() != 3 || len(w.machine.State().Deleted()) != 0 {
		t.Fatalf("delete at cluster version 5 left %d replica removals and soft-deleted topics %v, want 3 and none",
			w.countReplicaRemovals(), w.machine.State().Deleted())
	}
	if o := w.applyCommand(undeleteCmd(1, "")); o.Verdict != raftcore.Invalid {
		t.Fatalf("undelete at version 5: got %v, want Invalid", o.Verdict)
	}

	w = newLatestVersionFixture(t)
	if err := mustBeRejected(t, w.applyCommand(setUndeletePeriodCmd(-1))); !errors.Is(err, ErrInvalid) {
		t.Fatalf("setting the undelete period to -1 = %v, want ErrInvalid", err)
	}

	w.mustApplyCommand(setUndeletePeriodCmd(0))
	w.reopenStateMachine()
	w.mustApplyCommand(softDeleteCmd(1, 5))
	if w.countReplicaRemovals() != 3 || w.machine.State().KeepDeletedMillis() != 0 {
		t.Fatalf("delete with undelete disabled: %d replica removals, undelete period %d ms, want 3 and 0",
			w.countReplicaRemovals(), w.machine.State().KeepDeletedMillis())
	}
}

func TestDeletedTopicLimitPurgesOldest(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	w.entryClusterVersion = raftcore.LatestSupportedVersion
	for i := range 12 {
		w.mustApplyCommand(createTopicCmd(i, fmt.Sprint("t", i), PartitionsMax, 1))
		// Give each topic an earlier deletion time than the previous one, so that purging by
		// deletion time differs from purging by topic ID.
		w.mustApplyCommand(softDeleteCmd(uint64(i+1), int64(100-i)))
	}

	left := w.machine.State().Deleted()
	if len(left) != DeletedPartitionsMax/PartitionsMax ||
		w.machine.State().deletedPartitionCount() != DeletedPartitionsMax || left[0].GetTopic().GetTopicId() != 1 {
		t.Fatalf("Deleted() has %d topics starting at ID %d, want %d starting at ID 1, with %d partitions in total",
			len(left), left[0].GetTopic().GetTopicId(), DeletedPartitionsMax/PartitionsMax, DeletedPartitionsMax)
	}

	if len(w.machine.State().Removals(1)) != 2*PartitionsMax {
		t.Fatalf("Removals(node 1) has %d replicas, want %d from 2 purged topics",
			len(w.machine.State().Removals(1)), 2*PartitionsMax)
	}
}

func TestRemoveNodeBlockedByDeletedTopic(t *testing.T) {
	w := newLatestVersionFixture(t)
	w.mustApplyCommand(moveReplicasCmd(1, 5))
	on, _ := w.machine.State().Group(2)
	nodes := nodesOf(on.Current)
	w.mustApplyCommand(softDeleteCmd(1, 5))
	w.mustApplyCommand(removeNodeCmd(uint64(nodes[0]), false)) // two of the three replicas remain
	var use *NodeInUseError

	err := mustBeRejected(t, w.applyCommand(removeNodeCmd(uint64(nodes[1]), false)))
	if !errors.As(err, &use) || use.DeletedTopic != "t" {
		t.Fatalf("RemoveNode that breaks a soft-deleted topic's quorum = %v, want a NodeInUseError for topic t", err)
	}

	w.mustApplyCommand(purgeDeletedTopicCmd(1, 5))
	w.mustApplyCommand(removeNodeCmd(uint64(nodes[1]), false))
}
