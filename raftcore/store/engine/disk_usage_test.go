package engine

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

func TestMemKVCountsStoredBytes(t *testing.T) {
	kv := store.NewMem()
	storetest.CommitKeyValues(t, kv, true, "a", "123", "b", "123", "c", "123")
	storetest.CommitKeyValues(t, kv, false, "a", "12345")

	b := new(store.Batch)
	b.Delete([]byte("b"))
	b.Delete([]byte("missing"))
	b.DeleteRange([]byte("c"), []byte("d"))
	must(t, kv.Commit(b, false))

	if got := kv.Bytes(); got != 6 {
		t.Errorf("Bytes() = %d, want 6", got)
	}
	if got := kv.Crash(func(int) int { return 1 }).Bytes(); got != 14 {
		t.Errorf("Bytes() after a crash has undone the deletions = %d, want 14", got)
	}
}

// Only the next collection publishes the remaining garbage, so it must run even on an idle store.
func TestGCRunsAgainAfterCopyingSegment(t *testing.T) {
	kv := newJournaledFixture(t, 1).kv
	storetest.CommitKeyValues(t, kv, true, "key", string(make([]byte, 7000)))
	kv.diskSpace = &journalDisk{kv: kv, totalBytes: uint64(kv.journal.Bytes()) * 100 / 70}

	scan := gcScanResult{activeSegment: kv.journal.EndPosition().Segment(), garbageBytes: 100}
	scan.liveBytesBySegment = map[uint32]int64{0: 100}
	copied := kv.chooseSegmentsToCopy(&scan, []journal.SegmentInfo{{SizeBytes: 200}})
	kv.lastGCScan = scan

	if len(copied) != 1 || !kv.MayHaveGarbage() {
		t.Errorf("copied %d segments, then MayHaveGarbage() = %t, want 1 and true", len(copied), kv.MayHaveGarbage())
	}
}
