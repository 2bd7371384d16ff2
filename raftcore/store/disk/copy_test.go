package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk/internal/dircheck"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

// storeDirectory holds the index and the journal of a store.
type storeDirectory string

func (d storeDirectory) options() PebbleOptions {
	return PebbleOptions{
		Dir: filepath.Join(string(d), "store"), JournalDir: filepath.Join(string(d), "journal"), SegmentBytes: 64 << 10,
	}
}

func (d storeDirectory) open(t *testing.T) store.KV {
	t.Helper()
	kv, err := Open(d.options())
	must(t, err)
	return kv
}

// newStoreDirectory returns a running store that has a journal and holds a=1.
func newStoreDirectory(t *testing.T) (storeDirectory, store.KV) {
	d := storeDirectory(t.TempDir())

	// As in earlier releases, the format reaches the index before the journal exists.
	index, err := OpenPebble(d.options())
	must(t, err)
	b := new(store.Batch)
	store.PutFormatVersion(b, raftcore.FeatureJournal.Version())
	must(t, index.Commit(b, true))
	must(t, index.Close())

	kv := d.open(t)
	storetest.CommitKeyValues(t, kv, true, "a", "1")
	return d, kv
}

func (d storeDirectory) files(t *testing.T) map[string]string {
	files := map[string]string{}
	root := os.DirFS(string(d))
	must(t, fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || entry.Name() == "LOCK" {
			return err
		}

		data, err := fs.ReadFile(root, name)
		if errors.Is(err, fs.ErrNotExist) { // a running store has deleted an obsolete file
			return nil
		}
		files[name] = string(data)
		return err
	}))
	return files
}

// copyOver overwrites the files of target, and deletes none, like rsync without --delete.
func (d storeDirectory) copyOver(t *testing.T, target storeDirectory) {
	target.writeFiles(t, d.files(t))
}

func (d storeDirectory) writeFiles(t *testing.T, files map[string]string) {
	for name, data := range files {
		path := filepath.Join(string(d), name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, []byte(data), 0o600))
	}
}

func (d storeDirectory) wantDamaged(t *testing.T, cause string) {
	t.Helper()
	for _, open := range []func(PebbleOptions) (store.KV, error){OpenReadOnly, Open} {
		kv, err := open(d.options())
		if err == nil {
			t.Fatalf("the store opened with %.40q, want ErrDamaged", storetest.DumpAll(t, kv))
		}
		if !errors.Is(err, store.ErrDamaged) || !strings.Contains(err.Error(), cause) {
			t.Fatalf("Open() = %v, want ErrDamaged with %q", err, cause)
		}
	}
}

// wantRejected is like wantDamaged, and also requires that no file changes.
func (d storeDirectory) wantRejected(t *testing.T, cause string) {
	t.Helper()
	before := d.files(t)
	d.wantDamaged(t, cause)
	if !maps.Equal(d.files(t), before) {
		t.Error("Open() changed the files of a store that it rejected")
	}
}

func (d storeDirectory) wantOpens(t *testing.T, want ...string) {
	t.Helper()
	kv := d.open(t)
	storetest.WantDump(t, storetest.DumpAll(t, kv), want...)
	must(t, kv.Close())
}

// restart opens and closes the store n times. Like a node, it commits something each time.
func (d storeDirectory) restart(t *testing.T, n int) {
	for range n {
		kv := d.open(t)
		storetest.CommitKeyValues(t, kv, true, "a", "1")
		must(t, kv.Close())
	}
}

// The target was opened between two copies. Its newer files would hide what the source wrote meanwhile.
func TestOpenRejectsCopyOverDivergedCopy(t *testing.T) {
	for _, restarts := range [][2]int{{0, 1}, {0, 3}, {1, 1}, {3, 1}} {
		t.Run(fmt.Sprintf("source=%d,target=%d", restarts[0], restarts[1]), func(t *testing.T) {
			source, kv := newStoreDirectory(t)
			target := storeDirectory(t.TempDir())
			source.copyOver(t, target)
			storetest.CommitKeyValues(t, kv, true, "b", "2")
			must(t, kv.Close())

			source.restart(t, restarts[0])
			target.restart(t, restarts[1])
			source.copyOver(t, target)
			target.wantRejected(t, "two copies")

			must(t, os.RemoveAll(string(target)))
			source.copyOver(t, target)
			target.wantOpens(t, "a=1", "b=2")
		})
	}
}

// removeFiles deletes the files of the index that match the patterns.
func (d storeDirectory) removeFiles(t *testing.T, patterns ...string) {
	for _, pattern := range patterns {
		paths, err := filepath.Glob(filepath.Join(d.options().Dir, pattern))
		if err != nil || len(paths) == 0 {
			t.Fatalf("Glob(%s) = %v, %v, want a file", pattern, paths, err)
		}
		for _, path := range paths {
			must(t, os.Remove(path))
		}
	}
}

// Releases before 0.5.0 do not write these files.
var (
	historyAndSegmentFiles = []string{
		"open-history", "opened-*", "segments-*", "stopped-at-*",
	}
	syncedMarkerFiles = "marker.synced.*"
)

// rsync -u, or a copy that is interrupted, replaces the journal's files but not the open history.
func TestOpenRejectsSegmentThatContinuesAfterRecovery(t *testing.T) {
	source, kv := newStoreDirectory(t)
	target := storeDirectory(t.TempDir())
	source.copyOver(t, target)
	storetest.CommitKeyValues(t, kv, true, "b", "2")
	must(t, kv.Close())
	target.restart(t, 2)

	storeDirectory(source.options().JournalDir).copyOver(t, storeDirectory(target.options().JournalDir))
	target.wantRejected(t, "two copies")
}

// rsync -u skips the segment that the target's recovery has changed, and copies only the new names.
func TestOpenRejectsCopyThatSkipsChangedFiles(t *testing.T) {
	source, kv := newStoreDirectory(t)
	trial, killed := storeDirectory(t.TempDir()), storeDirectory(t.TempDir())
	source.copyOver(t, trial)
	storetest.CommitKeyValues(t, kv, true, "b", "2")
	source.copyOver(t, killed)
	must(t, kv.Close())
	trial.restart(t, 1)

	for name, source := range map[string]storeDirectory{"stopped": source, "killed": killed} {
		for _, deletes := range []bool{false, true} {
			t.Run(fmt.Sprintf("source=%s,delete=%t", name, deletes), func(t *testing.T) {
				files := source.files(t)
				for name, data := range trial.files(t) {
					if _, isInSource := files[name]; isInSource || !deletes {
						files[name] = data
					}
				}

				target := storeDirectory(t.TempDir())
				target.writeFiles(t, files)
				target.wantRejected(t, "two copies")

				if name == "stopped" { // the loss is certain, so the operator cannot accept it
					target.removeOldManifestMarkers(t)
				} else if !deletes { // the trial has failed before it recorded its recovery
					target.removeFiles(t, "recovered-end-*")
				}
				target.wantRejected(t, "two copies")
			})
		}
	}
}

func TestOpenRemovesMarkerOfDeletedSegment(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())
	markers := filepath.Join(d.options().Dir, "recovered-end-")
	must(t, os.WriteFile(markers+"100", nil, 0o600)) // in segment 0

	d.wantOpens(t, "a=1")
	if ends, err := filepath.Glob(markers + "*"); err != nil || len(ends) > 0 {
		t.Errorf("markers after Open() = %v, %v, want none", ends, err)
	}
}

func (d storeDirectory) removeOldManifestMarkers(t *testing.T) {
	markers, err := filepath.Glob(filepath.Join(d.options().Dir, "marker.manifest.*"))
	must(t, err)
	for _, path := range markers[:len(markers)-1] {
		must(t, os.Remove(path))
	}
}

// Without a history, a harmless copy over an older one cannot be told from a harmful one.
func TestOpenAsksAboutCopiesOfEarlierRelease(t *testing.T) {
	source, kv := newStoreDirectory(t)
	target := storeDirectory(t.TempDir())
	source.copyOver(t, target)
	storetest.CommitKeyValues(t, kv, true, "b", "2")
	must(t, kv.Close())
	source.restart(t, 1)

	source.copyOver(t, target)
	target.removeFiles(t, append(historyAndSegmentFiles, syncedMarkerFiles)...)
	target.wantRejected(t, "except the last one")
	target.removeOldManifestMarkers(t)
	target.wantOpens(t, "a=1", "b=2")
}

func TestOpenRejectsCopyOfEarlierReleaseOverDivergedCopy(t *testing.T) {
	source, kv := newStoreDirectory(t)
	must(t, kv.Close())
	source.removeFiles(t, append(historyAndSegmentFiles, syncedMarkerFiles)...)
	target := storeDirectory(t.TempDir())
	source.copyOver(t, target)

	target.restart(t, 1)
	source.copyOver(t, target)
	target.wantRejected(t, "two copies")
}

// A crash can come between the creation of Pebble's new manifest marker and the removal of the old one.
func TestOpenAcceptsInterruptedManifestChange(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())
	before := d.files(t)
	must(t, d.open(t).Close())

	d.removeFiles(t, syncedMarkerFiles, "OPTIONS-*")
	for name, data := range before {
		if strings.Contains(name, "marker.") || strings.Contains(name, "OPTIONS-") {
			must(t, os.WriteFile(filepath.Join(string(d), name), []byte(data), 0o600))
		}
	}
	d.wantOpens(t, "a=1")
	d.wantOpens(t, "a=1")
}

func TestOpenSurvivesFailedRemovalOfManifestMarker(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())

	o := d.options()
	o.FS = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpRemove && strings.Contains(op.Path, "marker.manifest.") {
			return errorfs.ErrInjected
		}
		return nil
	}))
	if _, err := Open(o); !errors.Is(err, store.ErrFailed) || errors.Is(err, store.ErrDamaged) {
		t.Errorf("Open() = %v, want ErrFailed", err)
	}

	restarted := storeDirectory(t.TempDir()) // the failed store keeps its lock
	d.copyOver(t, restarted)
	restarted.wantOpens(t, "a=1")
}

func TestOpenRejectsEarlierReleaseWithoutJournal(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())
	d.removeFiles(t, historyAndSegmentFiles...)
	d.removeFiles(t, syncedMarkerFiles)
	must(t, os.RemoveAll(d.options().JournalDir))
	d.wantDamaged(t, "is missing or empty")
}

func TestOpenRejectsMissingFormatMarker(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())
	d.removeFiles(t, "marker.format-version.*")
	d.wantDamaged(t, "marker.format-version.* is missing")
}

func TestOpenRejectsOldCopyOverOriginal(t *testing.T) {
	original, kv := newStoreDirectory(t)
	must(t, kv.Close())
	old := storeDirectory(t.TempDir())
	original.copyOver(t, old)

	original.restart(t, 1)
	old.copyOver(t, original)
	original.wantRejected(t, "two copies")
}

// The copy's history includes the original's opening, which has gone on to start more segments.
func TestOpenRejectsOpenedCopyOverOriginal(t *testing.T) {
	original, kv := newStoreDirectory(t)
	trial := storeDirectory(t.TempDir())
	original.copyOver(t, trial)
	for i := range 4 {
		storetest.CommitKeyValues(t, kv, true, fmt.Sprint("b", i), strings.Repeat("v", 64<<10))
	}
	must(t, kv.Close())

	trial.restart(t, 1)
	trial.copyOver(t, original)
	original.wantRejected(t, "two copies")
}

// This harmless copy leaves the same file names as one that has skipped changed files.
func TestOpenAsksAboutCopyOverUnopenedCopy(t *testing.T) {
	source, kv := newStoreDirectory(t)
	target := storeDirectory(t.TempDir())
	source.copyOver(t, target)
	storetest.CommitKeyValues(t, kv, true, "b", "2")
	must(t, kv.Close())

	source.restart(t, 3)
	source.copyOver(t, target)
	target.wantRejected(t, "except the last one")
	target.removeOldManifestMarkers(t)
	target.wantOpens(t, "a=1", "b=2")
}

func TestOpenAcceptsTwoCopiesOfOneOpening(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())
	kv = d.open(t)
	target := storeDirectory(t.TempDir())
	d.copyOver(t, target)
	storetest.CommitKeyValues(t, kv, true, "b", "2")
	must(t, kv.Close())

	d.copyOver(t, target)
	target.wantOpens(t, "a=1", "b=2")
}

func TestOpenSurvivesLossOfOpenHistory(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())
	path := filepath.Join(d.options().Dir, "open-history")

	history, err := os.ReadFile(path)
	must(t, err)
	history[len(history)-5] ^= 1 // in the newest ID
	must(t, os.WriteFile(path, history, 0o600))
	d.wantOpens(t, "a=1")

	must(t, os.Remove(path))
	d.wantOpens(t, "a=1")
	d.wantOpens(t, "a=1")
}

// A copy of a running store is what kill -9 leaves: its index has not been flushed.
func TestOpenRejectsMissingNewestSegment(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())
	kv = d.open(t)
	defer func() { must(t, kv.Close()) }()

	// The first write goes to the segment that Open has started, and each later one starts its own.
	for i := range 3 {
		storetest.CommitKeyValues(t, kv, true, fmt.Sprint("b", i), strings.Repeat("v", 64<<10))
		crashed := storeDirectory(t.TempDir())
		d.copyOver(t, crashed)

		segments, err := filepath.Glob(filepath.Join(crashed.options().JournalDir, "*.seg"))
		must(t, err)
		newest := segments[len(segments)-1]
		must(t, os.Remove(newest))
		crashed.wantRejected(t, filepath.Base(newest)+" is missing")

		must(t, os.RemoveAll(crashed.options().JournalDir))
		crashed.wantRejected(t, filepath.Base(newest)+" is missing")
	}
}

// After a rollback, an earlier release starts new segments and deletes the one that the marker names.
func TestOpenAcceptsSegmentsNewerThanMarker(t *testing.T) {
	d, kv := newStoreDirectory(t)
	must(t, kv.Close())
	must(t, dircheck.NewSegmentRecorder(dircheck.Dirs{Dir: d.options().Dir, FS: vfs.Default})(0))
	d.wantOpens(t, "a=1")
}
