package node

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestHealthRequiresOpenKafkaListeners(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ctx := testkit.Context(t)
		n := startNode(t, func(cfg *Config) { cfg.KafkaAddrs = []string{testkit.ReserveAddr(t)} })
		c := openClient(t, client.Config{Addrs: []string{n.ClientAddr()}})
		for _, served := range []bool{true, false} {
			n.kafkaListening.Store(served)
			health, err := c.ClusterHealth(ctx)
			must(t, err)
			closed := false
			for _, r := range health.GetReasons() {
				closed = closed || strings.Contains(r.GetWhat(), "node 1 does not serve Kafka clients yet")
			}

			if closed == served || closed && health.GetHealthy() {
				t.Errorf("Kafka listeners open = %v: ClusterHealth() = %v, want unhealthy with a Kafka reason "+
					"exactly when they are closed", served, health)
			}
		}
	})
}
