package disk

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

func openDiskKV(t rapid.TB, fs vfs.FS) store.KV {
	t.Helper()
	kv, err := Open(PebbleOptions{Dir: "data/store", JournalDir: "data/journal", FS: fs})
	must(t, err)
	return kv
}

// The store must lose no data if it crashes while Open adds the journal. The test crashes it
// before a randomly chosen file system operation.
func TestOpenAddsJournalAcrossCrash(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 4))
		fs := vfs.NewCrashableMem()
		kv, err := OpenPebble(PebbleOptions{Dir: "data/store", FS: fs})
		must(t, err)

		var want []string

		for i := range 20 {
			key := fmt.Sprintf("k%02d", i)
			value := strings.Repeat(string(rune('a'+i)), 1000)
			storetest.CommitKeyValues(t, kv, true, key, value)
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

		must(t, kv.Close())
		kv = openDiskKV(t, slow)
		storetest.WantDump(t, storetest.DumpAll(t, kv), want...)
		must(t, kv.Close())
		close(crashes)

		for after := range crashes {
			kv := openDiskKV(t, after)
			storetest.WantDump(t, storetest.DumpAll(t, kv), want...)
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
	c := openDiskKV(t, fs)
	storetest.CommitKeyValues(t, c, true, "a", "1")
	storetest.CommitKeyValues(t, c, false, "b", strings.Repeat("x", 5000))
	must(t, c.(*journaledPebble).index.Flush())

	after := fs.CrashClone(vfs.CrashCloneCfg{})
	must(t, c.Close())
	c = openDiskKV(t, after)
	storetest.WantDump(t, storetest.DumpAll(t, c), "a=1", "b="+strings.Repeat("x", 5000))
	must(t, c.Close())
}

func TestOpenRejectsCorruptFrameHeader(t *testing.T) {
	fs := vfs.NewCrashableMem()
	c := openDiskKV(t, fs)
	for i := range 10 {
		storetest.CommitKeyValues(t, c, true, fmt.Sprintf("damage-me-%d", i), "1")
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
	if !errors.Is(err, store.ErrDamaged) || !strings.Contains(err.Error(), journal.SegmentFileName(1)) {
		t.Fatalf("Open() with a corrupt frame header = %v, want ErrDamaged naming the segment file", err)
	}
}

func TestNewStoreRefusesSealedFilesWithoutJournal(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, SealedDirName, journal.SegmentFileName(journal.FirstSealedFile))
	must(t, errors.Join(os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("records"), 0o600)))

	_, err := Open(PebbleOptions{Dir: filepath.Join(dir, "store"), JournalDir: filepath.Join(dir, "journal")})
	if !errors.Is(err, store.ErrDamaged) || !strings.Contains(err.Error(), "journal") {
		t.Errorf("Open() = %v, want an error about the missing journal", err)
	}
	if _, err := os.Stat(file); err != nil {
		t.Errorf("Stat(sealed file) = %v, want the file kept", err)
	}
}

func TestSegmentFSFindsHardLink(t *testing.T) {
	files := &segmentFS{FS: vfs.Default, dir: t.TempDir()}
	segment := filepath.Join(files.dir, journal.SegmentFileName(1))
	must(t, os.WriteFile(segment, nil, 0o600))

	before := files.hasOtherLinks(1)
	must(t, os.Link(segment, filepath.Join(files.dir, "link")))
	if after := files.hasOtherLinks(1); before || !after {
		t.Errorf("hasOtherLinks() = %v without a second link and %v with one, want false and true", before, after)
	}
}
