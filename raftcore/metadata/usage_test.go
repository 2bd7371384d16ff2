package metadata

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/capacity"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func (w *fixture) usageOf(l *capacity.Limit) capacity.Usage {
	all := w.machine.State().Usage()
	return all[slices.IndexFunc(all, func(u capacity.Usage) bool { return u.Limit == l })]
}

func TestReplicaLimitFollowsSmallestNode(t *testing.T) {
	w := newFixtureAtLatestVersion(t)
	for id, replicas := range map[raftcore.NodeID]uint64{1: 1000, 2: 10} {
		known, _ := w.machine.State().Node(id)
		n := proto.CloneOf(known)
		n.SupportedVersion, n.ReplicasMax = uint32(raftcore.LatestSupportedVersion), replicas
		w.mustApplyCommand(registerNodeCmd(n))
	}

	id := w.mustApplyCommand(createTopicCmd(1, "a", 14, 2)).(*metav1.Topic).GetTopicId()
	for _, command := range [][]byte{
		createTopicCmd(2, "b", 1, 3), addPartitionsCmd(id, 16), setReplicationFactorCmd(id, 3),
	} {
		if err := mustBeRejected(t, w.applyCommand(command)); !strings.Contains(err.Error(), "--memory") {
			t.Errorf("the refusal is %q, want it to name --memory", err)
		}
	}

	w.mustApplyCommand(addPartitionsCmd(id, 15))
	if u := w.usageOf(capacity.ReplicaCount); u.Used != 30 || u.Max != 30 {
		t.Errorf("the usage is %+v, want 30 of 30 replicas", u)
	}
	w.mustApplyCommand(setReplicationFactorCmd(id, 1))
	w.mustApplyCommand(createTopicCmd(2, "b", 1, 3))
}

func TestTestTopicsArePurgedFirst(t *testing.T) {
	w := newFixtureAtLatestVersion(t)
	now := int64(0)
	createAndDelete := func(name string, bytes uint64, isEmpty bool) {
		now++
		w.mustApplyCommand(encodeCommand(&metav1.Command{Command: &metav1.Command_DeleteTopic{
			DeleteTopic: &metav1.DeleteTopic{
				TopicId: w.createNamedTopic(name), Waits: true, TimeMs: now, RecordBytes: bytes, IsEmpty: isEmpty,
			},
		}}))
	}
	wantKept := func(want bool, names ...string) {
		t.Helper()
		for _, name := range names {
			if got := len(w.machine.State().DeletedNamed(name)) > 0; got != want {
				t.Errorf("topic %s can be undeleted: %v, want %v", name, got, want)
			}
		}
	}

	createAndDelete("unknown-size", 0, false)
	createAndDelete("large", 1<<30, false)
	createAndDelete("small", 100, false)
	for i := range DeletedTopicsMax + 10 {
		createAndDelete(fmt.Sprint("empty-", i), 0, true)
	}
	wantKept(true, "unknown-size", "large", "small")
	if u := w.usageOf(capacity.DeletedTopicCount); u.Used != 3 {
		t.Errorf("the usage is %+v, want only the 3 topics with records", u)
	}

	for i := range DeletedTopicsMax - 3 {
		createAndDelete(fmt.Sprint("ci-", i), 100, false)
	}
	want := `"ci-*" accounts for 99%, and topic small would be purged first`
	if u := w.usageOf(capacity.DeletedTopicCount); u.Cause != want {
		t.Errorf("the cause is %q, want %q", u.Cause, want)
	}

	createAndDelete("last", 1, false)
	wantKept(true, "unknown-size", "large", "last")
	wantKept(false, "small")
}
