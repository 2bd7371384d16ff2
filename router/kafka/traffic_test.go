package kafka_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/rot"
)

var labeledSeries = regexp.MustCompile(`(?m)^multiraft_((?:topic|user)_\w+)\{(?:topic|user)="([^"]*)"\} (\S+)$`)

// trafficMetrics returns the sums over all nodes, by metric and by topic or user.
func (c *cluster) trafficMetrics() map[string]map[string]uint64 {
	c.t.Helper()
	sums := map[string]map[string]uint64{}
	for _, id := range c.IDs() {
		resp, err := newHTTPClient(c.t).Get("http://" + c.Nodes[id].HTTPAddr() + "/metrics")
		must(c.t, err)
		page, err := io.ReadAll(resp.Body)
		must(c.t, errors.Join(err, resp.Body.Close()))

		for _, line := range labeledSeries.FindAllStringSubmatch(string(page), -1) {
			v, err := strconv.ParseFloat(line[3], 64)
			must(c.t, err)
			if sums[line[1]] == nil {
				sums[line[1]] = map[string]uint64{}
			}
			sums[line[1]][line[2]] += uint64(v)
		}
	}
	return sums
}

func countsOf(metrics map[string]map[string]uint64, label, name string) traffic.Counts {
	return traffic.Counts{
		BytesIn:    metrics[label+"_produced_bytes_total"][name],
		RecordsIn:  metrics[label+"_produced_records_total"][name],
		BytesOut:   metrics[label+"_consumed_bytes_total"][name],
		RecordsOut: metrics[label+"_consumed_records_total"][name],
	}
}

func (c *cluster) wantTopicCounts(topic string, want traffic.Counts) {
	c.t.Helper()
	if got := countsOf(c.trafficMetrics(), "topic", topic); got != want {
		c.t.Errorf("the counters of topic %s = %+v, want %+v", topic, got, want)
	}
}

// clientCounts holds what a client has produced and fetched, by topic.
type clientCounts struct {
	mu      sync.Mutex
	byTopic map[string]traffic.Counts
}

// OnProduceBatchWritten implements kgo.HookProduceBatchWritten.
func (c *clientCounts) OnProduceBatchWritten(_ kgo.BrokerMetadata, topic string, _ int32, m kgo.ProduceBatchMetrics) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := c.byTopic[topic]
	sum.BytesIn += uint64(recordbatch.HeaderBytes + m.CompressedBytes)
	sum.RecordsIn += uint64(m.NumRecords)
	c.byTopic[topic] = sum
}

// fetchNew sends one Fetch request for the topics' unread records, and returns how many have arrived. A
// franz-go consumer would not do: after a leader change, it cancels fetches that a node may have served.
func (c *clientCounts) fetchNew(t *testing.T, broker *kgo.Broker, topics []string) (records int) {
	t.Helper()
	req, counts := kmsg.NewPtrFetchRequest(), c.snapshot()
	for _, topic := range topics {
		p := kmsg.NewFetchRequestTopicPartition()
		p.FetchOffset, p.PartitionMaxBytes = int64(counts[topic].RecordsOut), 1<<20
		req.Topics = append(req.Topics,
			kmsg.FetchRequestTopic{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}})
	}

	resp, err := req.RequestWith(t.Context(), broker)
	must(t, err)

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, topic := range resp.Topics {
		sum := c.byTopic[topic.Topic]
		for rest := topic.Partitions[0].RecordBatches; len(rest) > 0; {
			var batch kmsg.RecordBatch
			must(t, batch.ReadFrom(rest))
			size := recordbatch.HeaderBytes + len(batch.Records)

			sum.BytesOut += uint64(size)
			sum.RecordsOut += uint64(batch.NumRecords)
			records, rest = records+int(batch.NumRecords), rest[size:]
		}
		c.byTopic[topic.Topic] = sum
	}
	return records
}

func (c *clientCounts) snapshot() map[string]traffic.Counts {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.byTopic)
}

func TestCountersEqualClientsThroughLeaderChange(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const rounds = 4
		c := startCluster(t, 3)
		topics := make([]string, testkit.QuickOrLong(20, 2000))
		var wg sync.WaitGroup
		for i := range topics {
			topics[i] = fmt.Sprint("t", i)
			if wg.Go(func() { c.createTopic(topics[i], 1) }); i%50 == 49 {
				wg.Wait()
			}
		}
		wg.Wait()

		sent := &clientCounts{byTopic: map[string]traffic.Counts{}}
		cl := c.kafkaClient(kgo.WithHooks(sent), kgo.ProducerBatchCompression(kgo.SnappyCompression()))
		reader := c.kafkaClient(kgo.MaxVersions(kversion.V3_0_0())) // later versions fetch by topic ID
		for round := range rounds {
			if round == 1 {
				wg.Go(func() { must(t, c.Nodes[2].Handover(c.ctx)) })
			}

			var records []*kgo.Record
			for i, topic := range topics {
				for range 1 + i%3 {
					records = append(records, &kgo.Record{Topic: topic, Value: make([]byte, 100*round+i%500)})
				}
			}
			must(t, cl.ProduceSync(c.ctx, records...).FirstErr())
			left := len(records)
			testkit.Eventually(t, "the records to be fetched", func() bool {
				for _, id := range c.IDs() {
					left -= sent.fetchNew(t, reader.Broker(int(id)), topics)
				}
				return left == 0
			})
		}
		wg.Wait()

		if led := c.metricSums(2)["replicas_leading"]; led > 0 || c.metricSums(2)["topic_produced_records_total"] == 0 {
			t.Fatalf("node 2 leads %v Raft groups, want none after it has counted records", led)
		}

		metrics, counts := c.trafficMetrics(), sent.snapshot()
		var total traffic.Counts
		for _, topic := range topics {
			want := counts[topic]
			total.BytesIn, total.RecordsIn = total.BytesIn+want.BytesIn, total.RecordsIn+want.RecordsIn
			total.BytesOut, total.RecordsOut = total.BytesOut+want.BytesOut, total.RecordsOut+want.RecordsOut
			if got := countsOf(metrics, "topic", topic); got != want || got.RecordsOut < rounds ||
				metrics["topic_high_watermark"][topic] != want.RecordsIn || metrics["topic_bytes"][topic] == 0 {
				t.Fatalf("topic %s has the counters %+v, the high watermark %d and %d bytes, want the client's %+v",
					topic, got, metrics["topic_high_watermark"][topic], metrics["topic_bytes"][topic], want)
			}
		}
		if got := countsOf(metrics, "user", "ANONYMOUS"); got != total {
			t.Errorf("the counters of the user = %+v, want %+v", got, total)
		}
	})
}

func TestDeferredReadsCountOnce(t *testing.T) {
	withBacklog(t, func(f *fetchTestTopic, _ *rot.KV) {
		want := countsOf(f.trafficMetrics(), "topic", f.name)
		for _, p := range f.fetchFrom(1, f.backlogRequest(12, 0, 0, 1, 2, 3, 4)).Topics[0].Partitions {
			want.BytesOut += uint64(len(p.RecordBatches))
			for rest := p.RecordBatches; len(rest) > 0; want.RecordsOut++ {
				size, _ := recordbatch.Size(rest)
				rest = rest[size:]
			}
		}

		if want.RecordsIn != 45*backlogPartitions || want.BytesOut < 1<<20 {
			f.t.Errorf("the counters and the response = %+v, want all appends and over 1 MiB of reads", want)
		}
		f.wantTopicCounts(f.name, want)
	})
}

func TestEveryProtocolCountsAndLastUseSurvivesRestart(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		c := startCluster(t, 1, func(cfg *node.Config) { cfg.KafkaNoAutoCreate = true })
		c.createTopic("jobs", 1)
		c.createTopic("unused", 1)
		c.createEarliestQueue("jobs")

		producer, err := c.goClient.NewProducer(c.ctx, "jobs", client.ProducerConfig{})
		must(t, err)
		_, err = producer.Append(c.ctx, 0, client.Record{Value: []byte("v")})
		must(t, errors.Join(err, producer.Close(c.ctx)))
		producedAt := time.Now()

		reader, err := c.goClient.NewReader(c.ctx, "jobs", client.ReadConfig{})
		must(t, err)
		batch, err := reader.NextBatch(c.ctx)
		must(t, errors.Join(err, reader.Close()))
		size := uint64(len(batch))
		c.wantTopicCounts("jobs", traffic.Counts{BytesIn: size, RecordsIn: 1, BytesOut: size, RecordsOut: 1})

		testkit.AdvanceClock(t, 2*traffic.WindowTime)
		worker := c.kafkaClient(kgo.ShareGroup("jobs"), kgo.ConsumeTopics("jobs"), kgo.ClientID("worker"))
		fetches := worker.PollFetches(c.ctx)
		must(t, fetches.Err())
		consumedAt := time.Now()
		c.wantTopicCounts("jobs", traffic.Counts{BytesIn: size, RecordsIn: 1, BytesOut: 2 * size, RecordsOut: 2})
		worker.Close()

		must(t, c.Nodes[1].Handover(c.ctx))
		c.Stop(1)
		c.Start(1)
		testkit.AdvanceClock(t, 2*traffic.WindowTime)

		resp, err := c.goClient.DescribeTraffic(c.ctx, &multiraftv1.DescribeTrafficRequest{Topic: "jobs"})
		must(t, err)
		jobs := resp.GetTopics()[0]
		if len(jobs.GetClients()) != 3 || jobs.GetClients()[0].GetClientId() != "worker" ||
			jobs.GetLastProducedMs() != producedAt.UnixMilli() || jobs.GetLastConsumedMs() != consumedAt.UnixMilli() ||
			jobs.GetSize().GetOffsets() != 1 {
			t.Errorf("DescribeTraffic() after a restart = %v, want three clients and the times %d and %d",
				jobs, producedAt.UnixMilli(), consumedAt.UnixMilli())
		}

		resp, err = c.goClient.DescribeTraffic(c.ctx, &multiraftv1.DescribeTrafficRequest{})
		must(t, err)
		all := resp.GetTopics()
		if len(all) != 2 || all[0].GetLastConsumedMs() == 0 || all[1].GetLastConsumedMs() != 0 {
			t.Errorf("DescribeTraffic() = %v, want a last use only for jobs", all)
		}
	})
}
