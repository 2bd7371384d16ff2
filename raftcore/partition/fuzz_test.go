package partition

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/proto/decodetest"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// storedSession encodes a session. The final element of window is its last batch.
func storedSession(epoch int16, written uint64, timeMillis int64, window ...batchMeta) []byte {
	last := len(window) - 1
	return appendSession(nil, &session{epoch: epoch, written: written, timeMillis: timeMillis, last: window[last]}, window[:last])
}

// FuzzStoredValue checks that every stored key and value is either reported as corrupt or encodes
// back to the same bytes.
func FuzzStoredValue(f *testing.F) {
	id := func(v uint64) []byte { return binary.BigEndian.AppendUint64(nil, v) }
	f.Add(uint8(stateSpace), []byte{}, appendState(nil, partitionState{highWatermark: 300, logStart: 2, timeMillis: 1 << 40}))
	f.Add(uint8(stateSpace), []byte{}, appendState(nil, partitionState{highWatermark: -1, timeMillis: -1}))
	f.Add(uint8(stateSpace), []byte{}, appendState(nil, partitionState{highWatermark: 300, version: raftcore.Version3, expiredBefore: 7, trimmedBefore: 200}))
	f.Add(uint8(stateSpace), []byte{}, appendState(nil, partitionState{highWatermark: 300, version: raftcore.Version3, expiredBefore: 200, trimmedBefore: 301}))
	f.Add(uint8(rowSpace), id(300), appendRow(nil, &indexRow{index: 9, timeMillis: 5, records: 300, skipped: []uint64{1, 200}}))
	f.Add(uint8(rowSpace), id(math.MaxInt64), appendRow(nil, &indexRow{index: 9, records: math.MaxInt64}))
	f.Add(uint8(rowSpace), []byte{1, 2, 3}, appendRow(nil, &indexRow{index: 9, records: 1, skipped: []uint64{2, 1}}))
	f.Add(uint8(stateSpace), []byte{}, appendState(nil, partitionState{highWatermark: 300, timeMillis: 5, version: raftcore.Version4, openBlock: timeBlock{7, -9}}))
	f.Add(uint8(rowSpace), id(300), appendRow(nil, &indexRow{index: 9, timeMillis: math.MaxInt64, records: 300, hasTimestamp: true, maxTimestamp: math.MinInt64}))
	f.Add(uint8(blockSpace), id(300), appendBlock(nil, 1<<40))
	f.Add(uint8(sessionSpace), id(7), storedSession(3, 1<<33, 5, batchMeta{0, 1, 2}, batchMeta{math.MaxInt32, 300, 1 << 40}))
	f.Add(uint8(sessionSpace), append(id(7), 1), storedSession(-1, 3, 5, batchMeta{-1, -1, -1}))
	f.Fuzz(func(t *testing.T, space uint8, suffix, value []byte) {
		space %= blockSpace + 1
		key := append(append(slices.Clone(testPrefix), space), suffix...)
		decodetest.Bounded(t, len(value), decodetest.PerByte, func() {
			againKey, again, err := reencode(t, space, key, value)
			if err != nil {
				if !errors.Is(err, ErrCorrupt) {
					t.Errorf("got %v", err)
				}
			} else if value[0] < again[0] { // older format: the upgraded value must round-trip
				if _, once, err := reencode(t, space, key, again); err != nil || !bytes.Equal(once, again) {
					t.Errorf("%x: %x became %x, and then %x (%v)", key, value, again, once, err)
				}
			} else if !bytes.Equal(again, value) || !bytes.Equal(againKey, key) {
				t.Errorf("%x: %x became %x: %x", key, value, againKey, again)
			}
		})
	})
}

// reencode decodes a stored key and value, and encodes them again.
func reencode(t *testing.T, space byte, key, value []byte) (againKey, again []byte, err error) {
	switch space {
	case stateSpace:
		kv, b := store.NewMem(), new(store.Batch)
		b.Set(stateKey(testPrefix), value)
		if err := kv.Commit(b, false); err != nil {
			t.Fatal(err)
		}
		v, err := kv.View()
		if err != nil {
			t.Fatal(err)
		}
		loaded, err := loadState(v, testPrefix)
		return key, appendState(nil, loaded), errors.Join(err, v.Close())
	case rowSpace:
		r, err := decodeRow(testPrefix, key, value)
		return rowKey(testPrefix, r.first), appendRow(nil, &r), err
	case blockSpace:
		end, latest, err := decodeBlock(testPrefix, key, value)
		return blockKey(testPrefix, end), appendBlock(nil, latest), err
	default:
		s, window, err := decodeSession(testPrefix, key, value)
		return appendKey(nil, testPrefix, sessionSpace, uint64(s.id)), appendSession(nil, &s, window[:s.windowLen]), err
	}
}

// FuzzOpen checks that Open either succeeds or returns ErrCorrupt for any stored state. After a
// successful Open, reads must succeed or report corruption, and applying entries and reopening must
// reproduce the same state.
func FuzzOpen(f *testing.F) {
	one := appendRow(nil, &indexRow{index: 3, timeMillis: 5, records: 3})
	seed := func(next raftcore.Offset, firstRow, secondRow uint64, second []byte, session []byte) {
		f.Add(appendState(nil, partitionState{highWatermark: next, timeMillis: 5}), firstRow, one, secondRow, second, uint64(7), session, uint64(8), session)
	}
	seed(3, 0, 0, nil, storedSession(0, 3, 5, batchMeta{0, 3, 0}))
	seed(4, 0, 3, appendRow(nil, &indexRow{index: 5, timeMillis: 5, records: 1, skipped: []uint64{1}}), storedSession(2, math.MaxUint64, 5, batchMeta{math.MaxInt32, 3, 0}))
	f.Add(appendState(nil, partitionState{highWatermark: 3, timeMillis: 5, version: raftcore.Version3, expiredBefore: 1, trimmedBefore: 2}), uint64(0), one, uint64(0), []byte(nil),
		uint64(7), storedSession(0, 2, 5, batchMeta{0, 1, 0}, batchMeta{1, 1, 1}), uint64(8), storedSession(0, 1, 5, batchMeta{0, 1, 2}))
	seed(math.MaxInt64, 0, math.MaxInt64-1, appendRow(nil, &indexRow{index: 5, records: 1}), nil)
	f.Fuzz(func(t *testing.T, record []byte, first1 uint64, row1 []byte, first2 uint64, row2 []byte, id1 uint64, session1 []byte, id2 uint64, session2 []byte) {
		w := &fixture{t: t, kv: store.NewMem(), entries: map[raftcore.Index][]byte{}, index: 11, term: 3}
		for i, payloads := range map[raftcore.Index][][]byte{3: {plainBatch(3)}, 5: {plainBatch(1), plainBatch(2), plainBatch(1)}, 7: {{}}} {
			e := raftcore.Entry{Payloads: payloads}
			w.entries[i] = e.AppendTo(nil)
		}
		var b store.Batch
		for _, kv := range []struct{ key, value []byte }{
			{stateKey(testPrefix), record},
			{rowKey(testPrefix, raftcore.Offset(first1)), row1}, {rowKey(testPrefix, raftcore.Offset(first2)), row2},
			{appendKey(nil, testPrefix, sessionSpace, id1), session1}, {appendKey(nil, testPrefix, sessionSpace, id2), session2},
		} {
			if len(kv.value) > 0 {
				b.Set(kv.key, kv.value)
			}
		}
		if err := w.kv.Commit(&b, false); err != nil {
			t.Fatal(err)
		}
		decodetest.Bounded(t, len(record)+len(row1)+len(row2)+len(session1)+len(session2), decodetest.PerByte, func() {
			m, err := Open(w.view(), testPrefix, Limits{})
			if err != nil {
				if !errors.Is(err, ErrCorrupt) {
					t.Errorf("got %v", err)
				}
				return
			}
			w.m = m
			checkReads(t, w)
			// The caller of Open knows the applied index and rejects this state.
			if m.Discarded() > w.index {
				return
			}
			w.apply(6, plainBatch(1), producerBatch(int64(id1&math.MaxInt64), 0, 2), producerBatch(7, 3, 1), producerBatch(8, 0, 1))
			w.apply(6+sessionMillisMax, plainBatch(2))
			want := dumpState(w.m)
			w.reopen()
			if got := dumpState(w.m); !slices.Equal(got, want) {
				t.Errorf("reopened as %q, was %q", got, want)
			}
			checkReads(t, w)
		})
	})
}

// checkReads reads at and around the bounds. Each read must return all records or report
// corruption.
func checkReads(t *testing.T, w *fixture) {
	start, high := w.m.Bounds()
	for _, from := range []raftcore.Offset{start, start + (high-start)/2, high} {
		c, err := w.read(from, math.MaxInt)
		if err == nil && (c.Next != high || c.LogStart != start || c.HighWatermark != high) {
			t.Errorf("read from %d to %d of [%d, %d)", from, c.Next, start, high)
		}
		if err != nil && !errors.Is(err, ErrCorrupt) && !errors.Is(err, errNoEntry) {
			t.Errorf("read from %d: %v", from, err)
		}
	}
	var out *OutOfRangeError
	if _, err := w.read(high+1, 1); high < math.MaxInt64 && !errors.As(err, &out) {
		t.Errorf("read behind the end %d: %v", high, err)
	}
	for _, at := range []int64{math.MinInt64, 0, 6, math.MaxInt64} {
		v := w.view()
		if o, err := OffsetAt(v, testPrefix, at); err == nil && (o < start || o > high) || err != nil && !errors.Is(err, ErrCorrupt) {
			t.Errorf("time %d is offset %d of [%d, %d), %v", at, o, start, high, err)
		}
		if err := v.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// applyFuzzer turns a fuzz input into entries and applies them to two replicas, one of which
// restarts.
type applyFuzzer struct {
	t                  *testing.T
	program, raw       []byte
	steady, restarting *fixture
	time               int64
	payloads           [][]byte
}

func (a *applyFuzzer) byte() byte {
	if len(a.program) == 0 {
		return 0
	}
	b := a.program[0]
	a.program = a.program[1:]
	return b
}

func (a *applyFuzzer) run() {
	for len(a.program) > 0 {
		op := a.byte()
		if op >= 0xf8 {
			a.timeIndexOp(op)
			continue
		}
		if op >= 0xf0 {
			a.expiryOp(op)
			continue
		}
		switch op % 9 {
		case 0:
			a.restarting.reopen()
		case 1:
			a.payloads = append(a.payloads, a.raw)
		case 8:
			if e, err := raftcore.DecodeEntry(a.raw); err == nil {
				a.payloads = append(a.payloads, e.Payloads...)
			}
		case 2:
			a.payloads = append(a.payloads, compressed([]uint32{1, 2, BatchRecordsMax, BatchRecordsMax + 1, math.MaxInt32}[a.byte()%5]))
		case 3, 4:
			a.applyEntry()
		default:
			p := recordbatch.Producer{ID: int64(a.byte()%4) - 1, Epoch: int16(a.byte() % 3), Sequence: int32(a.byte() % 16)}
			if p.ID < 0 {
				p = recordbatch.None
			}
			a.payloads = append(a.payloads, batchOf(p, 1+int(a.byte()%3)))
		}
	}
	a.applyEntry()
}

// expiryOp performs a Version3 operation: the upgrade, a valid or an arbitrary expiry command, or a
// retried first batch.
func (a *applyFuzzer) expiryOp(op byte) {
	switch o := raftcore.Offset(a.byte()); op % 4 {
	case 0:
		a.steady.version, a.restarting.version = raftcore.Version3, raftcore.Version3
	case 1:
		if f, ok := a.steady.m.Forgetting(o); ok {
			a.payloads = append(a.payloads, f.AppendTo(nil))
		}
	case 2:
		a.payloads = append(a.payloads, Forgetting{o, raftcore.Offset(a.byte())}.AppendTo(nil))
	default:
		a.payloads = append(a.payloads, Repeated(producerBatch(int64(a.byte()%16), 0, 1), o))
	}
}

// timeIndexOp upgrades to Version4 and adds a truncation to any offset or a Summary of older rows.
func (a *applyFuzzer) timeIndexOp(op byte) {
	a.steady.version, a.restarting.version = raftcore.Version4, raftcore.Version4
	a.applyEntry() // flush first, because both commands are computed from stored state
	start, high := a.steady.m.Bounds()
	rows, to := a.byte(), start+raftcore.Offset(a.byte())%(high-start+1)
	v := a.steady.view()
	trunc, truncates, err := TruncationTo(v, testPrefix, to)
	sum, sums, err2 := SumUp(v, testPrefix, a.steady.source, func() bool { rows--; return rows == 0 })
	if err := errors.Join(err, err2, v.Close()); err != nil {
		a.t.Fatal(err)
	}
	switch {
	case op%2 == 0 && sums:
		a.payloads = append(a.payloads, sum.AppendTo(nil))
	case op%2 == 1 && truncates:
		a.payloads = append(a.payloads, trunc.AppendTo(nil))
	}
}

// compressed returns a batch that is flagged as compressed, so that its header can claim any record
// count.
func compressed(count uint32) []byte {
	b := plainBatch(1)
	b[22] = 1
	binary.BigEndian.PutUint32(b[57:], count)
	binary.BigEndian.PutUint32(b[23:], count-1)
	return b
}

// applyEntry applies the pending payloads to both replicas and checks the results.
func (a *applyFuzzer) applyEntry() {
	steps := []int64{0, 1, sessionMillisMax, -5, math.MaxInt64 - a.time, math.MinInt64}
	a.time += steps[int(a.byte())%len(steps)]
	_, before := a.steady.m.Bounds()
	outcomes := a.steady.apply(a.time, a.payloads...)
	if got, want := formatOutcomes(a.restarting.apply(a.time, a.payloads...)), formatOutcomes(outcomes); !slices.Equal(got, want) {
		a.t.Fatalf("replicas differ: %v and %v", got, want)
	}
	if got, want := dumpState(a.restarting.m), dumpState(a.steady.m); !slices.Equal(got, want) {
		a.t.Fatalf("states differ: %q and %q", got, want)
	}
	next := before
	for i, o := range outcomes {
		switch {
		// A control command.
		case o.Verdict == raftcore.Accepted && len(a.payloads[i]) < recordbatch.HeaderBytes:
		case o.Verdict == raftcore.Accepted && (o.Offset != next || o.Count == 0):
			a.t.Fatalf("payload %d is accepted at %d, next was %d", i, o.Offset, next)
		case o.Verdict == raftcore.Accepted:
			next += raftcore.Offset(o.Count)
		case o.Verdict != raftcore.Duplicate && o.Offset != -1:
			a.t.Fatalf("payload %d: %+v", i, o)
		}
	}
	if _, high := a.steady.m.Bounds(); high != next {
		a.t.Fatalf("the high watermark went from %d to %d, accepted is up to %d", before, high, next)
	}
	a.payloads = nil
}

// programBytesMax keeps each run well below the fuzzer's hang timeout.
const programBytesMax = 4 << 10

// FuzzApply checks that Apply never panics, that restarts do not change its results, that offsets
// have no gaps, that rejected batches change nothing, and that all accepted records can be read.
func FuzzApply(f *testing.F) {
	f.Add([]byte{5, 1, 0, 0, 1, 3, 1, 0, 5, 1, 0, 2, 0, 3, 1}, producerBatch(3, 0, 2))
	f.Add([]byte{1, 3, 2, 2, 2, 2, 3, 3, 0, 1, 1, 3, 4, 1, 3, 5}, plainBatch(1))
	f.Add([]byte{5, 1, 1, 0, 0, 5, 2, 1, 0, 0, 3, 2, 0, 5, 1, 2, 0, 0, 5, 1, 1, 1, 0, 3, 2}, batchOf(recordbatch.Producer{ID: 1, Epoch: 9, Sequence: 4}, 1))
	f.Add([]byte{1, 1, 1}, []byte{})
	e := raftcore.Entry{Payloads: [][]byte{plainBatch(2), producerBatch(1, 0, 1), {}, producerBatch(1, 1, 2)}}
	f.Add([]byte{8, 3, 1, 8, 0, 3, 2}, e.AppendTo(nil))
	f.Add([]byte{0xf0, 0, 0xf3, 0, 1, 0xf3, 0, 2, 0xf3, 0, 3, 0xf3, 0, 4, 0xf3, 0, 5, 0xf3, 0, 6, 3, 1, 0xf1, 5, 3, 1, 0, 0xf3, 0, 1, 0xf2, 1, 9, 3, 1}, plainBatch(1))
	f.Add([]byte{5, 1, 1, 5, 2, 1, 3, 1, 5, 3, 1, 4, 1, 0xf8, 1, 0xf9, 1, 0, 5, 3, 1, 3, 1, 0xf9, 3, 0, 0xf8, 0}, plainBatch(1))
	f.Fuzz(func(t *testing.T, program, raw []byte) {
		a := &applyFuzzer{t: t, program: program[:min(len(program), programBytesMax)], raw: raw, steady: newFixtureWith(t, smallLimits, raftcore.Version2), restarting: newFixtureWith(t, smallLimits, raftcore.Version2)}
		a.run()
		checkReads(t, a.steady)
	})
}
