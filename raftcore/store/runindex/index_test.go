package runindex

import (
	"bytes"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const suffixesPerSeries = 24

func randomKey(rnd *rand.Rand) []byte {
	return keyOf(testSeries[rnd.IntN(len(testSeries))], rnd.Uint64N(suffixesPerSeries))
}

// randomRange returns a short range or one that can cross series. Its bounds need not be keys.
func randomRange(rnd *rand.Rand) Range {
	lo, hi := randomKey(rnd), randomKey(rnd)
	if rnd.IntN(4) > 0 {
		hi = keyOf(string(lo[:seriesBytes]), SuffixOf(lo)+rnd.Uint64N(6))
	}

	bounds := [][]byte{append(lo, make([]byte, rnd.IntN(2))...), append(hi, make([]byte, rnd.IntN(2))...)}
	slices.SortFunc(bounds, bytes.Compare)
	return Range{bounds[0], bounds[1]}
}

// A Reader returns the same as a sorted map, whatever the mix of runs, plain keys and deletions.
func TestReaderMatchesModel(t *testing.T) {
	rnd := testkit.Rand()
	for range testkit.ShortOrFull(3, 10) {
		f := newFixture(t, 1000)
		for step := range byte(100) {
			switch key := randomKey(rnd); rnd.IntN(5) {
			case 0, 1:
				// No run may be added under a pending deletion.
				for rest := f.AllDeletions(); !rest.IsEmpty(); {
					_, err := f.ApplyDeletions(maps.Clone(f.plain), f.plain, &rest, 1+rnd.IntN(3))
					f.must(err)
					f.checkScan(allKeys, false, math.MaxInt)
				}
				f.addRun(Span{string(key[:seriesBytes]), SuffixOf(key), SuffixOf(key) + rnd.Uint64N(10)})
			case 2:
				f.deleteRange(randomRange(rnd), step)
			default:
				f.plain.Set(key, []byte{step})
				f.want.Set(key, []byte{step})
			}

			f.checkScan(allKeys, rnd.IntN(2) == 0, math.MaxInt)
			f.checkScan(randomRange(rnd), rnd.IntN(2) == 0, 1+rnd.IntN(10))
			f.checkGet(randomKey(rnd))
			f.checkFirstOrLastKey(randomRange(rnd), rnd.IntN(2) == 0)
		}
	}
}

func (f *fixture) checkGet(key []byte) {
	f.t.Helper()
	if _, isPlain := f.plain[string(key)]; isPlain {
		return
	}

	want, exists := f.want[string(key)]
	if got, found, err := f.reader().Get(key); err != nil || found != exists || !bytes.Equal(got, want) {
		f.t.Fatalf("Get(%q) = %q, %t, %v, want %q, %t", key, got, found, err, want, exists)
	}
}

func (f *fixture) checkFirstOrLastKey(r Range, reverse bool) {
	f.t.Helper()
	findIn := func(m memIndex, r Range) (found []byte, err error) {
		err = m.Scan(r.Lo, r.Hi, reverse, func(key, _ []byte) bool {
			found = key
			return false
		})
		return found, err
	}

	want, err := findIn(f.want, r)
	f.must(err)
	got, err := f.reader().FirstOrLastKey(r, reverse, func(r Range) ([]byte, error) { return findIn(f.plain, r) })
	if err != nil || !bytes.Equal(got, want) {
		f.t.Fatalf("FirstOrLastKey(%q, reverse %t) = %q, %v, want %q", r, reverse, got, err, want)
	}
}

// A deletion is applied in bounded steps, without reading a file, and frees the bytes of its runs.
func TestApplyDeletionsFreesRunsInSteps(t *testing.T) {
	f := newFixture(t, 0)
	want := Growth{}
	for first := uint64(0); first < 50; first += 10 {
		run := f.addRun(Span{"ae", first, first + 9})
		want[run.File()] = -run.Bytes
		if first == 40 {
			want[run.File()] += run.Bytes / 2
		}
	}
	f.deleteRange(Span{"ae", 0, 44}.Range(), 1)

	got, steps := Growth{}, 0
	for rest := f.AllDeletions(); !rest.IsEmpty(); steps++ {
		growth, err := f.ApplyDeletions(maps.Clone(f.plain), f.plain, &rest, 2)
		f.must(err)
		maps.Copy(got, growth)
	}

	if !maps.Equal(got, want) || steps != 3 || f.reads != 0 {
		t.Errorf("ApplyDeletions() = %v in %d steps with %d reads, want %v in 3 steps without reads",
			got, steps, f.reads, want)
	}
	if pending, err := f.PendingDeletions(f.plain, "ae"); len(pending) > 0 || err != nil {
		t.Errorf("PendingDeletions() = %q, %v, want none", pending, err)
	}
	f.checkScan(allKeys, false, math.MaxInt)
}

func TestReaderUsesSecondDirectoryCopy(t *testing.T) {
	f := newFixture(t, 0)
	run := f.addRun(Span{"ae", 1, 5})
	corrupt := func(i int) { f.files[run.File()][run.Directories()[i].Position.Offset()]++ }

	corrupt(0)
	f.checkScan(allKeys, false, math.MaxInt)
	if f.reads != 2 || f.reports != 0 {
		t.Errorf("with one corrupt copy, Scan() made %d reads and %d reports, want 2 and 0", f.reads, f.reports)
	}

	corrupt(1)
	if _, _, err := f.reader().Get(keyOf("ae", 3)); !errors.Is(err, journal.ErrDamaged) || f.reports != 1 {
		t.Errorf("with two corrupt copies, Get() = %v with %d reports, want ErrDamaged and 1", err, f.reports)
	}
}

func TestCacheEvictsLeastRecentlyUsed(t *testing.T) {
	probe := newFixture(t, 0)
	d, err := probe.directoryOf(probe.addRun(Span{"ae", 0, 0}))
	probe.must(err)

	f := newFixture(t, 2*d.MemoryBytes())
	for suffix := range uint64(3) {
		f.addRun(Span{"ae", suffix, suffix})
	}

	var missed []uint64
	for _, suffix := range []uint64{0, 1, 0, 2, 0, 1} {
		before := f.reads
		f.checkGet(keyOf("ae", suffix))
		if f.reads > before {
			missed = append(missed, suffix)
		}
	}
	if want := []uint64{0, 1, 2, 1}; !slices.Equal(missed, want) {
		t.Errorf("a cache for two directories missed the runs %v, want %v", missed, want)
	}
}
