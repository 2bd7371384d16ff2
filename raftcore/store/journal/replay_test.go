package journal

import (
	"errors"
	"testing"
)

// Open must report corruption if the last disk block of the journal is lost after WriteSyncMarker
// has recorded that block as fsynced. It must not mistake the loss for a torn write and discard the
// block.
func TestOpenDetectsLostLastBlock(t *testing.T) {
	m := NewMemFS()
	j, _, err := openAndReplay(Options{FS: m}, 0)
	must(t, err)
	for range 40 {
		appendTestFrame(t, j, "ops", "a value that makes the frames fill more than one block of the disk")
		must(t, j.Sync())
	}

	appendTestFrame(t, j, "an unsynced frame, like that of an apply")
	end := j.EndPosition().Offset()
	must(t, j.WriteSyncMarker())
	m = m.Crash(func(uint64, int) int { return 0 })

	block := end / blockBytes * blockBytes
	clear(m.files[SegmentFileName(1)].syncedData[block:][:blockBytes])
	if _, replayed, err := openAndReplay(Options{FS: m}, 0); !errors.Is(err, ErrDamaged) {
		t.Errorf("Open() after losing the last synced block = %v with %d of 41 commits replayed, want ErrDamaged",
			err, len(replayed))
	}
}

// failedFsyncFS models the page cache after a failed fsync: unsynced writes stay readable, but Sync
// skips them.
type failedFsyncFS struct{ *MemFS }

type failedFsyncFile struct{ *memoryFile }

func (d failedFsyncFS) Open(name string) (File, error) {
	f, err := d.MemFS.Open(name)
	file := f.(*memoryFile)
	file.unsyncedWrites = nil
	return failedFsyncFile{file}, err
}

func (f failedFsyncFile) DropCache() error {
	f.data = append([]byte(nil), f.syncedData...)
	return nil
}

// Open must not replay a frame that is in the page cache but not on disk. It must also report where
// it truncated the journal.
func TestOpenIgnoresFramesOnlyInPageCache(t *testing.T) {
	m := NewMemFS()
	j, _, err := openAndReplay(Options{FS: m}, 0)
	must(t, err)
	stored := appendTestFrame(t, j, "on the disk")
	must(t, j.Sync())
	appendTestFrame(t, j, "in the page cache")
	var cuts []Position

	_, replayed, err := openAndReplay(
		Options{FS: failedFsyncFS{m}, OnTornTail: func(end Position) { cuts = append(cuts, end) }}, 0)
	if err != nil || len(replayed) != 1 || len(cuts) != 1 || cuts[0] != stored.end {
		t.Errorf("Open() = %v, replayed %v and truncated at %v, want only the synced frame and one truncation at %v",
			err, replayed, cuts, stored.end)
	}
}
