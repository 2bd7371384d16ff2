package store

import (
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/diskspace"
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
			commitKeyValues(t, r.kv, true, fmt.Sprint("deleted", i), value, fmt.Sprint("kept", i), value)
		}
		before := uint64(r.kv.journal.Bytes())
		disk := &journalDisk{kv: r.kv, totalBytes: before * 100 / usedPercent}
		r.kv.diskSpace = disk

		b := new(Batch)
		b.DeleteRange([]byte("d"), []byte("e"))
		must(t, r.kv.Commit(b, true))
		for i := 0; i < 3 || r.kv.NeedsGarbageCollection(); i++ {
			must(t, r.kv.CollectGarbage(func(int) bool { return true }))
			if disk.BytesUntilNextLevel() == 0 || i == 50 {
				t.Fatalf("%d%% used: collection %d filled the disk or never ends: %+v", usedPercent, i, disk)
			}
		}

		after := uint64(r.kv.journal.Bytes())
		freed, reportsGarbage := after < before*2/3, disk.garbageBytes > before/3
		if freed != wantFreed || reportsGarbage == wantFreed {
			t.Errorf("%d%% used: the journal went from %d to %d bytes with %d of garbage, want it freed: %v",
				usedPercent, before, after, disk.garbageBytes, wantFreed)
		}
		if values := len(dumpAll(t, r.kv)); values != 200 {
			t.Errorf("%d%% used: %d values are left, want 200", usedPercent, values)
		}
		must(t, r.kv.Close())
	}
}

func TestGCIsUrgentWhileSpaceIsWanted(t *testing.T) {
	r := newJournaledFixture(t, 1)
	b := new(Batch)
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
