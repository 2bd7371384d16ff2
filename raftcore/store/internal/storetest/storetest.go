package storetest

import (
	"fmt"
	"slices"

	"pgregory.net/rapid"
)

// scanner is the part of a store.View that the helpers use.
type scanner interface {
	Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error
	Close() error
}

// Must is like testkit.Must, also for property tests.
func Must(t rapid.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ViewOf opens a view.
func ViewOf[V any](t rapid.TB, kv interface{ View() (V, error) }) V {
	t.Helper()
	v, err := kv.View()
	Must(t, err)
	return v
}

// DumpRange returns the pairs in [lo, hi) as "key=value". The range must exclude the key that
// stores the format version. Only Pebble stores have that key, so results would differ between
// implementations.
func DumpRange(t rapid.TB, v scanner, lo, hi string, reverse bool) (kvs []string) {
	t.Helper()
	Must(t, v.Scan([]byte(lo), []byte(hi), reverse, func(key, value []byte) bool {
		kvs = append(kvs, fmt.Sprintf("%s=%s", key, value))
		return true
	}))
	return kvs
}

// DumpAll is DumpRange for the keys from "a" to "z".
func DumpAll[V scanner](t rapid.TB, kv interface{ View() (V, error) }) []string {
	t.Helper()
	v := ViewOf(t, kv)
	defer func() { Must(t, v.Close()) }()
	return DumpRange(t, v, "a", "z", false)
}

// batchOf is a pointer to a store.Batch.
type batchOf[B any] interface {
	*B
	Set(key, value []byte)
}

// CommitKeyValues commits one batch. kvs alternates between keys and values.
func CommitKeyValues[B any, P batchOf[B]](t rapid.TB, kv interface{ Commit(P, bool) error }, sync bool, kvs ...string) {
	t.Helper()
	b := P(new(B))
	for i := 0; i < len(kvs); i += 2 {
		b.Set([]byte(kvs[i]), []byte(kvs[i+1]))
	}
	Must(t, kv.Commit(b, sync))
}

// WantDump compares the result of DumpRange.
func WantDump(t rapid.TB, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("stored key-value pairs = %v, want %v", got, want)
	}
}
