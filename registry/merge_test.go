package registry

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

var ordersOnly = Selection{Topics: map[string]string{"orders": "orders"}}

// newTarget returns the registry of another cluster, whose IDs start after lastID.
func newTarget(t *testing.T, lastID int) *fixture {
	f := newFixture(t)
	f.writer.Origin.ClusterID = "target"
	f.highestID = lastID
	return f
}

// merge works like a client, and returns the number of appends.
func (f *fixture) merge(source *State, sel Selection) (appends int) {
	f.t.Helper()
	foreign := ForeignIDs{source, "c", source.Missing(sel).IDs, f.writer.NowMillis}
	for ; appends < 10; appends++ {
		c, err := f.Merge(source, sel)
		testkit.Must(f.t, err)

		records := f.RecordsWithSkip(c, foreign)
		if len(records) == 0 {
			return appends
		}

		batch, err := recordbatch.Encode(nil, recordbatch.None, records)
		testkit.Must(f.t, err)
		f.store(batch)
	}

	f.t.Fatal("the merge does not end")
	return 0
}

// wantVersions compares with a list of the form SUBJECT/VERSION=ID, with a ~ for a soft deletion.
func wantVersions(t testing.TB, s *State, want string) {
	t.Helper()
	var got []string
	for v := range s.All(true) {
		got = append(got, fmt.Sprintf("%s/%d=%d%s", v.Subject, v.Number, v.ID, map[bool]string{true: "~"}[v.IsDeleted]))
	}
	if strings.Join(got, " ") != want {
		t.Errorf("versions = %s, want %s", got, want)
	}
}

func TestMergeSelectsNeededSchemas(t *testing.T) {
	source := newFixture(t)
	source.register("common.proto", "c")
	source.register("common.proto", "cd")
	source.register("orders-value", "a", Reference{"c", "common.proto", 1})
	source.register("orders-shop.Order", "o")
	source.register("orders-eu-value", "e")
	source.register("gone-value", "g")
	source.register("shop.Item", "i")
	guid := source.register("shop.Item", "ij").GUID()
	source.register("other-key", "o")
	source.commit(source.DeleteSubject("gone-value", false))

	target := newTarget(t, 0)
	sel := Selection{Topics: map[string]string{"orders": "copy"}, IDs: []int{4, 6}, GUIDs: []string{guid}}
	target.merge(source.State, sel)
	wantVersions(t, target.State, "common.proto/1=1 copy-shop.Order/1=4 copy-value/1=3 gone-value/1=6~ "+
		"shop.Item/1=7 shop.Item/2=8")

	if n := target.merge(source.State, sel); n != 0 {
		t.Errorf("a repeated merge made %d appends, want 0", n)
	}
	if v := target.register("new", "n"); v.ID <= 8+skippedIDs {
		t.Errorf("the next ID is %d, want one above %d", v.ID, 8+skippedIDs)
	}
}

func TestMergeRejectsConflicts(t *testing.T) {
	source := newFixture(t)
	source.register("common", "c")
	source.register("orders-value", "a", Reference{"c", "common", 1})

	sameID := newTarget(t, 0)
	sameID.register("logins-value", "x")

	sameReference := newTarget(t, 100)
	sameReference.register("common", "x")

	readOnly := newTarget(t, 100)
	readOnly.commit(readOnly.SetMode("", Fields{modeField: encodeJSON(modeReadOnly)}, false))

	for want, target := range map[string]*fixture{
		"schema ID 1 belongs": sameID, "references version 1": sameReference, "READONLY": readOnly,
	} {
		if _, err := target.Merge(source.State, ordersOnly); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Merge() = %v, want an error with %q", err, want)
		}
	}

	spelling := newTarget(t, 0)
	spelling.register("logins-value", "C")
	spelling.merge(source.State, ordersOnly)
	wantVersions(t, spelling.State, "common/1=1 logins-value/1=1 orders-value/1=2")
}

func TestMergeIntoExistingSubject(t *testing.T) {
	source := newFixture(t)
	source.register("orders-value", "a")
	earlier := source.State
	source.register("orders-value", "ab")

	behind := newTarget(t, 0)
	behind.merge(earlier, ordersOnly)
	behind.merge(source.State, ordersOnly)
	wantVersions(t, behind.State, "orders-value/1=1 orders-value/2=2")

	behind.commit(behind.DeleteVersion("orders-value", 2, false))
	behind.merge(source.State, ordersOnly)
	wantVersions(t, behind.State, "orders-value/1=1 orders-value/2=2~")

	behind.commit(behind.DeleteSubject("orders-value", false))
	behind.merge(source.State, ordersOnly)
	wantVersions(t, behind.State, "orders-value/1=1 orders-value/2=2")

	diverged := newTarget(t, 100)
	diverged.register("orders-value", "x")
	diverged.merge(source.State, ordersOnly)
	wantVersions(t, diverged.State, "orders-value/1=101 orders-value/3=1~ orders-value/4=2~")

	diverged.commit(diverged.DeleteSubject("orders-value", false))
	diverged.merge(source.State, ordersOnly)
	if v, err := diverged.Version("orders-value", Latest, false); err != nil || v.ID != 2 {
		t.Errorf("the latest version of a deleted subject after a merge = %+v, %v, want ID 2", v, err)
	}
}

func TestMergeKeepsDeletions(t *testing.T) {
	f := newFixture(t)
	f.register("orders-value", "a")
	f.register("orders-value", "ab")
	backedUp := f.State
	f.commit(f.DeleteVersion("orders-value", 2, false))
	f.commit(f.DeleteVersion("orders-value", 2, true))

	f.merge(backedUp, ordersOnly)
	wantVersions(t, f.State, "orders-value/1=1 orders-value/2=2~")

	f.commit(f.DeleteSubject("orders-value", false))
	f.merge(backedUp, Selection{Topics: map[string]string{"orders": "copy"}})
	wantVersions(t, f.State, "copy-value/1=1 copy-value/2=2 orders-value/1=1~ orders-value/2=2~")
}

func TestMergeTopicByTopicGivesLatestVersion(t *testing.T) {
	source := newFixture(t)
	source.register("pay-value", "c")
	earlier := source.State
	source.register("orders-value", "a", Reference{"c", "pay-value", 1})
	source.register("pay-value", "cd")
	backedUp := source.State

	target := newTarget(t, 0)
	target.merge(backedUp, ordersOnly)
	target.merge(backedUp, Selection{Topics: map[string]string{"pay": "pay"}})
	wantVersions(t, target.State, "orders-value/1=2 pay-value/1=1 pay-value/2=3")

	for _, state := range []*State{earlier, backedUp} {
		source.merge(state, Selection{Topics: map[string]string{"pay": "copy"}})
	}
	wantVersions(t, source.State, "copy-value/1=1 copy-value/2=3 orders-value/1=2 pay-value/1=1 pay-value/2=3")
}

func TestMergeKeepsCompatibilityLevel(t *testing.T) {
	source := newFixture(t)
	source.register("orders-value", "a")
	c, err := source.SetConfig("", Fields{levelField: encodeJSON("FULL")})
	source.commit(nil, c, err)

	for _, isAll := range []bool{false, true} {
		target := newTarget(t, 0)
		target.merge(source.State, Selection{Topics: ordersOnly.Topics, All: isAll})
		if own, global := target.Level("orders-value"), target.Level(""); own != "FULL" || (global == "FULL") != isAll {
			t.Errorf("with All=%t, the subject has the level %s, and the registry %s", isAll, own, global)
		}
	}
}

func TestMergeSplitsLargeChange(t *testing.T) {
	source := newFixture(t)
	for _, letters := range []string{"a", "ab", "abc"} {
		source.register("orders-value", strings.Repeat("a", mergeBatchBytesMax/2)+letters)
	}

	target := newTarget(t, 0)
	if n := target.merge(source.State, ordersOnly); n != 3 {
		t.Errorf("the merge made %d appends, want 3", n)
	}
	wantVersions(t, target.State, "orders-value/1=1 orders-value/2=2 orders-value/3=3")
}

func TestMergeSkipsOnlyPlausibleIDs(t *testing.T) {
	target := newTarget(t, 0)
	target.register("s", "a")
	target.merge(NewState(), Selection{IDs: []int{50_000, math.MaxInt32 - 1}})
	if v := target.register("t", "b"); v.ID != 50_001+skippedIDs {
		t.Errorf("the next ID is %d, want %d", v.ID, 50_001+skippedIDs)
	}
}

// A restore into the original cluster must not make the IDs jump.
func TestMergeIntoSourceSkipsNoID(t *testing.T) {
	f := newFixture(t)
	f.register("orders-value", "a")
	f.merge(f.State, Selection{Topics: map[string]string{"orders": "copy"}})
	f.register("s", "b")
	wantVersions(t, f.State, "copy-value/1=1 orders-value/1=1 s/1=2")
}

func TestSupplementAddsOnlyCarriedIDs(t *testing.T) {
	f := newFixture(t)
	f.register("orders-value", "a")
	earlier := f.State
	f.register("orders-value", "ab")
	f.register("orders-value", "abc")

	got, err := earlier.Supplement(f.State, Selection{Topics: ordersOnly.Topics, IDs: []int{1, 2}})
	testkit.Must(t, err)
	wantVersions(t, got, "orders-value/1=1 orders-value/2=2")
	if !got.HasPassed(3) {
		t.Error("the result could assign ID 3, which the later state has")
	}
}

func TestExportKeepsVersionsAndLastID(t *testing.T) {
	f := newFixture(t)
	guid := f.register("kept", "a").GUID()
	f.register("deleted", "b")
	f.register("purged", "c")
	f.commit(f.DeleteSubject("deleted", false))
	f.commit(f.DeleteSubject("purged", false))
	f.commit(f.DeleteSubject("purged", true))
	c, err := f.SetConfig("kept", Fields{levelField: encodeJSON("NONE")})
	f.commit(nil, c, err)

	got, err := Import(f.Export())
	testkit.Must(t, err)
	wantVersions(t, got, "deleted/1=2~ kept/1=1")
	if got.WithGUID(guid) == nil || got.Level("kept") != "NONE" || !got.HasPassed(3) {
		t.Errorf("Import(Export()) has lost the GUID, the level or the last ID: %+v", got)
	}
}
