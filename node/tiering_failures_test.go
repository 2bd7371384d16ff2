package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestNodeWithoutBucketGivesUpTieredLeaders(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 3)
		c.produce(4)
		c.awaitAllRemote()

		unreachable := &faultyStore{RemoteStore: c.store.RemoteStore}
		unreachable.isHanging.Store(true)
		unmounted := renamedStore{newTestStore(t), c.store.String()}
		for _, store := range []RemoteStore{nil, newTestStore(t), unreachable, unmounted} {
			c.cluster.Stop(3)
			cfg := c.cluster.Configs[3]
			cfg.RemoteStorage = store
			c.cluster.Configs[3] = cfg
			c.cluster.Start(3)

			c.await("node 3 takes the leadership", func() bool {
				_, err := c.TransferLeader(c.ctx, "jobs", 0, 3)
				return err == nil
			})
			c.produce(2)
			c.awaitAllRemote()
			c.wantKafkaRecords(c.newKafkaConsumer(kgo.NewOffset().AtStart()), 0)
		}
	})
}

func TestNodeThatLosesBucketGivesUpTieredLeaders(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		var third *faultyStore
		c := startTieredCluster(t, 3, func(cfg *Config) {
			cfg.remoteSweepAfter = 0 // only the failed read makes the node check the bucket
			if cfg.ID == 3 {
				third = &faultyStore{RemoteStore: cfg.RemoteStorage}
				cfg.RemoteStorage = third
			}
		})
		c.produce(4)
		c.awaitAllRemote()
		_, err := c.TransferLeader(c.ctx, "jobs", 0, 3)
		must(t, err)

		third.isHanging.Store(true)
		consumer := c.newKafkaConsumer(kgo.NewOffset().AtStart())
		c.await("the consumer has records", func() bool { return consumer.BufferedFetchRecords() > 0 })
		c.wantKafkaRecords(consumer, 0)
	})
}

func TestShortTermsStillOffload(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 3, func(cfg *Config) { cfg.RemoteVerifyAfter = 20 * time.Second })
		c.produce(4)
		for term := range uint64(12) {
			_, err := c.TransferLeader(c.ctx, "jobs", 0, term%3+1)
			must(t, err)
			testkit.AdvanceClock(t, 5*time.Second)
		}

		if ends := c.remoteEnds(); slices.Min(ends) != c.produced {
			t.Errorf("the replicas have deleted the records before %v, want %d", ends, c.produced)
		}
		c.wantRecordsFrom(0)
	})
}

func TestLocalJobsPassRemoteBacklogDuringOutage(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		_, err := c.Queues().Create(c.ctx, "q", []string{"jobs"}, nil)
		must(t, err)
		c.produce(60)
		c.awaitAllRemote()

		c.store.isHanging.Store(true)
		c.produce(1)
		ctx, cancel := context.WithTimeout(c.ctx, 20*time.Second)
		defer cancel()
		resp, err := c.Queues().Receive(ctx, &multiraftv1.ReceiveRequest{Group: "q", WaitMs: 5000})
		if jobs := resp.GetRecords(); len(jobs) == 0 || jobs[0].GetOffset() != 600 {
			t.Fatalf("Receive() = %d jobs, %v, want the local ones from offset 600", len(jobs), err)
		}
	})
}

func TestLostObjectBlocksNoOtherDeadLetters(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		_, err := c.Queues().Create(c.ctx, "q", []string{"jobs"}, nil)
		must(t, err)
		c.configureMissingDeadLetterTopic()
		c.produce(4)
		c.rejectAll(40)
		c.awaitAllRemote()

		path := c.objects()[0]
		must(t, os.Rename(path, path+".away"))
		c.createDeadLetterTopic()
		awaitDeadLetters := func(want int64) {
			c.await("the readable dead letters are written", func() bool {
				topic, err := c.Describe(c.ctx, "dead", true, 0)
				must(t, err)
				return topic.GetPartitions()[0].GetHighWatermark() == want
			})
		}
		awaitDeadLetters(20)

		must(t, os.Rename(path+".away", path))
		awaitDeadLetters(40)
	})
}

func TestValidateOnlyRejectsTieringAfterCompaction(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		c.purgeTopic("jobs")
		_, _, err := c.CreateTopic(c.ctx, "jobs", 1, 1)
		must(t, err)
		must(t, c.set(map[string]string{"cleanup.policy": "compact"}))
		must(t, c.set(map[string]string{"cleanup.policy": "delete"}))

		req := &kmsg.IncrementalAlterConfigsRequest{
			ValidateOnly: true,
			Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "jobs",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
					{Name: "remote.storage.enable", Value: new("true")},
				},
			}},
		}
		resp, err := req.RequestWith(c.ctx, c.newKafkaConsumer(kgo.NewOffset()))
		must(t, err)
		if got := kerr.ErrorForCode(resp.Resources[0].ErrorCode); got != kerr.InvalidConfig {
			t.Errorf("IncrementalAlterConfigs() = %v, want INVALID_CONFIG", got)
		}
	})
}

func TestNodeWithCopyOfBucketUploadsNothing(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 3, func(cfg *Config) { cfg.remoteSweepAfter = 0 })
		c.produce(2)
		c.awaitAllRemote()

		c.cluster.Stop(3)
		cfg := c.cluster.Configs[3]
		cfg.RemoteStorage = renamedStore{c.copyBucket(), c.store.String()}
		c.cluster.Configs[3] = cfg
		c.cluster.Start(3)

		c.await("node 3 takes the leadership", func() bool {
			_, err := c.TransferLeader(c.ctx, "jobs", 0, 3)
			return err == nil
		})
		c.produce(2)
		c.awaitAllRemote()
		if n := len(c.objects()); n != 2 {
			t.Errorf("the shared bucket has %d objects, want 2", n)
		}
		c.awaitHealthReport("it may be a copy")
	})
}

// startClusterWithSwap returns a function that replaces the bucket of the running node 3.
func startClusterWithSwap(t *testing.T) (c *tieredCluster, swap func(RemoteStore)) {
	third := new(swappableStore)
	swap = func(s RemoteStore) { third.current.Store(&s) }
	return startTieredCluster(t, 3, func(cfg *Config) {
		cfg.remoteSweepAfter = 0 // no periodic check notices the swap
		if cfg.ID == 3 {
			third.location = cfg.RemoteStorage.String()
			swap(cfg.RemoteStorage)
			cfg.RemoteStorage = third
		}
	}), swap
}

func (c *tieredCluster) offloadOnThirdNode() {
	_, err := c.TransferLeader(c.ctx, "jobs", 0, 3)
	must(c, err)
	c.produce(2)
	c.awaitAllRemote()
}

func (c *tieredCluster) copyBucket() RemoteStore {
	copied := newTestStore(c.T)
	must(c, os.CopyFS(copied.String(), os.DirFS(c.store.String())))
	return copied
}

func TestBucketSwapUnderRunningNodeLosesNothing(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c, swap := startClusterWithSwap(t)
		c.offloadOnThirdNode()

		// The copy also misses a change of the metadata.
		swap(c.copyBucket())
		_, _, err := c.CreateTopic(c.ctx, "later", 1, 1)
		must(t, err)
		c.offloadOnThirdNode()
		if n := len(c.objects()); n != 2 {
			t.Fatalf("the shared bucket has %d objects, want 2", n)
		}
		c.awaitHealthReport("it may be a copy")

		swap(c.store)
		c.await("node 3 uses the bucket again", func() bool { return !c.cluster.Nodes[3].remoteStorage.IsFailing() })
		c.offloadOnThirdNode()
		c.wantRecordsFrom(0)
	})
}

func TestFollowerWithCopyOfBucketIsReported(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c, swap := startClusterWithSwap(t)
		c.offloadOnThirdNode()
		_, err := c.TransferLeader(c.ctx, "jobs", 0, 1)
		must(t, err)

		swap(c.copyBucket())
		c.produce(2)
		c.awaitAllRemote()
		c.awaitHealthReport("node 3 cannot use the remote storage")
	})
}

// Node 1 cannot upload without a majority, but is the only node that can serve the consumers.
func TestLastNodeWithBucketGetsTieredLeaders(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c, swap := startClusterWithSwap(t)
		c.offloadOnThirdNode()
		stale := c.copyBucket()
		c.offloadOnThirdNode()
		c.cluster.Stop(2)
		swap(stale)
		if err := c.cluster.Nodes[1].remoteStorage.CheckShared(); err == nil {
			t.Fatal("CheckShared() succeeds without a majority")
		}

		consumer := c.newKafkaConsumer(kgo.NewOffset().At(20))
		c.await("the consumer has records", func() bool { return consumer.BufferedFetchRecords() > 0 })
		c.wantKafkaRecords(consumer, 20)

		c.produce(2)
		c.awaitHealthReport("the nodes keep an upload backlog")
	})
}

// Health must not advise deleting records that only a copy of the bucket lacks.
func TestStaleCopyOfBucketReportsNoLoss(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c, swap := startClusterWithSwap(t)
		c.offloadOnThirdNode()
		stale := c.copyBucket()
		c.offloadOnThirdNode()

		swap(stale)
		consumer := c.newKafkaConsumer(kgo.NewOffset().At(20))
		c.await("the consumer has records", func() bool { return consumer.BufferedFetchRecords() > 0 })
		c.wantKafkaRecords(consumer, 20)
		c.awaitHealthReport("it may be a copy")
		if lost := c.cluster.Nodes[3].broker.RemoteMonitor.Status().Lost; len(lost) > 0 {
			t.Errorf("the lost objects are %v, want none", lost)
		}
	})
}

func TestHealthNamesTransactionThatBlocksUploads(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		var freeMiB atomic.Uint64
		freeMiB.Store(900)
		c := startTieredCluster(t, 1, func(cfg *Config) {
			cfg.DataDir, cfg.Development = t.TempDir(), true
			cfg.FreeSpace = func(string) (uint64, uint64, error) { return freeMiB.Load() << 20, 1000 << 20, nil }
		})
		producer, err := kgo.NewClient(kgo.SeedBrokers(c.cluster.Configs[1].KafkaAddrs...),
			kgo.Dialer(testkit.NetworkOf(c).DialContext), kgo.TransactionalID("t"),
			kgo.TransactionTimeout(10*time.Minute))
		must(t, err)
		defer producer.Close()

		must(t, producer.BeginTransaction())
		must(t, producer.ProduceSync(c.ctx, &kgo.Record{Topic: "jobs"}).FirstErr())
		freeMiB.Store(100)
		c.awaitHealthReport("after an open transaction")
	})
}

func TestLostObjectIsReportedAfterRestart(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1, func(cfg *Config) { cfg.remoteSweepAfter = 0 })
		c.produce(100)
		c.awaitAllRemote()

		path := c.objects()[1]
		must(t, os.Rename(path, path+".away"))
		if _, err := c.read(20, 20*time.Second); err == nil {
			t.Fatal("read(20) succeeds without its object")
		}

		c.cluster.Stop(1)
		c.cluster.Start(1)
		testkit.AdvanceClock(t, 5*time.Second)
		if lost := c.cluster.Nodes[1].broker.RemoteMonitor.Status().Lost; len(lost) != 1 {
			t.Fatalf("the lost objects after a restart are %v, want one", lost)
		}

		must(t, os.Rename(path+".away", path))
		c.await("the marker is deleted", func() bool {
			markers, err := filepath.Glob(filepath.Join(c.store.String(), "*", "lost", "*", "*", "*", "*"))
			must(t, err)
			return len(markers) == 0
		})
	})
}

func TestRestoreWaitsForUploadsAndLeavesRoom(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		const batches, diskMiB, lowMiB = 20, 400, 100
		source := startTieredCluster(t, 1)
		must(t, source.set(map[string]string{"local.retention.ms": "86400000", "segment.bytes": "1048576"}))
		for range batches {
			_, err := source.AppendOnce(source.ctx, "jobs", 0, client.Record{Value: make([]byte, 900<<10)})
			must(t, err)
		}

		dir := t.TempDir()
		_, err := backup.Backup(source.ctx, source.Client, backup.Options{Dir: dir})
		must(t, err)

		// The disk stays just above the level at which it rejects all appends.
		_, q := startJobCluster(t, 1, withRemoteStore(newTestStore(t)), func(cfg *Config) {
			cfg.DataDir, cfg.Development, cfg.RemoteVerifyAfter = t.TempDir(), true, 40*time.Second
			cfg.FreeSpace = func(string) (uint64, uint64, error) { return (lowMiB + 1) << 20, diskMiB << 20, nil }
		})

		began := time.Now()
		_, err = backup.Restore(q.ctx, q.Client, backup.RestoreOptions{Dir: dir, Timeout: 10 * time.Second})
		must(t, err)
		if got, took := q.partition().GetHighWatermark(), time.Since(began); got != batches || took < 40*time.Second {
			t.Errorf("restored %d records in %v, want %d after a wait for the uploads", got, took, batches)
		}
	})
}
