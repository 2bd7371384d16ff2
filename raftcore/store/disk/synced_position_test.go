package disk

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk/internal/dircheck"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	syncedPositionFile = "store/journal-synced"
	secondSegmentFile  = "journal/00000002.seg"
)

func awaitMaintenance(t *testing.T) {
	testkit.AdvanceClock(t, maintenanceInterval)
	synctest.Wait()
}

// filesAfterKill returns a store that has a=1 in its first segment, and b=2 in its second.
func filesAfterKill(t *testing.T) (files map[string]string) {
	testkit.WithFakeClockUpTo(t, time.Minute, func(t *testing.T) {
		d, kv := newStoreDirectory(t)
		must(t, kv.Close())
		kv = d.open(t)
		awaitMaintenance(t)
		storetest.CommitKeyValues(t, kv, true, "b", "2")
		awaitMaintenance(t)
		files = d.files(t)
		must(t, kv.Close())
	})
	return files
}

func directoryWithReplacedFile(t *testing.T, files map[string]string, name, data string) storeDirectory {
	files = maps.Clone(files)
	files[name] = data
	d := storeDirectory(t.TempDir())
	d.writeFiles(t, files)
	return d
}

func (d storeDirectory) openDespiteLostTail(t *testing.T) store.KV {
	o := d.options()
	o.AcceptLostTail, o.noCompactions = true, true
	kv, err := Open(o)
	must(t, err)
	return kv
}

func TestOpenRejectsTruncatedNewestSegment(t *testing.T) {
	files := filesAfterKill(t)
	segment := files[secondSegmentFile]

	for name, rest := range map[string]string{
		"empty": "", "truncated": segment[:10], "zeroed": strings.Repeat("\x00", len(segment)),
	} {
		t.Run(name, func(t *testing.T) {
			repaired := directoryWithReplacedFile(t, files, secondSegmentFile, rest)
			repaired.wantDamaged(t, ErrLostTail.Error())
			repaired.wantDamaged(t, ErrLostTail.Error())
			repaired.writeFiles(t, map[string]string{secondSegmentFile: segment})
			repaired.wantOpens(t, "a=1", "b=2")

			accepted := directoryWithReplacedFile(t, files, secondSegmentFile, rest)
			accepted.wantDamaged(t, ErrLostTail.Error())
			must(t, accepted.openDespiteLostTail(t).Close())
			accepted.wantDamaged(t, "recovery was interrupted")
			must(t, accepted.openDespiteLostTail(t).Close())
			must(t, ClearLostTail(accepted.options()))
			accepted.wantOpens(t, "a=1")
			accepted.wantOpens(t, "a=1")
		})
	}
}

// The first crash came during a stop, which had already written its marker.
func TestStoreSurvivesCrashAfterAcceptedLoss(t *testing.T) {
	d := directoryWithReplacedFile(t, filesAfterKill(t), secondSegmentFile, "")
	o := d.options()
	o.FS = vfs.Default
	synced, err := dircheck.RequiredJournalEnd(o.dirs(), false)
	must(t, err)
	must(t, dircheck.RecordStopPosition(o.dirs(), synced))

	kv := d.openDespiteLostTail(t)
	must(t, ClearLostTail(o))
	crashed := storeDirectory(t.TempDir())
	d.copyOver(t, crashed)
	must(t, kv.Close())
	crashed.wantOpens(t, "a=1")
}

func TestOpenIgnoresCorruptSyncedPosition(t *testing.T) {
	files := filesAfterKill(t)
	for _, data := range []string{"", "\x00\x00\x00\x00", "\x01" + files[syncedPositionFile][1:]} {
		directoryWithReplacedFile(t, files, syncedPositionFile, data).wantOpens(t, "a=1", "b=2")
	}
}

func TestSyncedPositionExcludesUnsyncedWrites(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Minute, func(t *testing.T) {
		d, kv := newStoreDirectory(t)
		must(t, kv.Close())
		kv = d.open(t)
		defer func() { must(t, kv.Close()) }()

		awaitMaintenance(t)
		synced := d.files(t)[secondSegmentFile]
		storetest.CommitKeyValues(t, kv, false, "b", "2")
		awaitMaintenance(t)
		directoryWithReplacedFile(t, d.files(t), secondSegmentFile, synced).wantOpens(t, "a=1")
	})
}

func TestSyncedPositionOfLinkedCopyIsUnchanged(t *testing.T) {
	files := filesAfterKill(t)
	testkit.WithFakeClockUpTo(t, time.Minute, func(t *testing.T) {
		d := storeDirectory(t.TempDir())
		d.writeFiles(t, files)
		must(t, os.Link(filepath.Join(string(d), syncedPositionFile), filepath.Join(string(d), "link")))

		kv := d.open(t)
		awaitMaintenance(t)
		must(t, kv.Close())
		if got, want := d.files(t)["link"], files[syncedPositionFile]; got != want {
			t.Errorf("the linked file holds %x, want %x", got, want)
		}
	})
}

func TestFailedWriteOfSyncedPositionIsRetried(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Minute, func(t *testing.T) {
		d, kv := newStoreDirectory(t)
		must(t, kv.Close())

		var attempts, messages atomic.Int32
		o := d.options()
		o.Logf = func(string, ...any) { messages.Add(1) }
		o.FS = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
			isWrite := op.Kind == errorfs.OpFileWriteAt && strings.HasSuffix(op.Path, "journal-synced")
			if isWrite && attempts.Add(1) <= 2 {
				return errorfs.ErrInjected
			}
			return nil
		}))
		kv, err := Open(o)
		must(t, err)

		for range 5 {
			awaitMaintenance(t)
		}
		storetest.CommitKeyValues(t, kv, true, "b", "2")
		must(t, kv.Close())
		if attempts.Load() != 3 || messages.Load() != 1 {
			t.Errorf("got %d attempts and %d log messages, want 3 and 1", attempts.Load(), messages.Load())
		}
	})
}
