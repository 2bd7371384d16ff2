package store

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// The store's files must support prefetching, which the journal detects only at run time.
var _ journal.Prefetcher = (*segmentFile)(nil)

type fileRange struct{ offset, length int64 }

// readRecordingFS records the file ranges that are prefetched and read.
type readRecordingFS struct {
	journal.FS
	prefetched, read []fileRange
}

func (fs *readRecordingFS) Open(name string) (journal.File, error) {
	f, err := fs.FS.Open(name)
	return readRecordingFile{f, fs}, err
}

type readRecordingFile struct {
	journal.File
	fs *readRecordingFS
}

func (f readRecordingFile) Prefetch(offset, length int64) error {
	f.fs.prefetched = append(f.fs.prefetched, fileRange{offset, length})
	return nil
}

func (f readRecordingFile) ReadAt(b []byte, offset int64) (int, error) {
	f.fs.read = append(f.fs.read, fileRange{offset, int64(len(b))})
	return f.File.ReadAt(b, offset)
}

// lookupCountingView counts the calls of Get.
type lookupCountingView struct {
	View
	lookups int
}

func (v *lookupCountingView) Get(key []byte) ([]byte, error) {
	v.lookups++
	return v.View.Get(key)
}

func TestPrefetchedValuesNeedNoSecondLookup(t *testing.T) {
	kv, err := OpenJournaled(MemIndex{NewMem()}, JournalOptions{SegmentDir: journal.NewMemFS()})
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

	var b Batch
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

func TestPrefetchEntriesCoversLaterReads(t *testing.T) {
	const entryBytes = 1000
	fs := &readRecordingFS{FS: journal.NewMemFS()}
	kv, err := OpenJournaled(MemIndex{NewMem()}, JournalOptions{SegmentDir: fs})
	must(t, err)
	bootstrapGroup(t, kv)

	l := openLog(t, kv, 0)
	first, err := l.FirstIndex()
	must(t, err)
	commitAppend(t, kv, l, newStorageAppendMsg(newEntries(first, 5, 10, entryBytes)...), true)

	v, err := kv.View()
	must(t, err)
	defer func() { must(t, v.Close()) }()

	generation, err := CurrentKeyGeneration(v, testGroup)
	must(t, err)

	from := raftcore.Index(first + 2)
	for _, c := range []struct{ bytesMax, wantEntries int }{{100 * entryBytes, 5}, {2 * entryBytes, 2}} {
		fs.prefetched = nil
		fs.read = nil
		must(t, PrefetchEntries(v, testGroup, generation, from, from+4, c.bytesMax))
		for i := range raftcore.Index(c.wantEntries) {
			_, _, err := ReadEntryData(v, testGroup, generation, from+i)
			must(t, err)
		}

		// The entries are adjacent, so one request loads them.
		want := fs.read[0]
		want.length *= int64(c.wantEntries)
		if len(fs.read) != c.wantEntries || len(fs.prefetched) != 1 || fs.prefetched[0] != want {
			t.Errorf("limit of %d bytes: prefetched %v, want one range with the %d that were read, %v",
				c.bytesMax, fs.prefetched, c.wantEntries, fs.read)
		}
	}
}
