package kafka_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// A running follower that rejects entries leaves the ISR on every node, and can-stop does not count
// it. It returns once its disk has space.
func TestISROmitsFollowerWithFullDisk(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		var full atomic.Bool
		cluster := nodes.Start(t, 3, func(cfg *node.Config) {
			id := cfg.ID
			cfg.FreeSpace = func(string) (free, total uint64, err error) {
				if id == 3 && full.Load() {
					return 0, 1 << 40, nil
				}
				return 1 << 39, 1 << 40, nil
			}
		})

		admin := cluster.Client(client.Config{})
		_, _, err := admin.CreateTopic(t.Context(), "t", 1, 3)
		testkit.Must(t, err)

		dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
			return testkit.NetworkOf(t).Dial(ctx, addr)
		}
		cl, err := kgo.NewClient(kgo.SeedBrokers(cluster.Configs[1].KafkaAddrs...), kgo.Dialer(dial))
		testkit.Must(t, err)
		defer cl.Close()

		awaitISR := func(want ...int32) {
			for _, id := range cluster.IDs() {
				testkit.Eventually(t, "the ISR", func() bool {
					req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}
					resp, err := req.RequestWith(t.Context(), cl.Broker(int(id)))
					testkit.Must(t, err)
					return slices.Equal(slices.Sorted(slices.Values(resp.Topics[0].Partitions[0].ISR)), want)
				})
			}
		}

		full.Store(true)
		testkit.Eventually(t, "can-stop to name the full disk", func() bool {
			resp, err := admin.CanStop(t.Context(), 2)
			testkit.Must(t, err)
			return !resp.GetCanStop() &&
				strings.HasPrefix(resp.GetReasons()[0].GetTry(), "free disk space on nodes [3]")
		})

		_, err = admin.AppendOnce(t.Context(), "t", 0, client.Record{Value: make([]byte, 900_000)})
		testkit.Must(t, err)
		awaitISR(1, 2)

		full.Store(false)
		awaitISR(1, 2, 3)
	})
}

// A node that has just started cannot tell yet that a silent node is down.
func TestNewNodeOmitsDeadNodeFromISR(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster := nodes.Start(t, 3)
		_, _, err := cluster.Client(client.Config{}).CreateTopic(t.Context(), "t", 6, 3)
		testkit.Must(t, err)

		testkit.AdvanceClock(t, 5*time.Second) // the partitions quiesce
		cluster.Stop(3)
		testkit.AdvanceClock(t, 5*time.Second)

		addr := cluster.AddNode().KafkaAddrs()[0]
		cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.Dialer(testkit.NetworkOf(t).DialContext))
		testkit.Must(t, err)
		defer cl.Close()

		for range 10 {
			testkit.AdvanceClock(t, 200*time.Millisecond)
			req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}
			resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
			testkit.Must(t, err)

			for _, p := range resp.Topics[0].Partitions {
				if slices.Contains(p.ISR, 3) {
					t.Fatalf("the new node reports the ISR %v for partition %d, want it without the dead node 3",
						p.ISR, p.Partition)
				}
			}
		}
	})
}
