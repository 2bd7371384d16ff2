package node

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// erasureFixture is a cluster of three nodes on disk, whose topics have secrets among records that are kept.
type erasureFixture struct {
	*testing.T
	cluster  *testCluster
	client   *client.Client
	topicIDs map[string]uint64
	secrets  map[string]string // by the way in which each is deleted
}

func newErasureFixture(t *testing.T, deadline time.Duration, settings map[string]string) *erasureFixture {
	f := &erasureFixture{T: t, topicIDs: map[string]uint64{}, secrets: map[string]string{}}
	f.cluster = startCluster(t, 3, withOnDiskStore(t), func(cfg *Config) {
		cfg.EraseDeadline, cfg.SealAfter, cfg.retentionCheckTicks = deadline, time.Nanosecond, 10
	})
	f.client = openClient(t, client.Config{Addrs: clientAddrs(f.cluster)})

	f.createTopic("kept", nil)
	f.createTopic("neighbor", nil)
	f.createTopic("compacted", settings, "cleanup.policy", "compact", "max.compaction.lag.ms", "1")
	for _, name := range []string{"trimmed", "purged", "expired"} {
		f.createTopic(name, settings)
	}

	// The salt starts a segment, which must not separate the secrets from their neighbors.
	testkit.AdvanceClock(t, 10*time.Second)

	// Compaction moves the first secret into a pack, and erasure moves the first ones into sealed files.
	f.addSecrets("sealed")
	testkit.Eventually(t, "the record is in a pack", func() bool {
		return f.hasReplica("compacted", func(s *actors.Status) bool { return s.CleanEnd > 0 })
	})
	f.eraseNow()
	f.addSecrets("recent")
	t.Logf("before the deletions, the nodes have %q", f.findSecrets(1, 2, 3))
	return f
}

func (f *erasureFixture) createTopic(name string, common map[string]string, more ...string) {
	settings := map[string]string{}
	maps.Copy(settings, common)
	for pair := range slices.Chunk(more, 2) {
		settings[pair[0]] = pair[1]
	}

	var id [client.RequestIDBytes]byte
	copy(id[:], name)
	topicID, _, err := f.client.CreateTopicOf(f.Context(), id,
		client.NewTopic{Name: name, Partitions: 1, Replicas: 3, Settings: settings})
	must(f, err)
	f.topicIDs[name] = topicID
}

func (f *erasureFixture) append(topic string, r client.Record) {
	_, err := f.client.AppendOnce(testkit.Context(f), topic, 0, r)
	must(f, err)
}

// addSecrets also appends so much to the topic kept that garbage collection has no reason to copy a file.
func (f *erasureFixture) addSecrets(key string) {
	for _, topic := range []string{"compacted", "trimmed", "purged", "expired"} {
		f.secrets[topic+" "+key] = rand.Text()
		f.append(topic, client.Record{Key: []byte(key), Value: []byte(f.secrets[topic+" "+key])})
	}

	// A short run shares a sealed file with those of the secrets.
	f.append("neighbor", client.Record{Value: incompressible(50 << 10)})
	for range 4 {
		f.append("kept", client.Record{Value: incompressible(200 << 10)})
	}
}

func incompressible(size int) []byte {
	value := make([]byte, size)
	rand.Read(value) // never fails
	return value
}

func (f *erasureFixture) deleteSecrets() {
	ctx := testkit.Context(f)
	f.append("compacted", client.Record{Key: []byte("sealed")})
	f.append("compacted", client.Record{Key: []byte("recent")})
	must(f, f.client.DeleteRecords(ctx, f.topicIDs["trimmed"], 0, 2))
	_, err := f.client.DeleteTopicNow(ctx, "purged")
	must(f, err)
	expireNow := client.TopicChange{Settings: map[string]string{"retention.ms": "1"}}
	_, err = f.client.AlterTopicWith(ctx, "expired", expireNow)
	must(f, err)

	testkit.Eventually(f, "compaction and retention have deleted the secrets", func() bool {
		return f.hasReplica("compacted", func(s *actors.Status) bool { return s.CleanEnd >= 4 }) &&
			f.hasReplica("expired", func(s *actors.Status) bool { return s.LogStart == 2 })
	})
}

func (f *erasureFixture) hasReplica(name string, isSelected func(*actors.Status) bool) bool {
	table := f.cluster.Nodes[1].core.Table()
	topic, ok := table.Meta.Topic(f.topicIDs[name])
	if !ok {
		return false
	}

	h, ok := table.Replica(raftcore.GroupID(topic.GetPartitions()[0].GetGroupId()))
	return ok && h.Status.Load() != nil && isSelected(h.Status.Load())
}

// addIndexSecret stops a node, and stores and deletes a small value in its store, as a state machine does.
func (f *erasureFixture) addIndexSecret(id raftcore.NodeID) {
	f.cluster.Stop(id)
	kv, err := datadir.Open(f.cluster.Configs[id].DataDir, id, slog.New(slog.DiscardHandler), disk.PebbleOptions{})
	must(f, err)

	key := append(store.StateMachineKeyPrefix(1<<40, 1), 'x')
	f.secrets["index"] = cmp.Or(f.secrets["index"], rand.Text())
	b := new(store.Batch)
	b.Set(key, []byte(f.secrets["index"]))
	must(f, kv.Commit(b, true))

	// The view keeps the value from being dropped before it reaches an SSTable.
	v, err := kv.View()
	must(f, err)
	b = new(store.Batch)
	b.Delete(key)
	must(f, kv.Commit(b, true))
	must(f, kv.(interface{ Flush() error }).Flush())

	// Closing the view first could start a compaction that drops the value.
	testkit.AdvanceClock(f.T, time.Millisecond)
	if err := kv.Close(); err == nil || !strings.Contains(err.Error(), "leaked snapshots") {
		f.Fatalf("Close() with an open view = %v, want only a complaint about that view", err)
	}
	must(f, v.Close())
}

func (f *erasureFixture) eraseNow() {
	nodes, err := f.client.EraseDeletedData(testkit.Context(f))
	if err != nil || !slices.Equal(nodes, []uint64{1, 2, 3}) {
		f.Fatalf("EraseDeletedData() = %v, %v, want all nodes", nodes, err)
	}
}

// findSecrets returns an item such as "purged sealed in .seg" for each secret and kind of file of the nodes.
func (f *erasureFixture) findSecrets(ids ...raftcore.NodeID) (found []string) {
	for _, id := range ids {
		must(f, filepath.WalkDir(f.cluster.Configs[id].DataDir, func(path string, d fs.DirEntry, err error) error {
			var data []byte
			if err == nil && !d.IsDir() && d.Name() != "reserve" {
				data, err = os.ReadFile(path)
			}
			for name, secret := range f.secrets {
				if bytes.Contains(data, []byte(secret)) {
					found = append(found, name+" in "+filepath.Ext(path))
				}
			}

			if errors.Is(err, fs.ErrNotExist) { // its data may have moved to a file that the walk has passed
				found = append(found, "a file that was just removed")
				return nil
			}
			return err
		}))
	}

	slices.Sort(found)
	return slices.Compact(found)
}

func (f *erasureFixture) wantKeptRecords() {
	topic, err := f.client.Describe(testkit.Context(f), "kept", true)
	must(f, err)
	if p := topic.GetPartitions()[0]; p.GetLogStart() != 0 || p.GetHighWatermark() != 8 {
		f.Errorf("the topic kept has the offsets %d to %d, want 0 to 8", p.GetLogStart(), p.GetHighWatermark())
	}
}

// Node 3 is down from before the deletions until after the deadline.
func TestErasureMeetsDeadlineOnAllNodes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		const deadline = 5 * time.Minute
		f := newErasureFixture(t, deadline, nil)
		testkit.AdvanceClock(t, 20*time.Second)
		f.addIndexSecret(2)
		f.cluster.Start(2)
		f.addIndexSecret(3)
		f.deleteSecrets()

		testkit.AdvanceClock(t, time.Minute)
		found := f.findSecrets(1, 2)
		for _, want := range []string{
			"compacted sealed in .sealed", "purged sealed in .sealed", "trimmed sealed in .sealed",
		} {
			if !slices.Contains(found, want) {
				t.Errorf("before the deadline, the files have %q, want %q among them", found, want)
			}
		}
		if found := f.findSecrets(3); !slices.Contains(found, "index in .sst") ||
			!slices.Contains(found, "purged recent in .seg") {
			t.Errorf("the stopped node has %q, want secrets in its index and its journal", found)
		}

		testkit.AdvanceClock(t, deadline-time.Minute)
		if found := f.findSecrets(1, 2); len(found) > 0 {
			t.Errorf("after the deadline, the running nodes have %q", found)
		}

		f.cluster.Start(3)
		testkit.AdvanceClock(t, time.Minute)
		if found := f.findSecrets(3); len(found) > 0 {
			t.Errorf("a minute after its start, node 3 has %q", found)
		}

		f.wantKeptRecords()
		age := firstMetricValue(t, f.cluster.Nodes[3], "store_deleted_data_age_seconds")
		if age <= 0 || age > deadline.Seconds() {
			t.Errorf("store_deleted_data_age_seconds = %v, want up to %v", age, deadline.Seconds())
		}
	})
}

func TestEraseDeletedDataNeedsEveryNode(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		f := newErasureFixture(t, 0, nil)
		f.addIndexSecret(3)
		f.deleteSecrets()

		_, err := f.client.EraseDeletedData(testkit.Context(t))
		if !errors.Is(err, client.ErasureIncomplete) || !strings.Contains(err.Error(), "node 3 may still") {
			t.Errorf("EraseDeletedData() = %v, want ErasureIncomplete for node 3", err)
		}

		f.cluster.Start(3)
		f.eraseNow()
		if found := f.findSecrets(1, 2, 3); len(found) > 0 {
			t.Errorf("after EraseDeletedData(), the nodes have %q", found)
		}
		f.wantKeptRecords()
	})
}

// Node 3 is down during the deletions, so its metadata no longer has the purged topic when it erases.
func TestFileDeleteDelayShortensDeadline(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		f := newErasureFixture(t, 0, map[string]string{"file.delete.delay.ms": "20000"})
		testkit.AdvanceClock(t, 30*time.Second)
		f.cluster.Stop(3)
		f.deleteSecrets()
		f.cluster.Start(3)

		testkit.AdvanceClock(t, 30*time.Second)
		isRetention := func(s string) bool { return strings.HasPrefix(s, "expired") }
		if found := slices.DeleteFunc(f.findSecrets(1, 2, 3), isRetention); len(found) > 0 {
			t.Errorf("after the delay, the nodes have %q", found)
		}
		f.wantKeptRecords()
	})
}
