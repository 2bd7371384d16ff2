package node

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestTieredRecordsSurviveRestartAndFailover(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 3)
		c.produce(10)
		testkit.AdvanceClock(t, time.Second)
		secondHalfMillis := time.Now().UnixMilli()
		c.produce(10)
		c.awaitAllRemote()
		if n := len(c.objects()); n < 10 {
			t.Errorf("the bucket has %d objects, want one for each 20 kB of 200 kB", n)
		}
		c.wantRecordsFrom(0)
		for timestamp, want := range map[int64]int64{-2: 0, -4: 200, -5: 199, -6: 200} {
			if got := c.listOffset(timestamp); got != want {
				t.Errorf("ListOffsets(%d) = %d, want %d", timestamp, got, want)
			}
		}
		c.wantKafkaRecords(c.newKafkaConsumer(kgo.NewOffset().AfterMilli(secondHalfMillis)), 100)

		c.await("the console shows the remote size", func() bool {
			resp, err := newHTTPClient(t, nil).Get("http://" + c.cluster.Nodes[1].HTTPAddr() + "/topic?name=jobs")
			must(t, err)
			page, err := io.ReadAll(resp.Body)
			must(t, errors.Join(err, resp.Body.Close()))
			return regexp.MustCompile(`Remote size</dt><dd>19\d KiB`).Match(page)
		})

		c.cluster.Stop(1, 2, 3)
		c.cluster.Start(1, 2, 3)
		c.produce(1)
		if leader := raftcore.NodeID(c.partition().GetLeader()); leader != 1 {
			c.cluster.Stop(leader)
		}
		c.wantRecordsFrom(0)
	})
}

func TestTieredPartitionMovesWithoutItsObjects(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		store := newTestStore(t)
		c := &tieredCluster{store: store}
		c.cluster, c.jobQueue = startJobCluster(t, 3, withRemoteStore(store))
		must(t, createTieredTopic(c.jobQueue, 1))
		c.produce(20)
		c.awaitAllRemote()

		from, objects := c.partition().GetLeader(), c.objects()
		move, err := c.MovePartition(c.ctx, "jobs", 0, []uint64{from%3 + 1})
		must(t, err)
		c.await("the move is done", func() bool {
			progress, err := c.MoveProgress(c.ctx, "jobs", 0, move.GetTargetId())
			must(t, err)
			return progress.GetDone()
		})

		c.cluster.Stop(raftcore.NodeID(from))
		c.awaitAllRemote()
		_, err = c.read(0, time.Minute)
		must(t, err)
		if now := c.objects(); !slices.Equal(now, objects) {
			t.Errorf("the move changed the objects from %q to %q", objects, now)
		}
	})
}

func TestBucketOutageKeepsRecordsAndQueueAttempts(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 3)
		_, err := c.Queues().Create(c.ctx, "q", []string{"jobs"}, nil)
		must(t, err)
		c.produce(4)
		c.awaitAllRemote()

		c.store.isHanging.Store(true)
		c.produce(4)
		consumer := c.newKafkaConsumer(kgo.NewOffset().AtStart())
		if next, err := c.read(0, 30*time.Second); next != 0 || err == nil {
			t.Fatalf("read(0) = %d, %v, want an error at offset 0", next, err)
		}
		_, err = c.read(40, time.Second)
		must(t, err)
		if ends := c.remoteEnds(); slices.Max(ends) != 40 {
			t.Fatalf("the replicas have deleted the records before %v, want 40", ends)
		}

		c.awaitHealthReport("did not respond within 20s. No record is lost")

		received := map[int64]uint32{}
		accept := func(jobs []*multiraftv1.QueueRecord) {
			for _, job := range jobs {
				received[job.GetOffset()] += job.GetAttempt()
				must(t, c.acknowledge(job, acceptJob))
			}
		}
		ctx, cancel := context.WithTimeout(c.ctx, 30*time.Second)
		defer cancel()
		resp, err := c.Queues().Receive(ctx, &multiraftv1.ReceiveRequest{Group: "q", WaitMs: 5000})
		t.Logf("Receive() during the outage = %d jobs, %v", len(resp.GetRecords()), err)
		accept(resp.GetRecords())

		c.store.isHanging.Store(false)
		began := time.Now()
		c.awaitAllRemote()
		if took := time.Since(began); took > time.Minute {
			t.Errorf("the uploads took %v after the outage, want at most a minute", took)
		}

		c.wantKafkaRecords(consumer, 0)
		accept(c.receive(80 - len(received)))
		for offset := range int64(80) {
			if received[offset] != 1 {
				t.Errorf("the attempts of job %d add up to %d, want 1", offset, received[offset])
			}
		}
	})
}

func TestCorruptObjectIsReportedAndNeverSkipped(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		c.produce(6)
		c.awaitAllRemote()

		path := c.objects()[1]
		intact, err := os.ReadFile(path)
		must(t, err)
		corrupt := slices.Clone(intact)
		corrupt[len(corrupt)/2]++

		monitor := c.cluster.Nodes[1].broker.RemoteMonitor
		for _, damage := range []func() error{
			func() error { return os.WriteFile(path, corrupt, 0o600) },
			func() error { return os.Truncate(path, 100) },
			func() error { return os.Remove(path) },
		} {
			must(t, damage())
			if next, err := c.read(0, 5*time.Second); next != 20 || err == nil {
				t.Fatalf("read(0) = %d, %v, want an error at offset 20", next, err)
			}
			if lost := monitor.Status().Lost; len(lost) != 1 || lost[0].GetFirstOffset() != 20 ||
				lost[0].GetEndOffset() != 40 {
				t.Fatalf("the lost objects are %+v, want the one from offset 20 to 40", lost)
			}
		}

		must(t, os.WriteFile(path, intact, 0o600))
		c.await("the restored object is found", func() bool { return len(monitor.Status().Lost) == 0 })
		c.wantRecordsFrom(0)
	})
}

func TestRetentionDeletesObjectsAfterSweepWait(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 3)
		c.produce(10)
		c.awaitAllRemote()

		must(t, c.set(map[string]string{"retention.bytes": "50000"}))
		c.await("retention moves the log start", func() bool { return c.partition().GetLogStart() > 0 })
		testkit.AdvanceClock(t, testSweepAfter-5*time.Second)
		if n := len(c.objects()); n != 5 {
			t.Fatalf("%d objects are left before the wait has ended, want all 5", n)
		}

		c.await("the expired objects are deleted", func() bool { return len(c.objects()) == 3 })
		c.wantRecordsFrom(40)

		must(t, c.set(map[string]string{"remote.storage.enable": "false", "retention.bytes": "-1"}))
		c.produce(1)
		testkit.AdvanceClock(t, 10*time.Second)
		c.wantRecordsFrom(40)

		must(t, c.set(map[string]string{"remote.log.delete.on.disable": "true"}))
		c.await("all objects are deleted", func() bool { return len(c.objects()) == 0 })
		c.wantRecordsFrom(100)
	})
}

func TestDeletedTopicKeepsObjectsUntilPurged(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		c.produce(4)
		c.awaitAllRemote()

		_, err := c.DeleteTopic(c.ctx, "jobs")
		must(t, err)
		testkit.AdvanceClock(t, 2*testSweepAfter)
		_, err = c.UndeleteTopic(c.ctx, client.Undelete{Name: "jobs"})
		must(t, err)
		c.wantRecordsFrom(0)

		c.purgeTopic("jobs")
		c.cluster.Stop(1)
		c.cluster.Start(1)
		testkit.AdvanceClock(t, testSweepAfter-5*time.Second)
		if n := len(c.objects()); n != 2 {
			t.Fatalf("%d objects are left before the wait has ended, want both", n)
		}

		c.await("the topic is forgotten", func() bool { return len(c.meta().PurgedTopics()) == 0 })
		if left := c.objects(); len(left) > 0 {
			t.Errorf("the objects %q are left", left)
		}

		testkit.AdvanceClock(t, 5*time.Second)
		before := c.store.requests.Load()
		testkit.AdvanceClock(t, time.Minute)
		if n := c.store.requests.Load() - before; n > 0 {
			t.Errorf("a cluster without tiered topics sent %d requests", n)
		}
	})
}

func TestCloneDeletesNoObjects(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		c.produce(4)
		c.awaitAllRemote()

		c.cluster.Stop(1)
		clone := c.copyOfStoppedNode()
		c.cluster.Start(1)
		clone.Start(1)

		newJobQueue(t, openClient(t, client.Config{Addrs: clientAddrs(clone)})).purgeTopic("jobs")
		testkit.AdvanceClock(t, 3*testSweepAfter)
		c.wantRecordsFrom(0)
		for _, n := range []*Node{c.cluster.Nodes[1], clone.Nodes[1]} {
			if !n.core.Table().Meta.RemoteStorage().GetHasConflict() {
				t.Errorf("the cluster at %s has not recorded the conflict", n.ClientAddr())
			}
		}

		clone.Stop(1)
		c.purgeTopic("jobs")
		c.awaitHealthReport("mrctl remote claim")
		_, err := c.ClaimRemoteStorage(c.ctx, false)
		must(t, err)
		c.await("the original deletes again", func() bool { return len(c.objects()) == 0 })
	})
}

func TestTieredRecordsSurviveDisasterRecovery(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := &tieredCluster{store: newTestStore(t)}
		proxied := newProxiedCluster(t, func(p *proxiedCluster) { p.configureNode = withRemoteStore(c.store) })
		c.cluster, c.jobQueue = proxied.testCluster, newJobQueue(t, proxied.client)
		must(t, createTieredTopic(c.jobQueue, 3))
		c.produce(4)
		c.awaitAllRemote()
		testkit.AdvanceClock(t, time.Second)

		// Node 1 misses two objects, which then hold the last copy of their records.
		proxied.stopNode(1)
		c.produce(4)
		c.awaitAllRemote()
		proxied.stopNode(2)
		proxied.stopNode(3)
		proxied.startNodes(1)
		proxied.recoverOnNode1(func(*recovery.Report) {})

		c.jobQueue, c.produced = newJobQueue(t, proxied.client), 40
		c.produce(4)
		c.awaitAllRemote()
		testkit.AdvanceClock(t, 3*testSweepAfter)
		_, err := c.read(0, time.Minute)
		must(t, err)
		if n := len(c.objects()); n != 6 {
			t.Errorf("the bucket has %d objects, want the 4 listed ones and the 2 with lost records", n)
		}

		resp, err := c.VerifyRemoteObjects(c.ctx, "jobs", 0, 80)
		if unlisted := resp.GetUnlisted(); err != nil || len(unlisted) != 2 || unlisted[0].GetFirstOffset() != 40 {
			t.Errorf("VerifyRemoteObjects() = %v, %v, want the 2 objects from offset 40 as unlisted", resp, err)
		}
	})
}

// renamedStore has the location of another store, like a directory that exists separately on each node.
type renamedStore struct {
	RemoteStore
	location string
}

func (s renamedStore) String() string { return s.location }

func TestUnsharedDirectoryGetsNoRecords(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 3, func(cfg *Config) { cfg.RemoteStorage = renamedStore{newTestStore(t), "/mnt"} })
		c.produce(4)
		for leader := range uint64(3) {
			_, err := c.TransferLeader(c.ctx, "jobs", 0, leader+1)
			must(t, err)
			testkit.AdvanceClock(t, 20*time.Second)
		}

		if ends := c.remoteEnds(); slices.Max(ends) > 0 {
			t.Errorf("the replicas have deleted the records before %v", ends)
		}
		for id, n := range c.cluster.Nodes {
			if problem := n.broker.RemoteMonitor.Status().Problem; !strings.Contains(problem, "mounted directory") {
				t.Errorf("node %d reports %q, want advice about the directory", id, problem)
			}
		}
	})
}

func TestJoiningNodeNeedsRemoteStorage(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		c.produce(2)
		c.awaitAllRemote()

		cfg := testConfig(t)
		cfg.Join = clientAddrs(c.cluster)
		_, err := Start(c.ctx, cfg)
		if err == nil || !strings.Contains(err.Error(), "--remote-storage "+c.store.String()) {
			t.Fatalf("Start() = %v, want an error that names the remote storage", err)
		}

		cfg.RemoteStorage = c.store
		n, err := Start(c.ctx, cfg)
		must(t, err)
		must(t, errors.Join(n.Ready(c.ctx), n.Close()))
	})
}

func TestReaderTimesOutWhileBucketHangs(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		c.produce(2)
		c.awaitAllRemote()
		c.store.isHanging.Store(true)

		ctx, cancel := context.WithTimeout(c.ctx, 2*time.Minute)
		defer cancel()
		r, err := c.NewReader(ctx, "jobs", client.ReadConfig{RetryTimeout: 30 * time.Second})
		must(t, err)
		if _, err := r.Next(ctx); !errors.Is(err, client.ReplicaFailed) {
			t.Errorf("Next() = %v, want the node's error after the retry timeout", err)
		}
		must(t, r.Close())
	})
}

func TestTieringRejectsUnsafeSettings(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		wantError := func(err error, text string) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), text) {
				t.Errorf("got the error %v, want one with %q", err, text)
			}
		}

		shared := newTestStore(t)
		for want, third := range map[string]RemoteStore{"[3] have none": nil, "[3] have another one": newTestStore(t)} {
			_, q := startJobCluster(t, 3, func(cfg *Config) {
				if cfg.RemoteStorage = shared; cfg.ID == 3 {
					cfg.RemoteStorage = third
				}
			})
			wantError(createTieredTopic(q, 3), want)
		}

		c := startTieredCluster(t, 1)
		wantError(c.set(map[string]string{"cleanup.policy": "compact"}), "uses or has used tiered storage")
		wantError(c.set(map[string]string{"retention.ms": "999"}), "must not exceed the total retention")
		must(t, c.set(map[string]string{"remote.storage.enable": "false"}))
		wantError(c.set(map[string]string{"cleanup.policy": "compact"}), "has used tiered storage")

		c.purgeTopic("jobs")
		_, _, err := c.CreateTopic(c.ctx, "jobs", 1, 1)
		must(t, err)
		must(t, c.set(map[string]string{"cleanup.policy": "compact"}))
		must(t, c.set(map[string]string{"cleanup.policy": "delete"}))
		wantError(c.set(map[string]string{"remote.storage.enable": "true"}), "is or was compacted")
	})
}

func TestFullSmallDiskUploadsEarly(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		var freeMiB atomic.Uint64
		freeMiB.Store(400)
		c := startTieredCluster(t, 1, func(cfg *Config) {
			cfg.DataDir, cfg.Development = t.TempDir(), true
			cfg.FreeSpace = func(string) (uint64, uint64, error) { return freeMiB.Load() << 20, 400 << 20, nil }
		})
		must(t, c.set(map[string]string{"local.retention.ms": "86400000"}))
		c.produce(4)
		testkit.AdvanceClock(t, 20*time.Second)
		if objects := c.objects(); len(objects) > 0 {
			t.Fatalf("the node has uploaded %q within the local retention", objects)
		}

		freeMiB.Store(95) // appends are rejected, although the disk is less than 80% full
		c.awaitAllRemote()
	})
}

func TestFillingDiskOfFollowerUploadsEarly(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		var fillingNode atomic.Uint64
		c := startTieredCluster(t, 3, func(cfg *Config) {
			id := uint64(cfg.ID)
			cfg.DataDir, cfg.Development = t.TempDir(), true
			cfg.FreeSpace = func(string) (free, total uint64, _ error) {
				if id == fillingNode.Load() {
					return 19 << 30, 100 << 30, nil
				}
				return 90 << 30, 100 << 30, nil
			}
		})
		must(t, c.set(map[string]string{"local.retention.ms": "86400000"}))
		c.produce(4)

		leader := c.partition().GetLeader()
		fillingNode.Store(leader%3 + 1)
		c.awaitAllRemote()
		if now := c.partition().GetLeader(); now != leader {
			t.Errorf("node %d has uploaded the records, want node %d, whose disk has room", now, leader)
		}

		fillingNode.Store(0)
		testkit.AdvanceClock(t, 10*time.Second)
		c.produce(4)
		testkit.AdvanceClock(t, 20*time.Second)
		if ends := c.remoteEnds(); slices.Max(ends) != 40 {
			t.Errorf("the replicas have deleted the records before %v although all disks have room, want 40", ends)
		}
	})
}

func TestHealthReportsFailingReadsAndRecovers(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1, func(cfg *Config) { cfg.remoteSweepAfter = 0 }) // checks are hourly
		isHealthy := func() bool {
			health, err := c.ClusterHealth(c.ctx)
			must(t, err)
			return health.GetHealthy()
		}
		c.produce(4)
		c.awaitAllRemote()

		// Unlike a missing object, a directory in its place gives an error that does not mean a loss.
		path := c.objects()[1]
		for _, isMissing := range []bool{false, true} {
			must(t, os.Rename(path, path+".away"))
			if !isMissing {
				must(t, os.Mkdir(path, 0o700))
			}

			_, err := c.read(20, 3*time.Second)
			testkit.AdvanceClock(t, time.Minute)
			if err == nil || isHealthy() {
				t.Fatalf("read(20) = %v and isHealthy() = %t, want an error and false", err, isHealthy())
			}

			must(t, errors.Join(os.RemoveAll(path), os.Rename(path+".away", path)))
			testkit.AdvanceClock(t, 20*time.Second)
			if !isHealthy() {
				t.Fatal("the cluster is still unhealthy 20s after the object was restored")
			}
		}
	})
}

func TestClaimRefusesUnmountedDirectory(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 3)
		c.produce(2)
		c.awaitAllRemote()

		dir := c.store.String()
		must(t, errors.Join(os.Rename(dir, filepath.Join(t.TempDir(), "away")), os.Mkdir(dir, 0o700)))
		c.produce(2)
		c.awaitHealthReport("lacks the cluster's owner object")
		if _, err := c.ClaimRemoteStorage(c.ctx, false); err == nil || !strings.Contains(err.Error(), "--force") {
			t.Fatalf("ClaimRemoteStorage() = %v, want an error that mentions --force", err)
		}
		if ends := c.remoteEnds(); slices.Max(ends) != 20 {
			t.Fatalf("the replicas have deleted the records before %v, want 20", ends)
		}

		_, err := c.ClaimRemoteStorage(c.ctx, true)
		must(t, err)
		c.awaitAllRemote()
		c.awaitHealthReport("--partition 0 --before 20")
	})
}
