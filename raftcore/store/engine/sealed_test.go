package engine

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/sealed"
	"github.com/multiraftd/multiraftd/raftcore/store/sealer"
)

const sealedTestEntries = 500

// sealedFixture has two logs with interleaved entries, each with a row.
type sealedFixture struct {
	replicated []raftcore.GroupID
	badWrites  int // see badWriteFS
	*testing.T
	kv    *JournaledKV
	files *journal.MemFS
}

func rowKeyOf(g raftcore.GroupID, n int) []byte {
	return layout.AppendEntryKey(nil, append(store.StateMachineKeyPrefix(g, 1), store.RowKeySpace), raftcore.Index(n))
}

func sealedEntryKey(g raftcore.GroupID, i int) []byte {
	return layout.EntryKey(g, 1, raftcore.Index(i))
}

func newSealedFixture(t *testing.T, space DiskSpace) *sealedFixture {
	f := &sealedFixture{T: t, files: journal.NewMemFS()}
	var err error
	f.kv, err = OpenJournaled(MemIndex{MemKV: store.NewMem()}, JournalOptions{
		SegmentDir: journal.NewMemFS(), SealedDir: badWriteFS{f.files, &f.badWrites},
		SegmentBytes: 64 << 10, DiskSpace: space,
		SealLimits:      sealer.Limits{RunRows: 100, RunBytes: 64 << 10},
		HasOtherReplica: func(g raftcore.GroupID) bool { return slices.Contains(f.replicated, g) },
	})
	must(t, err)

	b := new(store.Batch)
	store.PutFormatVersion(b, raftcore.FeatureSealedFiles.Version())
	must(t, f.kv.Commit(b, true))
	f.collect()

	for i := range sealedTestEntries {
		b := new(store.Batch)
		for _, g := range []raftcore.GroupID{2, 3} {
			b.Set(sealedEntryKey(g, i), bytes.Repeat([]byte{byte(g)}, 1000))
			b.Set(rowKeyOf(g, i), []byte{byte(i)})
		}
		must(t, f.kv.Commit(b, true))
	}
	return f
}

func (f *sealedFixture) collect() {
	for range 3 {
		must(f, f.kv.CollectGarbage(func(int) bool { return true }))
	}
}

func (f *sealedFixture) seal() (err error) {
	for hasWorked := true; hasWorked && err == nil; {
		hasWorked, err = f.kv.Seal(SealOptions{LastSegment: math.MaxUint32})
	}
	f.collect()
	return err
}

func TestSealedLogKeepsSizeAndBounds(t *testing.T) {
	f := newSealedFixture(t, nil)
	must(t, f.seal())

	v, err := f.kv.View()
	must(t, err)
	defer func() { must(t, v.Close()) }()

	if keys, err := f.kv.CountIndexKeys(); err != nil || keys.Total > sealedTestEntries {
		t.Errorf("CountIndexKeys() = %+v, %v, want less than one per four values", keys, err)
	}
	if size, err := store.ReplicaSize(v, 2, 1); err != nil || size.Bytes < 500_000 || size.Bytes > 550_000 {
		t.Errorf("ReplicaSize() = %+v, %v, want a little over 500,000 bytes", size, err)
	}

	for _, keyOf := range []func(raftcore.GroupID, int) []byte{sealedEntryKey, rowKeyOf} {
		first, firstErr := store.FindFirstOrLastKey(v, keyOf(2, 7), keyOf(2, 150), false)
		last, lastErr := store.FindFirstOrLastKey(v, keyOf(2, 7), keyOf(2, 150), true)
		if !bytes.Equal(first, keyOf(2, 7)) || !bytes.Equal(last, keyOf(2, 149)) {
			t.Errorf("first and last key = %x, %x, %v, want suffixes 7 and 149", first, last,
				errors.Join(firstErr, lastErr))
		}
	}
}

// A snapshot's view must keep its rows, but not the entries of any log.
func TestUnpinnedViewRetainsOnlySealedRows(t *testing.T) {
	f := newSealedFixture(t, nil)
	must(t, f.seal())

	v, err := f.kv.View()
	must(t, err)
	v, err = v.(store.IndexedView).Unpin(store.StateMachineKeyPrefix(2, 1))
	must(t, err)

	b := new(store.Batch)
	b.DeleteRange([]byte{layout.KeySpaceData}, []byte{layout.KeySpaceData + 1})
	must(t, f.kv.Commit(b, true))
	f.collect()

	if row, err := v.Get(rowKeyOf(2, 42)); !bytes.Equal(row, []byte{42}) || f.files.Bytes() > 20_000 {
		t.Errorf("row = %v, %v with %d bytes of sealed files, want 42 and only the rows", row, err, f.files.Bytes())
	}

	must(t, errors.Join(v.Close(), f.kv.DeleteDroppedSegments()))
	if left := f.files.Bytes(); left > 0 {
		t.Errorf("%d bytes of sealed files are left, want none", left)
	}
}

// File names are equal on all nodes, so an operator may copy a file from another node.
func TestScrubFindsReplacedSealedFile(t *testing.T) {
	f := newSealedFixture(t, nil)
	must(t, f.seal())

	reports := 0
	f.kv.OnCorruption(func(*store.CorruptionError) { reports++ })

	id := f.kv.sealing.Usage()[0].File
	file, err := f.files.Open(journal.SegmentFileName(id))
	must(t, err)
	must(t, file.WriteParts([][]byte{sealedFileOfSize(t, f.kv.journal.SizeOf(id))}, 0))

	for range 10 {
		must(t, f.kv.Scrub(64<<20))
	}
	if reports == 0 {
		t.Error("the scrub reported no corruption in a file that holds none of its runs")
	}
}

// sealedFileOfSize returns a valid file with one run of an unknown series.
func sealedFileOfSize(t *testing.T, size int64) (data []byte) {
	for valueBytes := size; valueBytes > 0; valueBytes-- {
		var run sealed.RunBuilder
		run.Reset("other", false)
		value := make([]byte, valueBytes)
		run.Add(1, value, sealed.Checksum(value))

		var w sealed.Writer
		w.AddRun(&run)
		if w.Finish(); w.Bytes() == size {
			must(t, w.Drain(int(size), true, func(part []byte) error {
				data = bytes.Clone(part)
				return nil
			}))
			return data
		}
	}

	t.Fatalf("no sealed file has %d bytes", size)
	return nil
}

// levelDisk has its next level at the end of the disk, as a node does that already rejects appends.
type levelDisk struct{ free uint64 }

func (d *levelDisk) Bytes() (free, total uint64) { return d.free, 100 << 30 }
func (d *levelDisk) BytesUntilNextLevel() uint64 { return d.free }
func (*levelDisk) IsWanted() bool                { return false }
func (*levelDisk) SetGarbageBytes(uint64)        {}

func TestSealingLeavesLastTenthOfDisk(t *testing.T) {
	disk := &levelDisk{free: 10 << 30}
	f := newSealedFixture(t, disk)
	if err := f.seal(); !errors.Is(err, ErrNoRoomToSeal) || f.files.Bytes() > 0 {
		t.Errorf("Seal() = %v after writing %d bytes, want ErrNoRoomToSeal and none", err, f.files.Bytes())
	}

	disk.free = 15 << 30
	if err := f.seal(); err != nil || f.files.Bytes() == 0 {
		t.Errorf("Seal() on a disk that is 85%% full = %v after writing %d bytes, want files", err, f.files.Bytes())
	}
}

func newSealedFixtureFiles(t *testing.T) *journal.MemFS {
	f := newSealedFixture(t, nil)
	must(t, f.seal())
	return f.files
}

func TestNewStoreRefusesSealedFilesOfAnother(t *testing.T) {
	files := newSealedFixtureFiles(t)
	before := files.Bytes()
	_, err := OpenJournaled(MemIndex{MemKV: store.NewMem()},
		JournalOptions{SegmentDir: journal.NewMemFS(), SealedDir: files})
	if !errors.Is(err, store.ErrDamaged) || files.Bytes() != before {
		t.Errorf("OpenJournaled() = %v and keeps %d of %d bytes, want ErrDamaged and all", err, files.Bytes(), before)
	}
}
