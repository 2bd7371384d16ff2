package metadata

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func createTopicAtOffsetsCmd(request int, name string, partitions uint32, offsets ...int64) []byte {
	return encodeCommand(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name:         name,
		Partitions:   partitions,
		Replicas:     1,
		RequestId:    fmt.Appendf(nil, "%016d", request),
		FirstOffsets: offsets,
	}}})
}

func TestInitialOffsetsSurviveTopicChanges(t *testing.T) {
	w := newFixtureWithNodes(t, "", "")
	// Custom starting offsets are rejected before cluster version 4.
	checkCommandRejected(t, w, createTopicAtOffsetsCmd(1, "t", 2, 5, 0), ErrInvalid)
	w.entryClusterVersion = raftcore.Version4

	id := w.mustApplyCommand(createTopicAtOffsetsCmd(1, "t", 2, 5, 0)).(*metav1.Topic).GetTopicId()
	want := func(after string, offsets ...raftcore.Offset) {
		t.Helper()
		for range 2 {
			topic, _ := w.machine.State().Topic(id)
			for p, o := range offsets {
				if got := PartitionInitialOffset(topic, uint32(p)); got != o {
					t.Errorf("after %s: PartitionInitialOffset(%d) = %d, want %d", after, p, got, o)
				}
			}
			w.reopenStateMachine()
		}
	}

	want("its creation", 5, 0)
	w.mustApplyCommand(alterTopicCmd(&metav1.AlterTopic{TopicId: id, RetentionMs: proto.Int64(5)}))
	want("another retention", 5, 0)
	w.mustApplyCommand(moveReplicasCmd(2, 2))
	w.mustApplyCommand(replicaMoveCompletedCmd(2, 1))
	want("a move", 5, 0)
	w.mustApplyCommand(addPartitionsCmd(id, 3))
	want("another partition", 5, 0, 0)
	if o := w.applyCommand(createTopicAtOffsetsCmd(1, "t", 2, 7, 7)); o.Verdict != raftcore.Duplicate {
		t.Errorf("retried CreateTopic with other initial offsets = %v, want Duplicate", o)
	}
	want("the same request with others", 5, 0, 0)
}

func TestInitialOffsetsRejectInvalidValues(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	w.entryClusterVersion = raftcore.Version4
	for _, offsets := range [][]int64{{1}, {1, 2, 3}, {-1, 0}, {0, FirstOffsetMax + 1}} {
		checkCommandRejected(t, w, createTopicAtOffsetsCmd(1, "t", 2, offsets...), ErrInvalid)
	}

	w.mustApplyCommand(createTopicAtOffsetsCmd(1, "t", 2, FirstOffsetMax, 0))
	topic, _ := w.machine.State().Topic(1)
	for _, offsets := range [][]int64{{1, 2, 3}, {-1, 0}} {
		damaged := proto.Clone(topic).(*metav1.Topic)
		damaged.FirstOffsets = offsets
		w.writeTopicToDatabase(damaged)
		if _, err := w.openStateMachine(); !errors.Is(err, ErrCorrupt) {
			t.Errorf("Open() with stored initial offsets %d = %v, want ErrCorrupt", offsets, err)
		}
	}
}

func (w *fixture) writeTopicToDatabase(t *metav1.Topic) {
	w.t.Helper()
	var b store.Batch
	putProtoMessage(&b, w.machine.storeKeyForIDs(topicKeySpace, t.GetTopicId()), t)
	w.commitBatch(&b)
}
