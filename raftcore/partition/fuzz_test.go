package partition

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

// encodeProducerSession encodes a producer's deduplication state in its stored format. window lists
// the producer's recent batches, oldest first.
func encodeProducerSession(epoch int16, written uint64, timeMillis int64, window ...batchMeta) []byte {
	last := len(window) - 1
	return appendProducerSession(nil,
		&producerSession{epoch: epoch, recordsWritten: written, lastUsedMillis: timeMillis, lastBatch: window[last]},
		window[:last])
}

// FuzzStoredValue checks that every stored key and value is either reported as corrupt or encodes
// back to the same bytes.
func FuzzStoredValue(f *testing.F) {
	id := func(v uint64) []byte { return binary.BigEndian.AppendUint64(nil, v) }
	f.Add(uint8(stateKeySpace), []byte{}, appendPartitionState(nil, partitionState{
		highWatermark:       300,
		logStart:            2,
		logAppendTimeMillis: 1 << 40,
	}))

	f.Add(uint8(stateKeySpace), []byte{}, appendPartitionState(nil, partitionState{
		highWatermark:       -1,
		logAppendTimeMillis: -1,
	}))
	f.Add(uint8(stateKeySpace), []byte{}, appendPartitionState(nil, partitionState{
		highWatermark:         300,
		clusterVersion:        raftcore.Version3,
		sessionExpiryCutoff:   7,
		dedupWindowTrimCutoff: 200,
	}))

	f.Add(uint8(stateKeySpace), []byte{}, appendPartitionState(nil, partitionState{
		highWatermark:         300,
		clusterVersion:        raftcore.Version3,
		sessionExpiryCutoff:   200,
		dedupWindowTrimCutoff: 301,
	}))

	f.Add(uint8(offsetIndexKeySpace), id(300), appendIndexRow(nil, &offsetIndexRow{
		raftIndex:             9,
		logAppendTimeMillis:   5,
		offsetCount:           300,
		skippedPayloadIndexes: []uint64{1, 200},
	}))

	f.Add(uint8(offsetIndexKeySpace), id(math.MaxInt64), appendIndexRow(nil, &offsetIndexRow{
		raftIndex:   9,
		offsetCount: math.MaxInt64,
	}))
	f.Add(uint8(offsetIndexKeySpace), []byte{1, 2, 3}, appendIndexRow(nil, &offsetIndexRow{
		raftIndex:             9,
		offsetCount:           1,
		skippedPayloadIndexes: []uint64{2, 1},
	}))

	f.Add(uint8(stateKeySpace), []byte{}, appendPartitionState(nil, partitionState{
		highWatermark:       300,
		logAppendTimeMillis: 5,
		clusterVersion:      raftcore.Version4,
		openTimeIndexBlock:  timeIndexBlock{7, -9},
	}))

	f.Add(uint8(offsetIndexKeySpace), id(300), appendIndexRow(nil, &offsetIndexRow{
		raftIndex:           9,
		logAppendTimeMillis: math.MaxInt64,
		offsetCount:         300,
		hasTimestamp:        true,
		maxTimestamp:        math.MinInt64,
	}))

	f.Add(uint8(timeIndexKeySpace), id(300), appendTimeIndexBlock(nil, 1<<40))
	f.Add(uint8(producerSessionKeySpace), id(7), encodeProducerSession(3, 1<<33, 5, batchMeta{0, 1, 2}, batchMeta{
		math.MaxInt32, 300, 1 << 40,
	}))
	f.Add(uint8(producerSessionKeySpace), append(id(7), 1), encodeProducerSession(-1, 3, 5, batchMeta{-1, -1, -1}))
	f.Add(uint8(stateKeySpace), []byte{}, appendPartitionState(nil, partitionState{
		highWatermark:  300,
		clusterVersion: raftcore.Version8,
		compaction:     CompactionState{1, 200, 70, 100, 200, 50},
	}))

	f.Add(uint8(offsetIndexKeySpace), id(300), appendIndexRow(nil, &offsetIndexRow{
		raftIndex:            9,
		offsetCount:          1 << 40,
		hasTimestamp:         true,
		keepsOriginalOffsets: true,
	}))

	f.Add(uint8(packKeySpace), id(300), encodePackValue(&Pack{
		BaseOffset:           7,
		EndOffset:            300,
		RaftIndex:            9,
		Bytes:                70,
		MaxTimestamp:         -1,
		FirstTombstoneOffset: NoTombstone,
	}))

	f.Add(uint8(stateKeySpace), []byte{}, appendPartitionState(nil, partitionState{
		highWatermark:  300,
		clusterVersion: raftcore.Version8,
		transactions:   transactionOffsets{true, 299, 200},
	}))

	f.Add(uint8(compactionHistoryKeySpace), []byte{},
		encodeCompactionHistory(CompactionHistory{{7, -1}, {300, 1 << 40}}))
	f.Fuzz(func(t *testing.T, space uint8, suffix, value []byte) {
		space %= compactionHistoryKeySpace + 1
		key := append(append(slices.Clone(testKeyPrefix), space), suffix...)
		decodetest.Bounded(t, len(value), decodetest.PerByte, func() {
			againKey, again, err := decodeAndReencode(t, space, key, value)
			if err != nil {
				if !errors.Is(err, ErrCorrupt) {
					t.Errorf("decoding a stored value = %v, want nil or ErrCorrupt", err)
				}
			} else if value[0] < again[0] {
				// The value had an older format and was re-encoded in a newer one. Only the new
				// encoding must round-trip.
				if _, once, err := decodeAndReencode(t, space, key, again); err != nil || !bytes.Equal(once, again) {
					t.Errorf("key %x: old-format value %x re-encodes as %x, then as %x, %v, want the last two equal",
						key, value, again, once, err)
				}
			} else if !bytes.Equal(again, value) || !bytes.Equal(againKey, key) {
				t.Errorf("key %x and value %x re-encode as %x and %x, want the same bytes", key, value, againKey, again)
			}
		})
	})
}

// decodeAndReencode decodes a stored key and value, and encodes them again.
func decodeAndReencode(t *testing.T, space byte, key, value []byte) (againKey, again []byte, err error) {
	switch space {
	case packKeySpace:
		p, err := decodePackValue(testKeyPrefix, key, value)
		return packKey(testKeyPrefix, p.EndOffset), encodePackValue(&p), err
	case stateKeySpace, compactionHistoryKeySpace:
		kv := store.NewMem()
		b := new(store.Batch)
		b.Set(append(slices.Clone(testKeyPrefix), space), value)
		if err := kv.Commit(b, false); err != nil {
			t.Fatal(err)
		}

		v, err := kv.View()
		if err != nil {
			t.Fatal(err)
		}
		if space == compactionHistoryKeySpace {
			h, err := LoadCompactionHistory(v, testKeyPrefix)
			return key, encodeCompactionHistory(h), errors.Join(err, v.Close())
		}

		loaded, err := loadPartitionState(v, testKeyPrefix)
		return key, appendPartitionState(nil, loaded), errors.Join(err, v.Close())
	case offsetIndexKeySpace:
		r, err := decodeIndexRow(testKeyPrefix, key, value)
		return indexRowKey(testKeyPrefix, r.firstOffset), appendIndexRow(nil, &r), err
	case timeIndexKeySpace:
		end, latest, err := decodeTimeIndexBlock(testKeyPrefix, key, value)
		return timeIndexBlockKey(testKeyPrefix, end), appendTimeIndexBlock(nil, latest), err
	default:
		s, window, err := decodeProducerSession(testKeyPrefix, key, value)
		return appendKey(nil, testKeyPrefix, producerSessionKeySpace, uint64(s.producerID)),
			appendProducerSession(nil, &s, window[:s.dedupWindowLen]), err
	}
}

// FuzzOpen checks that Open either succeeds or returns ErrCorrupt for any stored state. After a
// successful Open, reads must succeed or report corruption. The test then applies entries and
// checks that reopening gives the same state.
func FuzzOpen(f *testing.F) {
	one := appendIndexRow(nil, &offsetIndexRow{raftIndex: 3, logAppendTimeMillis: 5, offsetCount: 3})
	seed := func(next raftcore.Offset, firstRow, secondRow uint64, second []byte, session []byte) {
		f.Add(appendPartitionState(nil, partitionState{highWatermark: next, logAppendTimeMillis: 5}), firstRow, one,
			secondRow, second, uint64(7), session, uint64(8), session)
	}
	seed(3, 0, 0, nil, encodeProducerSession(0, 3, 5, batchMeta{0, 3, 0}))
	seed(4, 0, 3,
		appendIndexRow(nil, &offsetIndexRow{
			raftIndex:             5,
			logAppendTimeMillis:   5,
			offsetCount:           1,
			skippedPayloadIndexes: []uint64{1},
		}), encodeProducerSession(2, math.MaxUint64, 5, batchMeta{math.MaxInt32, 3, 0}))

	f.Add(appendPartitionState(nil, partitionState{
		highWatermark:         3,
		logAppendTimeMillis:   5,
		clusterVersion:        raftcore.Version3,
		sessionExpiryCutoff:   1,
		dedupWindowTrimCutoff: 2,
	}), uint64(0), one, uint64(0), []byte(nil),
		uint64(7), encodeProducerSession(0, 2, 5, batchMeta{0, 1, 0}, batchMeta{1, 1, 1}), uint64(8),
		encodeProducerSession(0, 1, 5, batchMeta{0, 1, 2}))

	seed(math.MaxInt64, 0, math.MaxInt64-1, appendIndexRow(nil, &offsetIndexRow{raftIndex: 5, offsetCount: 1}), nil)
	f.Fuzz(func(
		t *testing.T,
		record []byte,
		first1 uint64,
		row1 []byte,
		first2 uint64,
		row2 []byte,
		id1 uint64,
		session1 []byte,
		id2 uint64,
		session2 []byte,
	) {
		w := &fixture{
			t:             t,
			kv:            store.NewMem(),
			raftEntryData: map[raftcore.Index][]byte{},
			lastRaftIndex: 11,
			raftTerm:      3,
		}

		for i, payloads := range map[raftcore.Index][][]byte{
			3: {nonIdempotentBatch(3)},
			5: {nonIdempotentBatch(1), nonIdempotentBatch(2), nonIdempotentBatch(1)},
			7: {{}},
		} {
			e := raftcore.Entry{Payloads: payloads}
			w.raftEntryData[i] = e.AppendTo(nil)
		}

		var b store.Batch
		for _, kv := range []struct{ key, value []byte }{
			{partitionStateKey(testKeyPrefix), record},
			{indexRowKey(testKeyPrefix, raftcore.Offset(first1)), row1},
			{indexRowKey(testKeyPrefix, raftcore.Offset(first2)), row2},
			{appendKey(nil, testKeyPrefix, producerSessionKeySpace, id1), session1},
			{appendKey(nil, testKeyPrefix, producerSessionKeySpace, id2), session2},
		} {
			if len(kv.value) > 0 {
				b.Set(kv.key, kv.value)
			}
		}

		if err := w.kv.Commit(&b, false); err != nil {
			t.Fatal(err)
		}

		decodetest.Bounded(t, len(record)+len(row1)+len(row2)+len(session1)+len(session2), decodetest.PerByte, func() {
			m, err := Open(w.newStoreView(), testKeyPrefix, Limits{})
			if err != nil {
				if !errors.Is(err, ErrCorrupt) {
					t.Errorf("Open() = %v, want nil or ErrCorrupt", err)
				}
				return
			}

			w.machine = m
			checkReads(t, w)

			// Skip an impossible state, in which Raft entries were deleted before they were
			// applied. Open cannot reject it, because Open does not know the applied index. In
			// production, the caller of Open makes this check.
			if m.Discarded() > w.lastRaftIndex {
				return
			}

			w.applyRaftEntry(6, nonIdempotentBatch(1), producerBatch(int64(id1&math.MaxInt64), 0, 2),
				producerBatch(7, 3, 1), producerBatch(8, 0, 1))
			w.applyRaftEntry(6+sessionIdleMillisMax, nonIdempotentBatch(2))
			want := dumpState(w.machine)
			w.reopenStateMachine()
			if got := dumpState(w.machine); !slices.Equal(got, want) {
				t.Errorf("state after a restart = %q, want %q", got, want)
			}
			checkReads(t, w)
		})
	})
}

// checkReads reads from the start, the middle and the end of the log. Each read must return all
// records up to the high watermark, or report corruption. It also checks a read beyond the end, and
// lookups by timestamp.
func checkReads(t *testing.T, w *fixture) {
	start, high := w.machine.Bounds()
	for _, from := range []raftcore.Offset{start, start + (high-start)/2, high} {
		c, err := w.readBatches(from, math.MaxInt)
		if err == nil && (c.Next != high || c.LogStart != start || c.HighWatermark != high) {
			t.Errorf("Read(offset %d) ended at %d with bounds [%d, %d), want the end of [%d, %d)",
				from, c.Next, c.LogStart, c.HighWatermark, start, high)
		}
		if err != nil && !errors.Is(err, ErrCorrupt) && !errors.Is(err, errNoEntry) {
			t.Errorf("Read(offset %d) = %v, want nil, ErrCorrupt or errNoEntry", from, err)
		}
	}

	var out *OutOfRangeError
	if _, err := w.readBatches(high+1, 1); high < math.MaxInt64 && !errors.As(err, &out) {
		t.Errorf("Read(beyond high watermark %d) = %v, want an OutOfRangeError", high, err)
	}

	for _, at := range []int64{math.MinInt64, 0, 6, math.MaxInt64} {
		v := w.newStoreView()
		o, err := OffsetAtAppendTime(v, testKeyPrefix, w.readRaftEntry, nil, at)
		if err == nil && (o < start || o > high) || err != nil && !errors.Is(err, ErrCorrupt) {
			t.Errorf("OffsetAtAppendTime(%d) = %d, %v, want an offset in [%d, %d] or ErrCorrupt",
				at, o, err, start, high)
		}

		if err := v.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// applyFuzzer turns a fuzz input into entries and applies them to two replicas, one of which
// restarts.
type applyFuzzer struct {
	t                                        *testing.T
	fuzzInput, rawPayload                    []byte
	neverRestartedReplica, restartingReplica *fixture
	timeMillis                               int64
	payloads                                 [][]byte
}

func (a *applyFuzzer) nextByte() byte {
	if len(a.fuzzInput) == 0 {
		return 0
	}
	b := a.fuzzInput[0]
	a.fuzzInput = a.fuzzInput[1:]
	return b
}

func (a *applyFuzzer) run() {
	for len(a.fuzzInput) > 0 {
		op := a.nextByte()
		if op >= 0xf8 {
			a.fuzzTimeIndex(op)
			continue
		}
		if op >= 0xf0 {
			a.fuzzProducerExpiry(op)
			continue
		}

		switch op % 9 {
		case 0:
			a.restartingReplica.reopenStateMachine()
		case 1:
			a.payloads = append(a.payloads, a.rawPayload)
		case 8:
			if e, err := raftcore.DecodeEntry(a.rawPayload); err == nil {
				a.payloads = append(a.payloads, e.Payloads...)
			}
		case 2:
			a.payloads = append(a.payloads,
				fakeCompressedBatch(
					[]uint32{1, 2, BatchRecordsMax, BatchRecordsMax + 1, math.MaxInt32}[a.nextByte()%5]))
		case 3, 4:
			a.applyEntry()
		default:
			p := recordbatch.Producer{
				ID:       int64(a.nextByte()%4) - 1,
				Epoch:    int16(a.nextByte() % 3),
				Sequence: int32(a.nextByte() % 16),
			}
			if p.ID < 0 {
				p = recordbatch.None
			}
			a.payloads = append(a.payloads, newRecordBatch(p, 1+int(a.nextByte()%3)))
		}
	}
	a.applyEntry()
}

// fuzzProducerExpiry performs one of these operations, selected by op:
//
//   - Upgrade the cluster version to Version3, which enables producer expiry.
//   - Queue a valid ProducerExpiry command.
//   - Queue a ProducerExpiry command with arbitrary offsets.
//   - Queue a retry of a producer's first batch.
func (a *applyFuzzer) fuzzProducerExpiry(op byte) {
	switch o := raftcore.Offset(a.nextByte()); op % 4 {
	case 0:
		a.neverRestartedReplica.clusterVersion, a.restartingReplica.clusterVersion =
			raftcore.Version3, raftcore.Version3
	case 1:
		if f, ok := a.neverRestartedReplica.machine.BuildProducerExpiry(ExpiryInput{IdleBefore: o}); ok {
			a.payloads = append(a.payloads, f.Command().appendLegacy(nil))
		}
	case 2:
		a.payloads = append(a.payloads, ProducerExpiry{o, raftcore.Offset(a.nextByte())}.Command().appendLegacy(nil))
	default:
		a.payloads = append(a.payloads, markAsRetry(producerBatch(int64(a.nextByte()%16), 0, 1), o))
	}
}

// fuzzTimeIndex upgrades the cluster version to Version4, which enables the time index. It then
// queues one of two commands: a truncation to an arbitrary offset, or a TimeIndexBackfill, which
// adds older records to the time index.
func (a *applyFuzzer) fuzzTimeIndex(op byte) {
	a.neverRestartedReplica.clusterVersion, a.restartingReplica.clusterVersion = raftcore.Version4, raftcore.Version4
	// Apply the queued payloads first, because the commands below are built from stored state.
	a.applyEntry()
	start, high := a.neverRestartedReplica.machine.Bounds()
	rows := a.nextByte()
	to := start + raftcore.Offset(a.nextByte())%(high-start+1)
	v := a.neverRestartedReplica.newStoreView()
	trunc, truncates, err := NewTruncationToOffset(v, testKeyPrefix, to)
	sum, sums, err2 := NextTimeIndexBackfill(v, testKeyPrefix, a.neverRestartedReplica.readRaftEntry, func() bool {
		rows--
		return rows == 0
	})
	if err := errors.Join(err, err2, v.Close()); err != nil {
		a.t.Fatal(err)
	}

	switch {
	case op%2 == 0 && sums:
		a.payloads = append(a.payloads, sum.Command().appendLegacy(nil))
	case op%2 == 1 && truncates:
		a.payloads = append(a.payloads, trunc.Command().appendLegacy(nil))
	}
}

// fakeCompressedBatch returns a batch whose header claims count records, although it holds only
// one. The batch is flagged as compressed, so that its size is not checked against count.
func fakeCompressedBatch(count uint32) []byte {
	b := nonIdempotentBatch(1)
	b[22] = 1
	binary.BigEndian.PutUint32(b[57:], count)
	binary.BigEndian.PutUint32(b[23:], count-1)
	return b
}

// applyEntry applies the pending payloads to both replicas and checks the results.
func (a *applyFuzzer) applyEntry() {
	steps := []int64{0, 1, sessionIdleMillisMax, -5, math.MaxInt64 - a.timeMillis, math.MinInt64}
	a.timeMillis += steps[int(a.nextByte())%len(steps)]
	_, before := a.neverRestartedReplica.machine.Bounds()
	outcomes := a.neverRestartedReplica.applyRaftEntry(a.timeMillis, a.payloads...)

	if got, want :=
		formatOutcomes(a.restartingReplica.applyRaftEntry(a.timeMillis, a.payloads...)),
		formatOutcomes(outcomes); !slices.Equal(got, want) {
		a.t.Fatalf("Apply() on the restarted replica = %v, want %v as without restarts", got, want)
	}

	got := dumpState(a.restartingReplica.machine)
	want := dumpState(a.neverRestartedReplica.machine)
	if !slices.Equal(got, want) {
		a.t.Fatalf("state of the restarted replica = %q, want %q as without restarts", got, want)
	}

	next := before
	for i, o := range outcomes {
		switch {
		// A payload shorter than a batch header is a control command, which consumes no offsets.
		case o.Verdict == raftcore.Accepted && len(a.payloads[i]) < recordbatch.HeaderBytes:
		case o.Verdict == raftcore.Accepted && (o.Offset != next || o.Count == 0):
			a.t.Fatalf("payload %d was accepted at offset %d with %d records, want offset %d and at least 1",
				i, o.Offset, o.Count, next)
		case o.Verdict == raftcore.Accepted:
			next += raftcore.Offset(o.Count)
		case o.Verdict != raftcore.Duplicate && o.Offset != -1:
			a.t.Fatalf("Apply(payload %d) = %+v, want offset -1 for a rejection", i, o)
		}
	}

	if _, high := a.neverRestartedReplica.machine.Bounds(); high != next {
		a.t.Fatalf("Apply() moved the high watermark from %d to %d, want %d", before, high, next)
	}
	a.payloads = nil
}

// fuzzInputBytesMax limits the size of a fuzz input, so that no input runs long enough for the
// fuzzer to report a hang.
const fuzzInputBytesMax = 4 << 10

// FuzzApply checks that Apply never panics, that restarts do not change its results, that offsets
// have no gaps, that rejected batches change nothing, and that all accepted records can be read.
func FuzzApply(f *testing.F) {
	f.Add([]byte{5, 1, 0, 0, 1, 3, 1, 0, 5, 1, 0, 2, 0, 3, 1}, producerBatch(3, 0, 2))
	f.Add([]byte{1, 3, 2, 2, 2, 2, 3, 3, 0, 1, 1, 3, 4, 1, 3, 5}, nonIdempotentBatch(1))
	f.Add([]byte{5, 1, 1, 0, 0, 5, 2, 1, 0, 0, 3, 2, 0, 5, 1, 2, 0, 0, 5, 1, 1, 1, 0, 3, 2},
		newRecordBatch(recordbatch.Producer{ID: 1, Epoch: 9, Sequence: 4}, 1))
	f.Add([]byte{1, 1, 1}, []byte{})

	e := raftcore.Entry{Payloads: [][]byte{nonIdempotentBatch(2), producerBatch(1, 0, 1), {}, producerBatch(1, 1, 2)}}
	f.Add([]byte{8, 3, 1, 8, 0, 3, 2}, e.AppendTo(nil))
	f.Add([]byte{
		0xf0, 0, 0xf3, 0, 1, 0xf3, 0, 2, 0xf3, 0, 3, 0xf3, 0, 4, 0xf3, 0, 5, 0xf3, 0, 6, 3, 1, 0xf1, 5, 3, 1, 0, 0xf3,
		0, 1, 0xf2, 1, 9, 3, 1,
	}, nonIdempotentBatch(1))
	f.Add([]byte{5, 1, 1, 5, 2, 1, 3, 1, 5, 3, 1, 4, 1, 0xf8, 1, 0xf9, 1, 0, 5, 3, 1, 3, 1, 0xf9, 3, 0, 0xf8, 0},
		nonIdempotentBatch(1))
	f.Fuzz(func(t *testing.T, program, raw []byte) {
		a := &applyFuzzer{
			t:                     t,
			fuzzInput:             program[:min(len(program), fuzzInputBytesMax)],
			rawPayload:            raw,
			neverRestartedReplica: newFixtureWithConfig(t, smallProducerSessionLimits, raftcore.Version2),
			restartingReplica:     newFixtureWithConfig(t, smallProducerSessionLimits, raftcore.Version2),
		}

		a.run()
		checkReads(t, a.neverRestartedReplica)
	})
}
