package store

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

func (d storeDirectory) warnsOfMissingTail(t *testing.T) bool {
	var hasWarned atomic.Bool
	o := d.options()
	o.Logf = func(format string, _ ...any) { hasWarned.CompareAndSwap(false, format == missingTailWarning) }

	kv, err := Open(o)
	must(t, err)
	must(t, kv.Close())
	return hasWarned.Load()
}

func (d storeDirectory) copyAsEarlierRelease(t *testing.T) storeDirectory {
	target := storeDirectory(t.TempDir())
	files := d.files(t)
	maps.DeleteFunc(files, func(name, _ string) bool { return strings.Contains(name, stopMarkerPrefix) })
	target.writeFiles(t, files)
	target.removeFiles(t, openHistoryFileName, openMarkerPrefix+"*", segmentsMarkerPrefix+"*", syncedMarkerFiles)
	return target
}

func TestOpenWarnsOfMissingSegmentOfEarlierRelease(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())
	kv = d.open(t)
	defer func() { must(t, kv.Close()) }()

	for i := range 3 {
		commitKeyValues(t, kv, true, "b", strings.Repeat("v", 64<<10))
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

func TestOpenIsSilentAfterCleanStopOfEarlierRelease(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())

	for emptyOpenings := range 3 {
		if d.copyAsEarlierRelease(t).warnsOfMissingTail(t) {
			t.Errorf("Open() warned after %d openings without a write", emptyOpenings)
		}
		must(t, d.open(t).Close())
	}
}
