package disk

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"maps"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// fileHashes returns the SHA-256 hash of each file in dirs, by path.
func fileHashes(t *testing.T, fsys vfs.FS, dirs ...string) map[string][sha256.Size]byte {
	t.Helper()
	all := map[string][sha256.Size]byte{}
	for _, dir := range dirs {
		names, err := fsys.List(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatalf("List(%s) = %v, want nil or ErrNotExist", dir, err)
		}

		for _, name := range names {
			f, err := fsys.Open(fsys.PathJoin(dir, name))
			if err != nil {
				t.Fatal(err)
			}

			content, err := io.ReadAll(f)
			if err := errors.Join(err, f.Close()); err != nil {
				t.Fatal(err)
			}
			all[fsys.PathJoin(dir, name)] = sha256.Sum256(content)
		}
	}
	return all
}

func TestOpenReadOnlyLeavesDiskUnchanged(t *testing.T) {
	for name, version := range map[string]raftcore.Version{
		"with a journal":  raftcore.LatestSupportedVersion,
		"of Pebble alone": raftcore.Version2,
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewCrashableMem()
			o := PebbleOptions{Dir: "data/store", JournalDir: "data/journal", FS: disk, SegmentBytes: 1 << 16}
			kv, err := Open(o)
			if err != nil {
				t.Fatal(err)
			}

			value := bytes.Repeat([]byte("v"), 5000)
			for i := range 100 {
				b := new(store.Batch)
				if i == 0 {
					store.PutFormatVersion(b, version)
				}
				b.Set([]byte{layout.KeySpaceData, byte(i)}, value)
				if err := kv.Commit(b, true); err != nil {
					t.Fatal(err)
				}
			}

			o.FS = disk.CrashClone(vfs.CrashCloneCfg{}) // as after kill -9: nothing is closed
			before := fileHashes(t, o.FS, o.Dir, o.JournalDir)
			for range 2 {
				image, err := OpenReadOnly(o)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := OpenReadOnly(o); !errors.Is(err, store.ErrLocked) {
					t.Errorf("second OpenReadOnly() = %v, want ErrLocked", err)
				}

				checkReadOnlyStore(t, image, value)
				if err := image.Close(); err != nil {
					t.Fatal(err)
				}
				if after := fileHashes(t, o.FS, o.Dir, o.JournalDir); !maps.Equal(before, after) {
					t.Error("the read-only store changed files on disk, want them unchanged")
				}
			}
		})
	}
}

// checkReadOnlyStore checks that the read-only store holds the expected values. It then commits a
// new key, which must be gone the next time the store is opened.
func checkReadOnlyStore(t *testing.T, kv store.KV, value []byte) {
	t.Helper()
	v, err := kv.View()
	if err != nil {
		t.Fatal(err)
	}

	for i := range 100 {
		if got, err := v.Get([]byte{layout.KeySpaceData, byte(i)}); err != nil || !bytes.Equal(got, value) {
			t.Fatalf("Get(key %d) = %d bytes, %v, want the %d written bytes", i, len(got), err, len(value))
		}
	}

	if _, err := v.Get([]byte{layout.KeySpaceData, 200}); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("Get(key committed only to a read-only store) after reopening = %v, want ErrNotFound", err)
	}
	if err := v.Close(); err != nil {
		t.Fatal(err)
	}

	b := new(store.Batch)
	b.Set([]byte{layout.KeySpaceData, 200}, value)
	if err := kv.Commit(b, true); err != nil {
		t.Fatal(err)
	}
}

func TestOpenReadOnlyRejectsMissingStore(t *testing.T) {
	disk := vfs.NewMem()
	if _, err := OpenReadOnly(PebbleOptions{Dir: "data/store", FS: disk}); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("OpenReadOnly(missing store) = %v, want ErrNotExist", err)
	}
	if names, err := disk.List(""); err != nil || len(names) > 0 {
		t.Errorf("List() after the failed OpenReadOnly() = %v, %v, want no files", names, err)
	}
}
