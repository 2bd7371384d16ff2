package store

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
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

func newCrashablePebbleKV(t rapid.TB, fs *vfs.MemFS) *crashableKV {
	kv, err := OpenPebble(PebbleOptions{Dir: "dir/store", FS: fs})
	if err != nil {
		t.Fatal(err)
	}

	return &crashableKV{kv, func(t rapid.TB) *crashableKV {
		after := fs.CrashClone(vfs.CrashCloneCfg{})
		must(t, kv.Close())
		return newCrashablePebbleKV(t, after)
	}}
}

func newCrashableJournalKV(t rapid.TB, index *MemKV, fs *journal.MemFS) *crashableKV {
	// Use large segments. Starting a new segment fsyncs the journal, which would make unsynced
	// commits survive the simulated crash.
	kv, err := OpenJournaled(MemIndex{index}, JournalOptions{SegmentDir: fs, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}

	return &crashableKV{kv, func(t rapid.TB) *crashableKV {
		return newCrashableJournalKV(t, index.Crash(nil), fs.Crash(func(uint64, int) int { return 0 }))
	}}
}

// forEachKV runs f as a subtest for each KV implementation.
func forEachKV(t *testing.T, f func(t *testing.T, open func(rapid.TB) *crashableKV)) {
	t.Run("mem", func(t *testing.T) {
		f(t, func(rapid.TB) *crashableKV { return newCrashableMemKV(NewMem()) })
	})
	t.Run("pebble", func(t *testing.T) {
		f(t, func(t rapid.TB) *crashableKV { return newCrashablePebbleKV(t, vfs.NewCrashableMem()) })
	})
	t.Run("disk", func(t *testing.T) {
		f(t, func(t rapid.TB) *crashableKV { return newCrashableDiskKV(t, vfs.NewCrashableMem()) })
	})
	t.Run("journal", func(t *testing.T) {
		f(t, func(t rapid.TB) *crashableKV { return newCrashableJournalKV(t, NewMem(), journal.NewMemFS()) })
	})
}

func must(t rapid.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func viewOf(t rapid.TB, kv KV) View {
	t.Helper()
	v, err := kv.View()
	must(t, err)
	return v
}

// dumpRange returns the pairs in [lo, hi) as "key=value". The range must exclude the key that
// stores the format version. Only Pebble stores have that key, so results would differ between
// implementations.
func dumpRange(t rapid.TB, v View, lo, hi string, reverse bool) (kvs []string) {
	t.Helper()
	must(t, v.Scan([]byte(lo), []byte(hi), reverse, func(key, value []byte) bool {
		kvs = append(kvs, fmt.Sprintf("%s=%s", key, value))
		return true
	}))
	return kvs
}

func dumpAll(t rapid.TB, kv KV) []string {
	t.Helper()
	v := viewOf(t, kv)
	defer func() { must(t, v.Close()) }()
	return dumpRange(t, v, "a", "z", false)
}

func commitKeyValues(t rapid.TB, kv KV, sync bool, kvs ...string) {
	t.Helper()
	b := new(Batch)
	for i := 0; i < len(kvs); i += 2 {
		b.Set([]byte(kvs[i]), []byte(kvs[i+1]))
	}
	must(t, kv.Commit(b, sync))
}

func wantDump(t rapid.TB, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("stored key-value pairs = %v, want %v", got, want)
	}
}

func TestBatchAppliesOpsInOrder(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		commitKeyValues(t, kv, false, "a", "1", "b", "1", "c", "1", "d", "1")
		b := new(Batch)
		b.Set([]byte("bb"), []byte("2"))
		b.DeleteRange([]byte("b"), []byte("d"))
		b.Set([]byte("c"), []byte("3"))
		b.Delete([]byte("a"))
		b.DeleteRange([]byte("x"), []byte("d")) // an empty range deletes nothing
		must(t, kv.Commit(b, true))
		wantDump(t, dumpAll(t, kv), "c=3", "d=1")
		must(t, kv.Close())
	})
}

func TestScanBoundsReverseAndEarlyStop(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		commitKeyValues(t, kv, false, "a", "", "b", "1", "c", "2", "d", "3")
		v := viewOf(t, kv)
		wantDump(t, dumpRange(t, v, "b", "d", false), "b=1", "c=2")
		wantDump(t, dumpRange(t, v, "a", "d", true), "c=2", "b=1", "a=")
		wantDump(t, dumpRange(t, v, "d", "a", false))
		wantDump(t, dumpRange(t, v, "", "c", false), dumpRange(t, v, "\x00", "c", false)...)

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
		commitKeyValues(t, kv, false, "a", "1", "b", "1")
		v := viewOf(t, kv)
		same := viewOf(t, kv)
		b := new(Batch)
		b.DeleteRange([]byte("a"), []byte("b"))
		b.Set([]byte("b"), []byte("2"))
		must(t, kv.Commit(b, true))
		must(t, same.Close())
		wantDump(t, dumpRange(t, v, "a", "z", false), "a=1", "b=1")
		wantDump(t, dumpAll(t, kv), "b=2")
		must(t, v.Close())
		must(t, kv.Close())
	})
}

func TestGetReturnsCopyOrNotFound(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		commitKeyValues(t, kv, false, "a", "1", "e", "")
		v := viewOf(t, kv)
		value, err := v.Get([]byte("a"))
		must(t, err)
		value[0] = 'x'
		wantDump(t, dumpRange(t, v, "a", "b", false), "a=1")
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
		wantDump(t, dumpAll(t, kv), "a=1")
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
		commitKeyValues(t, kv, false, "a", "1")
		commitKeyValues(t, kv, false, "b", "1")
		commitKeyValues(t, kv, true, "c", "1")
		commitKeyValues(t, kv, false, "d", "1")
		kv = kv.crash(t)
		wantDump(t, dumpAll(t, kv), "a=1", "b=1", "c=1")
		commitKeyValues(t, kv, false, "e", "1")
		kv = kv.crash(t)
		wantDump(t, dumpAll(t, kv), "a=1", "b=1", "c=1")
		must(t, kv.Close())
	})
}

func TestViewIsAtomicDuringCommits(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		const commits, readers = 200, 4
		kv := open(t)
		commitKeyValues(t, kv, false, "a", "000", "b", "000")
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

					kvs := dumpAll(t, kv)
					if len(kvs) != 2 || kvs[0][2:] != kvs[1][2:] {
						t.Errorf("a view during commits holds %v, want two keys from the same batch", kvs)
						return
					}
				}
			})
		}

		for i := range commits {
			commitKeyValues(t, kv, i%50 == 0, "a", fmt.Sprintf("%03d", i), "b", fmt.Sprintf("%03d", i))
		}

		close(done)
		wg.Wait()
		must(t, kv.Close())
	})
}

// kvModel is a map-based reference KV that holds the current and the synced contents.
type kvModel struct{ current, synced map[string]string }

func (m *kvModel) commit(b *Batch, sync bool) {
	for _, op := range b.Ops() {
		switch op.Kind {
		case Set:
			m.current[string(op.Key)] = string(op.Head) + string(op.Value)
		case Delete:
			delete(m.current, string(op.Key))
		case DeleteRange:
			maps.DeleteFunc(m.current, func(k, _ string) bool {
				return bytes.Compare([]byte(k), op.Key) >= 0 && bytes.Compare([]byte(k), op.Value) < 0
			})
		}
	}

	if sync {
		m.synced = maps.Clone(m.current)
	}
}

func (m *kvModel) dump() []string {
	var kvs []string
	for _, k := range slices.Sorted(maps.Keys(m.current)) {
		kvs = append(kvs, k+"="+m.current[k])
	}
	return kvs
}

func TestKVMatchesMapModel(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		rapid.Check(t, func(t *rapid.T) {
			kv := open(t)
			m := &kvModel{map[string]string{}, map[string]string{}}
			t.Repeat(map[string]func(*rapid.T){
				"commit": func(t *rapid.T) {
					b := drawRandomBatch(t)
					sync := rapid.Bool().Draw(t, "sync")
					must(t, kv.Commit(b, sync))
					m.commit(b, sync)
				},
				"crash": func(t *rapid.T) {
					// Crash rarely: opening Pebble is slow.
					if rapid.IntRange(0, 4).Draw(t, "luck") > 0 {
						t.Skip("another step instead")
					}
					kv = kv.crash(t)
					m.current = maps.Clone(m.synced)
				},
				"": func(t *rapid.T) { wantDump(t, dumpAll(t, kv), m.dump()...) },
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
		return strings.Repeat(value, journalValueBytesMin/2)
	case 1:
		return string([]byte{journal.PointerTag}) + value
	}
	return value
}

func drawRandomBatch(t *rapid.T) *Batch {
	b := new(Batch)
	key := rapid.StringMatching(`[a-f]{1,2}`)
	for range rapid.IntRange(0, 6).Draw(t, "ops") {
		k := []byte(key.Draw(t, "key"))
		switch Kind(rapid.IntRange(0, 2).Draw(t, "kind")) {
		case Set:
			b.Set(k, []byte(drawRandomValue(t)))
		case Delete:
			b.Delete(k)
		case DeleteRange:
			b.DeleteRange(k, []byte(key.Draw(t, "end")))
		}
	}
	return b
}

func TestAppendValueExtendsBuffer(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		b := new(Batch)
		b.SetParts([]byte("k"), []byte("va"), []byte("lue"))
		must(t, kv.Commit(b, false))

		v := viewOf(t, kv)
		for _, room := range []int{0, 100} {
			dst := append(make([]byte, 0, room), "a "...)
			got, err := AppendValue(v, dst, []byte("k"))
			must(t, err)
			if string(got) != "a value" || room > 0 && &got[0] != &dst[0] {
				t.Errorf("AppendValue(buffer of capacity %d) = %q, want \"a value\", in place if it fits", room, got)
			}
		}

		if got, err := AppendValue(v, nil, []byte("other")); !errors.Is(err, ErrNotFound) {
			t.Errorf("AppendValue(missing key) = %q, %v, want ErrNotFound", got, err)
		}

		must(t, v.Close())
		must(t, kv.Close())
	})
}
