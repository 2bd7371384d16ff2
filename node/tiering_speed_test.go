package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// slowStore delays the requests for objects with records, and can lose their uploads. These tests use a fake
// clock, so their times are exact.
type slowStore struct {
	RemoteStore
	putDelay, readDelay, removeDelay atomic.Int64 // of type time.Duration
	losesUploads, failsReads         atomic.Bool
	puts, reads, removals            atomic.Int64
}

func hasRecords(name string) bool {
	return strings.Contains(name, "/000000000")
}

func delayRequest(ctx context.Context, name string, delay, count *atomic.Int64) error {
	if hasRecords(name) {
		count.Add(1)
		async.Sleep(ctx, time.Duration(delay.Load()))
	}
	return ctx.Err()
}

func (s *slowStore) PutObject(ctx context.Context, name string, data []byte) error {
	if err := delayRequest(ctx, name, &s.putDelay, &s.puts); err != nil || hasRecords(name) && s.losesUploads.Load() {
		return err
	}
	return s.RemoteStore.PutObject(ctx, name, data)
}

func (s *slowStore) ReadRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if err := delayRequest(ctx, name, &s.readDelay, &s.reads); err != nil {
		return nil, err
	}
	if hasRecords(name) && s.failsReads.Load() {
		return nil, errors.New("access denied")
	}
	return s.RemoteStore.ReadRange(ctx, name, offset, length)
}

func (s *slowStore) Remove(ctx context.Context, name string) error {
	if err := delayRequest(ctx, name, &s.removeDelay, &s.removals); err != nil {
		return err
	}
	return s.RemoteStore.Remove(ctx, name)
}

// startSlowlyTiered starts one node.
func startSlowlyTiered(t *testing.T, options ...func(*Config)) (*tieredCluster, *slowStore) {
	s := new(slowStore)
	c := startTieredCluster(t, 1, append(options, func(cfg *Config) {
		s.RemoteStore, cfg.RemoteStorage = cfg.RemoteStorage, s
	})...)
	return c, s
}

// fillWideTopic creates the topic "wide", writes one record to each partition, and returns the time until all
// have moved to the bucket.
func (c *tieredCluster) fillWideTopic(partitions uint32) time.Duration {
	_, _, err := c.CreateTopicOf(c.ctx, [client.RequestIDBytes]byte{3}, client.NewTopic{
		Name: "wide", Partitions: partitions, Replicas: 1,
		Settings: map[string]string{"remote.storage.enable": "true", "local.retention.ms": "1000",
			"segment.ms": "1000"},
	})
	must(c, err)
	for p := range partitions {
		_, err := c.AppendOnce(c.ctx, "wide", int(p), client.Record{Value: []byte("value")})
		must(c, err)
	}

	counters := &c.cluster.Nodes[1].remoteStorage.Counters
	began, before := time.Now(), counters.OffloadedObjects.Load()
	c.await("all partitions are remote", func() bool {
		return counters.OffloadedObjects.Load() >= before+uint64(partitions)
	})
	return time.Since(began)
}

func (c *tieredCluster) healthFindings() (reasons, notes string) {
	health, err := c.ClusterHealth(c.ctx)
	must(c, err)

	describe := func(findings []*multiraftv1.HealthReason) (text string) {
		for _, f := range findings {
			text += fmt.Sprintln(f.GetWhat(), f.GetWhy())
		}
		return text
	}
	return describe(health.GetReasons()), describe(health.GetNotes())
}

func TestTimeLookupsRunConcurrently(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		const partitions = 40
		c, store := startSlowlyTiered(t, func(cfg *Config) { cfg.remoteSweepAfter = 0 })
		c.fillWideTopic(partitions)

		cl := c.newKafkaClient()
		store.readDelay.Store(int64(time.Second))
		began, readsBefore := time.Now(), store.reads.Load()
		offsets, err := kadm.NewClient(cl).ListOffsetsAfterMilli(c.ctx, 1, "wide")
		must(t, err)
		must(t, offsets.Error())

		took, reads := time.Since(began), store.reads.Load()-readsBefore
		if took > 3*time.Second || reads != partitions || offsets["wide"][partitions-1].Offset != 0 {
			t.Errorf("ListOffsets took %v and %d reads, and returned %v, want about 1s, %d reads and offset 0",
				took, reads, offsets["wide"][partitions-1], partitions)
		}
	})
}

func TestReplayReadsAheadAcrossObjects(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c, store := startSlowlyTiered(t, func(cfg *Config) { cfg.remoteSweepAfter = 0 })
		c.produce(120)
		c.awaitAllRemote()

		store.readDelay.Store(int64(time.Second))
		began, readsBefore, objects := time.Now(), store.reads.Load(), len(c.objects())
		c.wantKafkaRecords(c.newKafkaConsumer(kgo.NewOffset().AtStart()), 0)

		took, reads := time.Since(began), store.reads.Load()-readsBefore
		if took > time.Duration(objects)*time.Second/4 || reads != int64(objects) {
			t.Errorf("the replay of %d objects took %v and %d reads of 1s, want a quarter of the time, and one each",
				objects, took, reads)
		}
	})
}

func TestFetchWaitsBeforeStorageError(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		c.produce(2)
		c.awaitAllRemote()
		must(t, os.Remove(c.objects()[0]))

		cl := c.newKafkaClient()
		topics, err := kadm.NewClient(cl).ListTopics(c.ctx, "jobs")
		must(t, err)

		req := kmsg.NewPtrFetchRequest()
		req.MaxWaitMillis, req.MinBytes = 10_000, 1
		req.Topics = []kmsg.FetchRequestTopic{{
			Topic: "jobs", TopicID: topics["jobs"].ID,
			Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()},
		}}

		for range 3 {
			began := time.Now()
			resp, err := req.RequestWith(c.ctx, cl.Broker(1))
			must(t, err)

			took, code := time.Since(began), resp.Topics[0].Partitions[0].ErrorCode
			if code != kerr.KafkaStorageError.Code || took < 500*time.Millisecond || took > 2*time.Second {
				t.Fatalf("Fetch returned %v after %v, want a storage error after about 500ms",
					kerr.ErrorForCode(code), took)
			}
		}
	})
}

func TestUploadsRunBesideSlowDeletions(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		const partitions, delay = 32, 5 * time.Second
		c, store := startSlowlyTiered(t)
		c.produce(40)
		c.awaitAllRemote()

		store.removeDelay.Store(int64(15 * time.Second))
		must(t, c.set(map[string]string{"retention.bytes": "1"}))
		c.await("a sweep deletes objects", func() bool { return store.removals.Load() > 0 })

		store.putDelay.Store(int64(delay))
		if took := c.fillWideTopic(partitions); took > partitions*delay/8 {
			t.Errorf("%d uploads of %v took %v, want at least eight at a time", partitions, delay, took)
		}

		must(t, c.set(map[string]string{"retention.bytes": "-1"}))
		c.produce(2)
		c.awaitAllRemote()
		if removals := store.removals.Load(); removals >= 10 {
			t.Errorf("the partition uploaded again after %d deletions, want it to do so during its sweep", removals)
		}
	})
}

func TestHealthReportsGrowingBacklog(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		const finding = "uploads fall behind in 1 of the partitions of topic jobs"
		c, store := startSlowlyTiered(t, func(cfg *Config) { cfg.remoteSweepAfter = 0 })
		store.putDelay.Store(int64(15 * time.Second))
		for range 11 * 6 {
			c.produce(2)
			testkit.AdvanceClock(t, 10*time.Second)
		}
		if reasons, _ := c.healthFindings(); !strings.Contains(reasons, finding) {
			t.Fatalf("health reports %q, want %q", reasons, finding)
		}

		store.putDelay.Store(0)
		c.awaitAllRemote()
		testkit.AdvanceClock(t, 5*time.Second)
		if reasons, _ := c.healthFindings(); reasons != "" {
			t.Errorf("health reports %q without a backlog, want nothing", reasons)
		}
	})
}

func TestLostUploadsStayReported(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		const backlogObjects, seconds = 10, 30
		c, store := startSlowlyTiered(t)
		isReported := func() bool {
			reasons, _ := c.healthFindings()
			return strings.Contains(reasons, "does not exist")
		}

		store.losesUploads.Store(true)
		c.produce(2 * backlogObjects)
		c.await("health reports the loss", isReported)

		putsBefore := store.puts.Load()
		for range 2 * seconds {
			if testkit.AdvanceClock(t, 500*time.Millisecond); !isReported() {
				t.Fatal("health no longer reports the loss, although no object was committed")
			}
		}
		if puts := store.puts.Load() - putsBefore; puts > seconds/2+1 {
			t.Errorf("the node made %d uploads in %ds, want one per verification", puts, seconds)
		}

		store.losesUploads.Store(false)
		c.awaitAllRemote()
		if isReported() {
			t.Error("health still reports the loss after the records have moved")
		}
	})
}

// The hourly check reads only a few objects, so it cannot find all of these.
func TestListingFindsMissingObjects(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		c.produce(120)
		c.awaitAllRemote()
		testkit.AdvanceClock(t, 3*testSweepAfter) // the partition needs no more sweeps

		missing := c.objects()[5:55]
		for _, path := range missing {
			must(t, os.Remove(path))
		}

		testkit.AdvanceClock(t, testSweepAfter+5*time.Second)
		lost := c.cluster.Nodes[1].broker.RemoteMonitor.Status().Lost
		if !slices.EqualFunc(lost, missing, func(o *multiraftv1.RemoteObject, path string) bool {
			return strings.HasSuffix(path, o.GetName())
		}) {
			t.Errorf("the node reports %d lost objects, want the %d that are missing", len(lost), len(missing))
		}
	})
}

func TestEarlyUploadKeepsObjectsLarge(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		var freeGiB atomic.Uint64
		freeGiB.Store(190)
		c := startTieredCluster(t, 1, func(cfg *Config) {
			cfg.DataDir, cfg.Development = t.TempDir(), true
			cfg.FreeSpace = func(string) (uint64, uint64, error) { return freeGiB.Load() << 30, 1000 << 30, nil }
		})
		must(t, c.set(map[string]string{"segment.ms": "86400000", "segment.bytes": "100000000"}))
		c.produce(250)

		testkit.AdvanceClock(t, 20*time.Second)
		if _, notes := c.healthFindings(); len(c.objects()) > 0 || !strings.Contains(notes,
			"ignore their local retention") {
			t.Fatalf("with 190 GiB free, the objects are %q and the notes %q, want none, and a note", c.objects(),
				notes)
		}

		freeGiB.Store(1)
		c.await("small objects are uploaded", func() bool { return len(c.objects()) == 2 })
	})
}

func TestBacklogGrowsWhileVerificationsFail(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c, store := startSlowlyTiered(t)
		store.failsReads.Store(true)
		c.produce(2)
		c.awaitHealthReport("access denied")

		before := c.partition().GetTiering().GetBacklogBytes()
		c.produce(20)
		testkit.AdvanceClock(t, 10*time.Second)
		if got := c.partition().GetTiering().GetBacklogBytes(); before == 0 || got < 10*before {
			t.Errorf("the backlog has grown from %d to %d bytes, want 11 times as many", before, got)
		}
	})
}
