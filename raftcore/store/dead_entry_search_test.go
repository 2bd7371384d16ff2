package store

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

// Entries 7 and 9 are dead. During the search, the log is truncated past 7, and pack 8 is released.
func TestDeadEntrySearchWhileLogChanges(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		l := createLogForSnapshot(t, kv, 10, 10, 1, 1000)
		truncateRetainingEntries(t, kv, l, raftcore.Version8, 5, RetainedEntries{AllFrom: 2})

		l = openLog(t, kv, 0)
		search := l.BeginDeadEntrySearch(RetainedEntries{AllFrom: 5, StillNeeded: []raftcore.Index{3, 8}})
		v := storetest.ViewOf(t, kv)
		retained := RetainedEntries{AllFrom: 8, StillNeeded: []raftcore.Index{3}}
		retained.NoLongerNeeded = []DeadEntry{{8, 1000}}
		truncateRetainingEntries(t, kv, l, raftcore.Version8, 7, retained)

		must(t, search.Run(v, []IndexRange{{7, 10}}))
		must(t, v.Close())
		l.EndDeadEntrySearch(search)
		if bytes := l.DeadBytes(); bytes < 2000 || bytes > 2100 {
			t.Errorf("DeadBytes() = %d, want the size of two entries of 1000 bytes", bytes)
		}

		retained.NoLongerNeeded = nil
		truncateRetainingEntries(t, kv, l, raftcore.Version8, l.LastDeadIndex(), retained)
		wantStoredEntries(t, kv, 10, 3, 10)

		l.setKeyGeneration(l.KeyGeneration() + 1)
		if l.EndDeadEntrySearch(search) {
			t.Error("EndDeadEntrySearch(search of an older generation) = true, want false")
		}
		must(t, kv.Close())
	})
}
