package engine

import (
	"bytes"
	"errors"
	"slices"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const loadedGroup raftcore.GroupID = 2

// coldFS is a directory without a page cache, which counts requests.
type coldFS struct {
	journal.FS
	reads, prefetches int
	badByte           int64 // a read of this file offset fails, unless it is 0
}

type coldFile struct {
	journal.File
	fs *coldFS
}

func (fs *coldFS) Open(name string) (journal.File, error) {
	f, err := fs.FS.Open(name)
	return coldFile{f, fs}, err
}

func (f coldFile) ReadAt(b []byte, at int64) (int, error) {
	f.fs.reads++
	if bad := f.fs.badByte; bad != 0 && at <= bad && bad < at+int64(len(b)) {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(b, at)
}

func (f coldFile) Prefetch(_, _ int64) error {
	f.fs.prefetches++
	return nil
}

// searchCountingView counts lookups and scans.
type searchCountingView struct {
	store.View
	searches int
}

func (v *searchCountingView) Get(key []byte) ([]byte, error) {
	v.searches++
	return v.View.Get(key)
}

func (v *searchCountingView) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	v.searches++
	return v.View.Scan(lo, hi, reverse, f)
}

func loadedValue(i raftcore.Index, size int) []byte { return bytes.Repeat([]byte{byte(i % 251)}, size) }

func newLoader(v *journaledView) store.EntryLoader {
	return v.NewEntryLoader(layout.GenerationDataKey(loadedGroup, 1, layout.KeyKindEntry), nil)
}

// openColdLog returns a view of entries of 1000 bytes, with gap bytes after each, and their indexes.
func openColdLog(t *testing.T, entries, gap int) (*journaledView, *coldFS, []raftcore.Index) {
	fs := &coldFS{FS: journal.NewMemFS()}
	kv, err := OpenJournaled(MemIndex{MemKV: store.NewMem()}, JournalOptions{SegmentDir: fs})
	must(t, err)

	var b store.Batch
	var indexes []raftcore.Index
	for i := range raftcore.Index(entries) {
		b.Set(layout.EntryKey(loadedGroup, 1, i), loadedValue(i, 1000))
		b.Set(layout.EntryKey(loadedGroup+1, 1, i), make([]byte, gap))
		indexes = append(indexes, i)
	}
	must(t, kv.Commit(&b, true))

	v, err := kv.newView()
	must(t, err)
	t.Cleanup(func() { must(t, errors.Join(v.Close(), kv.Close())) })

	fs.reads = 0
	return v, fs, indexes
}

func TestEntryLoaderCombinesRequests(t *testing.T) {
	for _, c := range []struct {
		name                                    string
		entries, gap, wantReads, wantPrefetches int
	}{
		{"neighbors", 200, 0, 1, 0},
		{"more neighbors than fit in a request", 600, 0, 3, 0},
		// Each prefetch is followed by a read that waits for it.
		{"scattered", 8, 16 << 10, 8 + 7, 7},
	} {
		v, fs, indexes := openColdLog(t, c.entries, c.gap)
		v.kv.budget = nil // which fixes the size of a step
		v.SetDiskPriority(diskbudget.Consumer)
		index := &searchCountingView{View: v.index.plain}
		v.index.plain, v.index.runs.Plain = index, index

		load := newLoader(v).Load
		for n, i := range indexes {
			if got, err := load(i, indexes[n+1:]); err != nil || !bytes.Equal(got, loadedValue(i, 1000)) {
				t.Fatalf("%s: load(%d) = %.8x, %v, want the written value", c.name, i, got, err)
			}
		}
		if index.searches != 1 || fs.reads != c.wantReads || fs.prefetches != c.wantPrefetches {
			t.Errorf("%s: %d index searches, %d reads and %d prefetches, want 1, %d and %d",
				c.name, index.searches, fs.reads, fs.prefetches, c.wantReads, c.wantPrefetches)
		}
	}
}

func TestEntryLoaderBlamesOnlyUnreadableEntry(t *testing.T) {
	const bad = 20
	v, fs, indexes := openColdLog(t, 40, 0)
	badKey := layout.EntryKey(loadedGroup, 1, bad)
	pointer, err := v.index.Get(badKey)
	must(t, err)
	span, _ := journal.ParsePointer(pointer)
	fs.badByte = span.Position.Offset() + 500

	load := newLoader(v).Load
	for n, i := range indexes {
		got, err := load(i, indexes[n+1:])
		corruption, isCorrupt := errors.AsType[*store.CorruptionError](err)
		if i == bad && (!isCorrupt || !bytes.Equal(corruption.Key, badKey) || got != nil) ||
			i != bad && (err != nil || !bytes.Equal(got, loadedValue(i, 1000))) {
			t.Errorf("load(%d) = %.8x, %v, want an error only for entry %d", i, got, err, bad)
		}
	}
}

// The log has sealed, journaled, inline and missing entries. The caller modifies what it has read,
// reads entries again, and gives hints that it does not follow.
func TestEntryLoaderEqualsGet(t *testing.T) {
	f := newSealedFixture(t, nil)
	must(t, f.seal())

	var b store.Batch
	for i := raftcore.Index(3); i < sealedTestEntries+100; i += 1 + i%3*i%7 {
		b.Set(layout.EntryKey(loadedGroup, 1, i), loadedValue(i, 600+int(i)))
	}
	b.Delete(layout.EntryKey(loadedGroup, 1, 77))
	must(t, f.kv.Commit(&b, true))

	b.Reset()
	for i := raftcore.Index(sealedTestEntries); i < sealedTestEntries+100; i += 4 {
		b.Set(layout.EntryKey(loadedGroup, 1, i), loadedValue(i, 10))
	}
	must(t, f.kv.index.bufferCommit(&b)) // as an earlier release has stored small entries

	v, err := f.kv.newView()
	must(t, err)
	defer func() { must(t, v.Close()) }()

	rapid.Check(t, func(t *rapid.T) {
		indexes := []raftcore.Index{raftcore.Index(rapid.IntRange(0, sealedTestEntries+50).Draw(t, "first"))}
		distances := rapid.SampledFrom([]raftcore.Index{1, 1, 1, 1, 1, 1, 1, 2, 5, skippedKeysMax + 1})
		for _, d := range rapid.SliceOfN(distances, 0, 60).Draw(t, "distances") {
			indexes = append(indexes, slices.Max(indexes)+d)
		}

		load := newLoader(v).Load
		for n := 0; n < len(indexes); n += rapid.SampledFrom([]int{1, 1, 1, 1, 0, 2}).Draw(t, "step") {
			got, err := load(indexes[n], indexes[n+1:])
			want, wantErr := v.Get(layout.EntryKey(loadedGroup, 1, indexes[n]))
			if !errors.Is(err, wantErr) || !bytes.Equal(got, want) {
				t.Fatalf("load(%d) = %.8x, %v, want %.8x, %v", indexes[n], got, err, want, wantErr)
			}
			clear(got[:cap(got)])
		}

		count := rapid.IntRange(1, 100).Draw(t, "count")
		checkLocate(t, v, indexes[0], count, rapid.IntRange(0, 50_000).Draw(t, "bytes"))
	})
}

func checkLocate(t *rapid.T, v *journaledView, first raftcore.Index, countMax, bytesMax int) {
	var want [][]byte
	for bytesLeft := bytesMax; len(want) < countMax; {
		value, err := v.Get(layout.EntryKey(loadedGroup, 1, first+raftcore.Index(len(want))))
		if bytesLeft -= len(value); errors.Is(err, store.ErrNotFound) || bytesLeft < 0 {
			break
		}
		want = append(want, value)
	}

	loader := newLoader(v)
	if count, err := loader.Locate(first, countMax, bytesMax); count != len(want) || err != nil {
		t.Fatalf("Locate(%d, %d, %d) = %d, %v, want %d", first, countMax, bytesMax, count, err, len(want))
	}
	for n, value := range want {
		if got, err := loader.Load(first+raftcore.Index(n), nil); err != nil || !bytes.Equal(got, value) {
			t.Fatalf("Load() of located entry %d = %.8x, %v, want %.8x", n, got, err, value)
		}
	}
}
