package console

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// randomLogs returns partitions with gaps and large records, in which each record has its own time.
// A record with a key is a match.
func randomLogs(random *rand.Rand) (logs [][]*storedRecord, ends offsetCursor, matchTimes []int64, total int64) {
	n := 1 + random.IntN(12)
	logs, ends = make([][]*storedRecord, n), make(offsetCursor, n)
	large := make([]byte, chunkBytesMax/3)
	matchEvery := []int{1, 10, 500}[random.IntN(3)]
	total = int64(random.IntN(1500))

	for i := range total {
		p := min(random.IntN(n), random.IntN(n))
		r := &storedRecord{storedAtMs: i}
		if random.IntN(100) == 0 {
			ends[p] += []int64{1, 5000, 1 << 40}[random.IntN(3)]
		}

		if random.IntN(matchEvery) == 0 {
			r.Key, matchTimes = []byte("k"), append(matchTimes, i)
		} else if random.IntN(20) == 0 {
			r.Value = large
		}

		r.Offset = ends[p]
		ends[p]++
		logs[p] = append(logs[p], r)
	}
	return logs, ends, matchTimes, total
}

func matchResultOf(r *storedRecord) matchResult {
	switch {
	case r.Key != nil:
		return isMatch
	case r.Offset%3 == 0:
		return isUnfilterable
	}
	return isMismatch
}

func newSliceScan(partition int, log []*storedRecord, low, high int64, backward bool) *partitionScan {
	s := &partitionScan{partition: uint32(partition), backward: backward, low: low, high: high}
	s.read = func(_ context.Context, from, to int64, visit func(*storedRecord, matchResult) bool) error {
		for _, r := range log {
			if r.Offset >= from && r.Offset < to && !visit(r, matchResultOf(r)) {
				break
			}
		}
		return nil
	}
	return s
}

// The steps of a search return every match once and in order across partitions, and count every
// record once. That holds in both directions, and also if every step is out of time.
func TestMergeMatchesAcrossSteps(t *testing.T) {
	random := testkit.Rand()
	for range 200 {
		logs, highs, want, total := randomLogs(random)
		wantCounts := recordCounts{records: total}
		for _, r := range slices.Concat(logs...) {
			if matchResultOf(r) == isUnfilterable {
				wantCounts.unfilterable++
			}
		}

		lows := make(offsetCursor, len(logs))
		backward := random.IntN(2) == 0
		if backward {
			slices.Reverse(want)
		}

		deadline := time.Now().Add(time.Duration(random.IntN(2)) * time.Hour)
		var got []int64
		var searched recordCounts
		for step, hasMore := int64(0), true; hasMore; step++ {
			if step > total {
				t.Fatalf("the search of %d records has not ended after %d steps", total, step)
			}

			scans := make([]*partitionScan, len(logs))
			for p := range scans {
				scans[p] = newSliceScan(p, logs[p], lows[p], highs[p], backward)
			}
			for _, r := range mergeMatches(t.Context(), scans, recordsPerPageMax, deadline) {
				got = append(got, r.StoredMs)
			}

			hasMore = false
			for p, s := range scans {
				var n recordCounts
				n, lows[p], highs[p] = s.progress()
				searched = searched.plus(n)
				hasMore = hasMore || lows[p] < highs[p]
			}
		}

		if !slices.Equal(got, want) || searched != wantCounts {
			t.Fatalf("search (backward: %t) = %v in %+v, want %v in %+v", backward, got, searched, want, wantCounts)
		}
	}
}
