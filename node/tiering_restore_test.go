package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// indexDelay exceeds the time in which a commit, a deletion or a change of a topic reaches the bucket.
const indexDelay = 10 * time.Second

// committedRecords describes each record of partition 0 of the topic "jobs", by offset.
func committedRecords(q *jobQueue) map[int64]string {
	r, err := q.NewReader(q.ctx, "jobs", client.ReadConfig{To: client.End()})
	must(q, err)

	records := map[int64]string{}
	for {
		record, err := r.Next(q.ctx)
		if errors.Is(err, io.EOF) {
			must(q, r.Close())
			return records
		}

		must(q, err)
		records[record.Offset] = fmt.Sprintf("%q %q %v %d", record.Key, record.Value, record.Headers,
			record.TimestampMillis)
	}
}

func (c *tieredCluster) produceTransaction(producer *kgo.Client, end kgo.TransactionEndTry) {
	must(c, producer.BeginTransaction())
	for i := range 15 {
		record := &kgo.Record{
			Topic: "jobs", Key: fmt.Append(nil, end, i), Value: []byte(tieredValue(int64(i))),
			Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("v")}},
		}
		must(c, producer.ProduceSync(c.ctx, record).FirstErr())
	}
	must(c, producer.EndTransaction(c.ctx, end))
}

// awaitIndexed waits until the partition's records are in the bucket, and an index file lists them.
func (c *tieredCluster) awaitIndexed() {
	testkit.AdvanceClock(c.T, time.Second) // for the last marker
	c.produced = int(c.partition().GetHighWatermark())
	c.awaitAllRemote()
	testkit.AdvanceClock(c.T, indexDelay)
}

// loseAllDisks stops the nodes, whose stores no test uses again, and returns a new cluster with the same bucket.
func (c *tieredCluster) loseAllDisks() *jobQueue {
	c.cluster.Stop(c.cluster.IDs()...)
	_, q := startJobCluster(c.T, 1, withRemoteStore(c.store))
	return q
}

func (c *tieredCluster) restoreInto(
	ctx context.Context, q *jobQueue, skipDamaged bool,
) (restored []backup.Restored, notes string, err error) {
	restored, err = backup.RestoreFromRemote(ctx, q.Client, backup.RemoteOptions{
		SkipDamaged: skipDamaged,
		RestoreOptions: backup.RestoreOptions{
			Dir: c.store.String(), Replicas: 1, Timeout: time.Minute, Note: func(n string) { notes += n + "\n" },
		},
	})
	return restored, notes, err
}

func readTree(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			var data []byte
			data, err = os.ReadFile(path)
			files[path] = string(data)
		}
		return err
	}))
	return files
}

func TestRestoreFromRemoteRebuildsTopic(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 3, neverSweep)
		c.produce(8)
		c.awaitIndexed()

		// The objects of the first topic stay in the bucket.
		_, err := c.DeleteTopic(c.ctx, "jobs")
		must(t, err)
		settings := map[string]string{
			"remote.storage.enable": "true", "local.retention.ms": "1000", "segment.ms": "1000",
			"segment.bytes": "20000", "max.message.bytes": "500000",
		}
		topicID, _, err := c.CreateTopicOf(c.ctx, [client.RequestIDBytes]byte{4}, client.NewTopic{
			Name: "jobs", Partitions: 1, Replicas: 3, Settings: settings,
			Retention: client.Retention{Age: 48 * time.Hour},
		})
		must(t, err)

		// Each leader stops between an upload and its commit, which leaves objects that are never committed.
		producer := c.newKafkaClient(kgo.TransactionalID("t"), kgo.ProducerLinger(0))
		for range 3 {
			c.produce(3)
			c.produceTransaction(producer, kgo.TryAbort)
			c.produceTransaction(producer, kgo.TryCommit)

			leader, objects := raftcore.NodeID(c.partition().GetLeader()), len(c.objects())
			c.await("the leader uploads", func() bool { return len(c.objects()) > objects })
			c.cluster.Stop(leader)
			testkit.AdvanceClock(t, 5*time.Second)
			c.cluster.Start(leader)
		}

		c.awaitIndexed()
		must(t, c.DeleteRecords(c.ctx, topicID, 0, 25)) // inside a batch
		testkit.AdvanceClock(t, indexDelay)

		// These records are uploaded, but not committed.
		objects := len(c.objects())
		c.produce(2)
		want := committedRecords(c.jobQueue)
		c.await("the leader uploads", func() bool { return len(c.objects()) > objects })

		oldPrefix := filepath.Dir(filepath.Dir(filepath.Dir(c.objects()[0])))
		q := c.loseAllDisks()
		before := readTree(t, oldPrefix)
		restored, _, err := c.restoreInto(q.ctx, q, false)
		must(t, err)

		got, p := committedRecords(q), restored[0].Topic.Partitions[0]
		if len(restored) != 1 || !maps.Equal(got, want) || len(want) != 3*45+20-25 || p.Start != 25 ||
			p.End != slices.Max(slices.Collect(maps.Keys(want)))+1 {
			t.Fatalf("restored %d topics, with %d records in [%d, %d), want one with the original %d from offset 25",
				len(restored), len(got), p.Start, p.End, len(want))
		}

		described, err := q.Describe(q.ctx, "jobs", false)
		must(t, err)
		for _, s := range described.GetSettings() {
			if settings[s.GetName()] == s.GetValue() {
				delete(settings, s.GetName())
			}
		}
		if retention := described.GetRetentionMs(); len(settings) > 0 || retention != 48*3600*1000 {
			t.Errorf("the topic lacks the settings %v, and has a retention of %d ms, want 48 hours", settings,
				retention)
		}

		testkit.AdvanceClock(t, time.Minute)
		if !maps.Equal(readTree(t, oldPrefix), before) {
			t.Error("the old cluster's files have changed")
		}
	})
}

func TestRestoreFromRemoteNamesDamage(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1, neverSweep)
		for range 3 {
			c.produce(4)
			c.awaitIndexed()
		}

		object := c.objects()[2]
		indexes, err := filepath.Glob(filepath.Join(filepath.Dir(object), "index", "*"))
		must(t, err)
		index := indexes[slices.IndexFunc(indexes, func(path string) bool {
			return strings.HasPrefix(filepath.Base(path), "of-00000000000000000040-")
		})]

		q := c.loseAllDisks()
		flip := func(path string, data []byte) error {
			data = slices.Clone(data)
			data[len(data)/2]++
			return os.WriteFile(path, data, 0o600)
		}
		remove := func(path string, _ []byte) error { return os.Remove(path) }
		for _, tc := range []struct {
			path, want string
			damage     func(string, []byte) error
		}{
			{object, filepath.Base(object), flip},
			{object, filepath.Base(object), remove},
			{object, filepath.Base(object), func(path string, _ []byte) error { return os.Truncate(path, 100) }},
			{index, filepath.Base(index), flip},
			{index, "no intact index file lists the object", remove},
		} {
			intact, err := os.ReadFile(tc.path)
			must(t, errors.Join(err, tc.damage(tc.path, intact)))

			restored, _, err := c.restoreInto(q.ctx, q, false)
			if !errors.Is(err, backup.ErrDamaged) || !strings.Contains(err.Error(), tc.want) || len(restored) > 0 {
				t.Errorf("RestoreFromRemote() = %d topics, %v, want none and an error with %q", len(restored), err,
					tc.want)
			}
			must(t, os.WriteFile(tc.path, intact, 0o600))
		}

		must(t, os.Remove(object))
		_, notes, err := c.restoreInto(q.ctx, q, true)
		must(t, err)
		got := committedRecords(q)
		if len(got) != 100 || got[40] != "" || got[60] == "" || strings.Count(notes, filepath.Base(object)) != 1 {
			t.Errorf("with SkipDamaged, %d records and the notes %q, want all but 40 to 59, and one note", len(got),
				notes)
		}
	})
}

// Release 0.5.0 writes neither index files nor a catalog.
func TestOldObjectsBecomeRestorable(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c, store := startSlowlyTiered(t, neverSweep)
		c.produce(600)
		c.awaitIndexed()
		want, puts := committedRecords(c.jobQueue), store.puts.Load()

		c.cluster.Stop(1)
		partitionDir := filepath.Dir(c.objects()[0])
		must(t, os.RemoveAll(filepath.Join(partitionDir, "index")))
		must(t, os.Remove(filepath.Join(partitionDir, "..", "..", "topics.json")))
		c.cluster.Start(1)
		testkit.AdvanceClock(t, indexDelay)
		if got := store.puts.Load(); got != puts {
			t.Errorf("the node has uploaded %d objects again", got-puts)
		}

		// The first restore is interrupted once it has appended something.
		q := c.loseAllDisks()
		ctx, cancel := context.WithCancel(q.ctx)
		_, err := backup.RestoreFromRemote(ctx, q.Client, backup.RemoteOptions{RestoreOptions: backup.RestoreOptions{
			Place: &interruptingPlace{Place: backup.Folder(c.store.String()), interruptAt: c.objects()[150],
				cancel: cancel},
		}})
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("the interrupted RestoreFromRemote() = %v, want context.Canceled", err)
		}

		restored, _, err := c.restoreInto(q.ctx, q, false)
		must(t, err)
		if r := restored[0]; !maps.Equal(committedRecords(q), want) || r.WereThere == 0 || r.Records == 0 {
			t.Errorf("the second restore found %d records and added %d, want some of each, and the original %d",
				r.WereThere, r.Records, len(want))
		}
	})
}

// interruptingPlace cancels a restore when that opens a file for the second time, which is after the verification.
type interruptingPlace struct {
	backup.Place
	interruptAt string
	cancel      func()
	wasOpened   bool
}

func (p *interruptingPlace) ListPrefix(ctx context.Context, prefix string, each func(string) error) error {
	return p.Place.(backup.PrefixLister).ListPrefix(ctx, prefix, each)
}

func (p *interruptingPlace) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	if strings.HasSuffix(p.interruptAt, name) {
		if p.wasOpened {
			async.Sleep(ctx, time.Second) // the appends so far are stored
			p.cancel()
		}
		p.wasOpened = true
	}
	return p.Place.Get(ctx, name)
}

func TestSweepDeletesOldIndexFiles(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		for range 4 {
			c.produce(2)
			c.awaitIndexed()
		}

		pattern := filepath.Join(filepath.Dir(c.objects()[0]), "index", "*")
		must(t, c.set(map[string]string{"retention.bytes": "1"}))
		c.await("the expired objects and their index files are deleted", func() bool {
			files, err := filepath.Glob(pattern)
			must(t, err)
			return len(files) <= 2 && len(c.objects()) <= 1
		})

		want := committedRecords(c.jobQueue)
		q := c.loseAllDisks()
		restored, _, err := c.restoreInto(q.ctx, q, false)
		must(t, err)
		if start := restored[0].Topic.Partitions[0].Start; start < 60 || !maps.Equal(committedRecords(q), want) {
			t.Errorf("the rebuilt partition starts at %d, want only the %d retained records", start, len(want))
		}
	})
}

// A clone leaves index files for the same offsets as the original, which only a claim replaces.
func TestRestoreFromRemoteIgnoresClone(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1, neverSweep)
		for range 3 {
			c.produce(2)
			c.awaitIndexed()
		}
		want := committedRecords(c.jobQueue)

		dir := filepath.Dir(c.objects()[0])
		must(t, errors.Join(os.RemoveAll(filepath.Join(dir, "index")), os.Mkdir(filepath.Join(dir, "index"), 0o700)))
		for _, n := range []remoteformat.IndexName{
			{Start: 0, End: 60, LastObject: 1},  // other objects with the same offsets
			{Start: 60, End: 80, LastObject: 2}, // later records
			{Start: 30, End: 30, LogStart: 30},  // deleted records
		} {
			must(t, os.WriteFile(filepath.Join(dir, n.String()), []byte("{}"), 0o600))
		}
		c.cluster.Stop(1)
		c.cluster.Start(1)
		c.awaitHealthReport("another cluster with the same ID")
		_, err := c.ClaimRemoteStorage(c.ctx, false)
		must(t, err)
		testkit.AdvanceClock(t, 2*indexDelay)

		q := c.loseAllDisks()
		_, _, err = c.restoreInto(q.ctx, q, false)
		must(t, err)
		if got := committedRecords(q); !maps.Equal(got, want) || len(want) != 60 {
			t.Errorf("restored %d records, want the original %d", len(got), len(want))
		}
	})
}

// hangingPlace never returns an object with records.
type hangingPlace struct{ interruptingPlace }

func (p *hangingPlace) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	if hasRecords(name) {
		<-ctx.Done()
		return nil, 0, ctx.Err()
	}
	return p.Place.Get(ctx, name)
}

func TestRestoreFromHangingBucketEnds(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		c.produce(2)
		c.awaitIndexed()

		q := c.loseAllDisks()
		_, err := backup.RestoreFromRemote(q.ctx, q.Client, backup.RemoteOptions{RestoreOptions: backup.RestoreOptions{
			Place: &hangingPlace{interruptingPlace{Place: backup.Folder(c.store.String())}}, Timeout: time.Second,
		}})
		if !errors.Is(err, backup.ErrStalled) {
			t.Errorf("RestoreFromRemote() = %v, want ErrStalled", err)
		}
	})
}

func TestRestoreFromRemoteNeedsOffsets(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1, neverSweep)
		c.produce(4)
		c.awaitIndexed()
		q := c.loseAllDisks()

		files, err := filepath.Glob(filepath.Join(c.store.String(), "*", remoteformat.ConsumersName))
		must(t, err)
		must(t, os.Remove(files[0]))

		restored, _, err := c.restoreInto(q.ctx, q, false)
		if !errors.Is(err, backup.ErrRefused) || !strings.Contains(err.Error(), "--no-consumers") || len(restored) > 0 {
			t.Errorf("RestoreFromRemote() = %d topics, %v, want none and a refusal", len(restored), err)
		}
	})
}
