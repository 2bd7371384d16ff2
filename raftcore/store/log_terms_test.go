package store

import (
	"slices"
	"testing"
)

// Raft looks for a conflict one index at a time, in either direction.
func TestTermWalkReadsFewEntries(t *testing.T) {
	const entriesPerTerm, terms, last = 1000, 3, 3001
	kv := NewMem()
	bootstrapGroup(t, kv)
	l := openLog(t, kv, 0)
	for n := range uint64(terms) {
		commitAppend(t, kv, l, newStorageAppendMsg(newEntries(2+n*entriesPerTerm, 2+n, entriesPerTerm, 8)...), true)
	}

	for _, walk := range []struct{ from, step int }{{2, 1}, {last, -1}} {
		l := openLog(t, kv, 0)
		before := kv.Counters().ViewsOpened.Load()
		for i := walk.from; 2 <= i && i <= last; i += walk.step {
			want := uint64(2 + (i-2)/entriesPerTerm)
			if got, err := l.Term(uint64(i)); got != want || err != nil {
				t.Fatalf("Term(%d) = %d, %v, want %d", i, got, err, want)
			}
		}

		// Finding the end of a term takes 12 halvings, with one read each.
		if reads := kv.Counters().ViewsOpened.Load() - before; reads > 12*terms {
			t.Errorf("a walk from index %d read %d entries, want at most %d", walk.from, reads, 12*terms)
		}
	}
}

func TestTermAfterConflictingAppend(t *testing.T) {
	kv := NewMem()
	bootstrapGroup(t, kv)
	l := openLog(t, kv, 0)
	commitAppend(t, kv, l, newStorageAppendMsg(newEntries(2, 2, 6, 8)...), true)
	commitAppend(t, kv, l, newStorageAppendMsg(newEntries(5, 3, 2, 8)...), true)

	want := knownTerms{{2, 4, 2}, {5, 6, 3}}
	if got := l.terms[l.terms.search(2):]; !slices.Equal(got, want) {
		t.Errorf("known terms = %v, want %v", got, want)
	}
}
