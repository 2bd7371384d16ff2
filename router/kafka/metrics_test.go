package kafka_test

import (
	"errors"
	"io"
	"regexp"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// metricSums scrapes a node's metrics and sums the series of each metric name.
func (c *cluster) metricSums(id raftcore.NodeID) map[string]float64 {
	c.t.Helper()
	resp, err := newHTTPClient(c.t).Get("http://" + c.Nodes[id].HTTPAddr() + "/metrics")
	must(c.t, err)
	page, err := io.ReadAll(resp.Body)
	must(c.t, errors.Join(err, resp.Body.Close()))

	sums := map[string]float64{}
	for _, line := range regexp.MustCompile(`(?m)^multiraft_(\w+)(?:\{.*\})? (\S+)$`).
		FindAllStringSubmatch(string(page), -1) {
		v, err := strconv.ParseFloat(line[2], 64)
		must(c.t, err)
		sums[line[1]] += v
	}

	return sums
}

func TestMetricsCountKafkaActivity(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1, func(cfg *node.Config) { cfg.KafkaNoAutoCreate = true })
		c.createTopic("t", 1)
		names := []string{
			"kafka_requests_total", "kafka_errors_total", "kafka_rebalances_total", "kafka_connections", "kafka_groups",
			"kafka_group_members", "kafka_request_duration_seconds_count",
		}
		before := c.metricSums(1)

		for _, name := range names {
			if v, there := before[name]; !there || v != 0 {
				t.Errorf("metric %s before any client connects = %v (present: %v), want present and 0", name, v, there)
			}
		}

		cl := c.kafkaClient(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.UnknownTopicRetries(1))
		must(t, cl.ProduceSync(c.ctx, &kgo.Record{Topic: "t"}).FirstErr())
		err := cl.ProduceSync(c.ctx, &kgo.Record{Topic: "other"}).FirstErr()
		if !errors.Is(err, kerr.UnknownTopicOrPartition) {
			t.Errorf("Produce to a missing topic = %v, want UNKNOWN_TOPIC_OR_PARTITION", err)
		}

		must(t, cl.PollFetches(c.ctx).Err())
		during := c.metricSums(1)
		for _, name := range names {
			if during[name] == 0 {
				t.Errorf("metric %s = 0 after producing and consuming, want nonzero", name)
			}
		}
	})
}
