package store

import (
	"encoding/binary"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

// truncateRetainingEntries truncates l through the given index, at the given cluster version.
func truncateRetainingEntries(
	t *testing.T, kv KV, l *Log, v raftcore.Version, through raftcore.Index, entries RetainedEntries,
) {
	t.Helper()
	s := l.AppliedState().Clone()
	b := new(Batch)
	s.ClusterVersion = v
	s.LastTruncated = raftcore.Position{Index: through, Term: 3}
	l.PutAppliedStateKeepingEntries(b, s, entries)
	must(t, kv.Commit(b, true))
}

// wantStoredEntries checks that kv holds exactly the wanted entry indexes, and that the log which
// Raft sees starts at the given first index.
func wantStoredEntries(t *testing.T, kv KV, first uint64, want ...uint64) {
	t.Helper()
	l := openLog(t, kv, 0)
	v := storetest.ViewOf(t, kv)
	var got []uint64

	// Map order does not matter: got is sorted below.
	for key := range keyValuesOfGeneration(t, v, l.KeyGeneration()) {
		if key[0] == layout.KeyKindEntry {
			got = append(got, binary.BigEndian.Uint64([]byte(key[1:])))
		}
	}

	must(t, v.Close())
	slices.Sort(got)
	gotFirst, _ := l.FirstIndex()
	gotLast, _ := l.LastIndex()
	_, err := l.Entries(first-1, first, 1<<20)
	if !slices.Equal(got, want) || gotFirst != first || gotLast != 10 || err != raft.ErrCompacted {
		t.Errorf("stored entries = %v, log = [%d, %d], Entries(first-1) = %v, want %v, [%d, 10], ErrCompacted",
			got, gotFirst, gotLast, err, want, first)
	}
}

func TestRetainedEntriesOutliveTruncation(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		l := createLogForSnapshot(t, kv, 10, 10, 1, 8)
		truncateRetainingEntries(t, kv, l, raftcore.Version8, 6, RetainedEntries{
			StillNeeded: []raftcore.Index{2, 3, 6, 8, 9},
		})
		wantStoredEntries(t, kv, 7, 2, 3, 6, 7, 8, 9, 10)

		// The state machine releases entry 8, but it must stay in the store because the log is
		// truncated only through entry 6.
		truncateRetainingEntries(t, kv, l, raftcore.Version8, 6, RetainedEntries{
			StillNeeded:    []raftcore.Index{2, 9},
			NoLongerNeeded: []DeadEntry{{3, 8}, {6, 8}, {8, 8}},
		})
		wantStoredEntries(t, kv, 7, 2, 7, 8, 9, 10)
		truncateRetainingEntries(t, kv, l, raftcore.Version8, 10, RetainedEntries{StillNeeded: []raftcore.Index{2, 9}})
		wantStoredEntries(t, kv, 11, 2, 9)
		must(t, kv.Close())
	})
}

func TestSnapshotIncludesRetainedEntries(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		from := open(t)
		to := open(t)
		truncateRetainingEntries(t, from, createLogForSnapshot(t, from, 10, 10, 1, 8), raftcore.Version8, 8,
			RetainedEntries{StillNeeded: []raftcore.Index{3, 8}})

		s, chunks := readSnapshotChunks(t, from, 7)
		l := openJoiningReplica(t, to)
		receiveSnapshot(t, to, l, s, chunks)
		commitAppend(t, to, l, newSnapshotAppendMsg(s), true)
		wantStoredEntries(t, to, 9, 3, 8, 9, 10)
		must(t, from.Close())
		must(t, to.Close())
	})
}

func TestRetainedEntriesRequireVersion8(t *testing.T) {
	from := NewMem()
	to := NewMem()
	truncateRetainingEntries(t, from, createLogForSnapshot(t, from, 10, 10, 1, 8), raftcore.Version7, 8,
		RetainedEntries{StillNeeded: []raftcore.Index{3}})
	if _, err := OpenLog(from, testGroup, 0); err == nil {
		t.Error("OpenLog() with a retained entry at cluster version 7 succeeded, want an error")
	}

	s, chunks := readSnapshotChunks(t, from, 1<<20)
	b := new(Batch)
	if openJoiningReplica(t, to).StageSnapshot(b, s.Position(), s.State.ConfState).AddChunk(b, chunks[0], true) == nil {
		t.Error("AddChunk() with a retained entry at cluster version 7 succeeded, want an error")
	}
}

func TestTruncationPastDeadEntryKeepsEarlierRecords(t *testing.T) {
	kv := NewMem()
	l := createLogForSnapshot(t, kv, 10, 10, 1, 8)
	truncate := func(through raftcore.Index, entries RetainedEntries) {
		truncateRetainingEntries(t, kv, l, raftcore.Version9, through, entries)
	}

	truncate(2, RetainedEntries{AllFrom: 3, NoLongerNeeded: []DeadEntry{{7, 100}, {5, 20}}})
	wantStoredEntries(t, kv, 3, 3, 4, 5, 6, 7, 8, 9, 10)
	if last, bytes := l.LastDeadIndex(), l.DeadBytes(); last != 7 || bytes != 120 {
		t.Errorf("LastDeadIndex(), DeadBytes() = %d, %d, want 7, 120", last, bytes)
	}

	truncate(7, RetainedEntries{AllFrom: 3})
	wantStoredEntries(t, kv, 8, 3, 4, 6, 8, 9, 10)

	truncate(7, RetainedEntries{AllFrom: 7, StillNeeded: []raftcore.Index{4}, PassedBytes: 16})
	wantStoredEntries(t, kv, 8, 4, 8, 9, 10)
	if bytes := l.DeadBytes(); bytes != 0 {
		t.Errorf("DeadBytes() after all deletions = %d, want 0", bytes)
	}
}

// Entries 2 and 4 stand for those that an earlier build left behind after a rollback.
func TestFindDeadEntriesAfterReopening(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		l := createLogForSnapshot(t, kv, 10, 10, 1, 1000)
		truncateRetainingEntries(t, kv, l, raftcore.Version8, 5, RetainedEntries{AllFrom: 2})

		l = openLog(t, kv, 0)
		v := storetest.ViewOf(t, kv)
		retained := RetainedEntries{AllFrom: 5, StillNeeded: []raftcore.Index{3, 8}}
		must(t, l.FindDeadEntries(v, retained, []IndexRange{{7, 10}}))
		must(t, v.Close())
		if bytes := l.DeadBytes(); bytes < 2000 || bytes > 2100 {
			t.Errorf("DeadBytes() = %d, want the size of two entries of 1000 bytes", bytes)
		}

		truncateRetainingEntries(t, kv, l, raftcore.Version8, l.LastDeadIndex(), retained)
		wantStoredEntries(t, kv, 10, 3, 5, 6, 8, 10)
		must(t, kv.Close())
	})
}
