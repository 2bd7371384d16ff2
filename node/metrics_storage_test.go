package node

import (
	"os"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/raftcore/store/sealer"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// firstMetricValue returns the value of the first series of a metric.
func firstMetricValue(t testing.TB, n *Node, name string) float64 {
	t.Helper()
	for _, m := range n.collectMetrics() {
		if m.Name == name && len(m.Points) > 0 {
			return m.Points[0].Value
		}
	}
	t.Fatalf("there is no metric %s", name)
	return 0
}

func TestRemoteStorageMetrics(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 20*time.Minute, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		wantIncrease := func(cause func(), names ...string) {
			t.Helper()
			before := map[string]float64{}
			for _, name := range names {
				before[name] = firstMetricValue(t, c.cluster.Nodes[1], name)
			}

			cause()
			for _, name := range names {
				c.await(name+" rises", func() bool {
					return firstMetricValue(t, c.cluster.Nodes[1], name) > before[name]
				})
			}
		}

		wantIncrease(func() { c.produce(100) }, "remote_bytes", "remote_uploaded_bytes_total",
			"remote_uploaded_objects_total", "remote_offloaded_objects_total", "topic_remote_bytes")
		c.awaitAllRemote()

		wantIncrease(func() {
			must(t, os.Remove(c.objects()[1]))
			if _, err := c.read(0, 20*time.Second); err == nil {
				t.Fatal("read(0) succeeds without an object")
			}
		}, "remote_read_bytes_total", "remote_read_errors_total", "remote_lost_objects")

		wantIncrease(func() { must(t, c.set(map[string]string{"retention.bytes": "100000"})) },
			"remote_deleted_objects_total")

		wantIncrease(func() {
			c.store.isHanging.Store(true)
			c.produce(5)
		}, "remote_backlog_bytes", "remote_storage_failing", "remote_failed_steps_total", "remote_failing_partitions")

		// The backlog must stay for a whole period of five minutes, and the current one began without it.
		wantIncrease(func() { testkit.AdvanceClock(t, 10*time.Minute) }, "remote_lagging_partitions")
	})
}

// sealingKV reports a fixed sealing status.
type sealingKV struct{ store.KV }

func (sealingKV) SealingStatus() disk.SealingStatus {
	return disk.SealingStatus{Status: sealer.Status{LiveBytes: 1, Files: 2, BacklogBytes: 3}}
}

func TestSealingGauges(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := startNode(t, func(cfg *Config) { cfg.KV = sealingKV{cfg.KV} })
		for name, want := range map[string]float64{
			"store_sealed_bytes": 1, "store_sealed_files": 2, "store_sealing_backlog_bytes": 3,
		} {
			if got := firstMetricValue(t, n, name); got != want {
				t.Errorf("%s = %v, want %v", name, got, want)
			}
		}
	})
}
