package runindex

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/sealed"
)

// memIndex implements View and Batch. Its writes take effect immediately.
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

// A series is an owner's letter, followed by e for entries or r for inline rows.
var testSeries = []string{"ae", "ar", "be", "br"}

const seriesBytes = 2

var allKeys = Range{[]byte("a"), []byte("c")}

type testLayout struct{}

func (testLayout) InternalKey(kind byte, suffix []byte) []byte {
	return append([]byte{0, kind}, suffix...)
}

func (testLayout) IsInline(series string) bool { return series[1] == 'r' }
func (testLayout) MayHaveRuns(Range) bool      { return true }

func (testLayout) SeriesOf(key []byte) []byte {
	if len(key) < seriesBytes {
		return nil
	}
	return key[:seriesBytes]
}

func (testLayout) OwnerOf(r Range) []byte {
	if r.Lo[0] != r.Hi[0] {
		return nil
	}
	return r.Lo[:1]
}

func keyOf(series string, suffix uint64) []byte { return Span{Series: series}.AppendKey(nil, suffix) }

type fixture struct {
	*Index
	t       *testing.T
	plain   memIndex
	want    memIndex // the keys and values that a Reader must return
	files   map[uint32][]byte
	reads   int
	reports int
}

func newFixture(t *testing.T, cacheBytes int) *fixture {
	f := &fixture{t: t, plain: memIndex{}, want: memIndex{}, files: map[uint32][]byte{}}
	f.Index = New(Options{
		Layout:     testLayout{},
		CacheBytes: cacheBytes,
		Read: func(s journal.ValueSpan) ([]byte, error) {
			f.reads++
			return bytes.Clone(f.files[s.Position.Segment()][s.Position.Offset():][:s.Length]), nil
		},
		Report: func(_ []byte, _ journal.ValueSpan, err error) error {
			f.reports++
			return err
		},
	})
	f.Enable()
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) reader() *Reader { return &Reader{Index: f.Index, Plain: f.plain} }

// addRun writes a file with one run, which has a value for every suffix of s.
func (f *fixture) addRun(s Span) Run {
	id := journal.FirstSealedFile + uint32(len(f.files))
	valueOf := func(suffix uint64) []byte { return fmt.Appendf(nil, "<%d of file %d>", suffix, id) }
	isInline := f.Layout.IsInline(s.Series)

	var b sealed.RunBuilder
	b.Reset(s.Series, isInline)
	for suffix := s.First; suffix <= s.Last; suffix++ {
		b.Add(suffix, valueOf(suffix), sealed.Checksum(valueOf(suffix)))
	}

	var w sealed.Writer
	info := w.AddRun(&b)
	w.Finish()
	f.must(w.Drain(1<<20, true, func(data []byte) error {
		f.files[id] = append(f.files[id], data...)
		return nil
	}))

	for suffix := s.First; suffix <= s.Last; suffix++ {
		value := valueOf(suffix)
		if !isInline {
			at := journal.PositionAt(id, int64(bytes.Index(f.files[id], value)))
			span := journal.ValueSpan{Position: at, Length: uint32(len(value)), Checksum: sealed.Checksum(value)}
			value = span.AppendPointer(nil)
		}
		f.want.Set(keyOf(s.Series, suffix), value)
	}

	run := Run{Span: s, CopyOffset: uint32(info.CopyOffset()), Bytes: info.Bytes(), Directory: journal.ValueSpan{
		Position: journal.PositionAt(id, info.Offset), Length: info.DirectoryBytes, Checksum: info.DirectoryChecksum,
	}}
	_, err := f.Replace(maps.Clone(f.plain), f.plain, []Range{s.Range()}, []Run{run})
	f.must(err)
	f.plain.DeleteRange(s.Range().Lo, s.Range().Hi)
	return run
}

func (f *fixture) deleteRange(r Range, id byte) {
	f.RecordDeletion(f.plain, r, []byte{id})
	f.plain.DeleteRange(r.Lo, r.Hi)
	f.want.DeleteRange(r.Lo, r.Hi)
}

// list returns the first limit keys of r in v, with their values.
func (f *fixture) list(v View, r Range, reverse bool, limit int) (pairs []string) {
	f.t.Helper()
	f.must(v.Scan(r.Lo, r.Hi, reverse, func(key, value []byte) bool {
		pairs = append(pairs, fmt.Sprintf("%s%d=%q", key[:seriesBytes], SuffixOf(key), value))
		return len(pairs) < limit
	}))
	return pairs
}

func (f *fixture) checkScan(r Range, reverse bool, limit int) {
	f.t.Helper()
	if got, want := f.list(f.reader(), r, reverse, limit), f.list(f.want, r, reverse, limit); !slices.Equal(got, want) {
		f.t.Fatalf("Scan(%q, reverse %t), stopped after %d keys = %v, want %v", r, reverse, limit, got, want)
	}
}
