package store_test

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/sealer"
)

// engineFixture is a JournaledKV on a crashable in-memory disk.
type engineFixture struct {
	t     *testing.T
	fs    *journal.MemFS
	index *store.MemKV
	kv    *engine.JournaledKV
}

func newEngineFixture(t *testing.T) *engineFixture {
	r := &engineFixture{t: t, fs: journal.NewMemFS(), index: store.NewMem()}
	r.openStore()
	return r
}

func (r *engineFixture) openStore() {
	kv, err := engine.OpenJournaled(engine.MemIndex{MemKV: r.index},
		engine.JournalOptions{SegmentDir: r.fs, SegmentBytes: 4 << 10})
	must(r.t, err)
	r.kv = kv
}

func testEntryKey(i raftcore.Index) []byte {
	return layout.EntryKey(store.TestGroup, layout.FirstKeyGeneration, i)
}

// pointerTo returns what the index stores for a log entry. A view must have been opened since its commit.
func (r *engineFixture) pointerTo(i raftcore.Index) ([]byte, error) {
	return storetest.ViewOf(r.t, r.index).Get(testEntryKey(i))
}

// A transfer that is still sending the state machine's data keeps no journal file on disk.
func TestResumableSnapshotPinsNoSegment(t *testing.T) {
	store.CheckTransferPinsNoSegment(t, newEngineFixture(t).kv)
}

// newStoreWithCorruptEntry stores entries 2 to 5 of TestGroup, and flips a bit in entry 3.
func newStoreWithCorruptEntry(t *testing.T) (*engineFixture, store.EntryRef) {
	r := newEngineFixture(t)
	store.CreateLogForSnapshot(t, r.kv, 5, 5, 1, 600)
	ref := store.EntryRef{Group: store.TestGroup, KeyGeneration: layout.FirstKeyGeneration, Index: 3}
	v := storetest.ViewOf(t, r.kv)
	pointer, err := r.pointerTo(3)
	must(t, err)

	s, _ := journal.ParsePointer(pointer)
	must(t, r.fs.FlipBit(journal.SegmentFileName(s.Position.Segment()), s.Position.Offset()+100, 2))
	_, err = v.Get(testEntryKey(3))
	if got, ok := store.AsCorruptionError(store.TestGroup, err).CorruptEntryRef(); !ok || got != ref {
		t.Fatalf("Get(corrupt entry) = %v at %+v, want a corruption error at %+v", err, got, ref)
	}

	must(t, v.Close())
	return r, ref
}

// RestoreEntry must accept only an exact copy of the original entry, and the repair must survive a
// crash.
func TestRestoreEntry(t *testing.T) {
	r, ref := newStoreWithCorruptEntry(t)
	original := store.NewEntries(2, 3, 4, 600)[1]
	for _, c := range []struct {
		term uint64
		data []byte
		want bool
	}{{4, original.GetData(), false}, {3, bytes.Repeat([]byte{0xee}, 600), false}, {3, original.GetData(), true}} {
		if got, err := store.RestoreEntry(r.kv, ref, store.NewEntry(3, c.term, c.data)); err != nil || got != c.want {
			t.Fatalf("RestoreEntry(term %d) = %v, %v, want %v", c.term, got, err, c.want)
		}
	}

	r.index, r.fs = r.index.Crash(nil), r.fs.Crash(func(uint64, int) int { return 0 })
	r.openStore()
	v := storetest.ViewOf(t, r.kv)
	entries, err := store.ReadIntactEntryCopies(v, store.TestGroup, 3)
	if err != nil || len(entries) != 1 || !proto.Equal(entries[0], original) {
		t.Errorf("ReadIntactEntryCopies() after a repair and a crash = %v, %v, want the original entry", entries, err)
	}
	must(t, v.Close())
}

// A late repair must not bring back an entry that was truncated.
func TestRestoreSkipsTruncatedEntry(t *testing.T) {
	r, ref := newStoreWithCorruptEntry(t)
	store.CommitAppliedState(t, r.kv, store.OpenTestLog(t, r.kv, 0), func(s *store.State) {
		s.LastTruncated.Index = 4
		s.LastTruncated.Term = 3
	})
	if restored, err := store.RestoreEntry(r.kv, ref, store.NewEntries(2, 3, 4, 600)[1]); restored || err != nil {
		t.Errorf("RestoreEntry(truncated entry) = %v, %v, want false, nil", restored, err)
	}
}

// badSectorFS is a journal directory in which reads fail once readsFail is set.
type badSectorFS struct {
	journal.FS
	readsFail *bool
}

type badSectorFile struct {
	journal.File
	readsFail *bool
}

func (d badSectorFS) Open(name string) (journal.File, error) {
	f, err := d.FS.Open(name)
	return badSectorFile{f, d.readsFail}, err
}

func (f badSectorFile) ReadAt(p []byte, at int64) (int, error) {
	if *f.readsFail {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(p, at)
}

// An unreadable disk sector must be reported as corruption of one replica. It must not fail the
// whole store.
func TestScrubSurvivesBadSector(t *testing.T) {
	dir := badSectorFS{journal.NewMemFS(), new(bool)}
	kv, err := engine.OpenJournaled(engine.MemIndex{MemKV: store.NewMem()}, engine.JournalOptions{SegmentDir: dir})
	must(t, err)
	store.CreateLogForSnapshot(t, kv, 2, 2, 1, 600)
	var found []*store.CorruptionError
	kv.OnCorruption(func(d *store.CorruptionError) { found = append(found, d) })
	*dir.readsFail = true
	must(t, kv.Scrub(1<<20))
	if len(found) != 1 || found[0].Group != store.TestGroup || !errors.Is(found[0], syscall.EIO) {
		t.Errorf("Scrub() of a bad sector reported %v, want one EIO for group %d", found, store.TestGroup)
	}
	must(t, kv.Close())
}

// A value in the journal is corrupt, so the measurement would fail if it read the values.
func TestSnapshotSizeReadsNoValues(t *testing.T) {
	r := newEngineFixture(t)
	l := store.CreateLogForSnapshot(t, r.kv, 31, 21, 1, 10_000)

	v := storetest.ViewOf(t, r.kv)
	pointer, err := r.pointerTo(5)
	must(t, err)
	span, _ := journal.ParsePointer(pointer)
	must(t, r.fs.FlipBit(journal.SegmentFileName(span.Position.Segment()), 50_000, 3))

	s, err := store.OpenSnapshot(v, store.TestGroup)
	must(t, err)
	if size, err := s.Size(); err != nil || size.Partial || size.Bytes < 200_000 || size.Bytes > 204_000 {
		t.Errorf("Snapshot.Size() = %+v, %v, want the 20 applied entries of 10 kB", size, err)
	}
	if size, err := l.Size(); err != nil || size.Partial || size.Bytes < 300_000 || size.Bytes > 304_000 {
		t.Errorf("Log.Size() = %+v, %v, want all 30 entries of 10 kB", size, err)
	}
	if _, _, _, err := s.ReadChunk(store.SnapshotCursor{}, 1<<20); !errors.Is(err, store.ErrDamaged) {
		t.Errorf("ReadChunk() = %v, want ErrDamaged", err)
	}
	must(t, errors.Join(v.Close(), r.kv.Close()))
}

// Listing sealed entries reads their files, which compaction can delete as soon as the view is unpinned.
func TestSnapshotListsEntriesBeforeUnpinning(t *testing.T) {
	const entries = 500
	files := journal.NewMemFS()
	kv, err := engine.OpenJournaled(engine.MemIndex{MemKV: store.NewMem()}, engine.JournalOptions{
		SegmentDir: journal.NewMemFS(), SealedDir: files, SegmentBytes: 64 << 10,
		SealLimits: sealer.Limits{RunRows: 100, RunBytes: 64 << 10},
	})
	must(t, err)
	kv.OnCorruption(func(e *store.CorruptionError) { t.Errorf("an intact store reports %v", e) })
	commitAndCollect := func(b *store.Batch) {
		must(t, kv.Commit(b, true))
		for range 3 {
			must(t, kv.CollectGarbage(func(int) bool { return true }))
		}
	}

	b := new(store.Batch)
	store.PutFormatVersion(b, raftcore.FeatureSealedFiles.Version())
	commitAndCollect(b)
	prefix := store.StateMachineKeyPrefix(store.TestGroup, layout.FirstKeyGeneration)
	for i := range raftcore.Index(entries) {
		row := layout.AppendEntryKey(nil, append(slices.Clone(prefix), store.RowKeySpace), i)
		storetest.CommitKeyValues(t, kv, true, string(testEntryKey(i)), strings.Repeat("x", 1000), string(row), "r")
	}
	for hasWorked := true; hasWorked; {
		hasWorked, err = kv.Seal(engine.SealOptions{LastSegment: math.MaxUint32})
		must(t, err)
	}
	commitAndCollect(new(store.Batch))
	if files.Bytes() < entries*900 {
		t.Fatalf("the sealed files have %d bytes, want most of the entries", files.Bytes())
	}

	s := store.NewSnapshotOfView(storetest.ViewOf(t, kv), prefix[:len(prefix)-1])
	s.State.LastTruncated.Index, s.State.AppliedIndex = entries-1, entries-1
	r := store.NewResumableSnapshot(s, kv.View)
	defer func() { must(t, r.Close()) }()
	must(t, r.UnpinJournal())

	b = new(store.Batch)
	b.DeleteRange([]byte{layout.KeySpaceData}, []byte{layout.KeySpaceData + 1})
	commitAndCollect(b)

	_, _, err = r.ReadChunk(1 << 10)
	if unread := store.UnreadEntries(r); err != nil || len(unread) != 1 || unread[0].End != entries ||
		files.Bytes() > 20_000 {
		t.Errorf("ReadChunk() = %v, lists %v and keeps %d bytes, want all entries listed and only the rows kept",
			err, unread, files.Bytes())
	}
}
