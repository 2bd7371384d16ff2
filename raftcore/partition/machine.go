package partition

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Hard limits that Apply enforces regardless of node configuration. They are part of the replicated
// state machine, and configured limits must not exceed them.
const (
	BatchBytesMax   = 64 << 20
	BatchRecordsMax = BatchBytesMax / 7 // the smallest record has 7 bytes
)

// Machine is the replicated state machine of one partition.
//
// Invariant: the stored index rows cover [log start, high watermark) without gaps or overlaps. Open
// checks the first and the last row, and reads check the rows that they use.
type Machine struct {
	prefix   []byte
	limits   Limits
	stateKey []byte
	state    partitionState
	sessions sessionTable

	// Scratch state for the entry being applied.
	skipped        []uint64        // positions of the payloads that are not accepted batches
	maxTimestamp   int64           // largest timestamp of the accepted records
	firstRowOffset raftcore.Offset // start of the first remaining row after a truncation
}

// Open loads a Machine from the state stored under prefix.
func Open(v store.View, prefix []byte, l Limits) (*Machine, error) {
	m := &Machine{prefix: slices.Clone(prefix), limits: l.withDefaults(), stateKey: stateKey(prefix)}
	var err error
	if m.state, err = loadState(v, prefix); err != nil {
		return nil, err
	}
	if err := m.checkFirstRow(v); err != nil {
		return nil, err
	}
	if err := m.checkLastRow(v); err != nil {
		return nil, err
	}
	return m, m.loadSessions(v)
}

func (m *Machine) checkFirstRow(v store.View) error {
	if m.state.logStart == m.state.highWatermark {
		return nil
	}
	first, err := rowAt(v, m.prefix, m.state.logStart, m.state.highWatermark)
	if err != nil {
		return err
	}
	if first.startBytes != m.state.startBytes || first.index <= m.state.discarded {
		return corrupt("the offset index does not match the start of the log: the index starts at Raft entry %d (byte %d), but retention has deleted through entry %d (byte %d)",
			first.index, first.startBytes, m.state.discarded, m.state.startBytes)
	}
	return nil
}

func (m *Machine) checkLastRow(v store.View) error {
	end := m.state.logStart
	var undecodable error
	err := v.Scan(rowKey(m.prefix, 0), rowKey(m.prefix, -1), true, func(key, value []byte) bool {
		var last indexRow
		last, undecodable = decodeRow(m.prefix, key, value)
		end = last.end()
		return false
	})
	if err != nil {
		return fmt.Errorf("partition: read the last entry of the offset index: %w", err)
	}
	if undecodable != nil {
		return undecodable
	}
	if end != m.state.highWatermark {
		return corrupt("the offset index ends at offset %d, but the partition's stored end offset is %d", end, m.state.highWatermark)
	}
	return nil
}

func (m *Machine) loadSessions(v store.View) error {
	m.sessions.trimWindows(m.state.trimmedBefore)
	l := sessionLoader{sessionTable: &m.sessions}
	var undecodable error
	lo, hi := append(slices.Clone(m.prefix), sessionSpace), append(slices.Clone(m.prefix), sessionSpace+1)
	err := v.Scan(lo, hi, false, func(key, value []byte) bool {
		var s session
		var window batchWindow
		if s, window, undecodable = decodeSession(m.prefix, key, value); undecodable == nil {
			l.add(s, window)
		}
		return undecodable == nil
	})
	if err != nil {
		return fmt.Errorf("partition: read the stored producer state: %w", err)
	}
	if undecodable != nil {
		return undecodable
	}
	end, err := l.finish()
	if err == nil && end > m.state.highWatermark {
		err = corrupt("a producer's last stored batch ends at offset %d, which is past the end of the partition at offset %d", end, m.state.highWatermark)
	}
	return err
}

// Bounds returns the first retained offset and the next offset to be assigned.
func (m *Machine) Bounds() (logStart, highWatermark raftcore.Offset) {
	return m.state.logStart, m.state.highWatermark
}

// Bytes returns the total size of the retained record batches.
func (m *Machine) Bytes() int64 { return m.state.bytes() }

// Discarded returns the index of the last Raft entry that truncation has released, or 0. Entries up
// to it may be removed from the Raft log.
func (m *Machine) Discarded() raftcore.Index { return m.state.discarded }

// Apply applies the record batches and control commands of a committed entry in order, and returns
// an independent Outcome for each. It assigns offsets to accepted batches and adds the resulting
// writes to b. The in-memory state changes immediately, before b is committed.
func (m *Machine) Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome {
	before := m.state
	m.state.timeMillis = max(m.state.timeMillis, e.Time)
	m.raiseVersion(e.Version)
	m.dropSessions(len(e.Payloads), b)
	m.skipped, m.maxTimestamp = m.skipped[:0], math.MinInt64
	outcomes := make([]raftcore.Outcome, len(e.Payloads))
	for i, payload := range e.Payloads {
		var isCommand bool
		if outcomes[i], isCommand = m.applyCommand(payload, at.Index, before.highWatermark, b); !isCommand {
			outcomes[i] = m.applyBatch(payload)
		}
		if isCommand || outcomes[i].Verdict != raftcore.Accepted {
			m.skipped = append(m.skipped, uint64(i))
			continue
		}
		m.state.endBytes += uint64(len(payload))
	}
	if m.state != before {
		m.store(at, before, b)
	}
	return outcomes
}

// raiseVersion advances the cluster version used to apply entries. Versions without
// FeatureProducerExpiry did not record which sessions expired, so on upgrade it assumes that
// anything before the oldest session may have.
func (m *Machine) raiseVersion(v raftcore.Version) {
	if v <= m.state.version {
		return
	}
	if !m.state.version.Has(raftcore.FeatureProducerExpiry) {
		m.state.expiredBefore = m.state.highWatermark
		if s := m.sessions.leastRecent(); s != nil {
			m.state.expiredBefore = s.last.offset
		}
		m.state.trimmedBefore = m.state.expiredBefore
	}
	m.state.version = v
}

// applyCommand applies payload if it is a control command that the current version supports, and
// reports whether it was.
func (m *Machine) applyCommand(payload []byte, at raftcore.Index, first raftcore.Offset, b *store.Batch) (o raftcore.Outcome, ok bool) {
	if t, ok := decodeTruncation(payload); ok && (t.Into == 0 || m.state.version.Has(raftcore.FeatureDeleteRecords)) {
		return m.truncate(t, at, first), true
	}
	if f, ok := decodeExpiry(payload); ok && m.state.version.Has(raftcore.FeatureProducerExpiry) {
		return m.applyExpiry(f, first), true
	}
	if s, ok := decodeSummary(payload); ok && m.state.version.Has(raftcore.FeatureTimeIndex) {
		return m.applySummary(s, first, b), true
	}
	return o, false
}

func (m *Machine) applyBatch(payload []byte) raftcore.Outcome {
	if len(payload) > BatchBytesMax {
		return raftcore.Outcome{Verdict: raftcore.TooLarge, Offset: -1}
	}
	info, err := recordbatch.ParseHeader(payload)
	if err != nil { // the node that admitted the batch is responsible for reporting why
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	}
	o := raftcore.Outcome{Offset: -1, Count: uint32(info.Count)}
	if info.Count > BatchRecordsMax {
		o.Verdict = raftcore.TooLarge
		return o
	}
	var session slabRef
	if info.ProducerID >= 0 {
		o, session = m.checkProducer(&info)
	}
	if o.Verdict == raftcore.Accepted {
		o.Offset = m.accept(&info, session)
	}
	return o
}

func (m *Machine) checkProducer(info *recordbatch.Info) (o raftcore.Outcome, at slabRef) {
	s, at := m.sessions.find(info.ProducerID)
	if s == nil && info.BaseSequence == 0 {
		return m.checkNewProducer(info), 0
	}
	o.Count = uint32(info.Count)
	o.Verdict, o.Offset = s.checkSequence(m.sessions.window(s), info.Epoch, info.BaseSequence, info.Count)
	return o, at
}

func (m *Machine) accept(info *recordbatch.Info, session slabRef) raftcore.Offset {
	offset := m.state.highWatermark
	m.state.highWatermark += raftcore.Offset(info.Count)
	m.maxTimestamp = max(m.maxTimestamp, info.MaxTimestamp)
	if info.ProducerID >= 0 {
		m.sessions.accept(session, info.ProducerID, info.Epoch, batchMeta{info.BaseSequence, int32(info.Count), offset}, m.state.timeMillis)
	}
	return offset
}

// dropSessions deletes expired sessions before an entry's payloads are applied. Before Version3,
// each entry expires at most expiredPerApplyMax sessions by age, and by count at most as many as
// earlier entries added.
func (m *Machine) dropSessions(payloads int, b *store.Batch) {
	if m.state.version.Has(raftcore.FeatureProducerExpiry) {
		m.dropExpired(payloads, b)
		return
	}
	for n := 0; m.mustExpire(m.sessions.leastRecent(), n < expiredPerApplyMax); n++ {
		m.dropLeastRecent(b)
	}
}

// mustExpire reports whether s, the least recently used session, must be deleted because there are
// too many or, if byAge is set, because it is too old.
func (m *Machine) mustExpire(s *session, byAge bool) bool {
	return s != nil && (m.sessions.len() > sessionsMax || byAge && m.age(s) > sessionMillisMax)
}

func (m *Machine) dropLeastRecent(b *store.Batch) {
	key := make([]byte, 0, len(m.prefix)+keySuffixBytes)
	b.Delete(appendKey(key, m.prefix, sessionSpace, uint64(m.sessions.leastRecent().id)))
	m.sessions.dropLeastRecent()
}

// store adds an entry's writes to b: its index row, the time index block that it completes, the
// changed sessions and the partition state. It also deletes truncated rows. The keys and values
// share one allocation.
func (m *Machine) store(at raftcore.Position, before partitionState, b *store.Batch) {
	if m.state.logStart != before.logStart {
		m.deleteRows(b)
	}
	first := before.highWatermark
	changed := m.sessions.changed
	key := len(m.prefix) + keySuffixBytes
	buf := make([]byte, 0, stateBytesMax+2*key+rowBytesMax+blockBytesMax+len(m.skipped)*binary.MaxVarintLen32+len(changed)*(key+sessionBytesMax))
	if first != m.state.highWatermark {
		r := indexRow{first: first, index: at.Index, timeMillis: m.state.timeMillis, records: int64(m.state.highWatermark - first), startBytes: before.endBytes, skipped: m.skipped}
		if m.state.version.Has(raftcore.FeatureTimeIndex) {
			r.hasTimestamp, r.maxTimestamp = true, m.maxTimestamp
		}
		buf = appendKey(buf, m.prefix, rowSpace, uint64(first))
		buf = appendRow(buf, &r)
		buf = setKeyValue(b, buf, key)
		if latest, full := m.state.openBlock.add(&r, m.limits.BlockRows); full {
			buf = appendKey(buf, m.prefix, blockSpace, uint64(m.state.highWatermark))
			buf = appendBlock(buf, latest)
			buf = setKeyValue(b, buf, key)
		}
	}
	for i, s := range changed {
		buf = appendKey(buf, m.prefix, sessionSpace, uint64(s.id))
		buf = appendSession(buf, s, m.sessions.window(s))
		buf = setKeyValue(b, buf, key)
		s.changed, changed[i] = false, nil
	}
	m.sessions.changed = changed[:0]
	b.Set(m.stateKey, appendState(buf, m.state))
}

// deleteRows deletes the rows and blocks before the log start, but keeps the row that contains it.
func (m *Machine) deleteRows(b *store.Batch) {
	b.DeleteRange(rowKey(m.prefix, 0), rowKey(m.prefix, m.firstRowOffset))
	if m.state.version.Has(raftcore.FeatureTimeIndex) {
		b.DeleteRange(blockKey(m.prefix, 0), blockKey(m.prefix, m.state.logStart+1))
	}
}

// setKeyValue splits buf into a key of the given length and a value, adds them to b, and returns
// the unused capacity of buf.
func setKeyValue(b *store.Batch, buf []byte, key int) []byte {
	b.Set(buf[:key:key], buf[key:len(buf):len(buf)])
	return buf[len(buf):]
}
