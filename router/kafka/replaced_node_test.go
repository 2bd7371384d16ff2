package kafka_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// A client that reached the new node under the old ID would close all its connections (KIP-1242).
func TestMetadataOmitsNodeAtOwnAddress(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.Stop(3)
		testkit.AdvanceClock(t, 3*time.Second)
		c.AddNode(func(cfg *node.Config) { cfg.KafkaAddrs = c.Configs[3].KafkaAddrs })

		seed := c.kafkaClient(kgo.SeedBrokers(c.Configs[3].KafkaAddrs...)).SeedBrokers()[0]
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(c.ctx, seed)
		must(t, err)
		for _, b := range resp.Brokers {
			if b.NodeID == 3 {
				t.Errorf("Metadata() from node 4 lists %+v, want no node 3 at that address", resp.Brokers)
			}
		}
	})
}
