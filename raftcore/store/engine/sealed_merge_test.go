package engine

import (
	"bytes"
	"math"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/sealer"
)

const (
	slowLog, busyLog raftcore.GroupID = 2, 3
	// slowEntryBytes makes each entry a long run, and its file 1/200 of a small one.
	slowEntryBytes = 600
)

// slowLogFixture fills each journal segment with one entry of a slow log, and with entries of a busy
// log that are not sealed.
type slowLogFixture struct {
	*sealedFixture
	options JournalOptions
	index   MemIndex
	entries int
}

func newSlowLogFixture(t *testing.T, mergedFiles int) *slowLogFixture {
	f := &slowLogFixture{sealedFixture: &sealedFixture{T: t, files: journal.NewMemFS()},
		index: MemIndex{MemKV: store.NewMem()}}
	f.options = JournalOptions{
		SegmentDir: journal.NewMemFS(), SealedDir: f.files, SegmentBytes: 4 << 10,
		SealLimits: sealer.Limits{FileBytes: 1 << 20, RunBytes: 4 << 10},
	}
	f.open(mergedFiles)

	b := new(store.Batch)
	store.PutFormatVersion(b, raftcore.FeatureSealedFiles.Version())
	must(t, f.kv.Commit(b, true))
	f.collect()
	return f
}

func (f *slowLogFixture) open(mergedFiles int) {
	var err error
	f.options.SealLimits.MergedFiles = mergedFiles
	f.kv, err = OpenJournaled(f.index, f.options)
	must(f, err)
}

func slowEntry(i int) []byte { return bytes.Repeat([]byte{byte(i)}, slowEntryBytes) }

// fillSegments seals after each segment.
func (f *slowLogFixture) fillSegments(n int) {
	for range n {
		b := new(store.Batch)
		b.Set(sealedEntryKey(slowLog, f.entries), slowEntry(f.entries))
		b.Set(sealedEntryKey(busyLog, f.entries), make([]byte, f.options.SegmentBytes))
		must(f, f.kv.Commit(b, true))

		b = new(store.Batch)
		b.Delete(sealedEntryKey(busyLog, f.entries))
		must(f, f.kv.Commit(b, true))
		f.entries++
		f.sealAll()
	}
	f.collect()
}

func (f *slowLogFixture) sealAll() {
	const roundsMax = 100
	for range roundsMax {
		hasWorked, err := f.kv.Seal(SealOptions{LastSegment: math.MaxUint32})
		must(f, err)
		if !hasWorked {
			return
		}
	}
	f.Fatalf("sealing has not ended after %d rounds", roundsMax)
}

func (f *slowLogFixture) fileCount() int {
	files, err := f.files.List()
	must(f, err)
	return len(files)
}

func (f *slowLogFixture) checkEntries() {
	v, err := f.kv.View()
	must(f, err)
	defer func() { must(f, v.Close()) }()

	for i := range f.entries {
		if got, err := v.Get(sealedEntryKey(slowLog, i)); !bytes.Equal(got, slowEntry(i)) {
			f.Fatalf("entry %d = %d bytes, %v, want it unchanged", i, len(got), err)
		}
	}
}

// Each file starts in the fourth tier. Merging a growing file with each three new ones would write
// every byte 40 times.
func TestSmallSealedFilesAreMergedInTiers(t *testing.T) {
	f := newSlowLogFixture(t, 4)
	f.fillSegments(300)
	f.checkEntries()

	const tiers = 4
	if n := f.fileCount(); n > 1+3*tiers {
		t.Errorf("300 segments have left %d sealed files, want at most three per tier and a large one", n)
	}
	if written, kept := f.kv.journal.SealedBytesWritten(), f.files.Bytes(); written > (2+tiers)*kept {
		t.Errorf("wrote %d bytes to keep %d, want about one copy per tier", written, kept)
	}
}

// newUnmergedFixture leaves 40 small files, as an earlier release would, and then restarts.
func newUnmergedFixture(t *testing.T) *slowLogFixture {
	f := newSlowLogFixture(t, 1000)
	f.fillSegments(40)
	if n := f.fileCount(); n < 39 {
		t.Fatalf("the fixture has %d sealed files, want one per segment", n)
	}

	must(t, f.kv.Flush())
	f.open(16)
	f.collect()
	return f
}

func TestSmallSealedFilesAreMergedAfterUpgrade(t *testing.T) {
	f := newUnmergedFixture(t)
	f.sealAll()
	f.collect()
	f.checkEntries()

	if n := f.fileCount(); n > 10 {
		t.Errorf("%d sealed files are left, want 2 merged and at most 8 others", n)
	}
}

// A merge cannot empty a file with a corrupt entry, and must not choose it forever.
func TestCorruptSmallFilesDoNotBlockSealing(t *testing.T) {
	f := newUnmergedFixture(t)
	reports := 0
	f.kv.OnCorruption(func(*store.CorruptionError) { reports++ })
	for _, u := range f.kv.sealing.Usage()[:16] {
		must(t, f.files.FlipBit(journal.SegmentFileName(u.File), slowEntryBytes/2, 1))
	}

	f.sealAll()
	f.collect()
	if n := f.fileCount(); reports == 0 || n <= 16 || n > 16+1+8 {
		t.Errorf("%d reports and %d files, want reports, the 16 corrupt files, a merged one and at most 8 others",
			reports, n)
	}
}
