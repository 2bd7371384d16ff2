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

// Limits that apply checks, whatever a node's configuration says; like those of sessions, part of the state
// machine. Configured limits must not exceed them.
const (
	BatchBytesMax   = 64 << 20
	BatchRecordsMax = BatchBytesMax / 7 // 7 bytes is the smallest record
)

// Machine is the state of one partition.
//
// Invariant: the rows in the store cover [log start, next) without a gap or overlap. Checked when a machine
// opens (the first and the last row) and when rows are read.
type Machine struct {
	prefix    []byte
	limits    Limits
	recordKey []byte
	bounds    bounds
	sessions  sessions

	// Of the entry being applied:
	refused []uint64        // payloads that are not accepted batches; kept for its memory
	latest  int64           // the largest time of its records
	rows    raftcore.Offset // where the first row begins, when a truncation has moved the log start
}

// Open loads the machine from what its Apply calls have stored under prefix.
func Open(v store.View, prefix []byte, l Limits) (*Machine, error) {
	m := &Machine{prefix: slices.Clone(prefix), limits: l.withDefaults(), recordKey: recordKey(prefix)}
	var err error
	if m.bounds, err = loadBounds(v, prefix); err != nil {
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
	if m.bounds.logStart == m.bounds.next {
		return nil
	}
	first, err := rowAt(v, m.prefix, m.bounds.logStart, m.bounds.next)
	if err != nil {
		return err
	}
	if first.startBytes != m.bounds.startBytes || first.index <= m.bounds.discarded {
		return corrupt("the offset index does not match the start of the log: the index starts at Raft entry %d (byte %d), but retention has deleted through entry %d (byte %d)",
			first.index, first.startBytes, m.bounds.discarded, m.bounds.startBytes)
	}
	return nil
}

func (m *Machine) checkLastRow(v store.View) error {
	end := m.bounds.logStart
	var undecodable error
	err := v.Scan(rowKey(m.prefix, 0), rowKey(m.prefix, -1), true, func(key, value []byte) bool {
		var last row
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
	if end != m.bounds.next {
		return corrupt("the offset index ends at offset %d, but the partition's stored end offset is %d", end, m.bounds.next)
	}
	return nil
}

func (m *Machine) loadSessions(v store.View) error {
	m.sessions.shorten(m.bounds.short)
	l := loading{sessions: &m.sessions}
	var undecodable error
	lo, hi := append(slices.Clone(m.prefix), sessionSpace), append(slices.Clone(m.prefix), sessionSpace+1)
	err := v.Scan(lo, hi, false, func(key, value []byte) bool {
		var s session
		var window earlier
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
	end, err := l.inOrder()
	if err == nil && end > m.bounds.next {
		err = corrupt("a producer's last stored batch ends at offset %d, which is past the end of the partition at offset %d", end, m.bounds.next)
	}
	return err
}

// Bounds returns the first offset still stored and the first not yet given out.
func (m *Machine) Bounds() (logStart, highWatermark raftcore.Offset) {
	return m.bounds.logStart, m.bounds.next
}

// Bytes returns the size of the record batches that are stored.
func (m *Machine) Bytes() int64 { return m.bounds.bytes() }

// Discarded returns the last entry that holds no record any more, by truncation; 0 = none does. Entries up to
// it may leave the Raft log.
func (m *Machine) Discarded() raftcore.Index { return m.bounds.discarded }

// Apply judges the record batches and truncations of a committed entry in order, each on its own, gives
// accepted batches their offsets, and adds to b what must be stored. The state in memory moves now.
func (m *Machine) Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome {
	before := m.bounds
	m.bounds.timeMillis = max(m.bounds.timeMillis, e.Time)
	m.follow(e.Version)
	m.dropSessions(len(e.Payloads), b)
	m.refused, m.latest = m.refused[:0], math.MinInt64
	outcomes := make([]raftcore.Outcome, len(e.Payloads))
	for i, payload := range e.Payloads {
		var order bool
		if outcomes[i], order = m.obey(payload, at.Index, before.next, b); !order {
			outcomes[i] = m.judge(payload)
		}
		if order || outcomes[i].Verdict != raftcore.Accepted {
			m.refused = append(m.refused, uint64(i))
			continue
		}
		m.bounds.endBytes += uint64(len(payload))
	}
	if m.bounds != before {
		m.store(at, before, b)
	}
	return outcomes
}

// follow raises the version by whose rules the machine goes. Nobody has written down whom it has forgotten until then: all
// that was used before its oldest session may be gone.
func (m *Machine) follow(v raftcore.Version) {
	if v <= m.bounds.version {
		return
	}
	if !m.bounds.version.Has(raftcore.FeatureProducerExpiry) {
		m.bounds.forgotten = m.bounds.next
		if s := m.sessions.first(); s != nil {
			m.bounds.forgotten = s.last.offset
		}
		m.bounds.short = m.bounds.forgotten
	}
	m.bounds.version = v
}

// obey carries out what the leader's replica orders, if a payload is an order. One that is used from a later version on is none.
func (m *Machine) obey(payload []byte, at raftcore.Index, first raftcore.Offset, b *store.Batch) (o raftcore.Outcome, ok bool) {
	if t, ok := decodeTruncation(payload); ok && (t.Into == 0 || m.bounds.version.Has(raftcore.FeatureDeleteRecords)) {
		return m.truncate(t, at, first), true
	}
	if f, ok := decodeForgetting(payload); ok && m.bounds.version.Has(raftcore.FeatureProducerExpiry) {
		return m.forget(f, first), true
	}
	if s, ok := decodeSummary(payload); ok && m.bounds.version.Has(raftcore.FeatureTimeIndex) {
		return m.sumUp(s, first, b), true
	}
	return o, false
}

func (m *Machine) judge(payload []byte) raftcore.Outcome {
	if len(payload) > BatchBytesMax {
		return raftcore.Outcome{Verdict: raftcore.TooLarge, Offset: -1}
	}
	info, err := recordbatch.ParseHeader(payload)
	if err != nil { // why, was for the node that let it in to find out
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	}
	o := raftcore.Outcome{Offset: -1, Count: uint32(info.Count)}
	if info.Count > BatchRecordsMax {
		o.Verdict = raftcore.TooLarge
		return o
	}
	var session place
	if info.ProducerID >= 0 {
		o, session = m.judgeProducer(&info)
	}
	if o.Verdict == raftcore.Accepted {
		o.Offset = m.accept(&info, session)
	}
	return o
}

func (m *Machine) judgeProducer(info *recordbatch.Info) (o raftcore.Outcome, at place) {
	s, at := m.sessions.find(info.ProducerID)
	if s == nil && info.BaseSequence == 0 {
		return m.newcomer(info), 0
	}
	o.Count = uint32(info.Count)
	o.Verdict, o.Offset = s.judge(m.sessions.window(s), info.Epoch, info.BaseSequence, info.Count)
	return o, at
}

func (m *Machine) accept(info *recordbatch.Info, session place) raftcore.Offset {
	offset := m.bounds.next
	m.bounds.next += raftcore.Offset(info.Count)
	m.latest = max(m.latest, info.MaxTimestamp)
	if info.ProducerID >= 0 {
		m.sessions.accept(session, info.ProducerID, info.Epoch, batch{info.BaseSequence, int32(info.Count), offset}, m.bounds.timeMillis)
	}
	return offset
}

// dropSessions removes sessions before anything of the entry is judged. Before Version3, what it does for the sake of time is
// bounded per entry, and what it does for the sake of number by what earlier entries added.
func (m *Machine) dropSessions(payloads int, b *store.Batch) {
	if m.bounds.version.Has(raftcore.FeatureProducerExpiry) {
		m.dropForgotten(payloads, b)
		return
	}
	for n := 0; m.mustGo(m.sessions.first(), n < expiredPerApplyMax); n++ {
		m.dropFirst(b)
	}
}

// mustGo says whether the least recently used session has to go: there are too many, or, if time may tell, it has expired.
func (m *Machine) mustGo(s *session, expired bool) bool {
	return s != nil && (m.sessions.len() > sessionsMax || expired && m.age(s) > sessionMillisMax)
}

func (m *Machine) dropFirst(b *store.Batch) {
	key := make([]byte, 0, len(m.prefix)+idBytes)
	b.Delete(appendID(key, m.prefix, sessionSpace, uint64(m.sessions.first().id)))
	m.sessions.dropFirst()
}

// store adds the row of the entry, a block that it fills, the sessions that changed and the machine record to b, and deletes the rows
// before a log start that has moved. All keys and values of one call share one piece of memory.
func (m *Machine) store(at raftcore.Position, before bounds, b *store.Batch) {
	if m.bounds.logStart != before.logStart {
		m.deleteRows(b)
	}
	first := before.next
	changed := m.sessions.changed
	key := len(m.prefix) + idBytes
	buf := make([]byte, 0, recordBytesMax+2*key+rowBytesMax+blockBytesMax+len(m.refused)*binary.MaxVarintLen32+len(changed)*(key+sessionBytesMax))
	if first != m.bounds.next {
		r := row{first: first, index: at.Index, timeMillis: m.bounds.timeMillis, records: int64(m.bounds.next - first), startBytes: before.endBytes, refused: m.refused}
		if m.bounds.version.Has(raftcore.FeatureTimeIndex) {
			r.timed, r.latest = true, m.latest
		}
		buf = appendID(buf, m.prefix, rowSpace, uint64(first))
		buf = appendRow(buf, &r)
		buf = set(b, buf, key)
		if latest, full := m.bounds.open.add(&r, m.limits.BlockRows); full {
			buf = appendID(buf, m.prefix, blockSpace, uint64(m.bounds.next))
			buf = appendBlock(buf, latest)
			buf = set(b, buf, key)
		}
	}
	for i, s := range changed {
		buf = appendID(buf, m.prefix, sessionSpace, uint64(s.id))
		buf = appendSession(buf, s, m.sessions.window(s))
		buf = set(b, buf, key)
		s.changed, changed[i] = false, nil
	}
	m.sessions.changed = changed[:0]
	b.Set(m.recordKey, appendRecord(buf, m.bounds))
}

// deleteRows deletes what is before the log start: not the row that it is inside of.
func (m *Machine) deleteRows(b *store.Batch) {
	b.DeleteRange(rowKey(m.prefix, 0), rowKey(m.prefix, m.rows))
	if m.bounds.version.Has(raftcore.FeatureTimeIndex) {
		b.DeleteRange(blockKey(m.prefix, 0), blockKey(m.prefix, m.bounds.logStart+1))
	}
}

// set hands a key of the given size and the value after it to b, and returns the memory behind them.
func set(b *store.Batch, buf []byte, key int) []byte {
	b.Set(buf[:key:key], buf[key:len(buf):len(buf)])
	return buf[len(buf):]
}
