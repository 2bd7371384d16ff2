package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// journaledRig is a JournaledKV on a disk that forgets, and what it should hold after each commit.
type journaledRig struct {
	t     *testing.T
	rnd   *rand.Rand
	fs    *journal.Memory
	index *MemKV
	kv    *JournaledKV
	past  [][]string // dumps from the last synced commit on
	model *model
}

func newJournaledRig(t *testing.T, seed uint64) *journaledRig {
	r := &journaledRig{t: t, rnd: rand.New(rand.NewPCG(seed, 3)), fs: journal.NewMemory(), index: NewMem(), model: &model{map[string]string{}, map[string]string{}}}
	r.past = [][]string{nil}
	r.open()
	return r
}

func (r *journaledRig) open() {
	kv, err := OpenJournaled(MemIndex{r.index}, JournalOptions{Segments: r.fs, SegmentBytes: 4 << 10})
	must(r.t, err)
	r.kv = kv
}

func (r *journaledRig) commit() {
	b := new(Batch)
	for range 1 + r.rnd.IntN(4) {
		b.Set(fmt.Appendf(nil, "k%03d", r.rnd.IntN(100)), fmt.Appendf(nil, "%d%s", r.rnd.Int(), strings.Repeat("x", r.rnd.IntN(1000))))
		if r.rnd.IntN(3) == 0 {
			b.MarkCold()
		}
	}
	if r.rnd.IntN(4) == 0 {
		from := r.rnd.IntN(100)
		b.DeleteRange(fmt.Appendf(nil, "k%03d", from), fmt.Appendf(nil, "k%03d", from+r.rnd.IntN(60)))
	}
	sync := r.rnd.IntN(3) == 0
	must(r.t, r.kv.Commit(b, sync))
	r.model.commit(b, sync)
	if sync {
		r.past = nil
	}
	r.past = append(r.past, r.model.dump())
}

func (r *journaledRig) upkeep() {
	switch r.rnd.IntN(12) {
	case 0:
		must(r.t, r.kv.Vouch())
	case 1:
		must(r.t, r.kv.Flush())
		r.past = r.past[len(r.past)-1:]
	case 2, 3:
		must(r.t, r.kv.Collect(func(int) bool { return r.rnd.IntN(5) > 0 }))
		r.past = r.past[len(r.past)-1:] // it syncs
	}
}

// crash proves that the store comes back as it was after one of the commits since the last sync.
func (r *journaledRig) crash() {
	r.index = r.index.Crash(nil)
	r.fs = r.fs.Crash(func(_ uint64, bytes int) int { return min(bytes, r.rnd.IntN(2*bytes+1)) })
	r.open()
	got := dumpAll(r.t, r.kv)
	for _, past := range r.past {
		if strings.Join(past, " ") == strings.Join(got, " ") {
			r.past = [][]string{past}
			r.model = &model{map[string]string{}, map[string]string{}}
			for _, pair := range past {
				key, value, _ := strings.Cut(pair, "=")
				r.model.now[key] = value
			}
			return
		}
	}
	r.t.Fatalf("the store came back as it never was: %d keys, %d commits since the sync", len(got), len(r.past)-1)
}

func TestAJournaledStoreComesBackWhileItIsCollected(t *testing.T) {
	for seed := range uint64(150) {
		r := newJournaledRig(t, seed)
		dropped := false
		for range 5 {
			for range r.rnd.IntN(60) {
				r.commit()
				before := len(r.kv.journal.Segments())
				r.upkeep()
				dropped = dropped || len(r.kv.journal.Segments()) < before
				if r.rnd.IntN(10) == 0 {
					wantDump(t, dumpAll(t, r.kv), r.past[len(r.past)-1]...)
				}
			}
			r.crash()
		}
		if seed == 0 && !dropped {
			t.Fatal("no segment was ever dropped")
		}
		must(t, r.kv.Close())
	}
}

func TestCollectionGivesSpaceBackAndAViewStillReads(t *testing.T) {
	r := newJournaledRig(t, 1)
	for i := range 100 {
		put(t, r.kv, true, fmt.Sprintf("k%03d", i), strings.Repeat("x", 2000))
	}
	before, v := r.kv.journal.Bytes(), viewOf(t, r.kv)
	if v.(SpaceKeeper).KeepsSpace() {
		t.Fatal("a view keeps space before anything is deleted")
	}
	b := new(Batch)
	b.DeleteRange([]byte("k"), []byte("k090"))
	b.DeleteRange([]byte("k092"), []byte("k100"))
	must(t, r.kv.Commit(b, true))
	for range 4 { // dead segments go; of the others two go on living, which the next one sees; they are copied; and they go
		must(t, r.kv.Collect(func(int) bool { return true }))
	}
	if got := dump(t, v, "k", "l", false); len(got) != 100 || !v.(SpaceKeeper).KeepsSpace() {
		t.Fatalf("the view has %d of 100 values, or does not say that it keeps their space", len(got))
	}
	must(t, v.Close())
	must(t, r.kv.Clean())
	if after := r.kv.journal.Bytes(); after > before/10 {
		t.Fatalf("of %d bytes %d are left", before, after)
	}
	wantDump(t, dumpAll(t, r.kv), "k090="+strings.Repeat("x", 2000), "k091="+strings.Repeat("x", 2000))
	must(t, r.kv.Close())
}

// A topic is deleted, a small one lives on between its records, and nothing is committed any more.
func TestAnIdleStoreIsCollectedUntilNearlyDeadSegmentsAreGone(t *testing.T) {
	r := newJournaledRig(t, 1)
	for i := range 50 {
		put(t, r.kv, true, fmt.Sprint("large", i), strings.Repeat("x", 6000), fmt.Sprint("small", i), strings.Repeat("y", 600))
	}
	before, b := r.kv.journal.Bytes(), new(Batch)
	b.DeleteRange([]byte("l"), []byte("m"))
	must(t, r.kv.Commit(b, true))
	for i := 0; r.kv.Collectable(); i++ {
		if i == 10 {
			t.Fatal("it does not come to rest")
		}
		must(t, r.kv.Collect(func(int) bool { return true }))
	}
	if after, left := r.kv.journal.Bytes(), len(dumpAll(t, r.kv)); after > before/5 || left != 50 {
		t.Fatalf("of %d bytes %d are left, for %d values", before, after, left)
	}
	must(t, r.kv.Close())
}

func TestValuesThatAReplaySkipsAreNoReasonToFlush(t *testing.T) {
	r := newJournaledRig(t, 1)
	put(t, r.kv, true, "a", strings.Repeat("x", 1000))
	small := r.kv.Unflushed()
	put(t, r.kv, true, "b", strings.Repeat("x", 1<<20))
	if large := r.kv.Unflushed() - small; small != 1001 || large < journal.WindowBytes || large > journal.WindowBytes+100 {
		t.Fatalf("a small commit counts %d bytes, a large one %d", small, large)
	}
	must(t, r.kv.Close())
}

func TestDamageToAValueIsItsGroupsAlone(t *testing.T) {
	r := newJournaledRig(t, 1)
	b := new(Batch)
	value := strings.Repeat("value", 200)
	for _, g := range []int{7, 8} {
		b.Set(dataKey(7, uint64(g), kindEntry), []byte(value))
	}
	b.Set(dataKey(8, 1, kindEntry), []byte(value))
	must(t, r.kv.Commit(b, true))
	must(t, r.fs.Flip(journal.Name(1), 600, 3))
	v := viewOf(t, r.kv)
	var damage *DamageError
	if _, err := v.Get(dataKey(7, 7, kindEntry)); !errors.As(err, &damage) || damage.Group != 7 || damage.File != journal.Name(1) || !errors.Is(err, ErrDamaged) {
		t.Fatalf("got %v", err)
	}
	if got, err := v.Get(dataKey(8, 1, kindEntry)); err != nil || string(got) != value {
		t.Fatalf("the other group: %v", err)
	}
	if err := v.Scan(dataKey(7, 0, 0), dataKey(8, 0, 0), false, func(_, _ []byte) bool { return true }); !errors.As(err, &damage) {
		t.Fatalf("a scan over it: %v", err)
	}
	must(t, v.Close())
	must(t, r.kv.Close())
}

func TestAScrubFindsWhatNobodyReads(t *testing.T) {
	r := newJournaledRig(t, 1)
	for g := range raftcore.GroupID(20) {
		b := new(Batch)
		b.Set(dataKey(g, 1, kindEntry), []byte(strings.Repeat("value", 200)))
		must(t, r.kv.Commit(b, true))
	}
	var found []raftcore.GroupID
	r.kv.OnDamage(func(d *DamageError) { found = append(found, d.Group) })
	for range 8 { // some at a time
		must(t, r.kv.Scrub(15<<10))
	}
	if len(found) > 0 {
		t.Fatalf("damage to %v, where there is none", found)
	}
	v := viewOf(t, r.kv)
	for _, g := range []raftcore.GroupID{3, 17} {
		value, err := v.(*journaledView).View.Get(dataKey(g, 1, kindEntry))
		must(t, err)
		s, _ := pointed(value)
		must(t, r.fs.Flip(journal.Name(s.At.Segment()), s.At.Offset()+500, 2))
	}
	must(t, v.Close())
	for range 8 {
		must(t, r.kv.Scrub(15<<10))
	}
	slices.Sort(found)
	if !slices.Equal(slices.Compact(found), []raftcore.GroupID{3, 17}) {
		t.Fatalf("found damage to %v", found)
	}
	must(t, r.kv.Close())
}

func TestAScrubOfSmallKeysCountsItsSteps(t *testing.T) {
	r := newJournaledRig(t, 1)
	for i := range 100 {
		put(t, r.kv, false, fmt.Sprintf("k%02d", i), "v")
	}
	must(t, r.kv.Scrub(10*scrubbedKeyBytesMin))
	if at := string(r.kv.scrubbed); at < "k08" || at > "k10" {
		t.Errorf("after ten steps it goes on at %q", at)
	}
	must(t, r.kv.Close())
}

func TestAJournalThatFailsEndsTheStoreOnce(t *testing.T) {
	fs, f := journal.NewMemory(), newFailures()
	kv, err := OpenJournaled(MemIndex{NewMem()}, JournalOptions{Segments: fs, OnFatal: f.onFatal})
	must(t, err)
	put(t, kv, true, "a", "1")
	fs.Fail(errors.New("broken"))
	b := new(Batch)
	b.Set([]byte("b"), []byte("2"))
	if err := kv.Commit(b, true); !errors.Is(err, ErrFailed) || !strings.Contains(err.Error(), "broken") {
		t.Fatalf("got %v", err)
	}
	fs.Fail(nil)
	f.wantDead(t, kv)
}

// TestAValueThatWasReplacedIsNotCopied commits between the moment when it is known what lives in a segment, and the copying.
func TestAValueThatWasReplacedIsNotCopied(t *testing.T) {
	r := newJournaledRig(t, 1)
	put(t, r.kv, true, "a", strings.Repeat("old", 300), "b", strings.Repeat("old", 300), "c", strings.Repeat("kept", 300))
	var live []movable
	must(t, r.kv.eachPointer(func(key []byte, s journal.Span) { live = append(live, movable{slices.Clone(key), s}) }))
	put(t, r.kv, false, "a", strings.Repeat("new", 300))
	b := new(Batch)
	b.Delete([]byte("b"))
	must(t, r.kv.Commit(b, false))
	if n, copied, err := r.kv.forwardSome(live); n != 3 || copied < 1200 || copied > 1210 || err != nil {
		t.Fatalf("%d looked at, %d bytes copied, %v", n, copied, err)
	}
	wantDump(t, dumpAll(t, r.kv), "a="+strings.Repeat("new", 300), "c="+strings.Repeat("kept", 300))
	must(t, r.kv.Close())
}

// The journal can move to a new segment without a commit, as it does at each start. Collect must not
// drop the segment at which a replay would begin.
func TestCollectKeepsReplayStart(t *testing.T) {
	r := newJournaledRig(t, 1)
	b := new(Batch)
	b.Set([]byte("small"), []byte("value"))
	must(t, r.kv.Commit(b, true))
	crash := func() {
		r.index, r.fs = r.index.Crash(nil), r.fs.Crash(func(_ uint64, bytes int) int { return bytes })
		r.open()
	}
	crash()
	must(t, r.kv.Collect(func(int) bool { return true }))
	must(t, r.fs.SyncDir())
	crash()
	v := viewOf(t, r.kv)
	if got, err := v.Get([]byte("small")); err != nil || string(got) != "value" {
		t.Errorf("got %q, %v", got, err)
	}
	must(t, v.Close())
}
