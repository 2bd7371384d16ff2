package engine

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/kvtest"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

func TestScrubResumesInFileOrder(t *testing.T) {
	t.Parallel()
	s := newCountedStore(t, kvtest.FormatWithLedger)
	s.writeMixedEntries(1000)

	var reads []string
	for range 3 {
		must(t, s.Scrub(800<<10))
		must(t, s.Flush())
		reads = append(reads, s.fileReads...)
		s.restart()
	}

	if len(reads) > 24 || !slices.IsSorted(reads) || reads[len(reads)-1] < journal.SegmentFileName(3) {
		t.Errorf("scrubbing 3,000 values with restarts read %v, want up to 24 ascending reads in 3 files", reads)
	}
}

func TestScrubReportsOnlyLiveValues(t *testing.T) {
	t.Parallel()
	for _, format := range []raftcore.Version{kvtest.FormatWithoutLedger, kvtest.FormatWithLedger} {
		s := newCountedStore(t, format)
		s.writeMixedEntries(10)
		s.corrupt(journal.PositionAt(1, 5)) // a frame header
		s.corrupt(s.spanOf(kvtest.ExpiringGroup, 3).Position)
		s.corrupt(s.spanOf(kvtest.KeptGroup, 7).Position)

		b := new(store.Batch)
		b.DeleteRange(layout.GroupDataRange(kvtest.ExpiringGroup))
		must(t, s.Commit(b, true))
		must(t, s.Scrub(1<<20))

		if want := []string{string(kvtest.EntryKeyOf(kvtest.KeptGroup, 7))}; !slices.Equal(s.corruptKeys, want) {
			t.Errorf("format %d: Scrub() reported the keys %q, want %q", format, s.corruptKeys, want)
		}
	}
}

func TestScrubReportsMissingSegment(t *testing.T) {
	t.Parallel()
	s := newCountedStore(t, kvtest.FormatWithLedger)
	s.writeMixedEntries(2)
	s.restart()
	storetest.CommitKeyValues(t, s, true, "replay starts", "after this commit")
	must(t, s.Flush())

	must(t, s.files.Remove(journal.SegmentFileName(1)))
	s.restart()
	must(t, s.Scrub(1<<20))
	if len(s.corruptKeys) != 6 {
		t.Errorf("Scrub() reported the keys %q, want all 6", s.corruptKeys)
	}
}

func TestScrubStartsOverWhileJournalGrows(t *testing.T) {
	t.Parallel()
	s := newCountedStore(t, kvtest.FormatWithLedger)
	kvtest.WriteOldEntries(t, s, kvtest.OldGroup, 1)
	for i := range 4 {
		s.writeMixedEntries(300)
		must(t, s.Scrub(400<<10))
		if i == 0 {
			s.corrupt(s.spanOf(kvtest.OldGroup, 0).Position)
		}
	}

	if len(s.corruptKeys) != 1 {
		t.Errorf("Scrub() reported the keys %q, want the one before its cursor", s.corruptKeys)
	}
}
