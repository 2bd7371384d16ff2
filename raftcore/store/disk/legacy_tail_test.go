package disk

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

func (d storeDirectory) warnsOfMissingTail(t *testing.T) bool {
	warnings := 0
	o := d.options()
	o.OnMissingTail = func(string) { warnings++ }

	for _, open := range []func(PebbleOptions) (store.KV, error){OpenReadOnly, Open} {
		kv, err := open(o)
		must(t, err)
		must(t, kv.Close())
	}

	if warnings != 0 && warnings != 2 {
		t.Errorf("OpenReadOnly and Open gave %d warnings, want none or one each", warnings)
	}
	return warnings > 0
}

func (d storeDirectory) openWithoutCompactions(t *testing.T) store.KV {
	o := d.options()
	o.noCompactions = true
	kv, err := Open(o)
	must(t, err)
	return kv
}

func (d storeDirectory) copyAsEarlierRelease(t *testing.T) storeDirectory {
	target := storeDirectory(t.TempDir())
	files := d.files(t)
	maps.DeleteFunc(files, func(name, _ string) bool { return strings.Contains(name, "stopped-at-") })
	delete(files, syncedPositionFile)
	target.writeFiles(t, files)
	target.removeFiles(t, "open-history", "opened-*", "segments-*", syncedMarkerFiles)
	return target
}

func TestOpenWarnsOfMissingSegmentOfEarlierRelease(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())
	must(t, d.open(t).Close()) // a failed start leaves an empty segment

	kv = d.openWithoutCompactions(t) // which would change the files during a copy
	defer func() { must(t, kv.Close()) }()

	for i := range 3 {
		storetest.CommitKeyValues(t, kv, true, "b", strings.Repeat("v", 64<<10))
		if d.copyAsEarlierRelease(t).warnsOfMissingTail(t) {
			t.Errorf("write %d: Open() warned about a complete journal", i)
		}

		crashed := d.copyAsEarlierRelease(t)
		segments, err := filepath.Glob(filepath.Join(crashed.options().JournalDir, "*.seg"))
		must(t, err)
		must(t, os.Remove(segments[len(segments)-1]))
		if !crashed.warnsOfMissingTail(t) {
			t.Errorf("write %d: Open() did not warn about the missing segment", i)
		}
	}
}

func TestOpenWarnsOfMissingFirstSegmentOfEarlierRelease(t *testing.T) {
	d, kv := newStoreDirectory(t)
	defer func() { must(t, kv.Close()) }()

	for _, name := range []string{"00000001.seg", ""} {
		crashed := d.copyAsEarlierRelease(t)
		must(t, os.RemoveAll(filepath.Join(crashed.options().JournalDir, name)))
		if !crashed.warnsOfMissingTail(t) {
			t.Errorf("Open() did not warn without journal/%s", name)
		}
	}
}

func TestCompactionDoesNotCountAsFlush(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())
	kv = d.openWithoutCompactions(t)
	storetest.CommitKeyValues(t, kv, true, "a", "2")
	must(t, kv.Close())

	o := d.options()
	o.setDefaults()
	index, err := openPebble(o)
	must(t, err)
	must(t, index.compact(t.Context(), layout.KeyRange{Lo: []byte{0}, Hi: []byte{0xff}}))
	compactions := index.db.Metrics().Compact.Count
	must(t, index.Close())

	if hasWarned := d.copyAsEarlierRelease(t).warnsOfMissingTail(t); compactions == 0 || !hasWarned {
		t.Errorf("after an opening with %d compactions and no segment: warned = %t, want some and true",
			compactions, hasWarned)
	}
}

func TestOpenIsSilentAfterCleanStopOfEarlierRelease(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())

	for restarts := range 3 {
		if d.copyAsEarlierRelease(t).warnsOfMissingTail(t) {
			t.Errorf("Open() warned after %d restarts", restarts)
		}
		d.restart(t, 1)
	}
}

func FuzzContainsFlush(f *testing.F) {
	f.Add([]byte{0, 0, 0, 0, 9, 0, 1})
	f.Fuzz(func(t *testing.T, raw []byte) {
		if (isFlush(raw) || containsFlush(raw)) && bytes.IndexByte(raw, manifestTagNewTable) < 0 {
			t.Error("a record without a new table counts as a flush")
		}
	})
}
