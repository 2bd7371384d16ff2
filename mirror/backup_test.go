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

// backUpAndRestore restores "orders" in a new cluster, where it must be an equal, writable topic.
func (c *testCluster) backUpAndRestore(options backup.Options) *testCluster {
	c.t.Helper()
	ctx := testkit.Context(c.t)
	_, err := backup.Backup(ctx, c.Client, options)
	testkit.Must(c.t, err)

	restored := startTestCluster(c.t, 1)
	_, err = backup.Restore(ctx, restored.Client, backup.RestoreOptions{Dir: options.Dir})
	testkit.Must(c.t, err)

	want, err := c.Dump("orders")
	testkit.Must(c.t, err)
	if got, err := restored.Dump("orders"); got != want {
		c.t.Fatalf("restored topic = %s, %v, want %s", got, err, want)
	}

	mirrors, err := restored.Mirrors().List(ctx)
	if err != nil || len(mirrors.GetTopics()) > 0 {
		c.t.Fatalf("mirrors after the restore = %v, %v, want none", mirrors, err)
	}

	_, err = restored.AppendAt(ctx, "orders", 0, c.firstPartition().GetHighWatermark(), client.Record{})
	testkit.Must(c.t, err)
	return restored
}

func TestBackupContinuesAcrossPromotion(t *testing.T) {
	withGaps(t, 1, func(t *testing.T, old, here *testCluster, _ func()) {
		old.commit("billing", 6)
		here.awaitGroupState(groupReady)

		options := backup.Options{Dir: t.TempDir(), Incremental: true}
		here.backUpAndRestore(options).wantCommitted("billing", 6)
		here.wantWorkingMirror(old)
		here.backUpAndRestore(options).wantCommitted("billing", 6)
	})
}

// A missed range is like retention: only a backup with restore points can continue after it.
func TestBackupContinuesAcrossMissedRange(t *testing.T) {
	withGaps(t, 1, func(t *testing.T, old, here *testCluster, stop func()) {
		withPoints := backup.Options{Dir: t.TempDir(), Keep: backup.KeepAll}
		contiguous := backup.Options{Dir: t.TempDir(), Incremental: true}
		here.backUpAndRestore(withPoints)
		_, err := backup.Backup(t.Context(), here.Client, contiguous)
		testkit.Must(t, err)

		stop()
		old.Produce("orders", "missed", "missed too")
		old.produceWithGaps()
		old.deleteRecords(8)
		testkit.AdvanceClock(t, time.Second)

		here.follow(old, copier.Config{})
		here.awaitProblem("orders", "offsets 6 to 7")
		here.AwaitCopyOf(old, "orders")
		here.backUpAndRestore(withPoints)

		_, err = backup.Backup(t.Context(), here.Client, contiguous)
		if !errors.Is(err, backup.ErrRetired) {
			t.Fatalf("backup without restore points: error = %v, want ErrRetired", err)
		}
	})
}
