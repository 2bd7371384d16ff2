package mirror

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	deleteHorizonFlag = 0x40
	// batchPrefixBytes is the size of a batch's base offset and length.
	batchPrefixBytes = 12
)

// writeUnusualBatches makes the source store the batches that the copier must repair, and returns
// their topics.
func writeUnusualBatches(t *testing.T, b *broker) (topics []string) {
	source := b.newClient(t)
	source.CreateTopic(t, "compacted", 1, harness.Settings{
		"cleanup.policy":            "compact",
		"segment.ms":                "1",
		"min.cleanable.dirty.ratio": "0",
	})
	source.produce(t, "compacted", keyed("a", "b", "replaced")...)
	source.produce(t, "compacted", append(keyed("replaced"), &kgo.Record{Key: []byte("deleted")})...)
	source.produce(t, "compacted", keyed("in the active segment")...)

	source.CreateTopic(t, "trimmed", 1, nil)
	source.produce(t, "trimmed", variedRecords(0, 1)...)
	source.deleteRecords(t, "trimmed", 3)
	b.waitForDurableLogStart(t, "trimmed", 3)

	large := variedRecords(0, 1)
	for i, r := range large {
		r.Value = bytes.Repeat([]byte{byte(i)}, 900<<10)
	}
	source.CreateTopic(t, "large", 1, nil)
	producer := source.newProducer(t, "large", kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	testkit.Must(t, send(testkit.Context(t), producer, large...))

	source.waitForBatch(t, "compacted", 0, "has lost its last record", func(b *kmsg.RecordBatch) bool {
		return b.NumRecords == 2 && b.LastOffsetDelta == 2
	})
	source.waitForBatch(t, "compacted", 4, "has a delete horizon", func(b *kmsg.RecordBatch) bool {
		return b.Attributes&deleteHorizonFlag != 0
	})
	source.waitForBatch(t, "trimmed", 3, "starts before the log start", func(b *kmsg.RecordBatch) bool {
		return b.FirstOffset < 3
	})
	source.waitForBatch(t, "large", 0, "exceeds 8 MiB uncompressed", func(b *kmsg.RecordBatch) bool {
		return int(b.NumRecords)*len(large[0].Value) > 8<<20
	})
	return []string{"compacted", "trimmed", "large"}
}

// waitForBatch waits until the batch at an offset of partition 0 matches.
func (c *kafkaClient) waitForBatch(
	t *testing.T, topic string, offset int64, what string, matches func(*kmsg.RecordBatch) bool,
) {
	t.Helper()
	topics, err := c.admin.ListTopics(testkit.Context(t), topic)
	testkit.Must(t, err)

	partition := kmsg.NewFetchRequestTopicPartition()
	partition.FetchOffset = offset
	partition.PartitionMaxBytes = 1 << 20
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{
		TopicID:    topics[topic].ID,
		Partitions: []kmsg.FetchRequestTopicPartition{partition},
	}}

	waitUntil(t, "a batch of topic "+topic+" "+what, func() error {
		resp, err := req.RequestWith(testkit.Context(t), c)
		testkit.Must(t, err)

		var batch kmsg.RecordBatch
		testkit.Must(t, batch.ReadFrom(resp.Topics[0].Partitions[0].RecordBatches))
		if !matches(&batch) {
			batch.Records = nil
			return fmt.Errorf("the batch is %+v", batch)
		}
		return nil
	})
}

// truncateAfterFirstBatch makes a stopped broker lose records, as after a power loss.
func truncateAfterFirstBatch(t *testing.T, segment string) {
	var batch kmsg.RecordBatch
	testkit.Must(t, batch.ReadFrom([]byte(readFile(t, segment))))
	testkit.Must(t, os.Truncate(segment, int64(batchPrefixBytes+batch.Length)))
}

// writeOldFormat gives a stopped broker a record in message format 1. Kafka 4 still serves that
// format, but does not accept it from producers.
func writeOldFormat(t *testing.T, segment string) {
	message := kmsg.MessageV1{Magic: 1, Timestamp: time.Now().UnixMilli(), Value: bytes.Repeat([]byte("old"), 5)}
	body := message.AppendTo(nil)[batchPrefixBytes:]
	message.MessageSize = int32(len(body))
	message.CRC = int32(crc32.ChecksumIEEE(body[crc32.Size:]))
	writeFile(t, segment, string(message.AppendTo(nil)))
}
