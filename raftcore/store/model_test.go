package store_test

import (
	"maps"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/kvtest"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

func TestKVMatchesMapModel(t *testing.T) {
	store.ForEachKV(t, func(t *testing.T, open func(rapid.TB) *store.CrashableKV) {
		rapid.Check(t, func(t *rapid.T) {
			kv := open(t)
			m := kvtest.NewModel()
			t.Repeat(map[string]func(*rapid.T){
				"commit": func(t *rapid.T) {
					b := drawRandomBatch(t)
					sync := rapid.Bool().Draw(t, "sync")
					must(t, kv.Commit(b, sync))
					m.Commit(b, sync)
				},
				"crash": func(t *rapid.T) {
					// Crash rarely: opening Pebble is slow.
					if rapid.IntRange(0, 4).Draw(t, "luck") > 0 {
						t.Skip("another step instead")
					}
					kv = store.Crash(t, kv)
					m.Current = maps.Clone(m.Synced)
				},
				"": func(t *rapid.T) { storetest.WantDump(t, storetest.DumpAll(t, kv), m.Dump()...) },
			})
			must(t, kv.Close())
		})
	})
}

// drawRandomValue generates one of three kinds of values: small, large enough to be kept in the
// journal, or starting with the same byte as a journal pointer.
func drawRandomValue(t *rapid.T) string {
	value := rapid.StringMatching(`[0-9]{0,3}`).Draw(t, "value")
	switch rapid.IntRange(0, 3).Draw(t, "size") {
	case 0:
		return strings.Repeat(value, 256)
	case 1:
		return string([]byte{journal.PointerTag}) + value
	}
	return value
}

func drawRandomBatch(t *rapid.T) *store.Batch {
	b := new(store.Batch)
	key := rapid.StringMatching(`[a-f]{1,2}`)
	for range rapid.IntRange(0, 6).Draw(t, "ops") {
		k := []byte(key.Draw(t, "key"))
		switch store.Kind(rapid.IntRange(0, 2).Draw(t, "kind")) {
		case store.Set:
			b.Set(k, []byte(drawRandomValue(t)))
		case store.Delete:
			b.Delete(k)
		case store.DeleteRange:
			b.DeleteRange(k, []byte(key.Draw(t, "end")))
		}
	}
	return b
}
