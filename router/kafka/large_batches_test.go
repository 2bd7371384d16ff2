package kafka_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func batchWithOneRecord(t *testing.T, codec recordbatch.Codec, valueBytes int) []byte {
	b, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{Value: make([]byte, valueBytes)}})
	must(t, err)
	b, err = recordbatch.CompressLarge(b, codec)
	must(t, err)
	return b
}

func TestTopicAndMemoryLimitLargeBatches(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1, func(cfg *node.Config) { cfg.MemoryBytes = 512 << 20 })
		const large, huge = "max.message.bytes=16000000", "max.message.bytes=50000000"
		const advice = "set the topic's max.message.bytes above 4194304"

		for i, x := range []struct {
			settings   string
			codec      recordbatch.Codec
			valueBytes int
			rejection  string
		}{
			{large, recordbatch.Plain, 15_999_000, ""},
			{large, recordbatch.Zstd, 16_500_000, ""},
			{large + " compression.type=lz4", recordbatch.Snappy, 12_000_000, ""},
			{"max.message.bytes=100000", recordbatch.Zstd, 5_600_000, ""},
			{"max.message.bytes=100000", recordbatch.Zstd, 9_000_000, advice},
			{"", recordbatch.Zstd, 5_600_000, advice},
			{"", recordbatch.Plain, 12_000_000, "this node accepts batches of at most 8388608 bytes"},
			{large, recordbatch.Plain, 16_000_000, "max.message.bytes limits batches to at most 16000000 bytes"},
			{huge, recordbatch.Plain, 30_000_000, "node 1 has memory only for batches of at most 16777216 bytes"},
			{huge, recordbatch.LZ4, 30_000_000, "node 1 has memory only for batches of at most 16777216 bytes"},
		} {
			topic := c.newConfigTestTopic(t, fmt.Sprint("t", i), x.settings)
			got := topic.produce(batchWithOneRecord(t, x.codec, x.valueBytes))
			if x.rejection != "" {
				if got.ErrorCode != kerr.MessageTooLarge.Code || !strings.Contains(*got.ErrorMessage, x.rejection) {
					t.Errorf("case %d: Produce = %d, %q, want %q", i, got.ErrorCode, *got.ErrorMessage, x.rejection)
				}
				continue
			}

			must(t, kerr.ErrorForCode(got.ErrorCode))
			fetches := c.kafkaClient(kgo.ConsumeTopics(topic.name)).PollFetches(c.ctx)
			must(t, fetches.Err())
			if r := fetches.Records(); len(r) != 1 || !bytes.Equal(r[0].Value, make([]byte, x.valueBytes)) {
				t.Errorf("case %d: fetched %d records, want the one that was produced", i, len(r))
			}
		}

		health, err := c.goClient.ClusterHealth(c.ctx)
		must(t, err)
		if !health.GetHealthy() || !strings.Contains(fmt.Sprint(health.GetNotes()), "--memory 1526MiB") {
			t.Errorf("health = %v, want a healthy cluster with a note about the memory", health)
		}
	})
}
