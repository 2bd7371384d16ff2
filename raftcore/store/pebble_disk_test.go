package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

func openDiskKV(t rapid.TB, fs vfs.FS) KV {
	t.Helper()
	kv, err := Open(PebbleOptions{Dir: "data/store", JournalDir: "data/journal", FS: fs})
	must(t, err)
	return kv
}

// enableJournal raises the store's format to the version that allows a journal.
func enableJournal(t rapid.TB, kv KV) {
	t.Helper()
	b := new(Batch)
	b.Require(firstVersionWithJournal)
	PutFormatVersion(b, firstVersionWithJournal)
	must(t, kv.Commit(b, true))
}

func hasJournal(kv KV) bool {
	m, moving := kv.(*journalMigratingKV)
	return !moving || m.migratedToJournal.Load()
}

func newCrashableDiskKV(t rapid.TB, fs *vfs.MemFS) *crashableKV {
	kv := openDiskKV(t, fs)
	if !hasJournal(kv) {
		enableJournal(t, kv)
	}

	return &crashableKV{kv, func(t rapid.TB) *crashableKV {
		after := fs.CrashClone(vfs.CrashCloneCfg{})
		must(t, kv.Close())
		return newCrashableDiskKV(t, after)
	}}
}

func TestMigrateWhenFormatAllowsJournal(t *testing.T) {
	for _, read := range []bool{false, true} {
		fs := vfs.NewCrashableMem()
		kv := openDiskKV(t, fs)
		large := strings.Repeat("before", 1000)
		commitKeyValues(t, kv, true, "a", large, "b", "small")
		if hasJournal(kv) {
			t.Fatal("the store has a journal before its format version allows one, want none")
		}

		v := viewOf(t, kv)
		if !read {
			must(t, v.Close())
		}

		enableJournal(t, kv)
		if hasJournal(kv) == read {
			t.Fatalf("reader open: %v, journal in use: %v; want them to differ", read, hasJournal(kv))
		}
		if read {
			wantDump(t, dumpRange(t, v, "a", "z", false), "a="+large, "b=small")
			must(t, v.Close())
		}

		commitKeyValues(t, kv, true, "c", strings.Repeat("after", 1000))
		if !hasJournal(kv) {
			t.Fatal("the store has no journal after the last view closed, want it migrated")
		}

		want := []string{"a=" + large, "b=small", "c=" + strings.Repeat("after", 1000)}
		wantDump(t, dumpAll(t, kv), want...)
		after := fs.CrashClone(vfs.CrashCloneCfg{})
		must(t, kv.Close())

		for _, fs := range []vfs.FS{fs, after} {
			kv = openDiskKV(t, fs)
			if !hasJournal(kv) {
				t.Fatal("the migrated store has no journal after reopening, want one")
			}
			wantDump(t, dumpAll(t, kv), want...)
			must(t, kv.Close())
		}
	}
}

func TestLargeStoreMigratesOnlyOnReopen(t *testing.T) {
	fs := vfs.NewCrashableMem()
	kv := openDiskKV(t, fs)
	commitKeyValues(t, kv, true, "a", strings.Repeat("x", onlineMigrationBytesMax))
	enableJournal(t, kv)
	if hasJournal(kv) {
		t.Fatal("a large store migrated to the journal while open, want migration only on reopening")
	}

	after := fs.CrashClone(vfs.CrashCloneCfg{})
	must(t, kv.Close())
	kv = openDiskKV(t, after)
	if !hasJournal(kv) {
		t.Fatal("a large store has no journal after reopening, want it migrated")
	}

	v := viewOf(t, kv)
	if value, err := v.Get([]byte("a")); err != nil || len(value) != onlineMigrationBytesMax {
		t.Fatalf("Get() after the migration = %d bytes, %v, want %d bytes", len(value), err, onlineMigrationBytesMax)
	}

	must(t, v.Close())
	must(t, kv.Close())
}

// The store must lose no data if it crashes while it migrates to the journal. The test crashes it
// before a randomly chosen file system operation.
func TestMigrateSurvivesCrash(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 4))
		fs := vfs.NewCrashableMem()
		kv := openDiskKV(t, fs)
		var want []string

		for i := range 20 {
			key := fmt.Sprintf("k%02d", i)
			value := strings.Repeat(string(rune('a'+i)), 1000)
			commitKeyValues(t, kv, true, key, value)
			want = append(want, key+"="+value)
		}

		crashes := make(chan *vfs.MemFS, 1000)
		// Keep either all unsynced data or none. A partial loss could reorder directory entries,
		// which a real disk does not do.
		unsynced := 100 * rng.IntN(2)
		var left atomic.Int64
		left.Store(rng.Int64N(60))

		slow := hookedFS{fs, func() {
			if left.Add(-1) == 0 {
				crashes <- fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: unsynced, RNG: rng})
			}
		}}

		kv.(*journalMigratingKV).opts.FS = slow
		enableJournal(t, kv)
		must(t, kv.Close())
		close(crashes)

		for after := range crashes {
			kv := openDiskKV(t, after)
			wantDump(t, dumpAll(t, kv), want...)
			must(t, kv.Close())
		}
	}
}

// hookedFS calls a hook before each operation that may change or sync a directory.
type hookedFS struct {
	vfs.FS
	beforeOp func()
}

func (h hookedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	h.beforeOp()
	return h.FS.Create(name, c)
}

func (h hookedFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	h.beforeOp()
	return h.FS.OpenReadWrite(name, c, o...)
}

func (h hookedFS) OpenDir(name string) (vfs.File, error) {
	h.beforeOp()
	return h.FS.OpenDir(name)
}

func (h hookedFS) Remove(name string) error {
	h.beforeOp()
	return h.FS.Remove(name)
}

func (h hookedFS) MkdirAll(dir string, perm os.FileMode) error {
	h.beforeOp()
	return h.FS.MkdirAll(dir, perm)
}

// Before the index flushes its keys to disk, it must fsync the journal. Otherwise a crash could
// keep a key in the index but lose its value in the journal.
func TestIndexFlushSyncsJournalFirst(t *testing.T) {
	fs := vfs.NewCrashableMem()
	c := newCrashableDiskKV(t, fs)
	commitKeyValues(t, c, true, "a", "1")
	commitKeyValues(t, c, false, "b", strings.Repeat("x", 5000))
	must(t, c.KV.(*journalMigratingKV).activeKV.(*journaledPebble).index.Flush())
	c = c.crash(t)
	wantDump(t, dumpAll(t, c), "a=1", "b="+strings.Repeat("x", 5000))
	must(t, c.Close())
}

func TestOpenRejectsCorruptFrameHeader(t *testing.T) {
	fs := vfs.NewCrashableMem()
	c := newCrashableDiskKV(t, fs)
	for i := range 10 {
		commitKeyValues(t, c, true, fmt.Sprintf("damage-me-%d", i), "1")
	}

	after := fs.CrashClone(vfs.CrashCloneCfg{})
	must(t, c.Close())
	name := "data/journal/" + journal.SegmentFileName(1)
	f, err := after.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	must(t, err)

	data := make([]byte, 10000)
	n, _ := f.ReadAt(data, 0) // a short read is expected
	at := strings.Index(string(data[:n]), "damage-me-5")
	_, err = f.WriteAt([]byte{data[at] ^ 1}, int64(at))
	must(t, err)
	must(t, f.Close())
	_, err = Open(PebbleOptions{Dir: "data/store", JournalDir: "data/journal", FS: after})
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), journal.SegmentFileName(1)) {
		t.Fatalf("Open() with a corrupt frame header = %v, want ErrDamaged naming the segment file", err)
	}
}
