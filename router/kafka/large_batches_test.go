package kafka_test

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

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

// dialWithRequest sends the first bytes of a request, or all of it if that is 0.
func (c *cluster) dialWithRequest(req kmsg.Request, bytes int) *rawConn {
	conn := c.dial(c.Nodes[1].KafkaAddrs()[0])
	encoded := kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 1)
	conn.send(encoded[:cmp.Or(bytes, len(encoded))])
	return conn
}

func newProduceOfSizes(t *testing.T, topic string, acks int16, valueBytes ...int) *kmsg.ProduceRequest {
	req := &kmsg.ProduceRequest{Version: 8, Acks: acks, TimeoutMillis: 30_000}
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic}}
	for _, bytes := range valueBytes {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions,
			kmsg.ProduceRequestTopicPartition{Records: batchWithOneRecord(t, recordbatch.Plain, bytes)})
	}
	return req
}

func (c *cluster) wantValueSizes(topic string, want ...int) {
	c.t.Helper()
	var got []int
	for consumer := c.kafkaClient(kgo.ConsumeTopics(topic)); len(got) < len(want); {
		fetches := consumer.PollFetches(c.ctx)
		must(c.t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, len(r.Value)) })
	}

	if !slices.Equal(got, want) {
		c.t.Errorf("%s has values of %v bytes, want %v", topic, got, want)
	}
}

func runWithLittleMemory(t *testing.T, test func(*cluster)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		c := startCluster(t, 1, func(cfg *node.Config) { cfg.MemoryBytes = 512 << 20 })
		c.newConfigTestTopic(t, "t", "max.message.bytes=16000000").produce(batchWithOneRecord(t, recordbatch.Plain, 1))
		test(c)
	})
}

func TestRequestBeyondMemoryIsStoredInOrder(t *testing.T) {
	runWithLittleMemory(t, func(c *cluster) {
		const large, tooLarge = 12_000_000, 17_000_000
		sizes := []int{large, 2, 3_000_000, tooLarge, large, 3}

		resp := &kmsg.ProduceResponse{Version: 8}
		must(c.t, resp.ReadFrom(c.dialWithRequest(newProduceOfSizes(t, "t", -1, sizes...), 0).readResponse()[4:]))
		var offsets []int64
		for _, p := range resp.Topics[0].Partitions {
			offsets = append(offsets, p.BaseOffset)
		}
		if want := []int64{1, 2, 3, -1, 4, 5}; len(resp.Topics) != 1 || !slices.Equal(offsets, want) {
			t.Errorf("the response has %d topics and the offsets %v, want 1 and %v", len(resp.Topics), offsets, want)
		}

		if !c.dialWithRequest(newProduceOfSizes(t, "t", 0, sizes...), 0).isClosedByNode() {
			t.Error("the connection stayed open after an error with acks=0")
		}

		stored := slices.Delete(sizes, 3, 4)
		c.wantValueSizes("t", slices.Concat([]int{1}, stored, stored)...)
	})
}

func TestSlowUploadEndsOnlyIfOthersWait(t *testing.T) {
	runWithLittleMemory(t, func(c *cluster) {
		const large, sentFirst = 15_000_000, 1 << 20
		produce := newProduceOfSizes(t, "t", -1, large)
		rest := kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, produce, 1)[sentFirst:]

		paused := c.dialWithRequest(produce, sentFirst)
		testkit.AdvanceClock(c.t, 15*time.Second)
		paused.send(rest)
		paused.readResponse()

		trickling := c.dialWithRequest(produce, sentFirst)
		for i := range 4 {
			testkit.AdvanceClock(c.t, 2*time.Second)
			trickling.send(rest[i : i+1])
		}

		began := time.Now()
		c.dialWithRequest(produce, 0).readResponse()
		if waited := time.Since(began); waited > 2*time.Second || !trickling.isClosedByNode() {
			t.Errorf("a producer waited for %v, want the slow one to be disconnected at once", waited)
		}
		c.wantValueSizes("t", 1, large, large)
	})
}

func TestStalledClientsDoNotKeepMemoryForLargeBatches(t *testing.T) {
	runWithLittleMemory(t, func(c *cluster) {
		const large = 15_000_000
		produce := newProduceOfSizes(t, "t", -1, large)
		stalledProducer := c.dialWithRequest(produce, 1<<20)
		c.dialWithRequest(produce, 0).readResponse()
		if !stalledProducer.isClosedByNode() {
			t.Error("the stalled producer is still connected")
		}

		fetch := kmsg.NewPtrFetchRequest()
		fetch.Version, fetch.MinBytes, fetch.MaxWaitMillis = 11, 1, 1000
		p := kmsg.NewFetchRequestTopicPartition()
		p.FetchOffset, p.PartitionMaxBytes = 1, 1<<20
		fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		slowConsumer := c.dialWithRequest(fetch, 0)
		c.wantValueSizes("t", 1, large)

		resp := &kmsg.FetchResponse{Version: 11}
		must(c.t, resp.ReadFrom(slowConsumer.readResponse()[4:]))
		records, err := recordbatch.Decode(resp.Topics[0].Partitions[0].RecordBatches)
		if err != nil || len(records) != 1 || len(records[0].Value) != large {
			t.Errorf("the slow consumer got %d records and %v, want the large one", len(records), err)
		}
	})
}
