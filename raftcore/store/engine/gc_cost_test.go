package engine

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/kvtest"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const (
	countedSegmentBytes = 1 << 20
)

// countedStore is an in-memory JournaledKV that records its reads.
type countedStore struct {
	*JournaledKV
	t        *testing.T
	files    *journal.MemFS
	memIndex *store.MemKV

	keysRead    int
	fileReads   []string // file name and offset, in a form that sorts
	corruptKeys []string
}

type countedIndex struct {
	MemIndex
	store *countedStore
}

func (i countedIndex) View() (store.View, error) {
	v, err := i.MemIndex.View()
	return countedIndexView{v, i.store}, err
}

type countedIndexView struct {
	store.View
	store *countedStore
}

func (v countedIndexView) Get(key []byte) ([]byte, error) {
	v.store.keysRead++
	return v.View.Get(key)
}

func (v countedIndexView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	v.store.keysRead++
	return v.View.Scan(lo, hi, reverse, func(key, value []byte) bool {
		v.store.keysRead++
		return f(key, value)
	})
}

type countedSegmentDir struct {
	journal.FS
	store *countedStore
}

func (d countedSegmentDir) Open(name string) (journal.File, error) {
	f, err := d.FS.Open(name)
	return countedSegment{f, name, d.store}, err
}

type countedSegment struct {
	journal.File
	name  string
	store *countedStore
}

func (f countedSegment) ReadAt(p []byte, at int64) (int, error) {
	f.store.fileReads = append(f.store.fileReads, fmt.Sprintf("%s@%09d", f.name, at))
	return f.File.ReadAt(p, at)
}

func newCountedStore(t *testing.T, format raftcore.Version) *countedStore {
	s := &countedStore{t: t, files: journal.NewMemFS(), memIndex: store.NewMem()}
	kvtest.CommitFormat(t, s.memIndex, format)
	s.restart()
	must(t, s.Flush())
	return s
}

// restart reopens the store without its unflushed index writes, and resets the counts.
func (s *countedStore) restart() {
	s.memIndex = s.memIndex.Crash(nil)
	kv, err := OpenJournaled(countedIndex{MemIndex{s.memIndex}, s}, JournalOptions{
		SegmentDir: countedSegmentDir{s.files, s}, SegmentBytes: countedSegmentBytes, LargeValueBytesMin: 32,
	})
	must(s.t, err)

	kv.OnCorruption(func(e *store.CorruptionError) { s.corruptKeys = append(s.corruptKeys, string(e.Key)) })
	s.JournaledKV, s.keysRead, s.fileReads = kv, 0, nil
}

// writeMixedEntries interleaves two logs of 100-byte entries with one of 2,000-byte entries.
func (s *countedStore) writeMixedEntries(count int) {
	for i := range count {
		b := new(store.Batch)
		b.Set(kvtest.EntryKeyOf(kvtest.KeptGroup, i), make([]byte, 100))
		b.Set(kvtest.EntryKeyOf(kvtest.SecondKeptGroup, i), make([]byte, 100))
		b.Set(kvtest.EntryKeyOf(kvtest.ExpiringGroup, i), make([]byte, 2000))
		must(s.t, s.Commit(b, true))
	}
}

func (s *countedStore) spanOf(g raftcore.GroupID, i int) (span journal.ValueSpan) {
	must(s.t, s.withIndexView(func(v store.View) (err error) {
		span, _, err = loadJournalPointer(v, kvtest.EntryKeyOf(g, i))
		return err
	}))
	return span
}

func (s *countedStore) corrupt(at journal.Position) {
	must(s.t, s.files.FlipBit(journal.SegmentFileName(at.Segment()), at.Offset(), 0))
}

func TestGCCostIsIndependentOfIndexSize(t *testing.T) {
	t.Parallel()
	keysReadToFree := func(oldThousands int) int {
		s := newCountedStore(t, kvtest.FormatWithLedger)
		kvtest.WriteOldEntries(t, s, kvtest.OldGroup, oldThousands)
		s.restart()
		s.writeMixedEntries(500)
		if s.keysRead > 0 || len(s.fileReads) > 0 {
			t.Errorf("commits read %d keys and the files %v, want nothing", s.keysRead, s.fileReads)
		}

		kvtest.CollectThreeTimes(t, s.JournaledKV)
		s.restart()
		if freed := kvtest.DeleteAndCollect(t, s.JournaledKV, kvtest.ExpiringGroup); freed < 500*2000 {
			t.Errorf("deleting 1,000,000 bytes freed %d, want all of them", freed)
		}
		return s.keysRead
	}

	if small, large := keysReadToFree(3), keysReadToFree(30); large > small*11/10 {
		t.Errorf("freeing read %d keys, and %d with ten times the index, want at most 10%% more", small, large)
	}
}

func TestGCReadsInFileOrderWritesInKeyOrder(t *testing.T) {
	t.Parallel()
	for _, format := range []raftcore.Version{kvtest.FormatWithoutLedger, kvtest.FormatWithLedger} {
		s := newCountedStore(t, format)
		s.writeMixedEntries(400)
		s.restart()
		kvtest.DeleteAndCollect(t, s.JournaledKV, kvtest.ExpiringGroup)

		if len(s.fileReads) > stepsPerSegmentMin || !slices.IsSorted(s.fileReads) {
			t.Errorf("format %d: copying 800 values read %v, want a few ascending reads", format, s.fileReads)
		}
		if distance := s.spanOf(kvtest.KeptGroup, 399).Position - s.spanOf(kvtest.KeptGroup,
			0).Position; distance != 399*100 {
			t.Errorf("format %d: 399 copied entries of 100 bytes span %d bytes, want no gaps", format, distance)
		}
	}
}

func TestGCKeepsSegmentUntilValueIsRestored(t *testing.T) {
	t.Parallel()
	s := newCountedStore(t, kvtest.FormatWithLedger)
	s.writeMixedEntries(10)
	s.restart()
	s.corrupt(s.spanOf(kvtest.KeptGroup, 5).Position)

	key := kvtest.EntryKeyOf(kvtest.KeptGroup, 5)
	kvtest.DeleteAndCollect(t, s.JournaledKV, kvtest.ExpiringGroup)
	if !s.journal.HasSegment(1) || !slices.Equal(slices.Compact(s.corruptKeys), []string{string(key)}) {
		t.Fatalf("segments %v and corrupt keys %q, want segment 1 and %q", s.journal.Segments(), s.corruptKeys, key)
	}

	isRestored, err := s.Restore(key, make([]byte, 100))
	must(t, err)
	kvtest.CollectThreeTimes(t, s.JournaledKV)
	if !isRestored || s.journal.HasSegment(1) {
		t.Errorf("Restore() = %t, then segments %v, want true and no segment 1", isRestored, s.journal.Segments())
	}
}

func TestLedgerConversionResumes(t *testing.T) {
	t.Parallel()
	s := newCountedStore(t, kvtest.FormatWithoutLedger)
	kvtest.WriteOldEntries(t, s, kvtest.OldGroup, 5)
	kvtest.CommitFormat(t, s, kvtest.FormatWithLedger)

	s.diskSpace = &journalDisk{kv: s.JournaledKV, totalBytes: uint64(s.journal.Bytes())}
	must(t, s.convertToLedger(conversionStepsMax))
	if at := s.ledger.state.conversionCursor; len(at) > 0 {
		t.Fatalf("the conversion reached %q on a full disk, want it paused", at)
	}

	for range 3 { // each step covers 2,048 keys
		must(t, s.Flush())
		s.restart()
		if s.ledger.isComplete.Load() {
			t.Fatal("the conversion ended early, want three steps")
		}
		must(t, s.convertToLedger(1))
	}

	if at := s.ledger.state.conversionCursor; !bytes.Equal(at, keySpaceEnd) {
		t.Errorf("the conversion is at %q after three steps with restarts, want it complete", at)
	}
}

// Each view lasts beyond the next collection, so every collection finds a pinned segment.
func TestGCCopiesDespiteOverlappingViews(t *testing.T) {
	t.Parallel()
	s := newCountedStore(t, kvtest.FormatWithLedger)
	s.writeMixedEntries(400)
	s.restart()
	before := s.spanOf(kvtest.KeptGroup, 0)

	var views []store.View
	for round := range 5 {
		b := new(store.Batch)
		b.Set(kvtest.EntryKeyOf(kvtest.OldGroup, round), make([]byte, countedSegmentBytes))
		must(t, s.Commit(b, true))

		b = new(store.Batch)
		b.DeleteRange(layout.GroupDataRange(kvtest.OldGroup))
		b.DeleteRange(layout.GroupDataRange(kvtest.ExpiringGroup))
		must(t, s.Commit(b, true))

		v, err := s.View()
		must(t, err)
		views = append(views, v)
		must(t, s.CollectGarbage(func(int) bool { return true }))
		if round > 0 {
			must(t, views[round-1].Close())
		}
	}

	if s.journal.DroppedBytes() == 0 || s.spanOf(kvtest.KeptGroup, 0) == before {
		t.Errorf("%d bytes are pinned, and a live value is at %v, want some bytes, and a copy of the value at %v",
			s.journal.DroppedBytes(), s.spanOf(kvtest.KeptGroup, 0).Position, before.Position)
	}
	must(t, views[4].Close())
}
