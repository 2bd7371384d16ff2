package store

import (
	"sync"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

// openLogsSharingCache opens the logs of several Raft groups with a shared cache budget.
func openLogsSharingCache(t *testing.T, groups int, bytesPerLog, totalBytes int) (*MemKV, *CacheBudget, []*Log) {
	t.Helper()
	kv := NewMem()
	recent := NewCacheBudget(totalBytes)
	logs := make([]*Log, groups)
	for i := range logs {
		g := raftcore.GroupID(i + 2)
		b := new(Batch)
		PutBirth(b, Birth{Group: g, Replica: 1, Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1}})
		if err := kv.Commit(b, true); err != nil {
			t.Fatal(err)
		}

		l, err := OpenLog(kv, g, bytesPerLog)
		if err != nil {
			t.Fatal(err)
		}

		l.SetCacheBudget(recent)
		logs[i] = l
	}
	return kv, recent, logs
}

// Appending 2 MiB to each of 5,000 logs must stay within the shared budget. Without that budget,
// the caches would hold 5 GB.
func TestCacheBudgetIsSharedByAllLogs(t *testing.T) {
	const groups, entries, data, all = 5000, 16, 128 << 10, 128 << 20
	_, recent, logs := openLogsSharingCache(t, groups, 1<<20, all)
	payload := make([]byte, data)
	var wg sync.WaitGroup

	for w := range 2 {
		wg.Go(func() {
			b := new(Batch)
			for i := range uint64(entries) {
				for g := w; g < groups; g += 2 {
					b.Reset()
					logs[g].Append(b, newStorageAppendMsg(newEntry(i+2, 1, payload)))

					// Each of the two goroutines may exceed the budget by one entry before it
					// evicts.
					if n := recent.Bytes(); n > all+2*(data+cachedEntryOverheadBytes) {
						t.Errorf(
							"the caches hold %d bytes during appends, want at most the budget of "+
								"%d plus two entries", n, all)
						return
					}
				}
			}
		})
	}

	wg.Wait()
	sum := 0
	for _, l := range logs {
		sum += l.cache.cachedBytes + l.cache.evictedBytesNotFreed
	}

	if n := recent.Bytes(); n != int64(sum) || n < all/2 {
		t.Errorf("budget Bytes() = %d, want the caches' total of %d and at least %d", n, sum, all/2)
	}

	for _, l := range logs {
		l.DropCache()
	}

	if n := recent.Bytes(); n != 0 {
		t.Errorf("budget Bytes() after dropping all caches = %d, want 0", n)
	}
}

func TestCacheEvictionFreesSharedBudget(t *testing.T) {
	const data = 1000
	kv, recent, logs := openLogsSharingCache(t, 2, 1<<20, 10*(data+cachedEntryOverheadBytes))
	idle, busy := logs[0], logs[1]
	commitAppend(t, kv, idle, newStorageAppendMsg(newEntries(2, 1, 10, data)...), true)
	commitAppend(t, kv, busy, newStorageAppendMsg(newEntries(2, 1, 1, data)...), true)
	if len(idle.cache.ents) != 10 || len(busy.cache.ents) != 0 {
		t.Fatalf("with a full budget, the idle and busy logs cache %d and %d entries, want 10 and 0",
			len(idle.cache.ents), len(busy.cache.ents))
	}

	idle.EvictCacheUpTo(9)
	commitAppend(t, kv, busy, newStorageAppendMsg(newEntries(3, 1, 7, data)...), true)
	if len(idle.cache.ents) != 2 || len(busy.cache.ents) != 7 || recent.Bytes() != 9*(data+cachedEntryOverheadBytes) {
		t.Errorf("after eviction, the idle and busy logs cache %d and %d entries in %d bytes, want 2 and 7 in %d",
			len(idle.cache.ents), len(busy.cache.ents), recent.Bytes(), 9*(data+cachedEntryOverheadBytes))
	}

	reads := kv.Counters().ViewsOpened.Load()
	if term, err := idle.Term(9); err != nil || term != 1 || kv.Counters().ViewsOpened.Load() != reads {
		t.Errorf("Term(last evicted entry) = %d, %v with %d store reads, want 1 with none",
			term, err, kv.Counters().ViewsOpened.Load()-reads)
	}
	if ents, err := idle.Entries(2, 12, 1<<20); err != nil || len(ents) != 10 {
		t.Errorf("Entries(2, 12) after eviction = %d entries, %v, want 10", len(ents), err)
	}
}
