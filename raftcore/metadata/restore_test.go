package metadata

import (
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func TestRestoreMarkStaysFinished(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	create := encodeCommand(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: "t", Partitions: 1, Replicas: 1, RequestId: make([]byte, RequestIDBytes),
		Restore: &metav1.TopicRestore{StartMs: 1, TimeMs: 1, SchemasUnknown: true},
	}}})

	w.entryClusterVersion = raftcore.Version11
	checkCommandRejected(t, w, create, ErrInvalid)

	w.entryClusterVersion = raftcore.Version12
	id := w.mustApplyCommand(create).(*metav1.Topic).GetTopicId()
	for _, c := range []*metav1.AlterTopic{
		{TopicId: id, Restore: &metav1.TopicRestore{TimeMs: 2, Finished: true}},
		{TopicId: id, Restore: &metav1.TopicRestore{TimeMs: 3}},
		{TopicId: id, RetentionMs: proto.Int64(5)},
	} {
		w.mustApplyCommand(alterTopicCmd(c))
	}

	w.reopenStateMachine()
	topic, _ := w.machine.State().Topic(id)
	want := &metav1.TopicRestore{StartMs: 1, TimeMs: 3, Finished: true, SchemasUnknown: true}
	if !proto.Equal(topic.GetRestore(), want) {
		t.Errorf("Topic.restore = %v, want %v", topic.GetRestore(), want)
	}

	other := w.mustApplyCommand(createTopicCmd(1, "other", 1, 1)).(*metav1.Topic).GetTopicId()
	checkCommandRejected(t, w, alterTopicCmd(&metav1.AlterTopic{TopicId: other, Restore: want}), ErrInvalid)
}
