package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

// crashableKV is a KV under test. crash simulates a power loss that loses all unsynced commits, and
// returns the reopened store.
type crashableKV struct {
	KV
	crash func(t rapid.TB) *crashableKV
}

func newCrashableMemKV(k *MemKV) *crashableKV {
	return &crashableKV{k, func(rapid.TB) *crashableKV { return newCrashableMemKV(k.Crash(nil)) }}
}

// forEachKV runs f as a subtest for each KV implementation.
func forEachKV(t *testing.T, f func(t *testing.T, open func(rapid.TB) *crashableKV)) {
	t.Run("mem", func(t *testing.T) {
		f(t, func(rapid.TB) *crashableKV { return newCrashableMemKV(NewMem()) })
	})
	for _, name := range slices.Sorted(maps.Keys(OtherKVs)) {
		t.Run(name, func(t *testing.T) { f(t, OtherKVs[name]) })
	}
}

func TestBatchAppliesOpsInOrder(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		storetest.CommitKeyValues(t, kv, false, "a", "1", "b", "1", "c", "1", "d", "1")
		b := new(Batch)
		b.Set([]byte("bb"), []byte("2"))
		b.DeleteRange([]byte("b"), []byte("d"))
		b.Set([]byte("c"), []byte("3"))
		b.Delete([]byte("a"))
		b.DeleteRange([]byte("x"), []byte("d")) // an empty range deletes nothing
		must(t, kv.Commit(b, true))
		storetest.WantDump(t, storetest.DumpAll(t, kv), "c=3", "d=1")
		must(t, kv.Close())
	})
}

func TestScanBoundsReverseAndEarlyStop(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		storetest.CommitKeyValues(t, kv, false, "a", "", "b", "1", "c", "2", "d", "3")
		v := storetest.ViewOf(t, kv)
		storetest.WantDump(t, storetest.DumpRange(t, v, "b", "d", false), "b=1", "c=2")
		storetest.WantDump(t, storetest.DumpRange(t, v, "a", "d", true), "c=2", "b=1", "a=")
		storetest.WantDump(t, storetest.DumpRange(t, v, "d", "a", false))
		storetest.WantDump(t, storetest.DumpRange(t, v, "", "c", false),
			storetest.DumpRange(t, v, "\x00", "c", false)...)

		n := 0
		must(t, v.Scan([]byte("a"), []byte("z"), true, func(_, _ []byte) bool {
			n++
			return n < 2
		}))
		if n != 2 {
			t.Fatalf("Scan() visited %d keys, want it to stop after 2", n)
		}

		must(t, v.Close())
		must(t, kv.Close())
	})
}

func TestViewIgnoresLaterCommits(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		storetest.CommitKeyValues(t, kv, false, "a", "1", "b", "1")
		v := storetest.ViewOf(t, kv)
		same := storetest.ViewOf(t, kv)
		b := new(Batch)
		b.DeleteRange([]byte("a"), []byte("b"))
		b.Set([]byte("b"), []byte("2"))
		must(t, kv.Commit(b, true))
		must(t, same.Close())
		storetest.WantDump(t, storetest.DumpRange(t, v, "a", "z", false), "a=1", "b=1")
		storetest.WantDump(t, storetest.DumpAll(t, kv), "b=2")
		must(t, v.Close())
		must(t, kv.Close())
	})
}

func TestGetReturnsCopyOrNotFound(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		storetest.CommitKeyValues(t, kv, false, "a", "1", "e", "")
		v := storetest.ViewOf(t, kv)
		value, err := v.Get([]byte("a"))
		must(t, err)
		value[0] = 'x'
		storetest.WantDump(t, storetest.DumpRange(t, v, "a", "b", false), "a=1")
		if value, err := v.Get([]byte("e")); err != nil || value == nil || len(value) != 0 {
			t.Fatalf("Get(key with an empty value) = %#v, %v, want an empty non-nil slice", value, err)
		}
		if _, err := v.Get([]byte("b")); !errors.Is(err, ErrNotFound) {
			t.Fatalf("Get(missing key) = %v, want ErrNotFound", err)
		}

		must(t, v.Close())
		must(t, kv.Close())
	})
}

func TestCommitDoesNotRetainSlices(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		key := []byte("a")
		value := []byte("1")
		b := new(Batch)
		b.Set(key, value)
		must(t, kv.Commit(b, false))
		key[0] = 'q'
		value[0] = '9'
		storetest.WantDump(t, storetest.DumpAll(t, kv), "a=1")
		must(t, kv.Close())
	})
}

func TestClosedStoreReturnsErrClosed(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		must(t, kv.Close())
		must(t, kv.Close())
		if err := kv.Commit(new(Batch), true); !errors.Is(err, ErrClosed) {
			t.Fatalf("Commit() after Close() = %v, want ErrClosed", err)
		}
		if _, err := kv.View(); !errors.Is(err, ErrClosed) {
			t.Fatalf("View() after Close() = %v, want ErrClosed", err)
		}
	})
}

func TestSyncMakesEarlierCommitsDurable(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		storetest.CommitKeyValues(t, kv, false, "a", "1")
		storetest.CommitKeyValues(t, kv, false, "b", "1")
		storetest.CommitKeyValues(t, kv, true, "c", "1")
		storetest.CommitKeyValues(t, kv, false, "d", "1")
		kv = kv.crash(t)
		storetest.WantDump(t, storetest.DumpAll(t, kv), "a=1", "b=1", "c=1")
		storetest.CommitKeyValues(t, kv, false, "e", "1")
		kv = kv.crash(t)
		storetest.WantDump(t, storetest.DumpAll(t, kv), "a=1", "b=1", "c=1")
		must(t, kv.Close())
	})
}

func TestViewIsAtomicDuringCommits(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		const commits, readers = 200, 4
		kv := open(t)
		storetest.CommitKeyValues(t, kv, false, "a", "000", "b", "000")
		var wg sync.WaitGroup

		done := make(chan struct{})
		for range readers {
			wg.Go(func() {
				for {
					select {
					case <-done:
						return
					default:
					}

					kvs := storetest.DumpAll(t, kv)
					if len(kvs) != 2 || kvs[0][2:] != kvs[1][2:] {
						t.Errorf("a view during commits holds %v, want two keys from the same batch", kvs)
						return
					}
				}
			})
		}

		for i := range commits {
			storetest.CommitKeyValues(t, kv, i%50 == 0, "a", fmt.Sprintf("%03d", i), "b", fmt.Sprintf("%03d", i))
		}

		close(done)
		wg.Wait()
		must(t, kv.Close())
	})
}
