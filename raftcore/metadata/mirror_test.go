package metadata

import (
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func mirrorOf(cluster string) *metav1.Mirror {
	return &metav1.Mirror{SourceClusterId: cluster, SourceTopicId: make([]byte, sourceTopicIDBytes)}
}

func startMirrorCmd(topic uint64, m *metav1.Mirror) []byte {
	c := &metav1.StartMirror{TopicId: topic, Mirror: m}
	return encodeCommand(&metav1.Command{Command: &metav1.Command_StartMirror{StartMirror: c}})
}

func promoteCmd(cut []int64, topics ...uint64) []byte {
	c := &metav1.PromoteMirrors{}
	for _, id := range topics {
		c.Topics = append(c.Topics, &metav1.PromoteMirrors_Entry{TopicId: id, Cut: cut})
	}
	return encodeCommand(&metav1.Command{Command: &metav1.Command_PromoteMirrors{PromoteMirrors: c}})
}

func mirrorFaultCmd(f *metav1.MirrorFault) []byte {
	c := &metav1.RecordMirrorFault{TopicId: 1, Fault: f}
	return encodeCommand(&metav1.Command{Command: &metav1.Command_RecordMirrorFault{RecordMirrorFault: c}})
}

// expectMirror checks topic 1 before and after a restart.
func (w *fixture) expectMirror(want *metav1.Mirror) {
	w.t.Helper()
	for range 2 {
		if topic, _ := w.machine.State().Topic(1); !proto.Equal(topic.GetMirror(), want) {
			w.t.Fatalf("Topic(1).Mirror = %v, want %v", topic.GetMirror(), want)
		}
		w.reopenStateMachine()
	}
}

func TestMirrorSurvivesTopicChanges(t *testing.T) {
	w := newFixtureWithNodes(t, "", "")
	create := encodeCommand(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: "t", Partitions: 1, Replicas: 1, RequestId: make([]byte, 16), Mirror: mirrorOf("old"),
	}}})

	w.entryClusterVersion = raftcore.Version8
	checkCommandRejected(t, w, create, ErrInvalid)
	if o := w.applyCommand(startMirrorCmd(1, mirrorOf("old"))); o.Verdict != raftcore.Invalid {
		t.Errorf("StartMirror at version 8 = %v, want Invalid", o)
	}

	w.entryClusterVersion = raftcore.Version9
	for _, c := range [][]byte{
		create, alterTopicCmd(&metav1.AlterTopic{TopicId: 1, RetentionMs: proto.Int64(5)}),
		moveReplicasCmd(2, 2), replicaMoveCompletedCmd(2, 1), addPartitionsCmd(1, 2),
	} {
		w.mustApplyCommand(c)
		w.expectMirror(mirrorOf("old"))
	}

	w.mustApplyCommand(softDeleteCmd(1, 5))
	w.reopenStateMachine()
	w.mustApplyCommand(undeleteCmd(1, ""))
	w.expectMirror(mirrorOf("old"))
}

func TestMirrorLifecycle(t *testing.T) {
	w := newLatestVersionFixture(t)
	checkCommandRejected(t, w, promoteCmd([]int64{5}, 1), ErrInvalid)
	w.mustApplyCommand(startMirrorCmd(1, mirrorOf("old")))

	checkCommandRejected(t, w, promoteCmd([]int64{5}, 1, 99), ErrUnknownTopic)
	for _, c := range [][]byte{
		startMirrorCmd(1, nil), startMirrorCmd(1, mirrorOf("other")),
		promoteCmd(nil, 1), promoteCmd([]int64{-1}, 1), promoteCmd([]int64{1, 2}, 1),
		mirrorFaultCmd(nil), mirrorFaultCmd(&metav1.MirrorFault{Partition: 1, ToOffset: 1}),
	} {
		checkCommandRejected(t, w, c, ErrInvalid)
	}

	want := mirrorOf("old")
	want.Existed = true
	want.Faults = []*metav1.MirrorFault{{FromOffset: 1, ToOffset: 4}, {Diverged: true, ToOffset: 9}}
	w.mustApplyCommand(mirrorFaultCmd(&metav1.MirrorFault{FromOffset: 1, ToOffset: 2}))
	w.mustApplyCommand(mirrorFaultCmd(want.Faults[1]))
	w.mustApplyCommand(mirrorFaultCmd(&metav1.MirrorFault{FromOffset: 3, ToOffset: 4}))
	w.expectMirror(want)

	want.Cut = []int64{0}
	w.mustApplyCommand(promoteCmd(want.Cut, 1))
	if o := w.applyCommand(promoteCmd([]int64{7}, 1)); o.Verdict != raftcore.Duplicate {
		t.Errorf("second PromoteMirrors = %v, want Duplicate", o)
	}
	w.expectMirror(want)

	// A promoted topic can follow again, without its cut and faults.
	want = mirrorOf("other")
	w.mustApplyCommand(startMirrorCmd(1, want))
	want.Existed = true
	w.expectMirror(want)
}

func TestMirrorRepairNeedsVersion10(t *testing.T) {
	promote := encodeCommand(&metav1.Command{Command: &metav1.Command_PromoteMirrors{
		PromoteMirrors: &metav1.PromoteMirrors{
			Topics: []*metav1.PromoteMirrors_Entry{{TopicId: 1, Cut: []int64{0}}},
			TimeMs: 7,
		},
	}})

	for _, version := range []raftcore.Version{raftcore.Version9, raftcore.Version10} {
		w := newLatestVersionFixture(t)
		w.entryClusterVersion = version
		w.mustApplyCommand(startMirrorCmd(1, mirrorOf("old")))
		w.mustApplyCommand(promote)
		topic, _ := w.machine.State().Topic(1)
		isHeld := topic.GetMirror().GetPromotedMs() == 7

		w.mustApplyCommand(startMirrorCmd(1, mirrorOf("old")))
		w.mustApplyCommand(softDeleteCmd(1, 5))
		w.reopenStateMachine()
		isReserved := w.machine.State().AutoCreateBlocks().Blocks(topic.GetName())

		if want := version == raftcore.Version10; isHeld != want || isReserved != want {
			t.Errorf("version %d: retention is held = %v, name is reserved = %v, want %v",
				version, isHeld, isReserved, want)
		}
	}
}

func TestStartMirrorResolvesOnlySeenFaults(t *testing.T) {
	w := newLatestVersionFixture(t)
	resolve := encodeCommand(&metav1.Command{Command: &metav1.Command_StartMirror{StartMirror: &metav1.StartMirror{
		TopicId: 1, Mirror: mirrorOf("old"), ResolvesFaultsUntilMs: 5, OnlyIfFollowing: true,
	}}})
	checkCommandRejected(t, w, resolve, ErrInvalid)

	want := mirrorOf("old")
	want.Faults = []*metav1.MirrorFault{
		{ToOffset: 1, TimeMs: 5}, {ToOffset: 2, TimeMs: 6, Cause: gapCauseCompacted},
		{ToOffset: 3, TimeMs: 5, Diverged: true},
	}
	w.mustApplyCommand(startMirrorCmd(1, want))
	w.mustApplyCommand(resolve)

	want.Existed = true
	want.Faults = want.Faults[:2]
	w.expectMirror(want)
}
