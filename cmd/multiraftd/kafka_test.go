package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// A Kafka client produces to three real processes while the partition's leader is killed with
// SIGKILL. A consumer must then read every record once and in order.
func TestKafkaClientSurvivesLeaderKill(t *testing.T) {
	t.Parallel()
	const records = 3000
	requireBinaries(t)
	ctx := testkit.Context(t)
	brokers := []string{testkit.ReserveAddr(t), testkit.ReserveAddr(t), testkit.ReserveAddr(t)}
	flags := map[int][]string{}
	for i, addr := range brokers {
		flags[i+1] = []string{"--kafka-addr", addr}
	}

	c, err := localcluster.New(localcluster.Config{Bin: binDir, Dir: t.TempDir(), NodeFlags: flags})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	must(t, c.StartAll())
	must(t, c.WaitHealthy(ctx))
	mustCreateTopic(t, ctx, openClusterClient(t, c), "t", 1)

	producer, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.DefaultProduceTopic("t"),
		kgo.MaxBufferedRecords(100),
		kgo.MetadataMinAge(100*time.Millisecond))
	must(t, err)
	defer producer.Close()

	leader := awaitPartitionZeroLeader(ctx, t, c, "t")
	acks := kgo.AbortingFirstErrPromise(producer)
	for i := range records {
		producer.Produce(ctx, kgo.StringRecord(fmt.Sprint("record ", i)), acks.Promise())
		if i == records/2 {
			// MaxBufferedRecords is 100, so all but 100 of the records produced so far have been
			// acknowledged.
			_, err := c.Kill(leader)
			must(t, err)
		}
	}

	must(t, acks.Err())

	consumer, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics("t"),
		kgo.MetadataMinAge(100*time.Millisecond))
	must(t, err)
	defer consumer.Close()

	for next := int64(0); next < records; {
		fetches := consumer.PollFetches(ctx)
		must(t, fetches.Err())
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if p.HighWatermark > records {
				t.Fatalf("Fetch returned high watermark %d, want at most %d", p.HighWatermark, records)
			}
		})

		for r := range fetches.RecordsAll() {
			if want := fmt.Sprint("record ", next); r.Offset != next || string(r.Value) != want {
				t.Fatalf("consumed %q at offset %d, want %q at offset %d", r.Value, r.Offset, want, next)
			}
			next++
		}
	}
}
