package node

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestLimitMetricsFollowSmallestNode(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startCluster(t, 3, func(cfg *Config) { cfg.MemoryBytes = int64(cfg.ID) * 256 << 20 })
		_, _, err := openClient(t, client.Config{Addrs: clientAddrs(c)}).CreateTopic(testkit.Context(t), "t", 2, 3)
		must(t, err)

		testkit.Eventually(t, "node 3 reports 6 of 3 × 768 replicas", func() bool {
			values := map[string]float64{}
			for _, m := range c.Nodes[3].collectMetrics() {
				for _, p := range m.Points {
					if slices.Equal(p.LabelValues, []string{"replicas"}) {
						values[m.Name] = p.Value
					}
				}
			}
			return values["limit_used"] == 6 && values["limit_max"] == 3*768
		})
	})
}
