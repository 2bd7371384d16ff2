package store

import (
	"fmt"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

func TestMemKVCrashKeepsCommitPrefix(t *testing.T) {
	for keep := range 5 {
		kv := NewMem()
		storetest.CommitKeyValues(t, kv, true, "a", "1")
		storetest.CommitKeyValues(t, kv, false, "a", "2", "b", "2")
		storetest.CommitKeyValues(t, kv, false, "c", "3")

		b := new(Batch)
		b.DeleteRange([]byte("a"), []byte("c"))
		must(t, kv.Commit(b, false))
		asked := -1
		after := kv.Crash(func(n int) int {
			asked = n
			return keep
		})
		if asked != 3 {
			t.Fatalf("Crash() reported %d unsynced commits, want 3", asked)
		}

		want := [][]string{{"a=1"}, {"a=2", "b=2"}, {"a=2", "b=2", "c=3"}, {"c=3"}, {"c=3"}}[keep]
		t.Run(fmt.Sprint(keep), func(t *testing.T) {
			storetest.WantDump(t, storetest.DumpAll(t, after), want...)
			// Data that survived one crash is durable and survives the next.
			storetest.CommitKeyValues(t, after, false, "d", "4")
			storetest.WantDump(t, storetest.DumpAll(t, after.Crash(nil)), want...)
		})
	}
}

func TestMemCrashClosesStore(t *testing.T) {
	kv := NewMem()
	v := storetest.ViewOf(t, kv)
	kv.Crash(nil)
	if err := kv.Commit(new(Batch), true); err != ErrClosed {
		t.Fatalf("Commit() after Crash() = %v, want ErrClosed", err)
	}
	if _, err := kv.View(); err != ErrClosed {
		t.Fatalf("View() after Crash() = %v, want ErrClosed", err)
	}

	must(t, v.Close())
	if _, err := v.Get([]byte("a")); err != ErrClosed {
		t.Fatalf("Get() on a closed view = %v, want ErrClosed", err)
	}
}
