package compaction

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// TestCompactionMatchesModel runs compaction passes step by step, interleaved with appends,
// truncations, restarts and new terms. After each step it compares the partition with the list of
// appended records.
func TestCompactionMatchesModel(t *testing.T) {
	t.Parallel()
	for run := range uint64(testkit.QuickOrLong(testkit.ShortOrFull(15, 60), 3000)) {
		rng := rand.New(rand.NewPCG(uint64(testkit.Seed()), run))
		m := &model{
			fixture: newFixture(t, Limits{KeyMapBytes: 16 << rng.IntN(7), PackBytes: 100 << rng.IntN(5)}),
			rng:     rng,
			policy:  compactImmediatelyPolicy,
		}

		m.policy.MinLagMillis, m.policy.HeadBytes, m.policy.HeadMillis =
			rng.Int64N(2)*300, rng.Int64N(400), rng.Int64N(500)
		var pass *Pass
		for range 60 {
			if pass == nil || pass.Finished() || rng.IntN(30) == 0 {
				pass = m.startPass(m.policy)
			}

			if pass == nil {
				m.applyRandomChange()
			} else {
				m.runCompactionStep(pass, m.applyRandomChange)
			}
			m.checkInvariants()
		}

		for range 3 {
			m.nowMillis += 2000
			m.compact(m.policy)
		}

		m.checkInvariants()
		m.checkFullyCompacted()
	}
}

type model struct {
	*fixture
	rng    *rand.Rand
	policy Policy
}

func (m *model) applyRandomChange() {
	m.nowMillis += m.rng.Int64N(200)
	switch n := m.rng.IntN(40); {
	case n < 16:
		m.appendBatches(m.randomBatch(), m.randomBatch())
	case n < 19:
		m.appendWithOffsetGaps()
	case n < 22:
		m.term++
		m.reopen()
	case n < 24:
		m.truncate()
	}
}

func (m *model) randomBatch() []byte {
	records := make([]recordbatch.Record, 1+m.rng.IntN(4))
	for i := range records {
		records[i] = recordbatch.Record{
			Key:             []byte{byte(m.rng.IntN(12))},
			Value:           bytes.Repeat([]byte{byte(len(m.appendedRecords))}, m.rng.IntN(60)),
			TimestampMillis: m.rng.Int64N(100),
		}

		if n := m.rng.IntN(20); n == 0 {
			records[i].Key = nil
		} else if n < 5 {
			records[i].Value = nil
		}
	}

	return must(recordbatch.Compress(must(recordbatch.Encode(nil, recordbatch.None, records)),
		recordbatch.Codec(m.rng.IntN(5)*m.rng.IntN(2))))
}

func (m *model) appendWithOffsetGaps() {
	b := must(recordbatch.Filter(must(recordbatch.Inflate(m.randomBatch())), func(r recordbatch.KeyedRecord) bool {
		return r.Offset != 1
	}))
	base := m.machine.Summary().HighWatermark + raftcore.Offset(m.rng.Int64N(5)<<(33*m.rng.IntN(2)))
	c := partition.NewAppend(b, partition.AppendOptions{KeepOffsets: true, BaseOffset: base})
	m.appendBatches(c.AppendTo(nil))
}

// truncate deletes records by offset, age or size.
func (m *model) truncate() {
	var t partition.Truncation
	var ok bool
	var err error
	retention := partition.Retention{Millis: m.rng.Int64N(2) * 2000, Bytes: m.rng.Int64N(2) * 700}
	m.withSource(func(s *Source) {
		if retention == (partition.Retention{}) && len(m.appendedRecords) > 0 {
			t, ok, err = partition.NewTruncationToOffset(s.view, testPrefix,
				raftcore.Offset(m.appendedRecords[m.rng.IntN(len(m.appendedRecords))].Offset+1))
		} else {
			t, ok, err = retention.PlanTruncation(s.view, testPrefix, s.entries, m.nowMillis)
		}
	})

	if !must(ok, err) {
		return
	}
	if o := m.appendAndApplyEntry(encodeCommand(t.Command()))[0]; o.Verdict != raftcore.Accepted {
		m.t.Fatalf("Apply(truncation %+v) = %v, want Accepted", t, o.Verdict)
	}
	if retention.Bytes > 0 && retention.Millis == 0 && m.machine.Bytes() < retention.Bytes {
		m.t.Fatalf("size retention left %d bytes, want at least %d", m.machine.Bytes(), retention.Bytes)
	}

	for _, r := range m.readAll(1 << 20) {
		if retention.Millis > 0 && r.appendMillis < m.nowMillis-retention.Millis {
			m.t.Fatalf("retention kept the expired record %+v", r)
		}
	}
}

func (m *model) checkInvariants() {
	s := m.machine.Summary()
	served := m.readAll(m.rng.IntN(500))
	rest := served
	hasOlderRecord := map[string]bool{}

	for i, r := range m.appendedRecords {
		if len(rest) > 0 && rest[0].Offset == r.Offset {
			if !reflect.DeepEqual(rest[0], r) {
				m.t.Fatalf("read %+v, but appended %+v", rest[0], r)
			}
			if r.Key != nil && hasOlderRecord[string(r.Key)] && raftcore.Offset(r.Offset) < s.CleanEnd {
				m.t.Fatalf("key %x occurs twice before CleanEnd %d, want at most once", r.Key, s.CleanEnd)
			}

			rest = rest[1:]
			hasOlderRecord[string(r.Key)] = r.Key != nil || hasOlderRecord[""]
			continue
		}

		superseded := r.Key != nil && slices.ContainsFunc(m.appendedRecords[i+1:], func(later storedRecord) bool {
			return later.Key != nil && bytes.Equal(later.Key, r.Key) && raftcore.Offset(later.Offset) < s.Horizon &&
				later.appendMillis <= m.nowMillis-m.policy.MinLagMillis
		})
		expired := r.Key != nil && r.Value == nil && !hasOlderRecord[string(r.Key)] &&
			raftcore.Offset(r.Offset) < s.PurgedEnd && i < len(m.appendedRecords)-1
		if raftcore.Offset(r.Offset) >= s.LogStart && !superseded && !expired {
			m.t.Fatalf("Read() omits record %+v, which is not truncated, superseded or expired; summary %+v", r, s)
		}
	}

	if len(rest) > 0 {
		m.t.Fatalf("read %+v, which was never appended", rest[0])
	}

	m.withSource(func(s *Source) {
		m.checkTimestampSearch(s, served)
		m.checkLeaderEpochEndOffset(s, served)
		m.checkEntriesKeptAfterTruncation(s)
	})
}

func (m *model) checkTimestampSearch(s *Source, served []storedRecord) {
	millis := m.rng.Int64N(110)
	latest := int64(-1)
	for _, r := range served {
		latest = max(latest, r.TimestampMillis)
	}

	compare := func(millis int64, got partition.Timed, ok bool, err error) {
		i := slices.IndexFunc(served, func(r storedRecord) bool { return r.TimestampMillis >= millis })
		if must(ok, err) != (i >= 0) || ok && int64(got.Offset) != served[i].Offset {
			m.t.Fatalf("the search for timestamp %d found %+v (%v), want record %d of %+v", millis, got, ok, i, served)
		}
	}

	got, ok, err := partition.FindByTimestamp(s.view, testPrefix, s.entries, nil, millis)
	compare(millis, got, ok, err)
	got, ok, err = partition.FindMaxTimestamp(s.view, testPrefix, s.entries, nil)
	compare(latest, got, ok, err)
}

// checkLeaderEpochEndOffset checks the end offset that the partition reports for a random leader
// epoch (Raft term):
//
//   - Every record of that term or an earlier term must be before the end offset. Otherwise a
//     consumer would conclude that the log was truncated.
//   - No record of a later term that the partition still serves may be before the end offset.
func (m *model) checkLeaderEpochEndOffset(s *Source, served []storedRecord) {
	term := 1 + m.rng.Uint64N(m.term)
	_, end, err := partition.LeaderEpochEndOffset(s.view, testPrefix, s.entries, term)
	end = must(end, err)
	if slices.ContainsFunc(m.appendedRecords, func(r storedRecord) bool {
		return r.term <= term && r.Offset >= int64(end)
	}) ||
		slices.ContainsFunc(served, func(r storedRecord) bool { return r.term > term && r.Offset < int64(end) }) {
		m.t.Fatalf(
			"LeaderEpochEndOffset(%d) = %d, want an offset between that epoch's records and those of "+
				"later epochs: %+v", term, end, served)
	}
}

// checkEntriesKeptAfterTruncation checks which entries remain in storage after the Raft log is
// truncated. Every pack (a Raft entry of compacted records) must remain, and no other truncated
// entry may.
func (m *model) checkEntriesKeptAfterTruncation(s *Source) {
	isPack := map[raftcore.Index]bool{}
	_, found, err := partition.FindPack(s.view, testPrefix, 0, func(p *partition.Pack) bool {
		isPack[p.RaftIndex] = true
		return false
	})
	must(found, err)

	for i := range m.log.AppliedState().LastTruncated.Index + 1 {
		if _, _, err := s.entries(i); isPack[i] && err != nil || !isPack[i] && !errors.Is(err, store.ErrNotFound) {
			m.t.Fatalf(
				"reading truncated entry %d (holds compacted records: "+
					"%v) = %v, want nil if it does, else ErrNotFound", i, isPack[i], err)
		}
	}
}

func (m *model) checkFullyCompacted() {
	served := m.readAll(1 << 20)
	s := m.machine.Summary()
	if s.DirtyStart() != s.HighWatermark || s.RowBytes != 0 {
		m.t.Fatalf("summary after full compaction = %+v, want no dirty range and RowBytes 0", s)
	}

	for i, r := range served {
		if r.Key != nil && r.Value == nil && i < len(served)-1 {
			m.t.Fatalf("full compaction kept expired tombstone %+v, want it removed", r)
		}
	}
}
