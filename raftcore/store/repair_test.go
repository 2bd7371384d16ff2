package store

import (
	"bytes"
	"errors"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// newStoreWithCorruptEntry stores entries 2 to 5 of testGroup, and flips a bit in entry 3.
func newStoreWithCorruptEntry(t *testing.T) (*journaledFixture, EntryRef) {
	r := newJournaledFixture(t, 1)
	createLogForSnapshot(t, r.kv, 5, 5, 1, 600)
	ref := EntryRef{testGroup, firstKeyGeneration, 3}
	v := viewOf(t, r.kv)
	pointer, err := v.(*journaledView).index.Get(ref.key())
	must(t, err)

	s, _ := journal.ParsePointer(pointer)
	must(t, r.fs.FlipBit(journal.SegmentFileName(s.Position.Segment()), s.Position.Offset()+100, 2))
	_, err = v.Get(ref.key())
	if got, ok := AsCorruptionError(testGroup, err).CorruptEntryRef(); !ok || got != ref {
		t.Fatalf("Get(corrupt entry) = %v at %+v, want a corruption error at %+v", err, got, ref)
	}

	must(t, v.Close())
	return r, ref
}

// RestoreEntry must accept only an exact copy of the original entry, and the repair must survive a
// crash.
func TestRestoreEntry(t *testing.T) {
	r, ref := newStoreWithCorruptEntry(t)
	original := newEntries(2, 3, 4, 600)[1]
	for _, c := range []struct {
		term uint64
		data []byte
		want bool
	}{{4, original.GetData(), false}, {3, bytes.Repeat([]byte{0xee}, 600), false}, {3, original.GetData(), true}} {
		if got, err := RestoreEntry(r.kv, ref, newEntry(3, c.term, c.data)); err != nil || got != c.want {
			t.Fatalf("RestoreEntry(term %d) = %v, %v, want %v", c.term, got, err, c.want)
		}
	}

	r.index, r.fs = r.index.Crash(nil), r.fs.Crash(func(uint64, int) int { return 0 })
	r.openStore()
	v := viewOf(t, r.kv)
	entries, err := ReadIntactEntryCopies(v, testGroup, 3)
	if err != nil || len(entries) != 1 || !proto.Equal(entries[0], original) {
		t.Errorf("ReadIntactEntryCopies() after a repair and a crash = %v, %v, want the original entry", entries, err)
	}
	must(t, v.Close())
}

// A late repair must not bring back an entry that was truncated.
func TestRestoreSkipsTruncatedEntry(t *testing.T) {
	r, ref := newStoreWithCorruptEntry(t)
	commitAppliedState(t, r.kv, openLog(t, r.kv, 0), func(s *State) {
		s.LastTruncated.Index = 4
		s.LastTruncated.Term = 3
	})
	if restored, err := RestoreEntry(r.kv, ref, newEntries(2, 3, 4, 600)[1]); restored || err != nil {
		t.Errorf("RestoreEntry(truncated entry) = %v, %v, want false, nil", restored, err)
	}
}

// The entries of a replaced replica stay readable until its replacement is a voter.
func TestOldDataKeptUntilReplacementIsVoter(t *testing.T) {
	leader := NewMem()
	kv := NewMem()
	createLogForSnapshot(t, leader, 5, 5, 4, 8)
	createLogForSnapshot(t, kv, 5, 5, 1, 8)

	wantCopies := func(when string, want int) {
		t.Helper()
		v := viewOf(t, kv)
		if entries, err := ReadIntactEntryCopies(v, testGroup, 3); err != nil || len(entries) != want {
			t.Fatalf("ReadIntactEntryCopies() while the replacement is %s = %d entries, %v, want %d",
				when, len(entries), err, want)
		}
		must(t, v.Close())
	}

	b := new(Batch)
	PutReplacementReplica(b, testGroup, laggingReplica)
	must(t, kv.Commit(b, true))
	l := openLog(t, kv, 0)
	b = new(Batch)
	l.DropLeftoverData(b)
	must(t, kv.Commit(b, true))
	wantCopies("empty", 1)

	snapshot, chunks := readSnapshotChunks(t, leader, 100)
	receiveSnapshot(t, kv, l, snapshot, chunks)
	commitAppend(t, kv, l, newSnapshotAppendMsg(snapshot), true)
	wantCopies("a learner", 1)
	commitAppliedState(t, kv, l, func(s *State) {
		s.ConfState.Voters = []uint64{2, 3, uint64(laggingReplica)}
		s.ConfState.Learners = nil
	})
	wantCopies("a voter", 0)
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
	disk := badSectorFS{journal.NewMemFS(), new(bool)}
	kv, err := OpenJournaled(MemIndex{NewMem()}, JournalOptions{SegmentDir: disk})
	must(t, err)
	createLogForSnapshot(t, kv, 2, 2, 1, 600)
	var found []*CorruptionError
	kv.OnCorruption(func(d *CorruptionError) { found = append(found, d) })
	*disk.readsFail = true
	must(t, kv.Scrub(1<<20))
	if len(found) != 1 || found[0].Group != testGroup || !errors.Is(found[0], syscall.EIO) {
		t.Errorf("Scrub() of a bad sector reported %v, want one EIO for group %d", found, testGroup)
	}
	must(t, kv.Close())
}
