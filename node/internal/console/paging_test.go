package console

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// newSliceRecordSource returns a source that reads the records in [low, high) from a slice.
func newSliceRecordSource(log []displayRecord, low, high int64, backward bool) *recordSource {
	s := &recordSource{
		backward:          backward,
		unreadStartOffset: low,
		unreadEndOffset:   high,
		boundaryOffset:    low,
		recordsPerReadMax: math.MaxInt,
	}

	if backward {
		s.boundaryOffset = high
	}

	s.read = func(_ context.Context, from, to int64, limit int) (found []displayRecord, _ error) {
		for _, r := range log {
			if r.Offset >= from && r.Offset < to && len(found) < limit {
				found = append(found, r)
			}
		}
		return found, nil
	}
	return s
}

// Paging in either direction yields every record once and in order, whatever the gaps between the
// offsets.
func TestMergeRecordsWithOffsetGaps(t *testing.T) {
	random := testkit.Rand()
	for range 100 {
		n := 1 + random.IntN(30)
		logs := make([][]displayRecord, n)
		ends := make(offsetCursor, n)
		want := []int64(nil)

		for i := range int64(random.IntN(200)) {
			p := min(random.IntN(n), random.IntN(n))
			ends[p] += []int64{0, 0, 0, 1, 30, 1 << 40}[random.IntN(6)]
			logs[p] = append(logs[p], displayRecord{Partition: uint32(p), Offset: ends[p], StoredMs: i})
			want = append(want, i)
			ends[p] += 1 + []int64{0, 0, 0, 1 << 20}[random.IntN(4)]
		}

		for _, backward := range []bool{false, true} {
			cursor := make(offsetCursor, n)
			got := []int64(nil)
			if backward {
				cursor = slices.Clone(ends)
				slices.Reverse(want)
			}

			for len(got) < len(want) {
				sources := make([]*recordSource, n)
				for p := range sources {
					sources[p] = newSliceRecordSource(logs[p], cursor[p], ends[p], false)
					if backward {
						sources[p] = newSliceRecordSource(logs[p], 0, cursor[p], true)
					}
				}

				page := mergeRecords(t.Context(), sources, recordsPerPageMax)
				if full := min(recordsPerPageMax, len(want)-len(got)); len(page) != full {
					t.Fatalf("mergeRecords(backward %v) = %d records, want %d", backward, len(page), full)
				}

				for _, r := range page {
					got = append(got, r.StoredMs)
				}

				for p, s := range sources {
					cursor[p] = s.boundaryOffset
				}
			}

			if !slices.Equal(got, want) {
				t.Fatalf("paging (backward %v) returned records %v, want %v", backward, got, want)
			}
		}
	}
}

func TestMergeRecordsSurvivesFailedPartition(t *testing.T) {
	failed := newSliceRecordSource(nil, 3, 9, true)
	failed.read = func(context.Context, int64, int64, int) ([]displayRecord, error) { return nil, errors.New("down") }
	page := mergeRecords(t.Context(),
		[]*recordSource{failed, newSliceRecordSource([]displayRecord{{Offset: 4}}, 0, 5, true)}, recordsPerPageMax)
	if len(page) != 1 || failed.err == nil || failed.boundaryOffset != 9 {
		t.Errorf(
			"mergeRecords(1 failed partition) = %d records, error %v, offset %d, want 1 record, an error, offset 9",
			len(page), failed.err, failed.boundaryOffset)
	}
}

func FuzzParseOffsetCursor(f *testing.F) {
	for _, s := range []string{"", "0", "1.2.3", "1.2.3.4", "-1", "+1", "1..2", "9223372036854775808"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		cursor, err := parseOffsetCursor(s, 3)
		if err != nil {
			return
		}

		if again, err := parseOffsetCursor(cursor.String(), 3); err != nil || !slices.Equal(again, cursor) ||
			slices.Min(cursor) < 0 {
			t.Errorf("parseOffsetCursor(%q) = %v, after a round trip %v, %v, want the same non-negative offsets",
				s, cursor, again, err)
		}
	})
}

func FuzzParseACLToken(f *testing.F) {
	token, err := aclRow{&multiraftv1.AccessRule{Principal: "User:a", Kind: "group", Name: " a\nb", Deny: true}}.Token()
	if err != nil {
		f.Fatal(err)
	}

	f.Add(token)
	f.Fuzz(func(t *testing.T, s string) {
		rule, err := parseACLToken(s)
		if err != nil || proto.Size(rule.AccessRule) == 0 {
			return
		}

		token, err := rule.Token()
		again, parseErr := parseACLToken(token)
		if err != nil || parseErr != nil || !proto.Equal(again.AccessRule, rule.AccessRule) {
			t.Errorf("round trip of ACL token %q: encode error %v, parse error %v, want no errors and the same ACL",
				s, err, parseErr)
		}
	})
}
