package sealer

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/runindex"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// memIndex implements runindex.View and runindex.Batch. Its writes take effect immediately.
type memIndex map[string][]byte

func (m memIndex) Set(key, value []byte) { m[string(key)] = bytes.Clone(value) }
func (m memIndex) Delete(key []byte)     { delete(m, string(key)) }

func (m memIndex) DeleteRange(lo, hi []byte) {
	maps.DeleteFunc(m, func(key string, _ []byte) bool { return key >= string(lo) && key < string(hi) })
}

func (m memIndex) Scan(lo, hi []byte, reverse bool, f func(key, value []byte) bool) error {
	var keys []string
	for key := range m {
		if key >= string(lo) && key < string(hi) {
			keys = append(keys, key)
		}
	}

	slices.Sort(keys)
	if reverse {
		slices.Reverse(keys)
	}

	for _, key := range keys {
		if !f([]byte(key), m[key]) {
			break
		}
	}
	return nil
}

// A series is the letter of a log, followed by e for its entries or r for its rows.
const seriesBytes = 2

var testLogs = []string{"a", "b", "c"}

type testLayout struct{}

func (testLayout) InternalKey(kind byte, suffix []byte) []byte {
	return append([]byte{0, kind}, suffix...)
}

func (testLayout) IsInline(series string) bool     { return series[1] == 'r' }
func (testLayout) MayHaveRuns(runindex.Range) bool { return true }
func (testLayout) OwnerOf(runindex.Range) []byte   { return nil }

func (testLayout) SeriesOf(key []byte) []byte {
	if len(key) < seriesBytes {
		return nil
	}
	return key[:seriesBytes]
}

func keyOf(series string, suffix uint64) []byte {
	return runindex.Span{Series: series}.AppendKey(nil, suffix)
}

// fixture is a Store with an index and a journal in memory.
type fixture struct {
	*Sealer
	t                *testing.T
	rnd              *rand.Rand
	segmentFS, files *journal.MemFS
	index            memIndex
	want             memIndex // the keys and values that a view of the store must return
	lastSuffixes     map[string]uint64
	deletionCount    byte
	corruptKeys      []string

	// beforeStep runs before each step of a round, and can fail it.
	beforeStep func() error
	// beforeWrite runs between the two halves of Apply, and returns the watched ranges that it changes.
	beforeWrite func(watched []runindex.Range) []int
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{
		t: t, rnd: testkit.Rand(), segmentFS: journal.NewMemFS(), files: journal.NewMemFS(),
		index: memIndex{}, want: memIndex{}, lastSuffixes: map[string]uint64{},
	}
	f.open()
	f.sealAll() // the first rounds only record the progress
	return f
}

// open starts a new Sealer on the fixture's index and files.
func (f *fixture) open() {
	j, err := journal.Open(journal.Options{FS: f.segmentFS, SealedFS: f.files, SegmentBytes: 2048}, 0,
		func(*journal.Frame) error { return nil })
	f.must(err)

	f.Sealer, err = Load(f.index, Options{
		Store:           f,
		HasOtherReplica: func(string) bool { return false },
		Runs: runindex.New(runindex.Options{
			Layout: testLayout{},
			Read:   func(s journal.ValueSpan) ([]byte, error) { return j.ReadValueInto(nil, s) },
			Report: func(_ []byte, _ journal.ValueSpan, err error) error { return err },
		}),
		EditLock: new(sync.Mutex),
		Limits: Limits{
			FileBytes: 1 << 20, RunBytes: 1 << 16, RunEntries: 8, RunRows: 8, MergedFiles: 3, StepKeys: 16,
		},
		OnDamage: func(uint32, error) {},
	})
	f.must(err)
	f.must(f.Start(j))
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) ReadIndex(read func(runindex.View) error) error { return read(f.index) }
func (f *fixture) Flush() error                                   { return nil }
func (f *fixture) RowSeriesOf(entries string) string              { return entries[:1] + "r" }

func (f *fixture) Apply(e Edit) (changed []int, err error) {
	next := maps.Clone(f.index)
	if _, err := e.Prepare(f.index, next); err != nil {
		return nil, err
	}

	if f.beforeWrite != nil {
		changed = f.beforeWrite(e.Watched)
	}
	if len(changed) == 0 {
		f.index = next
	}
	return changed, nil
}

func (f *fixture) EntryBlocks(Pace, uint32) (blocks []runindex.Range, err error) {
	for _, log := range testLogs {
		blocks = append(blocks, runindex.WholeSeries(log+"e").Range())
	}
	return blocks, nil
}

func (f *fixture) ReportIfCorrupt(_ Pace, key []byte, _ journal.ValueSpan) error {
	f.corruptKeys = append(f.corruptKeys, string(key))
	return nil
}

func (f *fixture) pace(_ diskbudget.Cost, step func() error) error {
	if f.beforeStep != nil {
		if err := f.beforeStep(); err != nil {
			return err
		}
	}
	return step()
}

// writeEntry stores a new value in the journal, and a pointer to it in the index.
func (f *fixture) writeEntry(key []byte) {
	value := fmt.Appendf(nil, "entry %x", f.rnd.Uint64())
	spans, err := f.journal.Append([]byte{1}, []journal.Value{{Data: value}})
	f.must(err)
	f.must(f.journal.Sync())

	f.index.Set(key, spans[0].AppendPointer(nil))
	f.want.Set(key, value)
}

// fillSegments appends entries, each with a row, to random logs until count segments have been closed.
func (f *fixture) fillSegments(count uint32) {
	for end := f.activeSegment() + count; f.activeSegment() < end; {
		log := testLogs[f.rnd.IntN(len(testLogs))]
		f.lastSuffixes[log]++
		f.writeEntry(keyOf(log+"e", f.lastSuffixes[log]))

		key, row := keyOf(log+"r", 3*f.lastSuffixes[log]), fmt.Appendf(nil, "row %x", f.rnd.Uint32())
		f.index.Set(key, row)
		f.want.Set(key, row)
	}
}

func (f *fixture) activeSegment() uint32 { return f.journal.EndPosition().Segment() }

func (f *fixture) deleteRange(r runindex.Range) {
	f.deletionCount++
	f.Runs.RecordDeletion(f.index, r, []byte{f.deletionCount})
	f.index.DeleteRange(r.Lo, r.Hi)
	f.want.DeleteRange(r.Lo, r.Hi)
}

func (f *fixture) seal() (hasWorked bool, err error) {
	return f.Seal(Round{
		Pace: f.pace, LastSegment: f.activeSegment() - 1, RoomBytes: math.MaxInt64,
		SkipsSeries: func(string) bool { return false }, SkipsFile: func(uint32) bool { return false },
	})
}

// sealAll runs rounds until there is no work, and checks the contents after each.
func (f *fixture) sealAll() {
	f.t.Helper()
	for range 100 {
		hasWorked, err := f.seal()
		f.must(err)
		f.checkContents()
		if !hasWorked {
			return
		}
	}
	f.t.Fatal("Seal() still has work after 100 rounds")
}

// locations returns where the value of each entry is stored, by key.
func (f *fixture) locations() map[string]journal.ValueSpan {
	spans := map[string]journal.ValueSpan{}
	for key, value := range f.view() {
		if span, isPointer := journal.ParsePointer(value); isPointer {
			spans[key] = span
		}
	}
	return spans
}

func (f *fixture) view() memIndex {
	all := memIndex{}
	r := runindex.Reader{Index: f.Runs, Plain: f.index}
	f.must(r.Scan(firstKey, keySpaceEnd, false, func(key, value []byte) bool {
		all.Set(key, value)
		return true
	}))
	return all
}

func (f *fixture) checkContents() {
	f.t.Helper()
	got := f.view()
	for key, want := range f.want {
		value := got[key]
		if span, isPointer := journal.ParsePointer(value); isPointer {
			var err error
			value, err = f.journal.ReadValueInto(nil, span)
			f.must(err)
		}
		if !bytes.Equal(value, want) {
			f.t.Fatalf("the value of %q = %q, want %q", key, value, want)
		}
	}

	if len(got) != len(f.want) {
		f.t.Fatalf("the store has %d keys, want %d", len(got), len(f.want))
	}
}

func (f *fixture) flipBit(at journal.Position) {
	f.must(f.files.FlipBit(journal.SegmentFileName(at.Segment()), at.Offset(), 0))
}
