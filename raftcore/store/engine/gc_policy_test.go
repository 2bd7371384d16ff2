package engine

import (
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// journalDisk is a DiskSpace that holds only a journal.
type journalDisk struct {
	kv                       *JournaledKV
	totalBytes, garbageBytes uint64
	isWanted                 bool
}

func (d *journalDisk) IsWanted() bool { return d.isWanted }

func (d *journalDisk) Bytes() (free, total uint64) {
	return d.totalBytes - uint64(d.kv.journal.Bytes()), d.totalBytes
}

func (d *journalDisk) BytesUntilNextLevel() uint64 {
	free, total := d.Bytes()
	return free - min(free, diskspace.ThresholdsFor(total).Low)
}

func (d *journalDisk) SetGarbageBytes(bytes uint64) { d.garbageBytes = bytes }

// Half of every segment is deleted, as when a compacted topic shares the journal with another one.
func TestGCCopiesHalfEmptySegmentsOnlyOnFullDisk(t *testing.T) {
	for usedPercent, wantFreed := range map[uint64]bool{5: false, 73: true} { // in any order
		r := newJournaledFixture(t, 1)
		for i := range 200 {
			value := strings.Repeat("x", 1000)
			storetest.CommitKeyValues(t, r.kv, true, fmt.Sprint("deleted", i), value, fmt.Sprint("kept", i), value)
		}

		before := uint64(r.kv.journal.Bytes())
		disk := &journalDisk{kv: r.kv, totalBytes: before * 100 / usedPercent}
		r.kv.diskSpace = disk

		b := new(store.Batch)
		b.DeleteRange([]byte("d"), []byte("e"))
		must(t, r.kv.Commit(b, true))
		for i := 0; i < 3 || r.kv.NeedsGarbageCollection(); i++ {
			must(t, r.kv.CollectGarbage(func(int) bool { return true }))
			if disk.BytesUntilNextLevel() == 0 || i == 50 {
				t.Fatalf("%d%% used: collection %d filled the disk or never ends: %+v", usedPercent, i, disk)
			}
		}

		after := uint64(r.kv.journal.Bytes())
		freed := after < before*2/3
		reportsGarbage := disk.garbageBytes > before/3
		if freed != wantFreed || reportsGarbage == wantFreed {
			t.Errorf("%d%% used: the journal went from %d to %d bytes with %d of garbage, want it freed: %v",
				usedPercent, before, after, disk.garbageBytes, wantFreed)
		}
		if values := len(storetest.DumpAll(t, r.kv)); values != 200 {
			t.Errorf("%d%% used: %d values are left, want 200", usedPercent, values)
		}
		must(t, r.kv.Close())
	}
}

func TestGCIsUrgentWhileSpaceIsWanted(t *testing.T) {
	r := newJournaledFixture(t, 1)
	b := new(store.Batch)
	b.DeleteRange([]byte("d"), []byte("e"))
	must(t, r.kv.Commit(b, true))

	for _, isWanted := range []bool{false, true} {
		r.kv.diskSpace = &journalDisk{kv: r.kv, totalBytes: 1 << 30, isWanted: isWanted}
		if got := r.kv.NeedsGarbageCollection(); got != isWanted {
			t.Errorf("NeedsGarbageCollection() after a deletion = %t, want %t", got, isWanted)
		}
	}

	must(t, r.kv.Close())
}

// One of 16 evenly written partitions is deleted while a snapshot is being sent.
func TestGCCopiesNothingWhileViewPinsSegments(t *testing.T) {
	kv, err := OpenJournaled(MemIndex{MemKV: store.NewMem()},
		JournalOptions{SegmentDir: journal.NewMemFS(), SegmentBytes: 32 << 10})
	must(t, err)
	for i := range 1600 {
		storetest.CommitKeyValues(t, kv, true, fmt.Sprintf("%x-%d", i%16, i), strings.Repeat("x", 2000))
	}

	before := kv.journal.Bytes()
	disk := &journalDisk{kv: kv, totalBytes: uint64(before) * 100 / 70, isWanted: true}
	kv.diskSpace = disk

	snapshot := storetest.ViewOf(t, kv)
	b := new(store.Batch)
	b.DeleteRange([]byte("a"), []byte("b"))
	must(t, kv.Commit(b, true))

	collect := func(times int) int64 {
		for range times {
			must(t, kv.CollectGarbage(func(int) bool { return true }))
		}
		return kv.journal.Bytes()
	}

	if early, late := collect(2), collect(10); late != early || kv.NeedsGarbageCollection() {
		t.Errorf("the pinned journal went from %d to %d bytes (urgent: %v), want no growth and no urgency",
			early, late, kv.NeedsGarbageCollection())
	}

	must(t, snapshot.Close())
	if after := collect(100); after > before*15/16 || kv.MayHaveGarbage() {
		t.Errorf("the journal went from %d to %d bytes (garbage: %d), want 1/16 freed and no garbage",
			before, after, disk.garbageBytes)
	}
	must(t, kv.Close())
}

func TestGCDoesNotCopyHardLinkedSegment(t *testing.T) {
	isLinked := false
	scan := gcScanResult{liveBytesBySegment: map[uint32]int64{1: 10}}
	kv := &JournaledKV{hasOtherLinks: func(uint32) bool { return isLinked }, lastGCScan: scan}
	candidates := []journal.SegmentInfo{{ID: 1, SizeBytes: 100}}

	before := kv.chooseSegmentsToCopy(&scan, candidates)
	isLinked = true
	if after := kv.chooseSegmentsToCopy(&scan, candidates); len(before) != 1 || len(after) != 0 {
		t.Errorf("chose segments %v without a second link and %v with one, want [1] and none", before, after)
	}
}
