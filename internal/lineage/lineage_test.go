package lineage

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"
)

func testStartupID(b byte) []byte { return bytes.Repeat([]byte{b}, IDBytes) }

// simulateStartups simulates one node startup for each of ids, and returns the last Start.
func simulateStartups(ids ...byte) (s Start) {
	for _, b := range ids {
		s = s.Next(testStartupID(b))
	}
	return s
}

func TestStartupIDsDetectCopiedDataDir(t *testing.T) {
	for _, row := range []struct {
		what            string
		known, claim    Start
		forked, follows bool
	}{
		{"the same start", simulateStartups(1, 2), simulateStartups(1, 2), false, true},
		{"the next one", simulateStartups(1, 2), simulateStartups(1, 2, 3), false, true},
		{"some starts later", simulateStartups(1, 2), simulateStartups(1, 2, 3, 4, 5), false, true},
		{"a copy started once, like the original", simulateStartups(1, 2, 3), simulateStartups(1, 2, 9), true, false},
		{"a copy started more often", simulateStartups(1, 2, 3), simulateStartups(1, 2, 8, 9), true, false},
		{"a copy with fewer starts is detected by its start count",
			simulateStartups(1, 2, 3), simulateStartups(1, 2), false, false},
		{"a copy made during the current start is undetectable",
			simulateStartups(1, 2), simulateStartups(1, 2, 9), false, true},
		{"nothing is known", Start{Number: 2}, simulateStartups(1, 9), false, true},
		{"nothing is shown", simulateStartups(1, 2), Start{Number: 5, ID: testStartupID(9)}, false, false},
		{"so much later that it could not show it",
			simulateStartups(1, 2), Start{Number: 3 + EarlierMax, ID: testStartupID(9)}, false, true},
		{"no id at all, as the header of a unary call of an old node",
			simulateStartups(1, 2), Start{Number: 2}, false, false},
	} {
		forked := row.claim.ForkedFrom(row.known)
		follows := row.claim.Follows(row.known)
		if forked != row.forked || follows != row.follows {
			t.Errorf("%s: ForkedFrom() = %v, Follows() = %v, want %v, %v",
				row.what, forked, follows, row.forked, row.follows)
		}
	}
}

func TestEarlierStartupIDsAreBounded(t *testing.T) {
	s := Start{Number: 7} // a data directory from an older build has a start number but no IDs
	for b := range byte(2*EarlierMax + 1) {
		s = s.Next(testStartupID(b))
		if len(s.Earlier) != min(int(b), EarlierMax) || !s.Valid() {
			t.Fatalf("Next() = start %d with %d earlier IDs, want a valid start with %d",
				s.Number, len(s.Earlier), min(int(b), EarlierMax))
		}
	}

	if s.Number != 7+2*EarlierMax+1 || s.Earlier[0][0] != 2*EarlierMax-1 || s.Earlier[EarlierMax-1][0] != EarlierMax {
		t.Errorf("last start = number %d with earlier IDs %v to %v, want number %d with IDs %d to %d",
			s.Number, s.Earlier[0], s.Earlier[EarlierMax-1], 7+2*EarlierMax+1, 2*EarlierMax-1, EarlierMax)
	}

	for what, bad := range map[string]Start{
		"a short id":         {ID: testStartupID(1)[1:]},
		"a short earlier id": {Earlier: [][]byte{testStartupID(1), nil}},
		"too many":           {Earlier: append(s.Earlier, testStartupID(1))},
	} {
		if bad.Valid() {
			t.Errorf("Valid(%s) = true, want false", what)
		}
	}
}

// TestStartupIDsDetectRandomDataDirCopies simulates two copies of a data directory. They share a
// random number of startups, and are then started independently.
func TestStartupIDsDetectRandomDataDirCopies(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		common := simulateStartups(rapid.SliceOfN(rapid.ByteRange(0, 99), 1, 80).Draw(t, "common")...)
		grow := func(s Start, label string, from, to byte) Start {
			for _, b := range rapid.SliceOfN(rapid.ByteRange(from, to), 0, 100).Draw(t, label) {
				s = s.Next(testStartupID(b))
			}
			return s
		}

		original := grow(common, "original", 100, 149)
		copied := grow(common, "copied", 150, 199)
		if original.ForkedFrom(common) || original.Number > common.Number && common.ForkedFrom(original) {
			t.Fatal("ForkedFrom() between two starts of one data directory = true, want false")
		}

		apart := original.Number > common.Number && copied.Number >= original.Number &&
			copied.Number-original.Number <= EarlierMax
		if copied.ForkedFrom(original) != apart {
			t.Fatalf("copied at start %d, original now at %d, copy at %d: ForkedFrom() = %v, want %v",
				common.Number, original.Number, copied.Number, !apart, apart)
		}

		if !original.Follows(common) ||
			copied.Number <= original.Number+EarlierMax &&
				copied.Follows(original) != (original.Number == common.Number) {
			t.Fatalf("copied at start %d, original now at %d, copy at %d: original.Follows(common) = %v, "+
				"copied.Follows(original) = %v, want true, %v", common.Number, original.Number, copied.Number,
				original.Follows(common), copied.Follows(original), original.Number == common.Number)
		}
	})
}
