package compaction

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// TestTransactionalReadsMatchReferenceModel interleaves transactions with plain appends,
// compaction, truncations and restarts. After each step it compares all kinds of reads with the
// list of written records.
func TestTransactionalReadsMatchReferenceModel(t *testing.T) {
	t.Parallel()
	for run := range uint64(testkit.QuickOrLong(8, 100)) {
		rng := rand.New(rand.NewPCG(uint64(testkit.Seed()), run))
		m := &transactionModel{
			fixture: newFixture(t, Limits{KeyMapBytes: 16 << rng.IntN(7), PackBytes: 100 << rng.IntN(5)}),
			rng:     rng,
		}

		// Half of the test runs neither compact nor truncate. Aborted transactions then pile up,
		// which tests reads that must load the index of aborted transactions in several pieces.
		m.compactsAndTruncates = run%2 == 0
		var pass *Pass

		for step := range 120 {
			if m.compactsAndTruncates && (pass == nil || pass.Finished()) && rng.IntN(8) == 0 {
				pass = m.startPass(compactImmediatelyPolicy)
			}

			m.applyRandomChange()
			if pass != nil && !pass.Finished() {
				m.runCompactionStep(pass, m.applyRandomChange)
			}
			if step%4 == 3 {
				m.withSource(m.checkAllReads)
			}
		}

		m.finishAndCheckCompaction()
	}
}

type transactionModel struct {
	*fixture
	rng                  *rand.Rand
	compactsAndTruncates bool
	producers            [5]modelProducer
	records              []modelRecord // indexed by offset
}

type modelProducer struct {
	recordbatch.Producer
	transactionCount uint64
	openTransaction  *modelTransaction
}

type modelTransaction struct {
	result     coordinatorv1.TransactionResult
	hasRecords bool
}

type modelRecord struct {
	recordbatch.Record
	*modelTransaction
	isMarker bool
}

func (r *modelRecord) isCommittedData() bool { return !r.isMarker && r.result == transaction.Committed }

func (m *transactionModel) applyRandomChange() {
	m.nowMillis += m.rng.Int64N(200)
	switch n := m.rng.IntN(40); {
	case n < 2:
		m.term++
		m.reopen()
	case n < 4 && m.compactsAndTruncates:
		m.truncate()
	default:
		var payloads [][]byte
		for range 1 + m.rng.IntN(6) {
			payloads = append(payloads, m.randomPayload())
		}
		m.applyPayloads(payloads...)
	}
}

func (m *transactionModel) applyPayloads(payloads ...[]byte) {
	for i, o := range m.appendAndApplyEntry(payloads...) {
		if o.Verdict != raftcore.Accepted {
			m.t.Fatalf("Apply(payload %d) = %+v, want Accepted", i, o)
		}
	}
}

// randomPayload returns a record batch, or a command that begins or ends a transaction. It adds the
// payload's effect to the model.
func (m *transactionModel) randomPayload() []byte {
	// Producer 0 is chosen rarely, so each of its transactions stays open while many transactions
	// of other producers begin and end.
	id := max(m.rng.IntN(len(m.producers)), m.rng.IntN(len(m.producers)))
	p := &m.producers[id]
	switch n := m.rng.IntN(20); {
	case n < 2:
		return m.randomBatch(recordbatch.None, &modelTransaction{result: transaction.Committed})
	case p.openTransaction == nil || n == 2:
		if p.openTransaction != nil { // beginning a new transaction aborts the open one, without a marker
			p.openTransaction.result = transaction.Aborted
		}
		p.ID = int64(id)
		p.transactionCount = p.transactionCount + 1
		p.openTransaction = &modelTransaction{}
		return p.transactionCommand(transaction.NotEnded)
	case n < 12:
		b := m.randomBatch(p.Producer, p.openTransaction)
		recordbatch.SetTransactional(b, true)
		p.Sequence += int32(must(recordbatch.CheckStored(b)).Count)
		return b
	case n < 15:
		return m.endTransaction(p, transaction.Committed)
	}
	return m.endTransaction(p, transaction.Aborted)
}

func (p *modelProducer) transactionCommand(result coordinatorv1.TransactionResult) []byte {
	return encodeCommand(must(partition.EncodeTransactionCommand(&coordinatorv1.ParticipantCommand{
		Id:       "id",
		Producer: &coordinatorv1.ProducerIdentity{Id: p.ID},
		Number:   &coordinatorv1.TransactionNumber{Sequence: p.transactionCount},
		Result:   result,
	})))
}

func (m *transactionModel) endTransaction(p *modelProducer, result coordinatorv1.TransactionResult) []byte {
	p.openTransaction.result = result
	if p.openTransaction.hasRecords {
		m.records = append(m.records, modelRecord{modelTransaction: p.openTransaction, isMarker: true})
	}
	p.openTransaction = nil
	return p.transactionCommand(result)
}

func (m *transactionModel) randomBatch(p recordbatch.Producer, t *modelTransaction) []byte {
	records := make([]recordbatch.Record, 1+m.rng.IntN(3))
	for i := range records {
		// The keys are chosen so that one of them, {0, 0, 0, 0}, equals the key of a transaction
		// abort marker.
		records[i] = recordbatch.Record{Key: []byte{0, 0, 0, byte(m.rng.IntN(12))}, TimestampMillis: m.rng.Int64N(100)}
		if m.rng.IntN(5) > 0 {
			records[i].Value = []byte{byte(len(m.records))}
		}
		m.records = append(m.records, modelRecord{Record: records[i], modelTransaction: t})
		t.hasRecords = true
	}
	return must(recordbatch.Compress(must(recordbatch.Encode(nil, p, records)), recordbatch.Codec(2*(m.rng.IntN(8)/7))))
}

// truncate deletes the oldest records, either by DeleteRecords or by retention. DeleteRecords may
// delete beyond the last stable offset, but retention must not.
func (m *transactionModel) truncate() {
	var t partition.Truncation
	var ok bool
	var err error
	m.withSource(func(s *Source) {
		if m.rng.IntN(2) == 0 {
			t, ok, err = partition.NewTruncationToOffset(s.view, testPrefix,
				raftcore.Offset(m.rng.IntN(len(m.records)+1)))
			return
		}

		retention := partition.Retention{Millis: m.rng.Int64N(2) * 2000, Bytes: m.rng.Int64N(2) * 700}
		t, ok, err = retention.PlanTruncation(s.view, testPrefix, s.entries, m.nowMillis)
		if t.To > s.LastStable {
			m.t.Fatalf("retention truncates to %d, beyond the last stable offset %d", t.To, s.LastStable)
		}
	})

	if must(ok, err) {
		m.applyPayloads(encodeCommand(t.Command()))
	}
}

func (m *transactionModel) checkAllReads(s *Source) {
	stable := raftcore.Offset(len(m.records))
	if i := slices.IndexFunc(m.records, func(r modelRecord) bool { return r.result == transaction.NotEnded }); i >= 0 {
		stable = max(raftcore.Offset(i), s.LogStart)
	}
	if s.LastStable != stable || int(s.HighWatermark) != len(m.records) || s.Summary != m.machine.Summary() {
		m.t.Fatalf("stored summary = %+v, want the in-memory summary, with last stable offset %d and high watermark %d",
			s.Summary, stable, len(m.records))
	}

	randomOptions := func(committedOnly bool) partition.ReadOptions {
		return partition.ReadOptions{
			MaxBytes:               1 << m.rng.IntN(16),
			IndexRowsPerScan:       m.rng.IntN(4),
			ReadCommitted:          committedOnly,
			WithTransactionMarkers: m.rng.IntN(2) == 0,
		}
	}

	from := s.LogStart + raftcore.Offset(m.rng.Int64N(int64(s.HighWatermark-s.LogStart)+1)*m.rng.Int64N(2))
	m.checkRead(s, from, stable, randomOptions(true))
	m.checkTimestampSearch(s, m.checkRead(s, s.LogStart, s.HighWatermark, randomOptions(false)))
	must(partition.LoadOldestRecord(s.view, testPrefix, s.entries))

	_, end, err := partition.LeaderEpochEndOffset(s.view, testPrefix, s.entries, m.term)
	if must(end, err) != s.HighWatermark {
		m.t.Fatalf("LeaderEpochEndOffset(current epoch) = %d, want high watermark %d", end, s.HighWatermark)
	}
}

// checkRead reads from an offset to the end, and returns the offsets of the records.
func (m *transactionModel) checkRead(
	s *Source, from, end raftcore.Offset, opts partition.ReadOptions,
) (offsets []raftcore.Offset) {
	for next := from; next < end; {
		c := must(partition.Read(s.view, testPrefix, s.entries, next, opts))
		if c.Next <= next || c.Next > end || opts.WithTransactionMarkers && len(c.Batches) == 0 {
			m.t.Fatalf(
				"Read(offset %d, %+v) = %+v, want Next to advance to at most %d, "+
					"and a batch if markers are requested", next, opts, c, end)
		}

		for _, b := range c.Batches {
			offsets = append(offsets, m.checkBatch(b, next, opts)...)
		}
		next = c.Next
	}

	rest := offsets
	for o := from; o < end; o++ {
		r := &m.records[o]
		isSelected := r.isCommittedData() || !r.isMarker && !opts.ReadCommitted
		if len(rest) > 0 && rest[0] == o && isSelected {
			rest = rest[1:]
		} else if isSelected && !m.compactionMayHaveRemoved(s, o) {
			m.t.Fatalf("Read(offset %d, %+v) omits offset %d, want it returned; summary %+v", from, opts, o, s.Summary)
		}
	}

	if len(rest) > 0 {
		m.t.Fatalf("Read(offset %d, %+v) returned offset %d of transaction %+v, want it omitted",
			from, opts, rest[0], m.records[rest[0]].modelTransaction)
	}
	return offsets
}

func (m *transactionModel) checkBatch(
	b []byte, from raftcore.Offset, opts partition.ReadOptions,
) (offsets []raftcore.Offset) {
	info := must(recordbatch.CheckStored(b))
	for _, r := range must(recordbatch.Decode(must(recordbatch.Inflate(b)))) {
		switch want := m.records[r.Offset]; {
		case info.Control:
			// A read that skips every offset in its range (for example, aborted records) returns a
			// made-up commit marker. That marker is recognizable by its missing timestamp.
			isSynthetic := info.MaxTimestamp == recordbatch.NoTimestamp
			if !opts.WithTransactionMarkers ||
				!isSynthetic && (!want.isMarker || (r.Key[3] == 1) != (want.result == transaction.Committed)) {
				m.t.Fatalf("Read(%+v) returned marker %+v, want one only if requested and matching %+v", opts, r, want)
			}
		case !bytes.Equal(r.Key, want.Key) || !bytes.Equal(r.Value, want.Value):
			m.t.Fatalf("read %+v, but wrote %+v", r, want.Record)
		case raftcore.Offset(r.Offset) >= from:
			offsets = append(offsets, raftcore.Offset(r.Offset))
		}
	}
	return offsets
}

// compactionMayHaveRemoved reports whether compaction is allowed to have removed the record at
// offset o. Compaction may remove an aborted record, an expired tombstone, or a record that is
// followed by a committed record with the same key.
func (m *transactionModel) compactionMayHaveRemoved(s *Source, o raftcore.Offset) bool {
	r := &m.records[o]
	return o < s.PackedEnd && (r.result == transaction.Aborted || r.Value == nil && o < s.PurgedEnd ||
		o < s.Horizon &&
			slices.ContainsFunc(m.records[o+1:s.Horizon], func(later modelRecord) bool {
				return later.isCommittedData() && bytes.Equal(later.Key, r.Key)
			}))
}

// checkTimestampSearch checks searches by timestamp against offsets, the records that a
// read_uncommitted read returned. A search must find the first of those records at or after its
// timestamp, and never a transaction marker.
func (m *transactionModel) checkTimestampSearch(s *Source, offsets []raftcore.Offset) {
	compare := func(millis int64, got partition.Timed, ok bool, err error) {
		i := slices.IndexFunc(offsets, func(o raftcore.Offset) bool { return m.records[o].TimestampMillis >= millis })
		if must(ok, err) != (i >= 0) || ok && got.Offset != offsets[i] {
			m.t.Fatalf("the search for timestamp %d found %+v (%v), want element %d of %v", millis, got, ok, i, offsets)
		}
	}

	millis := m.rng.Int64N(110)
	latest := int64(0)
	for _, o := range offsets {
		latest = max(latest, m.records[o].TimestampMillis)
	}

	got, ok, err := partition.FindByTimestamp(s.view, testPrefix, s.entries, nil, millis)
	compare(millis, got, ok, err)
	got, ok, err = partition.FindMaxTimestamp(s.view, testPrefix, s.entries, nil)
	compare(latest, got, ok, err)
}

// finishAndCheckCompaction ends all transactions, and checks that compaction then leaves no trace
// of the aborted ones.
func (m *transactionModel) finishAndCheckCompaction() {
	for i := range m.producers {
		if p := &m.producers[i]; p.openTransaction != nil {
			m.applyPayloads(m.endTransaction(p, transaction.Aborted))
		}
	}

	m.withSource(m.checkAllReads)
	for m.nowMillis++; m.plan(compactImmediatelyPolicy).Due; {
		for pass := m.startPass(compactImmediatelyPolicy); !pass.Finished(); {
			m.runCompactionStep(pass, func() {})
		}
	}

	m.withSource(m.checkAllReads)
	m.withSource(func(s *Source) {
		for _, o := range m.checkRead(s, s.LogStart, s.HighWatermark, partition.ReadOptions{}) {
			if !m.records[o].isCommittedData() {
				m.t.Fatalf("compaction has kept the aborted record at offset %d; summary %+v", o, s.Summary)
			}
		}
	})
}
