package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

func TestOpenWithoutManifestMarkerKeepsTables(t *testing.T) {
	dir := t.TempDir()
	kv, err := OpenPebble(PebbleOptions{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}

	b := new(store.Batch)
	b.Set([]byte("k"), []byte("v"))
	if err := errors.Join(kv.Commit(b, true), kv.Close()); err != nil {
		t.Fatal(err)
	}

	markers, err := filepath.Glob(filepath.Join(dir, "marker.manifest.*"))
	aside := filepath.Join(t.TempDir(), "marker")
	if err != nil || len(markers) != 1 || os.Rename(markers[0], aside) != nil {
		t.Fatalf("markers = %v, %v, want one that can be moved", markers, err)
	}
	if _, err := OpenPebble(PebbleOptions{Dir: dir}); !errors.Is(err, store.ErrDamaged) {
		t.Fatalf("OpenPebble() without the marker = %v, want ErrDamaged", err)
	}

	if err := os.Rename(aside, markers[0]); err != nil {
		t.Fatal(err)
	}
	if kv, err = OpenPebble(PebbleOptions{Dir: dir}); err != nil {
		t.Fatal(err)
	}

	v, err := kv.View()
	if err != nil {
		t.Fatal(err)
	}
	value, err := v.Get([]byte("k"))
	if err := errors.Join(err, v.Close(), kv.Close()); err != nil || string(value) != "v" {
		t.Errorf("Get(k) with the marker restored = %q, %v, want v", value, err)
	}
}

func TestOpenReportsManifestMismatchAsDamage(t *testing.T) {
	for name, damage := range map[string]func(path string) error{
		"missing":   os.Remove,
		"truncated": func(path string) error { return os.Truncate(path, 10) },
	} {
		dir := t.TempDir()
		kv, err := OpenPebble(PebbleOptions{Dir: dir})
		if err != nil {
			t.Fatal(err)
		}

		tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
		if err := errors.Join(err, kv.Close()); err != nil || len(tables) != 1 {
			t.Fatalf("tables = %v, %v, want one", tables, err)
		}
		if err := damage(tables[0]); err != nil {
			t.Fatal(err)
		}
		if _, err := OpenPebble(PebbleOptions{Dir: dir}); !errors.Is(err, store.ErrDamaged) {
			t.Errorf("OpenPebble() with a %s table = %v, want ErrDamaged", name, err)
		}
	}
}

func TestOpenRejectsJournalWithIncompleteIndex(t *testing.T) {
	for _, lost := range []string{".", "*", "MANIFEST-*"} {
		o := PebbleOptions{Dir: t.TempDir(), JournalDir: t.TempDir(), SegmentBytes: 1 << 20}
		o.setDefaults()
		index, err := openPebble(o)
		must(t, err)
		must(t, index.Close())
		kv, err := openJournaledPebble(o)
		must(t, err)
		storetest.CommitKeyValues(t, kv, true, "k", "v")
		must(t, kv.Close())

		paths, err := filepath.Glob(filepath.Join(o.Dir, lost))
		must(t, err)
		for _, path := range paths {
			must(t, os.RemoveAll(path))
		}

		if _, err := OpenReadOnly(o); !errors.Is(err, store.ErrDamaged) {
			t.Errorf("OpenReadOnly() without %s = %v, want ErrDamaged", lost, err)
		}
		if _, err := Open(o); !errors.Is(err, store.ErrDamaged) {
			t.Errorf("Open() without %s = %v, want ErrDamaged", lost, err)
		}
	}
}
