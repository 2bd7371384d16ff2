package disk

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/kvtest"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// counterValue returns the value of the named counter.
func counterValue(c *store.Counters, name string) (v uint64) {
	c.Each(func(n, _, _, _ string, now uint64) {
		if n == name {
			v = now
		}
	})
	return v
}

func TestFailedCommitIsCounted(t *testing.T) {
	fs, arm := newFaultInjectingFS(vfs.NewMem(), func(op errorfs.Op) bool {
		return isWAL(op) && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData)
	})
	c := new(store.Counters)
	f := kvtest.NewFatalErrorRecorder()
	kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs, OnFatal: f.OnFatal, Counters: c})
	must(t, err)
	arm()

	if err := kv.Commit(new(store.Batch), true); !errors.Is(err, store.ErrFailed) ||
		counterValue(c, "store_commit_failures_total") != 1 {
		t.Errorf("Commit() with a failing fsync = %v, store_commit_failures_total = %d, want ErrFailed and 1",
			err, counterValue(c, "store_commit_failures_total"))
	}
	f.WantStoreFailed(t, kv)
}

// A real write stall takes hundreds of megabytes of writes, so the test calls the store's Pebble
// event listener directly.
func TestWriteStallIsCounted(t *testing.T) {
	k := &pebbleKV{counters: new(store.Counters)}
	o := PebbleOptions{Dir: "store", FS: vfs.NewMem()}
	o.setDefaults()
	k.pebbleOptions(o).EventListener.WriteStallBegin(pebble.WriteStallBeginInfo{Reason: "memtable count limit reached"})
	if n := counterValue(k.counters, "store_write_stalls_total"); n != 1 {
		t.Errorf("store_write_stalls_total after a stall = %d, want 1", n)
	}
}

func TestReclaimedRangeIsCounted(t *testing.T) {
	c := new(store.Counters)
	kv, err := OpenPebble(PebbleOptions{
		Dir:          "store",
		FS:           vfs.NewMem(),
		Counters:     c,
		reclaimDelay: 10 * time.Millisecond,
	})
	must(t, err)

	b := new(store.Batch)
	b.DeleteRange([]byte("a"), []byte("b"))
	must(t, kv.Commit(b, true))
	testkit.Eventually(t, "a reclaim is counted", func() bool { return counterValue(c, "store_reclaims_total") > 0 })
	must(t, kv.Close())
}

func TestDiskBytesReportsUsage(t *testing.T) {
	kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: vfs.NewMem()})
	must(t, err)
	k := kv.(*pebbleKV)
	before := k.DiskBytes()
	value := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{1}).Read(value) // random data does not compress

	b := new(store.Batch)
	b.Set([]byte("key"), value)
	must(t, kv.Commit(b, true))
	must(t, k.db.Flush())
	if now := k.DiskBytes(); before == 0 || now < before+1<<20 {
		t.Errorf("DiskBytes() = %d before and %d after writing 1 MiB, want nonzero and at least 1 MiB more",
			before, now)
	}

	must(t, kv.Close())
	if n := k.DiskBytes(); n != 0 {
		t.Errorf("DiskBytes() after Close() = %d, want 0", n)
	}
}

func TestProgressAdvancesDuringFlush(t *testing.T) {
	kv, err := OpenPebble(PebbleOptions{Dir: t.TempDir()})
	must(t, err)
	b := new(store.Batch)
	b.Set([]byte("k"), make([]byte, 1<<20))
	must(t, kv.Commit(b, true))

	k := kv.(*pebbleKV)
	before := k.Progress()
	must(t, k.db.Flush())
	if k.Progress() == before {
		t.Errorf("Progress() after a flush is still %v, want it to advance", before)
	}
	must(t, kv.Close())
}

func TestCountersCountCommitsAndSyncs(t *testing.T) {
	c := new(store.Counters)
	kv, err := OpenPebble(PebbleOptions{Dir: t.TempDir(), Counters: c})
	must(t, err)
	base := c.SyncedCommits.Load()
	storetest.CommitKeyValues(t, kv, false, "a", "1", "b", "2")
	storetest.CommitKeyValues(t, kv, true, "c", "345")
	if c.SyncedCommits.Load()-base != 1 || c.Commits.Load()-base != 2 {
		t.Fatalf("the counters rose by %d synced commits and %d commits, want 1 and 2",
			c.SyncedCommits.Load()-base, c.Commits.Load()-base)
	}

	must(t, kv.Close())
	names := map[string]uint64{}
	c.Each(func(name, label, value, help string, v uint64) {
		if label != "" || value != "" || help == "" || names[name] != 0 {
			t.Fatalf("Each() reported %s{%s=%s} with help %q, want a unique name, no label and a help text",
				name, label, value, help)
		}
		names[name] = v
	})

	if names["store_commits_total"] != c.Commits.Load() || names["store_committed_bytes_total"] == 0 {
		t.Fatalf("Each() reported %v, want store_commits_total = %d and store_committed_bytes_total > 0",
			names, c.Commits.Load())
	}
}
