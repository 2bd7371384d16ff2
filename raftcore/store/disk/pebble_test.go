package disk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.uber.org/goleak"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/kvtest"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

// newFaultInjectingFS returns a file system that, once arm is called, fails the operations for
// which fault returns true.
func newFaultInjectingFS(inner vfs.FS, fault func(op errorfs.Op) bool) (fs vfs.FS, arm func()) {
	armed := new(atomic.Bool)
	return errorfs.Wrap(inner, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if armed.Load() && fault(op) {
			return errorfs.ErrInjected
		}
		return nil
	})), func() { armed.Store(true) }
}

func isWAL(op errorfs.Op) bool { return strings.HasSuffix(op.Path, ".log") }

func openWithFatalRecorder(t *testing.T, fs vfs.FS) (store.KV, *kvtest.FatalErrorRecorder) {
	t.Helper()
	f := kvtest.NewFatalErrorRecorder()
	kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs, OnFatal: f.OnFatal})
	must(t, err)
	storetest.CommitKeyValues(t, kv, true, "a", "1")
	return kv, f
}

func TestWALFsyncErrorFailsStore(t *testing.T) {
	fs, arm := newFaultInjectingFS(vfs.NewMem(), func(op errorfs.Op) bool {
		return isWAL(op) && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData)
	})
	kv, f := openWithFatalRecorder(t, fs)
	arm()

	b := new(store.Batch)
	b.Set([]byte("b"), []byte("2"))
	if err := kv.Commit(b, true); !errors.Is(err, store.ErrFailed) || !strings.Contains(err.Error(), "injected") {
		t.Fatalf("Commit() with a failing WAL fsync = %v, want ErrFailed with the injected cause", err)
	}
	f.WantStoreFailed(t, kv)
}

func TestWALWriteErrorFailsStore(t *testing.T) {
	fs, arm := newFaultInjectingFS(vfs.NewMem(), func(op errorfs.Op) bool {
		return isWAL(op) && op.Kind == errorfs.OpFileWrite
	})
	kv, f := openWithFatalRecorder(t, fs)
	arm()

	b := new(store.Batch)
	// While the memtable is still small, a 1 MiB value makes each commit start a new WAL file.
	b.Set([]byte("b"), make([]byte, 1<<20))
	var err error

	for range 100 {
		if err = kv.Commit(b, false); err != nil {
			break
		}
	}

	if err == nil {
		err = kv.Commit(b, true)
	}
	if !errors.Is(err, store.ErrFailed) {
		t.Fatalf("Commit() with a failing WAL write = %v, want ErrFailed", err)
	}
	f.WantStoreFailed(t, kv)
}

func TestFlushErrorFailsStore(t *testing.T) {
	fs, arm := newFaultInjectingFS(vfs.NewMem(), func(op errorfs.Op) bool {
		return op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst")
	})
	kv, f := openWithFatalRecorder(t, fs)
	arm()
	if _, err := kv.(*pebbleKV).db.AsyncFlush(); err != nil {
		t.Fatal(err)
	}
	f.WantStoreFailed(t, kv)
}

func TestOpenReturnsManifestSyncError(t *testing.T) {
	inner := vfs.NewMem()
	kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: inner})
	must(t, err)
	must(t, kv.Close())

	fs, arm := newFaultInjectingFS(inner, func(op errorfs.Op) bool {
		return strings.Contains(op.Path, "MANIFEST") &&
			(op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData)
	})
	arm()
	if _, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs}); err == nil {
		t.Fatal("OpenPebble() with a failing manifest fsync succeeded, want an error")
	}
}

func TestOnlyLargeValuesGoToBlobFiles(t *testing.T) {
	fs := vfs.NewMem()
	kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs})
	must(t, err)
	db := kv.(*pebbleKV).db
	storetest.CommitKeyValues(t, kv, true, "small", strings.Repeat("s", blobValueBytesMin-1))
	must(t, db.Flush())
	if n := countBlobFiles(t, fs); n != 0 {
		t.Fatalf("flushing a small value created %d blob files, want 0", n)
	}

	storetest.CommitKeyValues(t, kv, true, "large", strings.Repeat("l", blobValueBytesMin))
	must(t, db.Flush())
	if n := countBlobFiles(t, fs); n == 0 {
		t.Fatal("flushing a large value created no blob file, want at least one")
	}

	v := storetest.ViewOf(t, kv)
	value, err := v.Get([]byte("large"))
	must(t, err)
	if !bytes.Equal(value, bytes.Repeat([]byte("l"), blobValueBytesMin)) {
		t.Fatalf("Get(value in a blob file) returned %d different bytes, want the written value", len(value))
	}

	must(t, v.Close())
	must(t, kv.Close())
}

func countBlobFiles(t *testing.T, fs vfs.FS) (n int) {
	names, err := fs.List("store")
	must(t, err)
	for _, name := range names {
		if strings.HasSuffix(name, ".blob") {
			n++
		}
	}
	return n
}

// OpenPebble must fail if fsynced WAL data is corrupt. Pebble alone detects only some such cases.
// The record sizes put the corruption in the first WAL block, many blocks in, and across a block
// boundary.
func TestOpenRejectsCorruptSyncedWAL(t *testing.T) {
	for _, size := range []int{0, 1000, 33 << 10, 100 << 10} {
		for _, damaged := range []int{0, 15, 28} {
			fs := vfs.NewCrashableMem()
			kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs})
			must(t, err)
			for i := range 30 {
				storetest.CommitKeyValues(t, kv, true, fmt.Sprintf("k%02d", i),
					fmt.Sprintf("damage-me-%02d%s", i, strings.Repeat(".", size)))
			}

			after := fs.CrashClone(vfs.CrashCloneCfg{})
			must(t, kv.Close())
			if n := flipBitInWALFiles(t, after, fmt.Sprintf("damage-me-%02d", damaged)); n != 1 {
				t.Fatalf("the record to corrupt is in %d WAL files, want 1", n)
			}

			kv, err = OpenPebble(PebbleOptions{Dir: "store", FS: after})
			if err == nil {
				t.Fatalf("OpenPebble() succeeded with %d of 30 synced records of %d bytes after record %d was "+
					"corrupted, want an error", len(storetest.DumpAll(t, kv)), size, damaged)
			}
			if errors.Is(err, store.ErrForeignDirectory) || errors.Is(err, store.ErrLocked) {
				t.Fatalf("OpenPebble() with a corrupt WAL = %v, want neither ErrForeignDirectory nor ErrLocked", err)
			}
		}
	}
}

// Corruption after the last synced commit is a torn tail. Those records were never acknowledged, so
// they are discarded.
func TestOpenDiscardsTornWALTail(t *testing.T) {
	fs := vfs.NewCrashableMem()
	kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs})
	must(t, err)
	storetest.CommitKeyValues(t, kv, true, "a", "1")
	storetest.CommitKeyValues(t, kv, false, "b", "damage-me")
	storetest.CommitKeyValues(t, kv, false, "c", "3")

	// Fsync the WAL through Pebble directly. The store then has no record that b and c were synced,
	// so it must treat corruption in them as a torn tail.
	must(t, kv.(*pebbleKV).db.LogData(nil, pebble.Sync))
	after := fs.CrashClone(vfs.CrashCloneCfg{})
	must(t, kv.Close())
	if n := flipBitInWALFiles(t, after, "damage-me"); n != 1 {
		t.Fatalf("the record to corrupt is in %d WAL files, want 1", n)
	}

	for range 2 { // Open twice, because the first open may leave the torn WAL file on disk.
		kv, err = OpenPebble(PebbleOptions{Dir: "store", FS: after})
		must(t, err)
		storetest.WantDump(t, storetest.DumpAll(t, kv), "a=1")
		crashed := after.CrashClone(vfs.CrashCloneCfg{})
		must(t, kv.Close())
		after = crashed
	}
}

// A very large batch must survive a reopen. Pebble uses a separate code path for a batch that is
// larger than half a memtable.
func TestPebbleStoresOversizedBatch(t *testing.T) {
	fs := vfs.NewMem()
	kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs})
	must(t, err)
	storetest.CommitKeyValues(t, kv, true, "large", strings.Repeat("x", memtableBytes/2+1))
	must(t, kv.Close())
	kv, err = OpenPebble(PebbleOptions{Dir: "store", FS: fs})
	must(t, err)

	v := storetest.ViewOf(t, kv)
	value, err := v.Get([]byte("large"))
	must(t, err)
	if len(value) != memtableBytes/2+1 {
		t.Fatalf("Get() after reopening = %d bytes, want %d", len(value), memtableBytes/2+1)
	}

	must(t, v.Close())
	must(t, kv.Close())
}

// flipBitInWALFiles flips a bit at the first occurrence of needle in each WAL file, and returns the
// number of files changed.
func flipBitInWALFiles(t *testing.T, fs *vfs.MemFS, needle string) (n int) {
	names, err := fs.List("store")
	must(t, err)
	for _, name := range names {
		if !strings.HasSuffix(name, ".log") {
			continue
		}

		f, err := fs.OpenReadWrite("store/"+name, vfs.WriteCategoryUnspecified)
		must(t, err)
		data, err := io.ReadAll(f)
		must(t, err)

		if at := bytes.Index(data, []byte(needle)); at >= 0 {
			_, err = f.WriteAt([]byte{data[at] ^ 1}, int64(at))
			must(t, err)
			n++
		}
		must(t, f.Close())
	}
	return n
}

// After a crash, the store must hold a prefix of the commits. The crash may preserve any subset of
// the unsynced pages, and recovery must discard everything after the first missing page.
func TestPebbleCrashKeepsCommitPrefix(t *testing.T) {
	for seed := range uint64(40) {
		fs := vfs.NewCrashableMem()
		kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs})
		must(t, err)
		const commits = 12

		synced := int(seed % commits)
		for i := range commits {
			key := string(rune('a' + i))
			storetest.CommitKeyValues(t, kv, i == synced, key, strings.Repeat(key, 3000))
		}

		after := fs.CrashClone(vfs.CrashCloneCfg{
			UnsyncedDataPercent: int(seed*29) % 101,
			RNG:                 rand.New(rand.NewPCG(seed, 1)),
		})
		must(t, kv.Close())
		kv, err = OpenPebble(PebbleOptions{Dir: "store", FS: after})
		must(t, err)

		kvs := storetest.DumpAll(t, kv)
		if len(kvs) < synced+1 {
			t.Fatalf("seed %d: %d commits survived the crash, want at least the %d synced", seed, len(kvs), synced+1)
		}

		for i, pair := range kvs {
			if key := string(rune('a' + i)); pair != key+"="+strings.Repeat(key, 3000) {
				t.Fatalf("seed %d: commit %d is missing or torn after the crash, want an intact prefix of the commits",
					seed, i)
			}
		}

		must(t, kv.Close())
	}
}

func TestOpenRejectsLockedDirectory(t *testing.T) {
	for name, o := range map[string]PebbleOptions{
		"disk": {Dir: t.TempDir() + "/store"},
		"mem":  {Dir: "store", FS: vfs.NewMem()},
	} {
		t.Run(name, func(t *testing.T) {
			kv, err := OpenPebble(o)
			must(t, err)
			if _, err := OpenPebble(o); !errors.Is(err, store.ErrLocked) {
				t.Fatalf("second OpenPebble() = %v, want ErrLocked", err)
			}

			storetest.CommitKeyValues(t, kv, true, "a", "1")
			must(t, kv.Close())
			kv, err = OpenPebble(o)
			must(t, err)
			storetest.WantDump(t, storetest.DumpAll(t, kv), "a=1")
			must(t, kv.Close())
		})
	}
}

func TestOpenRejectsForeignDirectory(t *testing.T) {
	fs := vfs.NewMem()
	db, err := pebble.Open("store", &pebble.Options{FS: fs, Logger: silentLogger{}})
	must(t, err)
	must(t, db.Set([]byte("theirs"), []byte("1"), pebble.Sync))
	must(t, db.Close())

	before, err := fs.List("store")
	must(t, err)
	if _, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs}); !errors.Is(err, store.ErrForeignDirectory) {
		t.Fatalf("OpenPebble(another application's database) = %v, want ErrForeignDirectory", err)
	}

	after, err := fs.List("store")
	must(t, err)
	slices.Sort(before)
	slices.Sort(after)
	if !slices.Equal(before, after) {
		t.Fatalf("files after the failed OpenPebble() = %v, want unchanged %v", after, before)
	}

	db, err = pebble.Open("store", &pebble.Options{FS: fs, Logger: silentLogger{}})
	must(t, err)
	must(t, db.Close())
}

// silentLogger discards the log output of a Pebble database that a test opens directly.
type silentLogger struct{}

func (silentLogger) Infof(string, ...any)      {}
func (silentLogger) Errorf(string, ...any)     {}
func (silentLogger) Fatalf(f string, a ...any) { panic(f) }

func TestPebbleLeaksNoGoroutines(t *testing.T) {
	ignore := goleak.IgnoreCurrent() // tests of store failures leave goroutines blocked forever
	fs := vfs.NewMem()
	kv, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs})
	must(t, err)
	if _, err := OpenPebble(PebbleOptions{Dir: "store", FS: fs}); !errors.Is(err, store.ErrLocked) {
		t.Fatalf("second OpenPebble() = %v, want ErrLocked", err)
	}

	storetest.CommitKeyValues(t, kv, true, "a", "1")
	must(t, kv.Close())
	goleak.VerifyNone(t, ignore)
}
