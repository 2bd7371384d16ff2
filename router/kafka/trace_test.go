package kafka_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// The trace of a Produce request must include the log write on all three replicas. The producer
// passes the trace ID in a record header, and the test covers both uncompressed and compressed
// batches.
func TestTraceCoversProduceOnAllReplicas(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		// A tiny sampling ratio enables tracing, but in practice only records with a trace header are
		// sampled.
		c := startCluster(t, 3, func(cfg *node.Config) { cfg.Tracing.Ratio = 1e-9 })
		c.createTopic("t", 1)
		for i, how := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.SnappyCompression()} {
			id := fmt.Sprintf("%032x", i+1)
			cl := c.kafkaClient(kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(how))
			must(t,
				cl.ProduceSync(c.ctx, &kgo.Record{
					Value: make([]byte, 1000),
					Headers: []kgo.RecordHeader{{
						Key:   "traceparent",
						Value: []byte("00-" + id + "-b7ad6b7169203331-01"),
					}},
				}).FirstErr())
			awaitSpans(c, id, "append receive", "commit", "apply", "log write", "log write", "log write")
		}
	})
}

func TestTraceCoversFetchAndCommit(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3, func(cfg *node.Config) {
			cfg.Tracing.Ratio = 1e-9
			cfg.LagInterval = time.Second
		})
		c.createTopic("t", 1)

		id := fmt.Sprintf("%032x", 7)
		cl := c.kafkaClient(kgo.DefaultProduceTopic("t"))
		must(t,
			cl.ProduceSync(c.ctx, &kgo.Record{
				Value:   []byte("v"),
				Headers: []kgo.RecordHeader{{Key: "traceparent", Value: []byte("00-" + id + "-b7ad6b7169203331-01")}},
			}).FirstErr())

		billing := c.kafkaClient(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("t"),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit())
		must(t, billing.PollFetches(c.ctx).Err())
		must(t, billing.CommitUncommittedOffsets(c.ctx))
		awaitSpans(c, id, "append receive", "fetch", "consume")
	})
}

func awaitSpans(c *cluster, trace string, spans ...string) {
	c.t.Helper()
	testkit.Eventually(c.t, "trace "+trace+" is complete", func() error {
		if missing := missingSpans(c, trace, slices.Clone(spans)...); len(missing) > 0 {
			return fmt.Errorf("missing spans: %q", missing)
		}
		return nil
	})
}

// missingSpans returns the given spans that are not in the trace yet.
func missingSpans(c *cluster, trace string, spans ...string) []string {
	c.t.Helper()
	answers, err := c.goClient.Trace(c.ctx, trace)
	must(c.t, err)
	for _, a := range answers {
		for _, s := range a.GetSpans() {
			if i := slices.Index(spans, s.GetName()); i >= 0 {
				spans = slices.Delete(spans, i, i+1)
			}
		}
	}
	return spans
}
