package metadata

import (
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func switchOffsetsTopicCmd(value string) []byte {
	return encodeCommand(&metav1.Command{Command: &metav1.Command_AlterCluster{AlterCluster: &metav1.AlterCluster{
		Defaults: []*metav1.TopicSetting{{Name: OffsetsTopicSetting, Value: &value}},
	}}})
}

func TestOffsetsTopicFollowsItsSetting(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	w.entryClusterVersion = raftcore.LatestSupportedVersion
	checkCommandRejected(t, w, switchOffsetsTopicCmd("true"), ErrInvalid) // there are no coordinators

	w.mustApplyCommand(createCoordinatorTopicCmd(4))
	w.mustApplyCommand(createTopicCmd(1, CoordinatorTopicName, 1, 1))
	checkCommandRejected(t, w, switchOffsetsTopicCmd("true"), ErrInvalid)
	w.mustApplyCommand(switchOffsetsTopicCmd("false"))
	if got := w.machine.State().TopicCount(); got != 1 {
		t.Fatalf("%d topics are left after turning the offsets topic off, want the user's topic", got)
	}

	w.mustApplyCommand(deleteTopicCmd(1))
	w.mustApplyCommand(switchOffsetsTopicCmd("true"))
	w.mustApplyCommand(switchOffsetsTopicCmd("true"))
	w.reopenStateMachine()
	topic := w.machine.State().OffsetsTopic()
	if len(topic.GetPartitions()) != 4 || !topic.GetConfig().GetCompacting() {
		t.Fatalf("OffsetsTopic() = %v, want 4 compacted partitions", topic)
	}

	id := topic.GetTopicId()
	for _, c := range [][]byte{deleteTopicCmd(id), addPartitionsCmd(id, 5), setReplicationFactorCmd(id, 1)} {
		checkCommandRejected(t, w, c, ErrInvalid)
	}

	w.mustApplyCommand(switchOffsetsTopicCmd("false"))
	w.reopenStateMachine()
	if _, isKnown := w.machine.State().Known(id); isKnown {
		t.Error("Known(offsets topic) = true after turning it off, want a permanent deletion")
	}
}
