package engine

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/sealer"
)

// badWriteFS stores a wrong bit in the first entry of the next few files, but not in the page cache.
type badWriteFS struct {
	*journal.MemFS
	filesLeft *int
}

func (d badWriteFS) Open(name string) (journal.File, error) {
	f, err := d.MemFS.Open(name)
	return badWriteFile{f, f.(journal.CacheDropper), d, name}, err
}

type badWriteFile struct {
	journal.File
	journal.CacheDropper
	dir  badWriteFS
	name string
}

func (f badWriteFile) Sync() error {
	if err := f.File.Sync(); err != nil || *f.dir.filesLeft == 0 {
		return err
	}

	*f.dir.filesLeft--
	return f.dir.FlipBitOnDisk(f.name, 700, 0)
}

// One Raft group without another replica is enough.
func TestSealReadsOnlyCopiesFromDisk(t *testing.T) {
	f := newSealedFixture(t, nil)
	f.replicated, f.badWrites = []raftcore.GroupID{2}, 1
	if err := f.seal(); !errors.Is(err, sealer.ErrAbandoned) || f.files.Bytes() > 0 {
		t.Errorf("Seal() = %v and keeps %d bytes, want ErrAbandoned and none", err, f.files.Bytes())
	}
}

func TestScrubReadsNewFilesFirst(t *testing.T) {
	f := newSealedFixture(t, nil)
	f.replicated, f.badWrites = []raftcore.GroupID{2, 3}, 1
	must(t, f.seal())

	var reports []*store.CorruptionError
	f.kv.OnCorruption(func(e *store.CorruptionError) { reports = append(reports, e) })
	must(t, f.kv.Scrub(scrubCostPerSegmentBytesMin))
	must(t, f.kv.Scrub(scrubCostPerSegmentBytesMin))

	if len(reports) != 1 || string(reports[0].Key) != string(sealedEntryKey(2, 0)) {
		t.Errorf("Scrub() reported %v, want the first entry of Raft group 2", reports)
	}
}
