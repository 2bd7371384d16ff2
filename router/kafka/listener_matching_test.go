package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// withListeners gives node 1 the listeners that the first string names, and so on.
func withListeners(t *testing.T, namesByNode ...string) nodes.Option {
	return func(cfg *node.Config) {
		cfg.KafkaAddrs = nil
		for name := range strings.FieldsSeq(namesByNode[cfg.ID-1]) {
			cfg.KafkaAddrs = append(cfg.KafkaAddrs, testkit.ReserveAddr(t))
			cfg.KafkaListeners = append(cfg.KafkaListeners, node.KafkaListener{Name: name})
		}
	}
}

// awaitBrokerAddrs waits until each of the addresses advertises exactly these addresses.
func (c *cluster) awaitBrokerAddrs(want ...string) {
	c.t.Helper()
	for _, addr := range want {
		conn := c.dial(addr)
		testkit.Eventually(c.t, fmt.Sprint(addr, " advertises ", want), func() error {
			_, resp := conn.listedBrokers()
			var got []string
			for _, b := range resp.Brokers {
				got = append(got, fmt.Sprint(b.Host, ":", b.Port))
			}
			if !slices.Equal(got, want) {
				return fmt.Errorf("got %v", got)
			}
			return nil
		})
	}
}

// A rolling restart that removes or reorders listeners passes through such a state.
func TestListenersMatchByName(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3, withListeners(t, "old new", "new old", "new"))
		addr := func(id raftcore.NodeID, i int) string { return c.Configs[id].KafkaAddrs[i] }

		c.awaitBrokerAddrs(addr(1, 1), addr(2, 0), addr(3, 0))
		c.awaitBrokerAddrs(addr(1, 0), addr(2, 1))
	})
}

func TestListenerWithoutSASLOnOneNodeIsNoted(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3, withListeners(t, "external", "external", "external"), func(cfg *node.Config) {
			if cfg.ID != 2 {
				cfg.KafkaListeners[0].SASL = bothSCRAMs
			}
		})

		const want = "Kafka listener external requires no authentication on node 2"
		testkit.Eventually(t, "health notes only that "+want, func() error {
			health, err := c.goClient.ClusterHealth(c.ctx)
			if notes := health.GetNotes(); err == nil && (len(notes) != 1 || notes[0].GetWhat() != want) {
				return fmt.Errorf("got %v", notes)
			}
			return err
		})
	})
}

func TestHandoverAvoidsNodeWithoutListener(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 10*time.Minute, func(t *testing.T) {
		const partitions = 6
		c := startCluster(t, 3, withStableLeaders, withListeners(t, "a b", "a", "a b"))
		c.createTopic("t", partitions)
		for p := range uint32(partitions) {
			testkit.Eventually(t, "node 3 is in sync and node 1 leads", func() error {
				_, err := c.goClient.TransferLeader(c.ctx, "t", p, 3)
				if err == nil {
					_, err = c.goClient.TransferLeader(c.ctx, "t", p, 1)
				}
				return err
			})
		}

		conn := c.dial(c.Configs[3].KafkaAddrs[1])
		testkit.AdvanceClock(t, time.Second) // a new leader first has to learn the progress of its followers
		must(t, c.Nodes[1].Handover(c.ctx))

		testkit.AdvanceClock(t, time.Second) // far shorter than the controller's delay before it moves a leader
		_, resp := conn.listedBrokers()
		for p := range partitions {
			if leader := resp.Topics[0].Partitions[p].Leader; leader != 3 {
				t.Errorf("the leader of partition %d for listener b is %d, want 3", p, leader)
			}
		}

		// Only node 2 is left as a successor.
		must(t, c.Nodes[3].Handover(c.ctx))
	})
}
