package disk

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	entriesPerTestLog = 1024
	testEntryBytes    = 64 << 10
	testLogBytes      = entriesPerTestLog * testEntryBytes
	// Reclaiming space typically takes 12 s, of which 10 s is Pebble's FlushDelayDeleteRange.
	reclaimTimeout = 2 * time.Minute
)

// sstableAndBlobBytes returns the total size of the tables and blob files in dir. It excludes WAL
// files, of which Pebble keeps up to memtablesMax+1 for reuse.
func sstableAndBlobBytes(t *testing.T, dir string) (bytes int64) {
	t.Helper()
	for _, pattern := range []string{"*.sst", "*.blob"} {
		names, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil {
			t.Fatal(err)
		}

		for _, name := range names {
			if info, err := os.Stat(name); err == nil { // Pebble may have just deleted the file
				bytes += info.Size()
			}
		}
	}
	return bytes
}

// createGroupWithData creates a Raft group and fills its log with applied entries of incompressible
// data.
func createGroupWithData(t *testing.T, kv store.KV, g raftcore.GroupID) *store.Log {
	t.Helper()
	b := new(store.Batch)
	store.PutBirth(b, store.Birth{Group: g, Replica: 1, Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1}})
	if err := kv.Commit(b, true); err != nil {
		t.Fatal(err)
	}

	l, err := store.OpenLog(kv, g, 0)
	if err != nil {
		t.Fatal(err)
	}

	noise := rand.NewChaCha8([32]byte{byte(g)})
	for i := range uint64(entriesPerTestLog) {
		data := make([]byte, testEntryBytes)
		noise.Read(data)
		b := new(store.Batch)
		l.Append(b, &raftpb.Message{Term: new(uint64(1)), Vote: new(uint64(1)), Commit: new(i + 2),
			Entries: []*raftpb.Entry{{Term: new(uint64(1)), Index: new(i + 2), Data: data}}})
		if err := kv.Commit(b, i%16 == 15); err != nil {
			t.Fatal(err)
		}
	}

	b = new(store.Batch)
	s := l.AppliedState().Clone()
	s.AppliedIndex = entriesPerTestLog + 1
	s.AppliedTerm = 1
	l.PutAppliedState(b, s)
	if err := kv.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	return l
}

// awaitTableBytesAtMost waits until the tables in dir take at most want bytes.
func awaitTableBytesAtMost(t *testing.T, dir string, before, want int64) {
	t.Helper()
	began := time.Now()
	testkit.Eventually(t, "the space is reclaimed", func() error {
		if used := sstableAndBlobBytes(t, dir); used > want {
			return fmt.Errorf("%d MiB of %d are in use, want at most %d", used>>20, before>>20, want>>20)
		}
		return nil
	}, testkit.WaitTimeout(reclaimTimeout))

	t.Logf("%d MiB before, %d MiB %v after the deletion",
		before>>20, sstableAndBlobBytes(t, dir)>>20, time.Since(began).Round(100*time.Millisecond))
}

// Raft groups that write concurrently share SSTables, so deleting one Raft group's entries never
// covers a whole SSTable. The space must still be reclaimed.
func TestReclaimSpaceInSharedSSTables(t *testing.T) {
	testkit.Integration(t)
	const groups, entries, entryBytes = 24, 1024, 4 << 10
	dir := filepath.Join(t.TempDir(), "store")
	counters := new(store.Counters)
	kv, err := OpenPebble(PebbleOptions{Dir: dir, Counters: counters, reclaimDelay: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}

	noise := rand.NewChaCha8([32]byte{1})
	key := func(g raftcore.GroupID, i raftcore.Index) []byte {
		return layout.AppendEntryKey(nil, layout.GenerationDataKey(g, layout.FirstKeyGeneration, layout.KeyKindEntry),
			i)
	}

	for i := range raftcore.Index(entries) {
		b := new(store.Batch)
		for g := range raftcore.GroupID(groups) {
			data := make([]byte, entryBytes)
			noise.Read(data)
			b.Set(key(g+2, i), data)
		}

		if err := kv.Commit(b, i%32 == 31); err != nil {
			t.Fatal(err)
		}
	}

	if err := kv.(*pebbleKV).db.Flush(); err != nil {
		t.Fatal(err)
	}

	before := sstableAndBlobBytes(t, dir)
	for g := range raftcore.GroupID(groups) { // one commit per Raft group, as replicas would do
		b := new(store.Batch)
		b.DeleteRange(key(g+2, 0), key(g+2, entries*3/4))
		if err := kv.Commit(b, false); err != nil {
			t.Fatal(err)
		}
	}

	// Allow 50% more than the live data, because Pebble is slow to free its blob files (the files
	// that hold large values). It deletes a blob file only when all its values are dead. It
	// rewrites one only after five minutes, and only if a fifth of its values are dead.
	awaitTableBytesAtMost(t, dir, before, groups*entries*entryBytes/4*15/10)
	if n := counters.ReclaimedKeyRanges.Load(); n == 0 || n > groups {
		t.Errorf("ReclaimedKeyRanges = %d, want 1 to %d", n, groups)
	}
	if err := kv.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestReclaimerMergesAndLimitsRanges(t *testing.T) {
	r := newDiskSpaceReclaimer(time.Hour)
	k := func(i int) []byte { return []byte{byte(i >> 8), byte(i)} }
	for _, pair := range [][2]int{{10, 20}, {20, 30}, {5, 12}, {40, 41}, {7, 7}} {
		b := new(store.Batch)
		b.Set(k(50), nil)
		b.DeleteRange(k(pair[0]), k(pair[1]))
		r.trackDeletes(b)
	}

	got := r.takePendingRanges()
	if len(got) != 2 || !bytes.Equal(got[0].Lo, k(5)) || !bytes.Equal(got[0].Hi, k(30)) ||
		!bytes.Equal(got[1].Lo, k(40)) {
		t.Fatalf("takePendingRanges() = %v, want the merged range [5, 30) and a range from 40", got)
	}

	for i := range 2 * reclaimPendingRangesMax {
		r.queueRange(layout.KeyRange{Lo: k(4 * i), Hi: k(4*i + 1)})
	}

	taken := 0
	for n := len(r.takePendingRanges()); n > 0; n = len(r.takePendingRanges()) {
		taken += n
		if n > reclaimRangesPerRoundMax {
			t.Fatalf("takePendingRanges() = %d ranges, want at most %d", n, reclaimRangesPerRoundMax)
		}
	}

	if taken != reclaimPendingRangesMax {
		t.Fatalf("the reclaimer queued %d ranges, want %d", taken, reclaimPendingRangesMax)
	}
}

func TestReclaimTruncatedAndDeletedLogs(t *testing.T) {
	testkit.SkipUnlessLong(t, "writes and compacts hundreds of MiB")
	dir := filepath.Join(t.TempDir(), "store")
	kv, err := OpenPebble(PebbleOptions{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}

	truncated := createGroupWithData(t, kv, 2)
	createGroupWithData(t, kv, 3)
	createGroupWithData(t, kv, 4)
	if err := kv.(*pebbleKV).db.Flush(); err != nil {
		t.Fatal(err)
	}

	before := sstableAndBlobBytes(t, dir)
	if before < 3*testLogBytes {
		t.Fatalf("SSTables and blob files hold %d MiB after the flush, want at least %d MiB",
			before>>20, 3*testLogBytes>>20)
	}

	b := new(store.Batch)
	s := truncated.AppliedState().Clone()
	s.LastTruncated = raftcore.Position{Index: entriesPerTestLog * 9 / 10, Term: 1}
	truncated.PutAppliedState(b, s)
	store.PutTombstone(b, 3, 1)
	if err := kv.Commit(b, true); err != nil {
		t.Fatal(err)
	}

	// Allow 20% more than the live data, because a partly deleted SSTable is freed only when it is
	// rewritten.
	const want = (testLogBytes + testLogBytes/10) * 12 / 10
	awaitTableBytesAtMost(t, dir, before, want)

	v, err := kv.View()
	if err != nil {
		t.Fatal(err)
	}

	for _, i := range []raftcore.Index{entriesPerTestLog*9/10 + 1, entriesPerTestLog + 1} {
		if _, data, err := store.ReadEntryData(v, 2, 1, i); err != nil || len(data) != testEntryBytes {
			t.Errorf("ReadEntryData(live entry %d) = %d bytes, %v, want %d bytes", i, len(data), err, testEntryBytes)
		}
	}

	if err := v.Close(); err != nil {
		t.Fatal(err)
	}
	if err := kv.Close(); err != nil {
		t.Fatal(err)
	}
}
