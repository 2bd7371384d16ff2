package mirror

import (
	"errors"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// The tests in this file restore to a point in time from a backup of a copy, whose records are older than the copy.

// passTime returns a time that is at least a second away from all earlier and later events.
func passTime(t *testing.T) time.Time {
	testkit.AdvanceClock(t, 2*time.Second)
	defer testkit.AdvanceClock(t, 2*time.Second)
	return time.Now().Truncate(time.Second)
}

func (c *testCluster) addRestorePoint(dir string) {
	c.t.Helper()
	_, err := backup.Backup(c.t.Context(), c.Client, backup.Options{Dir: dir, Keep: backup.KeepAll})
	testkit.Must(c.t, err)
}

// restoreCounts returns the number of restored records of each topic.
func (c *testCluster) restoreCounts(o backup.RestoreOptions) map[string]int64 {
	c.t.Helper()
	restored, err := backup.Restore(c.t.Context(), c.Client, o)
	testkit.Must(c.t, err)

	counts := map[string]int64{}
	for _, topic := range restored {
		counts[topic.As] = topic.Records
	}
	return counts
}

func (c *testCluster) appendKeys(topic string, keys ...string) {
	c.t.Helper()
	for _, key := range keys {
		_, err := c.Client.AppendOnce(c.t.Context(), topic, 0, client.Record{Key: []byte(key), Value: []byte("v")})
		testkit.Must(c.t, err)
	}
}

func (c *testCluster) createWithPolicy(name, policy string) uint64 {
	c.t.Helper()
	id, _, err := c.Client.CreateTopicOf(c.t.Context(), client.NewRequestID(), client.NewTopic{
		Name: name, Partitions: 1, Replicas: 1, Settings: map[string]string{"cleanup.policy": policy},
	})
	testkit.Must(c.t, err)
	return id
}

func withCopyClusters(t *testing.T, test func(t *testing.T, old, here *testCluster)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) { test(t, startTestCluster(t, 1), startTestCluster(t, 1)) })
}

// TestUntilSkipsLaterRestore restores to a time that was too early, and then to the right time.
func TestUntilSkipsLaterRestore(t *testing.T) {
	withCopyClusters(t, func(t *testing.T, old, here *testCluster) {
		dir := t.TempDir()
		old.createWithPolicy("events", "delete")

		var times []time.Time
		for range 2 {
			old.appendKeys("events", "a", "b", "c")
			old.addRestorePoint(dir)
			times = append(times, passTime(t))
		}

		_, err := old.Client.DeleteTopic(t.Context(), "events")
		testkit.Must(t, err)
		old.restoreCounts(backup.RestoreOptions{Dir: dir, Until: times[0]})
		old.restoreCounts(backup.RestoreOptions{Dir: dir, Until: times[0], As: "side"})
		afterCopies := passTime(t)
		old.addRestorePoint(dir)

		got := here.restoreCounts(backup.RestoreOptions{Dir: dir, Until: times[1]})
		if len(got) != 1 || got["events"] != 6 {
			t.Errorf("restored records before the copies were made = %v, want only 6 in events", got)
		}

		got = startTestCluster(t, 1).restoreCounts(backup.RestoreOptions{Dir: dir, Until: afterCopies})
		if got["events"] != 3 || got["side"] != 3 {
			t.Errorf("restored records after the copies were made = %v, want 3 in events and in side", got)
		}
	})
}

func TestUntilSkipsLaterMirror(t *testing.T) {
	withCopyClusters(t, func(t *testing.T, old, here *testCluster) {
		withEarlierPoint, without := t.TempDir(), t.TempDir()
		old.createWithPolicy("events", "delete")
		old.appendKeys("events", "a", "b")
		here.createWithPolicy("own", "delete")
		here.addRestorePoint(withEarlierPoint)

		until := passTime(t)
		old.appendKeys("events", "c")
		here.follow(old, copier.Config{})
		here.AwaitCopyOf(old, "events")

		for dir, want := range map[string]int64{withEarlierPoint: 0, without: 2} {
			here.addRestorePoint(dir)
			got := startTestCluster(t, 1).restoreCounts(backup.RestoreOptions{Dir: dir, Until: until})
			if got["events"] != want {
				t.Errorf("restored records = %v, want %d in events", got, want)
			}
		}
	})
}

// TestUntilRefusesCompactedCopy copies a topic that lacks the first value of key a, as after compaction. The copy's
// own compaction has removed nothing.
func TestUntilRefusesCompactedCopy(t *testing.T) {
	routes := map[string]func(old, here *testCluster){
		"restore": func(old, here *testCluster) {
			dir := old.t.TempDir()
			old.addRestorePoint(dir)
			here.restoreCounts(backup.RestoreOptions{Dir: dir, NoCompaction: true})
		},
		"mirror": func(old, here *testCluster) {
			here.follow(old, copier.Config{})
			here.AwaitCopyOf(old, "table")
		},
	}

	for name, copyTable := range routes {
		t.Run(name, func(t *testing.T) {
			withCopyClusters(t, func(t *testing.T, old, here *testCluster) {
				id := old.createWithPolicy("table", "compact")
				testkit.Must(t, old.Client.Restores().Skip(t.Context(), client.TrailingGap{TopicID: id, To: 1}))
				old.appendKeys("table", "b")
				withoutKey := passTime(t)
				old.appendKeys("table", "a")
				withKey := passTime(t)

				copyTable(old, here)
				dir := t.TempDir()
				here.addRestorePoint(dir)

				o := backup.RestoreOptions{Dir: dir, As: "earlier", Until: withoutKey}
				if _, err := backup.Restore(t.Context(), here.Client, o); !errors.Is(err, backup.ErrCompacted) {
					t.Errorf("Restore(until key a had its first value) = %v, want ErrCompacted", err)
				}

				o.As, o.Until = "later", withKey
				if got := here.restoreCounts(o); got["later"] != 2 {
					t.Errorf("restored records = %v, want 2", got)
				}
			})
		})
	}
}
