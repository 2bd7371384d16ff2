package kafka_test

import (
	"errors"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// withMirrorTopic runs a test with the topic of createMirror, which ends at offset 5.
func withMirrorTopic(t *testing.T, test func(t *testing.T, topic *fetchTestTopic, id uint64)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		topic := &fetchTestTopic{cluster: startCluster(t, 1), name: "t"}
		id := topic.createMirror()
		topic.id = topic.metadata().TopicID
		test(t, topic, id)
	})
}

func TestFetchAheadOfMirrorWaits(t *testing.T) {
	withMirrorTopic(t, func(t *testing.T, topic *fetchTestTopic, id uint64) {
		topic.fetchAndCheck(topic.request(partitionAtOffset(0, 7)), "0:[0,5)")
		topic.fetchAndCheck(topic.request(partitionAtOffset(0, -1)), "0:OFFSET_OUT_OF_RANGE")

		response := topic.startRequest(1, withLongWait(topic.request(partitionAtOffset(0, 7))))
		topic.awaitWaitingReaders(1, 0, 1)
		mirrors := topic.goClient.Mirrors()
		must(t, mirrors.Append(topic.ctx, 0, []*multiraftv1.AppendItem{skipItem(id, 5, 6)}))
		testkit.AdvanceClock(t, time.Second)

		batch := &multiraftv1.AppendItem_Batch{}
		var err error
		batch.Batch, err = recordbatch.EncodeWithOffsets(nil, recordbatch.None, []client.Record{{Offset: 7}})
		must(t, err)
		must(t, mirrors.Append(topic.ctx, 0, []*multiraftv1.AppendItem{
			{TopicId: id, KeepOffsets: true, ExpectedOffset: new(int64(6)), Content: batch},
		}))
		topic.checkFetchResponse(response(), "0:[0,8)+")
	})
}

func TestFetchAheadOfPromotedMirrorFails(t *testing.T) {
	withMirrorTopic(t, func(t *testing.T, topic *fetchTestTopic, id uint64) {
		session := topic.openSession("0:[0,5)", partitionAtOffset(0, 7))
		topic.fetchAndCheck(session.nextRequest(), "")

		topic.promoteMirror(id)
		topic.fetchAndCheck(session.nextRequest(), "0:OFFSET_OUT_OF_RANGE")
		topic.fetchAndCheck(topic.request(partitionAtOffset(0, 7)), "0:OFFSET_OUT_OF_RANGE")
	})
}

// The Go client reports such an offset to the application, and does not move to another one.
func TestConsumerAheadOfMirrorFails(t *testing.T) {
	withMirrorTopic(t, func(t *testing.T, topic *fetchTestTopic, id uint64) {
		must(t, topic.goClient.CommitOffsets(topic.ctx, "g", &multiraftv1.OffsetToCommit{TopicId: id, Offset: 7}))
		consumer, err := topic.goClient.NewConsumer(topic.ctx, "g", []string{"t"}, client.ConsumerConfig{})
		must(t, err)
		defer consumer.Close()

		if record, err := consumer.Next(topic.ctx); !errors.Is(err, client.OffsetOutOfRange) {
			t.Errorf("Next() = %v, %v, want OffsetOutOfRange", record, err)
		}
	})
}
