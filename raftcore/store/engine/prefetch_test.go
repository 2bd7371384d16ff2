package engine

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// lookupCountingView counts the calls of Get.
type lookupCountingView struct {
	store.View
	lookups int
}

func (v *lookupCountingView) Get(key []byte) ([]byte, error) {
	v.lookups++
	return v.View.Get(key)
}

func TestPrefetchedValuesNeedNoSecondLookup(t *testing.T) {
	kv, err := OpenJournaled(MemIndex{MemKV: store.NewMem()}, JournalOptions{SegmentDir: journal.NewMemFS()})
	must(t, err)

	cases := []struct {
		key                  string
		repeats, wantLookups int
	}{
		{"a: prefetched", 1000, 0},
		{"b: stored in the index", 1, 1},
		{"c: prefetched", 1000, 0},
		{"d: outside the range", 1000, 1},
	}

	var b store.Batch
	for _, c := range cases {
		b.Set([]byte(c.key), []byte(strings.Repeat(c.key, c.repeats)))
	}
	must(t, kv.Commit(&b, true))

	v, err := kv.newView()
	must(t, err)
	defer func() { must(t, v.Close()) }()

	index := &lookupCountingView{View: v.index.plain}
	v.index.plain = index
	must(t, v.Prefetch([]byte("a"), []byte("d"), 1<<20))

	for _, c := range cases {
		index.lookups = 0
		got, err := v.AppendValue([]byte("prefix"), []byte(c.key))
		must(t, err)

		if want := "prefix" + strings.Repeat(c.key, c.repeats); string(got) != want || index.lookups != c.wantLookups {
			t.Errorf("AppendValue(%q) = %.30q after %d lookups, want %.30q after %d",
				c.key, got, index.lookups, want, c.wantLookups)
		}
	}
}
