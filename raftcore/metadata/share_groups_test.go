package metadata

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

func alterShareCmd(c *metav1.AlterShareGroup) []byte {
	return encodeCommand(&metav1.Command{Command: &metav1.Command_AlterShareGroup{AlterShareGroup: c}})
}

func subscriptionTo(topic, id uint64) []*metav1.ShareSubscription {
	return []*metav1.ShareSubscription{
		{TopicId: topic, SubscriptionId: id, ReceiptKey: make([]byte, ReceiptKeyBytes), StartMs: 50},
	}
}

func subscribeCmd(name string, topic, id uint64) []byte {
	return alterShareCmd(&metav1.AlterShareGroup{Name: name, Create: true, Subscribe: subscriptionTo(topic, id)})
}

// resetShareCmd resets queue q in topic 1. Without offsets, it resets all partitions to the time
// 70.
func resetShareCmd(nowMillis int64, offsets ...*metav1.ShareStartOffset) []byte {
	c := &metav1.ResetShareGroup{
		Name: "q", TopicId: 1, StartMs: 70, TimeMs: nowMillis, StartOffsets: offsets,
		Subscribe: subscriptionTo(1, 99)[0],
	}
	return encodeCommand(&metav1.Command{Command: &metav1.Command_ResetShareGroup{ResetShareGroup: c}})
}

func deleteShareCmd(name string) []byte {
	c := &metav1.DeleteShareGroup{Name: name}
	return encodeCommand(&metav1.Command{Command: &metav1.Command_DeleteShareGroup{DeleteShareGroup: c}})
}

// newShareFixture returns a fixture in which queue q reads topic 1 with subscription 7.
func newShareFixture(t *testing.T) *fixture {
	w := newLatestVersionFixture(t)
	w.mustApplyCommand(subscribeCmd("q", 1, 7))
	return w
}

// expectStarts checks the "epoch offset time" of each partition of queue q, before and after a
// restart.
func (w *fixture) expectStarts(want ...string) {
	w.t.Helper()
	for range 2 {
		g, _ := w.machine.State().ShareGroup("q")
		for p := range want {
			s, _ := g.Subscription(1, uint32(p))
			if got := fmt.Sprint(s.Epoch, s.StartOffset, s.StartMillis); got != want[p] {
				w.t.Fatalf("epoch, offset and time of partition %d = %s, want %s", p, got, want[p])
			}
		}
		w.reopenStateMachine()
	}
}

func (w *fixture) expectSubscription(id uint64, want bool) {
	w.t.Helper()
	for range 2 {
		if got := w.machine.State().HasShareSubscription(id); got != want {
			w.t.Fatalf("HasShareSubscription(%d) = %v, want %v", id, got, want)
		}
		w.reopenStateMachine()
	}
}

func expectShareRejection(t *testing.T, w *fixture, command []byte, want error) {
	t.Helper()
	before := w.machine.State()
	if err := mustBeRejected(t, w.applyCommand(command)); !errors.Is(err, want) || w.machine.State() != before {
		t.Errorf("Apply() = %v, want %v and no change", err, want)
	}
}

func TestShareCommandsNeedVersion9(t *testing.T) {
	w := newFixtureWithPartition(t)
	w.entryClusterVersion = raftcore.Version8
	for i, o := range w.applyCommands(subscribeCmd("q", 1, 7), resetShareCmd(1), deleteShareCmd("q")) {
		if o.Verdict != raftcore.Invalid {
			t.Errorf("Apply(command %d) = %v, want Invalid as in older builds", i, o.Verdict)
		}
	}

	for _, op := range []acl.Operation{acl.DescribeConfigs, acl.AlterConfigs} {
		rule := &metav1.Rule{Principal: "User:a", Host: "*", Operation: uint32(op), Kind: uint32(acl.Group), Name: "q"}
		allow := changeUsersAndACLsCmd(&metav1.ChangeAccess{Rules: []*metav1.Rule{rule}})
		expectShareRejection(t, w, allow, ErrInvalid)
		newLatestVersionFixture(t).mustApplyCommand(allow)
	}
}

func TestShareResetRaisesEpochs(t *testing.T) {
	w := newShareFixture(t)
	w.mustApplyCommand(addPartitionsCmd(1, 2))
	w.expectStarts("1 -1 50", "1 -1 0")

	w.mustApplyCommand(resetShareCmd(1000, &metav1.ShareStartOffset{Partition: 1, Offset: 9}))
	w.expectStarts("1 -1 50", "1000 9 0")

	// The clock has gone back.
	w.mustApplyCommand(resetShareCmd(10, &metav1.ShareStartOffset{Offset: -5}))
	w.expectStarts("1001 0 0", "1000 9 0")

	w.mustApplyCommand(resetShareCmd(10))
	w.mustApplyCommand(addPartitionsCmd(1, 3))
	w.expectStarts("1002 -1 70", "1002 -1 70", "1002 -1 0")
	w.expectSubscription(99, false)
}

func TestShareResetSubscribes(t *testing.T) {
	w := newLatestVersionFixture(t)
	w.mustApplyCommand(alterShareCmd(&metav1.AlterShareGroup{Name: "q", Create: true}))
	before := w.machine.State()
	w.mustApplyCommand(resetShareCmd(1000))

	if before.IsQueueName("q") || !w.machine.State().IsQueueName("q") {
		t.Error("IsQueueName() must become true with the first subscription")
	}
	w.expectStarts("1000 -1 70")
}

func TestShareOffsetsFollowRecovery(t *testing.T) {
	for offset, want := range map[int64]string{12: "1000 7 0", 3: "1000 3 0"} {
		w := newShareFixture(t)
		w.mustApplyCommand(addPartitionsCmd(1, 2))
		w.mustApplyCommand(resetShareCmd(1000,
			&metav1.ShareStartOffset{Offset: offset}, &metav1.ShareStartOffset{Partition: 1, Offset: 12}))

		w.mustApplyCommand(disasterRecoveryCmd(2, 3)) // partition 0 now ends at offset 7
		w.expectStarts(want, "1000 12 0")
	}
}

func TestShareSubscriptionLifetime(t *testing.T) {
	unsubscribe := alterShareCmd(&metav1.AlterShareGroup{Name: "q", Unsubscribe: []string{"t"}})
	for name, c := range map[string]struct {
		commands [][]byte
		survives bool
	}{
		"second subscribe":         {[][]byte{subscribeCmd("q", 1, 8)}, true},
		"topic deleted":            {[][]byte{softDeleteCmd(1, 5)}, true},
		"topic undeleted":          {[][]byte{softDeleteCmd(1, 5), undeleteCmd(1, "other")}, true},
		"topic purged":             {[][]byte{softDeleteCmd(1, 5), purgeDeletedTopicCmd(1, 5)}, false},
		"topic deleted now":        {[][]byte{deleteTopicCmd(1)}, false},
		"unsubscribed":             {[][]byte{unsubscribe}, false},
		"deleted and unsubscribed": {[][]byte{softDeleteCmd(1, 5), unsubscribe}, false},
		"queue deleted":            {[][]byte{deleteShareCmd("q")}, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newShareFixture(t)
			before := w.machine.State()
			for _, command := range c.commands {
				w.mustApplyCommand(command)
			}

			w.expectSubscription(7, c.survives)
			if g, ok := before.ShareGroup("q"); !ok || !g.Reads(1) || !before.HasShareSubscription(7) {
				t.Error("the commands changed an earlier State")
			}
		})
	}
}

func TestShareCommandsRejected(t *testing.T) {
	w := newShareFixture(t)
	configure := func(name, value string) []byte {
		return alterShareCmd(&metav1.AlterShareGroup{Name: "q", Settings: map[string]string{name: value}})
	}

	expectShareRejection(t, w, subscribeCmd("", 1, 8), ErrInvalid)
	expectShareRejection(t, w, subscribeCmd(strings.Repeat("x", ShareGroupNameBytesMax+1), 1, 8), ErrInvalid)
	expectShareRejection(t, w, subscribeCmd("other", 1, 7), ErrInvalid)
	expectShareRejection(t, w, subscribeCmd("other", 1, 0), ErrInvalid)
	expectShareRejection(t, w, subscribeCmd("other", 9, 8), ErrUnknownTopic)
	expectShareRejection(t, w, configure(share.ConfigDeadLetterTopic, "t"), ErrInvalid)
	expectShareRejection(t, w, configure("x", strings.Repeat("x", SettingBytesMax)), ErrInvalid)
	expectShareRejection(t, w, alterShareCmd(&metav1.AlterShareGroup{Name: "other"}), ErrUnknownShareGroup)
	expectShareRejection(t, w, alterShareCmd(&metav1.AlterShareGroup{Name: "q", Exclusive: true}), ErrShareGroupExists)
	expectShareRejection(t, w, deleteShareCmd("other"), ErrUnknownShareGroup)
	expectShareRejection(t, w, resetShareCmd(9, &metav1.ShareStartOffset{}, &metav1.ShareStartOffset{Partition: 1}),
		ErrInvalid)
	w.expectStarts("1 -1 50")
}

// fillShareGroups replaces all groups, without the cost of a command for each. Their subscriptions
// are to topics that do not exist.
func (w *fixture) fillShareGroups(groups, topics, startOffsets int) {
	offsets := slices.Repeat([]*metav1.ShareStartOffset{{}}, startOffsets)
	var all []*ShareGroup
	for i := range groups {
		g := &metav1.ShareGroup{Name: fmt.Sprintf("g%05d", i)}
		for j := range topics {
			id := uint64(1000 + i*topics + j)
			g.Subscriptions = append(g.Subscriptions,
				&metav1.ShareSubscription{TopicId: id, SubscriptionId: id, StartOffsets: offsets})
		}
		all = append(all, newShareGroup(g))
	}
	w.machine.state = withShareGroups(w.machine.state, all)
}

// Each limit admits its last unit, rejects the next one, and admits it after a deletion.
func TestShareLimits(t *testing.T) {
	for name, c := range map[string]struct {
		groups, topics, startOffsets int
		last, next                   []byte
	}{
		"groups":        {ShareGroupsMax - 2, 1, 0, subscribeCmd("a", 1, 8), subscribeCmd("b", 1, 9)},
		"topics":        {1, ShareGroupTopicsMax - 1, 0, subscribeCmd("g00000", 1, 8), subscribeCmd("g00000", 2, 9)},
		"subscriptions": {271, 369, 0, subscribeCmd("q", 1, 7), subscribeCmd("a", 1, 9)}, // 99,999 without q
		"start offsets": {
			1, 1, ShareStartOffsetsMax - 1,
			resetShareCmd(1, &metav1.ShareStartOffset{}), resetShareCmd(1, &metav1.ShareStartOffset{Partition: 1}),
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newLatestVersionFixture(t)
			w.mustApplyCommand(addPartitionsCmd(1, 2))
			w.mustApplyCommand(createTopicCmd(2, "u", 1, 1))
			w.fillShareGroups(c.groups, c.topics, c.startOffsets)
			w.mustApplyCommand(subscribeCmd("q", 1, 7))

			w.mustApplyCommand(c.last)
			w.mustApplyCommand(c.last)
			expectShareRejection(t, w, c.next, ErrClusterLimitReached)

			w.mustApplyCommand(deleteShareCmd("g00000"))
			w.mustApplyCommand(c.next)
		})
	}
}

// FuzzShareCommands applies any two commands to a cluster that has a queue, with the checks of
// FuzzApply.
func FuzzShareCommands(f *testing.F) {
	f.Add(subscribeCmd("r", 1, 8), deleteTopicCmd(1))
	f.Add(resetShareCmd(5, &metav1.ShareStartOffset{Offset: 9}), deleteShareCmd("q"))
	f.Add(softDeleteCmd(1, 5), alterShareCmd(&metav1.AlterShareGroup{
		Name: "q", Unsubscribe: []string{"t"}, Settings: map[string]string{"a": "b"}, RemoveSettings: []string{"a"},
	}))

	f.Fuzz(func(t *testing.T, first, second []byte) {
		x := &fuzzRunner{t: t, neverRestartedReplica: newShareFixture(t), restartingReplica: newShareFixture(t)}
		for _, command := range [][]byte{first, second} {
			x.applyEntry([][]byte{command})
			x.restartingReplica.reopenStateMachine()

			got := x.restartingReplica.machine.State().shareGroups.dump()
			if want := x.neverRestartedReplica.machine.State().shareGroups.dump(); got != want {
				t.Fatalf("share groups after a restart = %s, want %s", got, want)
			}
		}
	})
}

func (t *shareGroupTable) dump() string {
	return fmt.Sprint(t.byName, t.subscriptionIDs, t.startOffsetCount)
}
