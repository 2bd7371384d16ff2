package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// largeValueBytes returns the total size of the values in kv that have at least bytesMin bytes.
func largeValueBytes(t *testing.T, kv store.KV, bytesMin int) (bytes int) {
	v, err := kv.View()
	must(t, err)
	must(t, v.Scan([]byte{0}, []byte{0xff}, false, func(_, value []byte) bool {
		if len(value) >= bytesMin {
			bytes += len(value)
		}
		return true
	}))
	must(t, v.Close())
	return bytes
}

// The records within the minimum lag precede many generations of packs in the Raft log. They must
// not keep the replaced generations in any replica's store.
func TestMinimumLagKeepsNoReplacedPacks(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const keys, valueBytes, updates = 100, 4000, 16
		cluster := startCluster(t, 3, func(cfg *Config) { cfg.KV = store.NewMem() })
		c := openClient(t, client.Config{Addrs: clientAddrs(cluster)})
		ctx := testkit.Context(t)
		settings := map[string]string{
			"cleanup.policy":            "compact",
			"min.cleanable.dirty.ratio": "0",
			"min.compaction.lag.ms":     "8000",
			"segment.ms":                "100",
		}

		_, _, err := c.CreateTopicOf(ctx, [client.RequestIDBytes]byte{1},
			client.NewTopic{Name: "t", Partitions: 1, Replicas: 3, Settings: settings})
		must(t, err)

		write := func(key int) {
			_, err := c.AppendOnce(ctx, "t", 0, client.Record{
				Key:   fmt.Append(nil, key),
				Value: make([]byte, valueBytes),
			})
			must(t, err)
		}

		for key := range keys {
			write(key)
		}

		// The bound allows for a pack that is being written, and one that is about to be deleted.
		const bytesMax = 3 * (keys + updates) * valueBytes
		everySecond := time.NewTicker(time.Second)
		defer everySecond.Stop()

		for key := range updates {
			<-everySecond.C
			write(key)
			for _, id := range cluster.IDs() {
				if bytes := largeValueBytes(t, cluster.Configs[id].KV, valueBytes); bytes > bytesMax {
					t.Fatalf("node %d stores %d bytes after %d updates, want at most %d", id, bytes, key+1, bytesMax)
				}
			}
		}

		testkit.Eventually(t, "each node stores one record per key", func() error {
			for _, id := range cluster.IDs() {
				records := largeValueBytes(t, cluster.Configs[id].KV, valueBytes) / valueBytes
				if records > keys+3 || records < keys {
					return fmt.Errorf("node %d stores the bytes of %d records", id, records)
				}
			}
			return nil
		})
	})
}
