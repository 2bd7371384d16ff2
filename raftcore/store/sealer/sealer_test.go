package sealer

import (
	"bytes"
	"errors"
	"maps"
	"math"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
)

func TestSealMovesOldValuesToFiles(t *testing.T) {
	f := newFixture(t)
	f.fillSegments(8)
	f.sealAll()

	for key, span := range f.locations() {
		if segment := span.Position.Segment(); !journal.IsSealed(segment) && segment != f.activeSegment() {
			t.Fatalf("entry %q is in segment %d, want it in a sealed file or the active segment", key, segment)
		}
	}

	for _, log := range testLogs {
		rows := runindex.WholeSeries(log + "r").Range()
		plain := 0
		f.must(f.index.Scan(rows.Lo, rows.Hi, false, func(_, _ []byte) bool {
			plain++
			return true
		}))
		if plain < 1 || plain > f.Limits.RunRows {
			t.Errorf("log %s has %d rows in the index, want 1 to %d", log, plain, f.Limits.RunRows)
		}
	}

	before := f.Usage()
	f.must(f.journal.Close())
	f.open()
	f.checkContents()
	if got := f.Usage(); !slices.Equal(got, before) {
		t.Errorf("Usage() after a restart = %v, want %v", got, before)
	}
}

func TestMergeEmptiesSmallFiles(t *testing.T) {
	f := newFixture(t)
	f.fillSegments(8)
	f.sealAll()

	inUse := map[uint32]bool{}
	f.must(f.Runs.EachRun(f.index, runindex.Range{Hi: keySpaceEnd}, false, func(r runindex.Run) bool {
		inUse[r.File()] = true
		return true
	}))

	usage := f.Usage()
	if emptied := len(usage) - len(inUse); emptied < f.Limits.MergedFiles {
		t.Errorf("merges have emptied %d of %d files, want at least %d", emptied, len(usage), f.Limits.MergedFiles)
	}
	for _, u := range usage {
		isUnused, err := f.IsUnused(f.pace, u.File)
		if err != nil || isUnused == inUse[u.File] || isUnused != (u.LiveBytes == 0) {
			t.Errorf("IsUnused(%+v) = %t, %v, want %t, and no live bytes if so", u, isUnused, err, !inUse[u.File])
		}
	}
}

// A round must not bring back a value that a commit has replaced or deleted between its steps.
func TestSealKeepsConcurrentChanges(t *testing.T) {
	f := newFixture(t)
	changesLeft := 0
	f.beforeStep = func() error {
		if changesLeft == 0 || f.rnd.IntN(8) > 0 {
			return nil
		}

		changesLeft--
		log := testLogs[f.rnd.IntN(len(testLogs))]
		suffix := f.lastSuffixes[log] - f.rnd.Uint64N(min(40, f.lastSuffixes[log])+1)
		switch f.rnd.IntN(3) {
		case 0:
			f.writeEntry(keyOf(log+"e", suffix))
		case 1:
			f.deleteRange(runindex.RangeOfKey(keyOf(log+"e", suffix)))
		default:
			f.deleteRange(runindex.RangeOfKey(keyOf(log+"r", 3*suffix)))
		}
		return nil
	}

	for range 12 {
		f.fillSegments(1)
		changesLeft = 10
		f.sealAll()
	}
	if f.deletionCount == 0 {
		t.Error("no deletion ran during a round, want some")
	}
}

// A commit can also change a run after the view in which the round has checked it.
func TestPublishOmitsOnlyChangedRun(t *testing.T) {
	f := newFixture(t)
	f.fillSegments(1)

	var changed runindex.Range
	f.beforeWrite = func(watched []runindex.Range) []int {
		if len(watched) < 2 || !changed.IsEmpty() {
			return nil
		}
		changed = watched[0]
		f.writeEntry(changed.Lo)
		return []int{0}
	}
	f.sealAll()

	if changed.IsEmpty() {
		t.Fatal("no edit watched two runs, want one")
	}
	for key, span := range f.locations() {
		segment := span.Position.Segment()
		isChanged := key >= string(changed.Lo) && key < string(changed.Hi)
		if segment != f.activeSegment() && journal.IsSealed(segment) == isChanged {
			t.Errorf("entry %q is at %v, want it sealed unless it is in the changed run %q", key, span, changed)
		}
	}
}

func TestSealAbandonsMiswrittenFile(t *testing.T) {
	f := newFixture(t)
	f.fillSegments(1)
	value := f.want[string(keyOf("ae", 1))]

	// The first entry is corrupted as soon as a sealed file has it.
	hasFlipped := false
	f.beforeStep = func() error {
		sizes, err := f.files.List()
		for _, name := range slices.Sorted(maps.Keys(sizes)) {
			file, err := f.files.Open(name)
			f.must(err)
			data := make([]byte, sizes[name])
			_, _ = file.ReadAt(data, 0) // an empty file returns io.EOF
			if at := bytes.Index(data, value); at >= 0 {
				f.must(f.files.FlipBit(name, int64(at), 0))
				hasFlipped = true
			}
		}
		return err
	}

	if _, err := f.seal(); !errors.Is(err, ErrAbandoned) || !hasFlipped {
		t.Fatalf("Seal() = %v with a flipped bit (%t), want ErrAbandoned", err, hasFlipped)
	}
	if left, published := f.journal.SealedFiles(), f.Usage(); len(left) != len(published) {
		t.Errorf("SealedFiles() = %v after the failure, want only the published files %v", left, published)
	}
	f.checkContents()

	f.beforeStep = nil
	f.sealAll()
	if span := f.locations()[string(keyOf("ae", 1))]; !journal.IsSealed(span.Position.Segment()) {
		t.Errorf("after another round, the entry is at %v, want it in a sealed file", span.Position)
	}
}

// Publishing bypasses the journal, so a crash can undo it and leave the files.
func TestStartDropsUnpublishedFiles(t *testing.T) {
	f := newFixture(t)
	f.fillSegments(1)
	flushed := maps.Clone(f.index)
	f.sealAll()
	lastFile := f.LastFile()

	f.must(f.journal.Close())
	f.index = flushed
	f.open()
	if left := f.journal.SealedFiles(); len(left) > 0 || f.LastFile() != lastFile || !journal.IsSealed(lastFile) {
		t.Errorf("after Start(), the files are %v and LastFile() = %d, want none and %d", left, f.LastFile(), lastFile)
	}
	f.sealAll()
}

func TestScrubReportsCorruptEntry(t *testing.T) {
	f := newFixture(t)
	f.fillSegments(2)
	f.sealAll()

	key := string(keyOf("be", 2))
	f.flipBit(f.locations()[key].Position)

	scrubber := Scrubber{Sealer: f.Sealer}
	next, err := scrubber.Scrub(f.pace, journal.PositionAt(journal.FirstSealedFile, 0), f.LastFile(), math.MaxInt)
	if next != 0 || err != nil || !slices.Equal(f.corruptKeys, []string{key}) {
		t.Errorf("Scrub() = %v, %v, and reported %q, want a whole pass that reports %q", next, err, f.corruptKeys, key)
	}
}
