package backup

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

// salvageSample is a segment file whose records each have their offset as their value.
type salvageSample struct {
	segment   Segment
	data      []byte
	positions []int // of each batch, and of the end
}

// newSalvageSample returns six batches of two records. If hasGaps is true, a gap precedes most of them.
func newSalvageSample(t testing.TB, hasGaps bool) *salvageSample {
	s := &salvageSample{segment: Segment{Start: 250, End: 250}}
	for i := range 6 {
		if hasGaps && i != 3 {
			s.segment.End++
			s.segment.Gaps++
		}

		base := s.segment.End
		batch, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{
			{Value: fmt.Append(nil, base)}, {Value: fmt.Append(nil, base+1)},
		})
		testkit.Must(t, err)
		recordbatch.SetBase(batch, base, 0)

		s.positions = append(s.positions, len(s.data))
		s.data = append(s.data, batch...)
		s.segment.End += 2
	}

	s.positions = append(s.positions, len(s.data))
	s.segment.Bytes = int64(len(s.data))
	return s
}

// salvage checks that every record is either saved at its offset, or reported as lost. It returns the
// number of saved batches.
func (s *salvageSample) salvage(t *testing.T, damage string, data []byte) int {
	t.Helper()
	saved, lost := salvageSegment(data, &s.segment)
	for _, b := range saved {
		records, err := recordbatch.Decode(data[b.position : b.position+b.bytes])
		if err != nil || string(records[0].Value) != fmt.Sprint(b.base) {
			t.Fatalf("%s: saved %+v at offset %d, error %v", damage, records, b.base, err)
		}
	}

	for _, position := range s.positions[:len(s.positions)-1] {
		info, _, _ := parseIntactBatch(s.data[position:])
		isSaved := slices.ContainsFunc(saved, func(b intactBatch) bool { return b.base == info.BaseOffset })
		isLost := slices.ContainsFunc(lost, func(o offsetSpan) bool {
			return o.first <= info.BaseOffset && info.EndOffset() <= o.end
		})
		if isSaved == isLost {
			t.Fatalf("%s: offset %d is saved = %t and lost = %t, want one of them",
				damage, info.BaseOffset, isSaved, isLost)
		}
	}
	return len(saved)
}

func flipped(data []byte, bits ...int) []byte {
	data = bytes.Clone(data)
	for _, bit := range bits {
		data[bit/8] ^= 1 << (bit % 8)
	}
	return data
}

func TestSalvageAfterAnyBitFlip(t *testing.T) {
	for _, hasGaps := range []bool{false, true} {
		s := newSalvageSample(t, hasGaps)
		batchBytes := s.positions[1]

		for bit := range 8 * len(s.data) {
			want := 5
			switch at := bit / 8 % batchBytes; {
			case at < 8 || at >= batchPrefixBytes && at < batchMagicAt: // the base offset or the epoch
				want = map[bool]int{false: 6, true: 0}[hasGaps]
			case hasGaps && at < batchLastOffsetDeltaAt+4: // the header no longer confirms the next batch
				want = 4
			}

			damage := fmt.Sprintf("gaps %t, byte %d, bit %d", hasGaps, bit/8, bit%8)
			if got := s.salvage(t, damage, flipped(s.data, bit)); got < want {
				t.Fatalf("%s: saved %d batches, want at least %d", damage, got, want)
			}
		}
	}
}

func TestSalvageAfterCutsAndOverwrites(t *testing.T) {
	for _, hasGaps := range []bool{false, true} {
		s := newSalvageSample(t, hasGaps)
		batchBytes := s.positions[1]

		for at := range len(s.data) {
			damage := fmt.Sprintf("gaps %t, byte %d", hasGaps, at)
			if got := s.salvage(t, "truncated: "+damage, s.data[:at]); got != at/batchBytes {
				t.Fatalf("truncated: %s: saved %d batches, want %d", damage, got, at/batchBytes)
			}

			end := min(at+batchBytes, len(s.data))
			s.salvage(t, "removed: "+damage, slices.Concat(s.data[:at], s.data[min(end+1, len(s.data)):]))
			if at%batchBytes == 0 {
				s.salvage(t, "removed batch: "+damage, slices.Concat(s.data[:at], s.data[end:]))
			}
			s.salvage(t, "inserted: "+damage, slices.Concat(s.data[:at], []byte("junk"), s.data[at:]))

			zeroed := slices.Concat(s.data[:at], make([]byte, end-at), s.data[end:])
			if bytes.Equal(zeroed, s.data) {
				continue
			}
			if got := s.salvage(t, "zeroed: "+damage, zeroed); got < 3 || !hasGaps && got < 4 {
				t.Fatalf("zeroed: %s: saved %d batches, want those that are not next to the damage", damage, got)
			}
		}

		if got := s.salvage(t, "appended", append(bytes.Clone(s.data), "a line of text at the end\n"...)); got != 6 {
			t.Errorf("gaps %t: saved %d batches of a longer file, want 6", hasGaps, got)
		}
	}
}

// Without gaps, a corrupt base offset is detected whatever else is corrupt.
func TestSalvageWithCorruptRecordsAndOffset(t *testing.T) {
	s := newSalvageSample(t, false)
	for _, end := range s.positions[1:] {
		for _, start := range s.positions[:6] {
			for bit := range 8 {
				s.salvage(t, fmt.Sprint(end, start, bit), flipped(s.data, 8*(end-2), 8*(start+7)+bit))
			}
		}
	}
}

func TestSalvageIgnoresBatchesInValues(t *testing.T) {
	s := newSalvageSample(t, false)
	outer, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{Value: s.data}, {Value: s.data}})
	testkit.Must(t, err)

	segment := &Segment{End: 1000, Bytes: int64(len(outer))}
	if saved, _ := salvageSegment(flipped(outer, 8*30), segment); len(saved) > 0 {
		t.Errorf("salvageSegment() = %+v, want none of the batches inside the corrupt one", saved)
	}
}

func FuzzSalvageSegment(f *testing.F) {
	s := newSalvageSample(f, true)
	f.Add(s.data, s.segment.Gaps)
	f.Add(flipped(s.data, 1000), int64(0))

	f.Fuzz(func(t *testing.T, data []byte, gaps int64) {
		segment := s.segment
		segment.Gaps = gaps

		var saved []intactBatch
		decodetest.Bounded(t, len(data), decodetest.PerByte, func() { saved, _ = salvageSegment(data, &segment) })
		if !areInOrder(saved, &segment) {
			t.Errorf("salvageSegment() = %+v, want ascending offsets within %+v", saved, segment)
		}
	})
}

func (r *fixture) restoreSkipping(o RestoreOptions) (offsets []int64, notes string) {
	r.Helper()
	o.Note = func(note string) { notes += note + "\n" }
	_, err := r.restoreWith(o)
	r.must(err)

	for _, record := range r.storedRecords("a", 0) {
		offsets = append(offsets, record.Offset)
	}
	return offsets, notes
}

func TestSkipDamagedSavesIntactBatches(t *testing.T) {
	r, p := newFixture(t), newInMemoryBackupLocation()
	r.cluster.CreateTopic("a", 1)
	for range 4 {
		r.appendBatches("a", 0, 1, 1, 1)
		r.backupWithRestorePoints(p, 1)
	}

	files := p.segmentFiles(1)
	p.files[files[0]] = flipped(p.files[files[0]], 8*recordbatch.HeaderBytes)
	delete(p.files, files[1])
	p.files[files[2]] = flipped(p.files[files[2]], 8*7)
	p.files[files[3]] = p.files[files[3]][:len(p.files[files[3]])-1]

	to := newFixture(t)
	_, err := to.restoreWith(RestoreOptions{Place: p})
	wantError(t, err, ErrDamaged, "nothing was restored", "--skip-damaged")

	for range 2 { // the second restore finds the records
		offsets, notes := to.restoreSkipping(RestoreOptions{Place: p, SkipDamaged: true})
		if got := fmt.Sprint(offsets); got != "[1 2 6 7 8 9 10]" {
			t.Errorf("Restore(SkipDamaged) stored the offsets %s, want [1 2 6 7 8 9 10]", got)
		}
		for _, want := range []string{"0 to 0", "3 to 5", "11 to 11"} {
			if strings.Count(notes, "skipped: a/0 offsets "+want+"\n") != 1 || strings.Count(notes, "skipped") != 3 {
				t.Errorf("Restore(SkipDamaged) notes = %q, want three lost ranges, including %s", notes, want)
			}
		}
	}
}

func TestSkipDamagedDoesNotSkipOutage(t *testing.T) {
	_, p := newIndexedBackup(t, 2)
	p.failWhen = func(_, name string) bool { return segmentPathPattern.MatchString(name) }
	_, err := newFixture(t).restoreWith(RestoreOptions{Place: p, SkipDamaged: true})
	wantError(t, err, errObjectStoreDown)
}

// Restore point i ends at hour i, and has the offsets up to i.
func TestDamagedPointSparesOtherPoints(t *testing.T) {
	pointFile := func(i int) func(*Manifest) string {
		return func(m *Manifest) string { return m.Points[i].file.File }
	}
	segmentFile := func(i int) func(*Manifest) string {
		return func(m *Manifest) string { return m.Topics[0].Partitions[0].Segments[i].File }
	}

	for name, c := range map[string]struct {
		lose      func(*Manifest) string
		until     time.Duration
		needsFlag bool
		want      string
	}{
		"the point before":       {pointFile(0), time.Hour, false, "[0 1]"},
		"the point after":        {pointFile(2), time.Hour, false, "[0 1]"},
		"a later segment":        {segmentFile(2), time.Hour, false, "[0 1]"},
		"the next point":         {pointFile(2), 90 * time.Minute, true, "[0 1]"},
		"the next segment":       {segmentFile(2), 90 * time.Minute, true, "[0 1]"},
		"an earlier segment":     {segmentFile(0), 90 * time.Minute, true, "[1]"},
		"the previous point":     {pointFile(1), 90 * time.Minute, true, "[0 1]"},
		"the latest, for itself": {pointFile(2), 0, true, "[0 1]"},
	} {
		t.Run(name, func(t *testing.T) {
			_, p := newIndexedBackup(t, 3)
			delete(p.files, c.lose(mustVerifyLocation(t, p)))

			to, o := newFixture(t), RestoreOptions{Place: p}
			if c.until > 0 {
				o.Until = baseTime.Add(c.until)
			}
			if c.needsFlag {
				_, err := to.restoreWith(o)
				if !errors.Is(err, ErrRefused) {
					t.Errorf("Restore() = %v, want ErrRefused", err)
				}
				wantError(t, err, ErrDamaged, "--skip-damaged")
			}

			o.SkipDamaged = c.needsFlag
			if offsets, notes := to.restoreSkipping(o); fmt.Sprint(offsets) != c.want {
				t.Errorf("Restore() stored the offsets %v with the notes %q, want %s", offsets, notes, c.want)
			}
		})
	}
}

func TestDamagedTopicSparesOtherTopics(t *testing.T) {
	r, p := newFixture(t), newInMemoryBackupLocation()
	r.setLeaderClock(-10)
	for _, topic := range []string{"a", "b"} {
		r.cluster.CreateTopic(topic, 1)
		r.appendBatches(topic, 0, 3)
	}

	r.backupWithRestorePoints(p, 1)
	delete(p.files, p.segmentFiles(2)[0])
	rewriteWithIndex(t, p, spacePointsHourly)

	to := newFixture(t)
	to.restoreSkipping(RestoreOptions{Place: p, Topics: []string{"a"}, Until: baseTime.Add(-time.Minute)})
	to.wantSameRecords("a", 0, r, "a")
}
