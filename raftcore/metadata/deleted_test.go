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

func layAside(id uint64, at int64) []byte {
	return encode(&metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{TopicId: id, Waits: true, TimeMs: at}}})
}

func undelete(id uint64, name string) []byte {
	return encode(&metav1.Command{Command: &metav1.Command_UndeleteTopic{UndeleteTopic: &metav1.UndeleteTopic{TopicId: id, Name: name, Rules: true, TimeMs: 77}}})
}

func drop(id uint64, at int64) []byte {
	return encode(&metav1.Command{Command: &metav1.Command_DropDeleted{DropDeleted: &metav1.DropDeleted{TopicId: id, TimeMs: &at}}})
}

func date(id uint64, at int64) []byte {
	return encode(&metav1.Command{Command: &metav1.Command_DateDeletion{DateDeletion: &metav1.DateDeletion{TopicId: id, TimeMs: at}}})
}

func keepDeleted(ms int64) []byte {
	return encode(&metav1.Command{Command: &metav1.Command_AlterCluster{AlterCluster: &metav1.AlterCluster{KeepDeletedMs: &ms}}})
}

// withGroupNow has entries of the latest version.
func withGroupNow(t failer) *world {
	w := withGroup(t)
	w.by = raftcore.VersionKnown
	return w
}

func (w *world) ordered() (n int) {
	for _, node := range w.m.State().Nodes() {
		n += len(w.m.State().Removals(raftcore.NodeID(node.GetNodeId())))
	}
	return n
}

func TestADeletedTopicIsTakenBackAsItWas(t *testing.T) {
	w := withGroupNow(t)
	w.accepted(target(2, 2, 3, 4))
	before, _ := w.m.State().Topic(1)
	hosts := slices.Clone(w.m.hosts)
	w.accepted(layAside(1, 5))
	w.reopen()
	if s := w.m.State(); len(s.Topics()) != 0 || s.Waits(2) != true || s.Waits(3) || s.groups != 0 || w.ordered() != 0 {
		t.Fatalf("%s, %d replicas are ordered deleted", dump(s), w.ordered())
	}
	other := w.accepted(create(2, "other", 2, 3)).(*metav1.Topic) // its groups are behind those of the first one
	w.accepted(undelete(1, ""))
	w.accepted(deleteTopic(other.GetTopicId()))
	w.reopen()
	after, _ := w.m.State().Topic(1)
	want := successorOf(before)
	if want.UndeletedMs = 77; !proto.Equal(want, after) {
		t.Errorf("it was %v\nand is %v", want, after)
	}
	if !slices.Equal(hosts, w.m.hosts) {
		t.Errorf("the load was %v, and is %v", hosts, w.m.hosts)
	}
	if got := births(w.m.State(), 4); !slices.Equal(got, []string{"2/4"}) {
		t.Errorf("the target is forgotten: on node 4 there are %v", got)
	}
	if o := w.one(undelete(1, "")); o.Verdict != raftcore.Duplicate {
		t.Errorf("again: %v %v", o.Verdict, o.Value)
	}
	if err := isRefused(t, w.one(undelete(2, ""))); !errors.Is(err, ErrNotDeleted) {
		t.Errorf("one that did not wait: %v", err)
	}
}

func TestADeletedTopicWhoseNameIsTakenComesBackUnderAnother(t *testing.T) {
	w := withGroupNow(t)
	w.accepted(layAside(1, 5))
	again := w.accepted(create(1, "t", 1, 3)).(*metav1.Topic) // by the same request, sent anew
	if err := isRefused(t, w.one(undelete(1, ""))); !errors.Is(err, ErrTopicExists) {
		t.Fatalf("%v", err)
	}
	if err := isRefused(t, w.one(undelete(1, "a/b"))); !errors.Is(err, ErrInvalid) {
		t.Fatalf("%v", err)
	}
	back := w.accepted(undelete(1, "old")).(*metav1.Topic)
	w.reopen()
	if o := w.one(create(1, "t", 1, 3)); o.Verdict != raftcore.Duplicate || o.Value.(*metav1.Topic).GetTopicId() != again.GetTopicId() {
		t.Errorf("the request means %v", o.Value)
	}
	if got, _ := w.m.State().TopicByName("old"); got.GetTopicId() != 1 || back.GetTopicId() != 1 {
		t.Errorf("it is back as %v", got)
	}
}

func TestRulesFollowADeletedTopicToItsNewName(t *testing.T) {
	w := withGroupNow(t)
	on := func(who, topic string, prefixed, deny bool) *metav1.Rule {
		return RuleProto(acl.Rule{Principal: "User:" + who, Host: "*", Operation: acl.Read, Deny: deny,
			Pattern: acl.Pattern{Resource: acl.Resource{Kind: acl.Topic, Name: topic}, Prefixed: prefixed}})
	}
	rules := func(add, lift []*metav1.Rule) {
		w.accepted(changeAccess(&metav1.ChangeAccess{Rules: add, Lifted: lift}))
	}
	rules([]*metav1.Rule{on("ada", "t", false, false), on("gone", "t", false, false), on("bob", "t", true, false), on("ada", "u", false, false)}, nil)
	w.accepted(layAside(1, 5))
	rules([]*metav1.Rule{on("new", "t", false, false), on("eve", "t", false, true)}, []*metav1.Rule{on("gone", "t", false, false)})
	revision := w.m.State().Access().Revision()
	w.accepted(undelete(1, "old"))
	w.reopen()
	var got []string
	for _, r := range w.m.State().Access().RulesOn("old") {
		got = append(got, fmt.Sprint(r.Principal, " ", r.Deny))
	}
	if want := []string{"User:ada false", "User:eve true"}; !slices.Equal(got, want) {
		t.Errorf("rules on the new name: %v, want %v", got, want)
	}
	if now := w.m.State().Access().Revision(); now != revision+1 || len(w.m.State().Access().RulesOn("t")) != 3 {
		t.Errorf("revision %d, then %d; rules on the old name: %v", revision, now, w.m.State().Access().RulesOn("t"))
	}
}

func TestWhatIsLeftOfADeletedTopicGoesByAnOrderForThatDeletion(t *testing.T) {
	w := withGroupNow(t)
	w.accepted(layAside(1, 0))
	w.accepted(date(1, 5))
	for _, too := range [][]byte{date(1, 6), drop(1, 6), drop(9, 5)} {
		if o := w.one(too); o.Verdict != raftcore.Duplicate {
			t.Fatalf("%v %v", o.Verdict, o.Value)
		}
	}
	w.accepted(undelete(1, ""))
	if o := w.one(drop(1, 5)); o.Verdict != raftcore.Duplicate || len(w.m.State().Topics()) != 1 {
		t.Fatalf("a topic that was taken back is dropped: %v", o.Verdict)
	}
	w.accepted(layAside(1, 8))
	w.one(drop(1, 5))
	if _, ok := w.m.State().DeletedTopic(1); !ok {
		t.Fatal("it was to wait anew")
	}
	w.accepted(drop(1, 8))
	w.reopen()
	if len(w.m.State().Deleted()) != 0 || w.ordered() != 3 {
		t.Fatalf("left: %v; %d replicas are ordered deleted", w.m.State().Deleted(), w.ordered())
	}
	if err := isRefused(t, w.one(undelete(1, ""))); !errors.Is(err, ErrNotDeleted) {
		t.Fatalf("%v", err)
	}
}

func TestATopicIsDeletedForGoodWhereNoneWaits(t *testing.T) {
	w := withGroup(t)
	w.by = raftcore.Version5 // earlier builds pass over the wish
	w.accepted(layAside(1, 5))
	if w.ordered() != 3 || len(w.m.State().Deleted()) != 0 {
		t.Fatalf("by an entry of version 5 %d replicas are ordered deleted, and %v waits", w.ordered(), w.m.State().Deleted())
	}
	if o := w.one(undelete(1, "")); o.Verdict != raftcore.Invalid {
		t.Fatalf("taken back by version 5: %v", o.Verdict)
	}
	w = withGroupNow(t)
	if err := isRefused(t, w.one(keepDeleted(-1))); !errors.Is(err, ErrInvalid) {
		t.Fatal(err)
	}
	w.accepted(keepDeleted(0))
	w.reopen()
	w.accepted(layAside(1, 5))
	if w.ordered() != 3 || w.m.State().KeepDeletedMillis() != 0 {
		t.Fatalf("%d replicas are ordered deleted though none is to wait", w.ordered())
	}
}

func TestTheOldestDeletedTopicsMakeRoomForOthers(t *testing.T) {
	w := withNodes(t, "")
	w.by = raftcore.VersionKnown
	for i := range 12 {
		w.accepted(create(i, fmt.Sprint("t", i), PartitionsMax, 1))
		w.accepted(layAside(uint64(i+1), int64(100-i))) // the last one is the oldest
	}
	left := w.m.State().Deleted()
	if len(left) != DeletedGroupsMax/PartitionsMax || w.m.State().deletedGroups() != DeletedGroupsMax || left[0].GetTopic().GetTopicId() != 1 {
		t.Fatalf("%d wait, the first is topic %d", len(left), left[0].GetTopic().GetTopicId())
	}
	if len(w.m.State().Removals(1)) != 2*PartitionsMax {
		t.Fatalf("%d replicas are ordered deleted", len(w.m.State().Removals(1)))
	}
}

func TestANodeStaysThatADeletedTopicNeeds(t *testing.T) {
	w := withGroupNow(t)
	w.accepted(target(1, 5))
	on, _ := w.m.State().Group(2)
	nodes := nodesOf(on.Current)
	w.accepted(layAside(1, 5))
	w.accepted(remove(uint64(nodes[0]), false)) // two of three are left
	var use *NodeInUseError
	if err := isRefused(t, w.one(remove(uint64(nodes[1]), false))); !errors.As(err, &use) || use.Deleted != "t" {
		t.Fatalf("%v", err)
	}
	w.accepted(drop(1, 5))
	w.accepted(remove(uint64(nodes[1]), false))
}
