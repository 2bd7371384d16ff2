package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/kvtest"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// journaledFixture is a JournaledKV on a crashable in-memory disk, with a model of its expected
// contents.
type journaledFixture struct {
	t     *testing.T
	rnd   *rand.Rand
	fs    *journal.MemFS
	index *store.MemKV
	kv    *JournaledKV
	// After a crash, the store must hold one of these: its contents at the last synced commit, or
	// at any later commit.
	acceptableStatesAfterCrash [][]string
	model                      *kvtest.Model
}

func newJournaledFixture(t *testing.T, seed uint64) *journaledFixture {
	r := &journaledFixture{
		t:     t,
		rnd:   rand.New(rand.NewPCG(seed, 3)),
		fs:    journal.NewMemFS(),
		index: store.NewMem(),
		model: kvtest.NewModel(),
	}

	r.acceptableStatesAfterCrash = [][]string{nil}
	r.openStore()
	return r
}

func (r *journaledFixture) openStore() {
	kv, err := OpenJournaled(MemIndex{r.index}, JournalOptions{SegmentDir: r.fs, SegmentBytes: 4 << 10})
	must(r.t, err)
	r.kv = kv
}

func (r *journaledFixture) commitRandomBatch() {
	b := new(store.Batch)
	for range 1 + r.rnd.IntN(4) {
		b.Set(fmt.Appendf(nil, "k%03d", r.rnd.IntN(100)),
			fmt.Appendf(nil, "%d%s", r.rnd.Int(), strings.Repeat("x", r.rnd.IntN(1000))))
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
	r.model.Commit(b, sync)
	if sync {
		r.acceptableStatesAfterCrash = nil
	}
	r.acceptableStatesAfterCrash = append(r.acceptableStatesAfterCrash, r.model.Dump())
}

func (r *journaledFixture) runRandomMaintenance() {
	switch r.rnd.IntN(12) {
	case 0:
		must(r.t, r.kv.WriteSyncMarker())
	case 1:
		must(r.t, r.kv.Flush())
		r.acceptableStatesAfterCrash = r.acceptableStatesAfterCrash[len(r.acceptableStatesAfterCrash)-1:]
	case 2, 3:
		must(r.t, r.kv.CollectGarbage(func(int) bool { return r.rnd.IntN(5) > 0 }))
		// CollectGarbage fsyncs, so a crash can no longer return the store to earlier contents.
		r.acceptableStatesAfterCrash = r.acceptableStatesAfterCrash[len(r.acceptableStatesAfterCrash)-1:]
	}
}

// crashAndVerifyContents simulates a power loss and reopens the store. The contents must match the
// last synced commit or a later one.
func (r *journaledFixture) crashAndVerifyContents() {
	r.index = r.index.Crash(nil)
	r.fs = r.fs.Crash(func(_ uint64, bytes int) int { return min(bytes, r.rnd.IntN(2*bytes+1)) })
	r.openStore()
	got := storetest.DumpAll(r.t, r.kv)

	for _, past := range r.acceptableStatesAfterCrash {
		if strings.Join(past, " ") == strings.Join(got, " ") {
			r.acceptableStatesAfterCrash = [][]string{past}
			r.model = kvtest.NewModel()
			for _, pair := range past {
				key, value, _ := strings.Cut(pair, "=")
				r.model.Current[key] = value
			}
			return
		}
	}

	r.t.Fatalf(
		"the %d keys after the crash match no committed state, want the last synced commit or one "+
			"of the %d after it", len(got), len(r.acceptableStatesAfterCrash)-1)
}

func TestJournalSurvivesCrashAfterGC(t *testing.T) {
	for seed := range testkit.ShortOrFull[uint64](30, 150) {
		r := newJournaledFixture(t, seed)
		dropped := false
		for range 5 {
			for range r.rnd.IntN(60) {
				r.commitRandomBatch()
				before := len(r.kv.journal.Segments())
				r.runRandomMaintenance()
				dropped = dropped || len(r.kv.journal.Segments()) < before
				if r.rnd.IntN(10) == 0 {
					storetest.WantDump(t, storetest.DumpAll(t, r.kv),
						r.acceptableStatesAfterCrash[len(r.acceptableStatesAfterCrash)-1]...)
				}
			}
			r.crashAndVerifyContents()
		}

		if seed == 0 && !dropped {
			t.Fatal("garbage collection dropped no segment with seed 0, want at least one")
		}
		must(t, r.kv.Close())
	}
}

func TestGCKeepsOpenViewsReadable(t *testing.T) {
	r := newJournaledFixture(t, 1)
	for i := range 100 {
		storetest.CommitKeyValues(t, r.kv, true, fmt.Sprintf("k%03d", i), strings.Repeat("x", 2000))
	}

	before := r.kv.journal.Bytes()
	v := storetest.ViewOf(t, r.kv)
	if v.(store.SpaceRetainingView).RetainsDiskSpace() {
		t.Fatal("RetainsDiskSpace() before any deletion = true, want false")
	}

	b := new(store.Batch)
	b.DeleteRange([]byte("k"), []byte("k090"))
	b.DeleteRange([]byte("k092"), []byte("k100"))
	must(t, r.kv.Commit(b, true))

	for range 4 {
		must(t, r.kv.CollectGarbage(func(int) bool { return true }))
	}

	if got := storetest.DumpRange(t, v, "k", "l", false); len(got) != 100 ||
		!v.(store.SpaceRetainingView).RetainsDiskSpace() {
		t.Fatalf("the view has %d values, want 100 and RetainsDiskSpace true", len(got))
	}

	must(t, v.Close())
	must(t, r.kv.DeleteDroppedSegments())
	if after := r.kv.journal.Bytes(); after > before/10 {
		t.Fatalf("the journal has %d of %d bytes after garbage collection, want at most a tenth", after, before)
	}

	storetest.WantDump(t, storetest.DumpAll(t, r.kv), "k090="+strings.Repeat("x", 2000),
		"k091="+strings.Repeat("x", 2000))
	must(t, r.kv.Close())
}

// A large topic and a small topic share journal segments. After the large topic is deleted, garbage
// collection must reclaim its space even if nothing more is committed.
func TestGCReclaimsSparseSegments(t *testing.T) {
	r := newJournaledFixture(t, 1)
	for i := range 50 {
		storetest.CommitKeyValues(t, r.kv, true, fmt.Sprint("large", i), strings.Repeat("x", 6000),
			fmt.Sprint("small", i),
			strings.Repeat("y", 600))
	}

	before := r.kv.journal.Bytes()
	b := new(store.Batch)
	b.DeleteRange([]byte("l"), []byte("m"))
	must(t, r.kv.Commit(b, true))

	for i := 0; r.kv.MayHaveGarbage(); i++ {
		if i == 10 {
			t.Fatal("MayHaveGarbage() after 10 collections = true, want false")
		}
		must(t, r.kv.CollectGarbage(func(int) bool { return true }))
	}

	if after, left := r.kv.journal.Bytes(), len(storetest.DumpAll(t, r.kv)); after > before/5 || left != 50 {
		t.Fatalf(
			"the journal has %d of %d bytes and %d values after garbage collection, "+
				"want at most a fifth and 50 values", after, before, left)
	}
	must(t, r.kv.Close())
}

func TestUnflushedBytesDiscountsLargeValues(t *testing.T) {
	r := newJournaledFixture(t, 1)
	storetest.CommitKeyValues(t, r.kv, true, "a", strings.Repeat("x", 1000))
	small := r.kv.UnflushedBytes()
	storetest.CommitKeyValues(t, r.kv, true, "b", strings.Repeat("x", 1<<20))

	large := r.kv.UnflushedBytes() - small
	if small != 1001 || large < journal.ReplayReadBufferBytes || large > journal.ReplayReadBufferBytes+100 {
		t.Fatalf(
			"UnflushedBytes() counts %d for a small commit and %d for a large one, "+
				"want 1001 and %d plus at most 100", small, large, journal.ReplayReadBufferBytes)
	}
	must(t, r.kv.Close())
}

func TestCorruptValueAffectsOnlyItsRaftGroup(t *testing.T) {
	r := newJournaledFixture(t, 1)
	b := new(store.Batch)
	value := strings.Repeat("value", 200)
	for _, g := range []int{7, 8} {
		b.Set(layout.GenerationDataKey(7, uint64(g), layout.KeyKindEntry), []byte(value))
	}

	b.Set(layout.GenerationDataKey(8, 1, layout.KeyKindEntry), []byte(value))
	must(t, r.kv.Commit(b, true))
	must(t, r.fs.FlipBit(journal.SegmentFileName(1), 600, 3))
	v := storetest.ViewOf(t, r.kv)
	var damage *store.CorruptionError
	if _, err := v.Get(layout.GenerationDataKey(7, 7, layout.KeyKindEntry)); !errors.As(err, &damage) ||
		damage.Group != 7 ||
		damage.File != journal.SegmentFileName(1) || !errors.Is(err, store.ErrDamaged) {
		t.Fatalf("Get(corrupt value) = %v, want a CorruptionError for group 7 in segment 1", err)
	}
	if got, err := v.Get(layout.GenerationDataKey(8, 1, layout.KeyKindEntry)); err != nil || string(got) != value {
		t.Fatalf("Get(another group's key) = %d bytes, %v, want the intact value", len(got), err)
	}

	err := v.Scan(layout.GenerationDataKey(7, 0, 0), layout.GenerationDataKey(8, 0, 0), false,
		func(_, _ []byte) bool { return true })
	if !errors.As(err, &damage) {
		t.Fatalf("Scan() over a corrupt value = %v, want a CorruptionError", err)
	}

	must(t, v.Close())
	must(t, r.kv.Close())
}

func TestScrubFindsCorruptValues(t *testing.T) {
	r := newJournaledFixture(t, 1)
	for g := range raftcore.GroupID(20) {
		b := new(store.Batch)
		b.Set(layout.GenerationDataKey(g, 1, layout.KeyKindEntry), []byte(strings.Repeat("value", 200)))
		must(t, r.kv.Commit(b, true))
	}

	var found []raftcore.GroupID
	r.kv.OnCorruption(func(d *store.CorruptionError) { found = append(found, d.Group) })
	for range 8 { // each call scrubs only part of the store
		must(t, r.kv.Scrub(15<<10))
	}

	if len(found) > 0 {
		t.Fatalf("Scrub() of an intact store reported corrupt groups %v, want none", found)
	}

	v := storetest.ViewOf(t, r.kv)
	for _, g := range []raftcore.GroupID{3, 17} {
		value, err := v.(*journaledView).index.Get(layout.GenerationDataKey(g, 1, layout.KeyKindEntry))
		must(t, err)
		s, _ := journal.ParsePointer(value)
		must(t, r.fs.FlipBit(journal.SegmentFileName(s.Position.Segment()), s.Position.Offset()+500, 2))
	}

	must(t, v.Close())
	for range 8 {
		must(t, r.kv.Scrub(15<<10))
	}

	slices.Sort(found)
	if !slices.Equal(slices.Compact(found), []raftcore.GroupID{3, 17}) {
		t.Fatalf("Scrub() reported corrupt groups %v, want 3 and 17", found)
	}
	must(t, r.kv.Close())
}

func TestScrubLimitsKeysPerCall(t *testing.T) {
	r := newJournaledFixture(t, 1)
	for i := range 100 {
		storetest.CommitKeyValues(t, r.kv, false, fmt.Sprintf("k%02d", i), "v")
	}

	must(t, r.kv.Scrub(10*scrubCostPerKeyBytesMin))
	if at := string(r.kv.scrubCursor.nextKey); at < "k08" || at > "k10" {
		t.Errorf("scrub cursor after ten steps = %q, want k08 to k10", at)
	}
	must(t, r.kv.Close())
}

func TestJournalFailureCallsOnFatalOnce(t *testing.T) {
	fs := journal.NewMemFS()
	f := kvtest.NewFatalErrorRecorder()
	kv, err := OpenJournaled(MemIndex{MemKV: store.NewMem()}, JournalOptions{SegmentDir: fs, OnFatal: f.OnFatal})
	must(t, err)
	storetest.CommitKeyValues(t, kv, true, "a", "1")
	fs.InjectWriteError(errors.New("broken"))

	b := new(store.Batch)
	b.Set([]byte("b"), []byte("2"))
	if err := kv.Commit(b, true); !errors.Is(err, store.ErrFailed) || !strings.Contains(err.Error(), "broken") {
		t.Fatalf("Commit() on a failing disk = %v, want ErrFailed with the injected cause", err)
	}

	fs.InjectWriteError(nil)
	f.WantStoreFailed(t, kv)
}

// Values that are overwritten or deleted between the index scan and relocation must not be copied.
func TestGCDoesNotCopyChangedValues(t *testing.T) {
	r := newJournaledFixture(t, 1)
	storetest.CommitKeyValues(t, r.kv, true, "a", strings.Repeat("old", 300), "b", strings.Repeat("old", 300), "c",
		strings.Repeat("kept", 300))
	live, err := r.kv.gcJob().findLiveValues(1)
	must(t, err)
	storetest.CommitKeyValues(t, r.kv, false, "a", strings.Repeat("new", 300))

	b := new(store.Batch)
	b.Delete([]byte("b"))
	must(t, r.kv.Commit(b, false))
	if _, vacated, err := r.kv.gcJob().relocate(live[1]); len(live[1]) != 3 || vacated[1] != 3 || err != nil {
		t.Fatalf("relocate(%d values) = %v, %v, want 3 values, all vacated", len(live[1]), vacated, err)
	}

	storetest.WantDump(t, storetest.DumpAll(t, r.kv), "a="+strings.Repeat("new", 300), "c="+strings.Repeat("kept", 300))
	must(t, r.kv.Close())
}

// Garbage collection must keep the journal segment in which crash recovery starts to replay. This
// may be an old segment, because a restart opens a new segment without advancing the replay
// position.
func TestGCKeepsSegmentNeededForReplay(t *testing.T) {
	r := newJournaledFixture(t, 1)
	b := new(store.Batch)
	b.Set([]byte("small"), []byte("value"))
	must(t, r.kv.Commit(b, true))

	crash := func() {
		r.index, r.fs = r.index.Crash(nil), r.fs.Crash(func(_ uint64, bytes int) int { return bytes })
		r.openStore()
	}
	crash()
	must(t, r.kv.CollectGarbage(func(int) bool { return true }))
	must(t, r.fs.SyncDir())
	crash()

	v := storetest.ViewOf(t, r.kv)
	if got, err := v.Get([]byte("small")); err != nil || string(got) != "value" {
		t.Errorf("Get() after garbage collection and a crash = %q, %v, want \"value\"", got, err)
	}
	must(t, v.Close())
}
