package kvtest

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// The Raft groups of the tests and benchmarks of garbage collection.
const KeptGroup, SecondKeptGroup, ExpiringGroup, OldGroup raftcore.GroupID = 1, 2, 3, 4

// collector is an engine.JournaledKV, whose own tests use this package.
type collector interface {
	store.KV
	CollectGarbage(proceed func(bytes int) bool) error
	Journal() *journal.Journal
}

// CommitFormat sets the format version.
func CommitFormat(t testing.TB, kv store.KV, format raftcore.Version) {
	b := new(store.Batch)
	store.PutFormatVersion(b, format)
	storetest.Must(t, kv.Commit(b, true))
}

// EntryKeyOf returns the key of a log entry in the first generation.
func EntryKeyOf(g raftcore.GroupID, i int) []byte { return layout.EntryKey(g, 1, raftcore.Index(i)) }

// CollectThreeTimes gives garbage collection the rounds that it needs to finish.
func CollectThreeTimes(t testing.TB, kv collector) {
	for range 3 {
		storetest.Must(t, kv.CollectGarbage(func(int) bool { return true }))
	}
}

// DeleteAndCollect deletes Raft groups, and returns the number of bytes that this frees.
func DeleteAndCollect(t testing.TB, kv collector, groups ...raftcore.GroupID) int64 {
	before := kv.Journal().Bytes()
	b := new(store.Batch)
	for _, g := range groups {
		b.DeleteRange(layout.GroupDataRange(g))
	}

	storetest.Must(t, kv.Commit(b, true))
	CollectThreeTimes(t, kv)
	return before - kv.Journal().Bytes()
}

// WriteOldEntries fills the index with pointers to tiny values.
func WriteOldEntries(t testing.TB, kv store.KV, g raftcore.GroupID, thousands int) {
	for i := range thousands {
		b := new(store.Batch)
		for n := range 1000 {
			b.Set(EntryKeyOf(g, 1000*i+n), []byte{journal.PointerTag, byte(i), byte(n)})
		}
		storetest.Must(t, kv.Commit(b, false))
	}
}

// The format versions from which, and before which, a store counts its live bytes in a ledger.
var (
	FormatWithLedger    = raftcore.FeatureSpaceAccounting.Version()
	FormatWithoutLedger = FormatWithLedger - 1
)
