package partition

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Apply enforces these limits regardless of a node's configuration, so they are part of the state
// machine. Configured limits must not exceed them.
const (
	BatchBytesMax   = 64 << 20
	BatchRecordsMax = BatchBytesMax / 7 // the smallest record takes 7 bytes
)

// Machine is the state machine of one partition.
//
// Invariant: the stored index rows cover the offsets from the log start to the high watermark
// without gaps or overlaps. Open checks the first and the last row, and reads check the rows that
// they use.
type Machine struct {
	keyPrefix        []byte
	boundsKey        []byte
	bounds           logBounds
	producerSessions producerSessionTable
	// skippedPayloadIndexes holds the indexes of the current entry's payloads that add no records:
	// rejected batches and truncations. It is a field so that its memory is reused.
	skippedPayloadIndexes []uint64
}

// Open loads a machine from the records that Apply has stored under prefix.
func Open(v store.View, prefix []byte) (*Machine, error) {
	m := &Machine{keyPrefix: slices.Clone(prefix), boundsKey: boundsKey(prefix)}
	var err error
	if m.bounds, err = loadBounds(v, prefix); err != nil {
		return nil, err
	}
	if err := m.checkFirstIndexRow(v); err != nil {
		return nil, err
	}
	if err := m.checkLastIndexRow(v); err != nil {
		return nil, err
	}
	return m, m.loadProducerSessions(v)
}

func (m *Machine) checkFirstIndexRow(v store.View) error {
	if m.bounds.logStart == m.bounds.highWatermark {
		return nil
	}
	first, err := indexRowAt(v, m.keyPrefix, m.bounds.logStart, m.bounds.highWatermark)
	if err != nil {
		return err
	}
	if first.startBytePosition != m.bounds.startBytePosition || first.entryIndex <= m.bounds.compactableRaftIndex {
		return corruptError("the index begins with entry %d after %d bytes, the machine record says after entry %d and %d bytes",
			first.entryIndex, first.startBytePosition, m.bounds.compactableRaftIndex, m.bounds.startBytePosition)
	}
	return nil
}

func (m *Machine) checkLastIndexRow(v store.View) error {
	end := m.bounds.logStart
	var undecodable error
	err := v.Scan(indexRowKey(m.keyPrefix, 0), indexRowKey(m.keyPrefix, -1), true, func(key, value []byte) bool {
		var last offsetIndexRow
		last, undecodable = decodeIndexRow(m.keyPrefix, key, value)
		end = last.endOffset()
		return false
	})
	if err != nil {
		return fmt.Errorf("partition: last index row: %w", err)
	}
	if undecodable != nil {
		return undecodable
	}
	if end != m.bounds.highWatermark {
		return corruptError("index ends at offset %d, the machine record says %d", end, m.bounds.highWatermark)
	}
	return nil
}

// loadProducerSessions loads the producer sessions and orders them by their last use.
func (m *Machine) loadProducerSessions(v store.View) error {
	var loaded []*producerSession
	var undecodable error
	lo, hi := append(slices.Clone(m.keyPrefix), sessionKeySpace), append(slices.Clone(m.keyPrefix), sessionKeySpace+1)
	err := v.Scan(lo, hi, false, func(key, value []byte) bool {
		var s *producerSession
		s, undecodable = decodeSession(m.keyPrefix, key, value)
		loaded = append(loaded, s)
		return undecodable == nil
	})
	if err != nil {
		return fmt.Errorf("partition: sessions: %w", err)
	}
	if undecodable != nil {
		return undecodable
	}
	slices.SortFunc(loaded, func(a, b *producerSession) int { return cmp.Compare(a.lastBatch().offset, b.lastBatch().offset) })
	end := raftcore.Offset(0) // end offset of the previous session's last batch
	for _, s := range loaded {
		// Sessions are ordered by the offset of their last batch, so those batches must not
		// overlap.
		if s.lastBatch().offset < end {
			return corruptError("two producers, one of them %d, wrote offset %d", s.id, s.lastBatch().offset)
		}
		end = s.lastBatch().offset + raftcore.Offset(s.lastBatch().count)
		m.producerSessions.markUsed(s)
	}
	if end > m.bounds.highWatermark {
		return corruptError("a producer wrote up to offset %d, the machine record says %d", end, m.bounds.highWatermark)
	}
	return nil
}

// Bounds returns the log start offset and the high watermark, which is the next offset to assign.
func (m *Machine) Bounds() (logStart, highWatermark raftcore.Offset) {
	return m.bounds.logStart, m.bounds.highWatermark
}

// Bytes returns the total size of the stored record batches.
func (m *Machine) Bytes() int64 { return m.bounds.retainedBytes() }

// Discarded returns the index of the last entry whose records are all truncated, or 0 if there is
// none. The Raft log may be compacted up to it.
func (m *Machine) Discarded() raftcore.Index { return m.bounds.compactableRaftIndex }

// Apply validates each record batch and truncation of a committed entry in order, assigns offsets
// to the accepted batches, and adds the resulting writes to b. The in-memory state changes
// immediately.
func (m *Machine) Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome {
	before := m.bounds
	m.bounds.latestEntryMillis = max(m.bounds.latestEntryMillis, e.Time)
	m.evictProducerSessions(b)
	m.skippedPayloadIndexes = m.skippedPayloadIndexes[:0]
	outcomes := make([]raftcore.Outcome, len(e.Payloads))
	for i, payload := range e.Payloads {
		if t, ok := decodeTruncation(payload); ok {
			outcomes[i] = m.truncate(t, at.Index, before.highWatermark)
			m.skippedPayloadIndexes = append(m.skippedPayloadIndexes, uint64(i))
			continue
		}
		outcomes[i] = m.applyBatch(payload)
		if outcomes[i].Verdict != raftcore.Accepted {
			m.skippedPayloadIndexes = append(m.skippedPayloadIndexes, uint64(i))
			continue
		}
		m.bounds.endBytePosition += uint64(len(payload))
	}
	if m.bounds != before {
		m.addChangesToBatch(at, before, b)
	}
	return outcomes
}

func (m *Machine) applyBatch(payload []byte) raftcore.Outcome {
	if len(payload) > BatchBytesMax {
		return raftcore.Outcome{Verdict: raftcore.TooLarge, Offset: -1}
	}
	info, err := recordbatch.ParseHeader(payload)
	if err != nil { // the node that received the batch reports the cause to the client
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	}
	o := raftcore.Outcome{Offset: -1, Count: uint32(info.Count)}
	if info.Count > BatchRecordsMax {
		o.Verdict = raftcore.TooLarge
		return o
	}
	var s *producerSession
	if info.ProducerID >= 0 {
		s = m.producerSessions.byID[info.ProducerID]
		o.Verdict, o.Offset = s.checkSequence(info.Epoch, info.BaseSequence, info.Count)
	}
	if o.Verdict == raftcore.Accepted {
		o.Offset = m.acceptBatch(&info, s)
	}
	return o
}

func (m *Machine) acceptBatch(info *recordbatch.Info, s *producerSession) raftcore.Offset {
	offset := m.bounds.highWatermark
	m.bounds.highWatermark += raftcore.Offset(info.Count)
	if info.ProducerID < 0 {
		return offset
	}
	if s == nil {
		s = &producerSession{id: info.ProducerID, epoch: info.Epoch}
	}
	s.recordAcceptedBatch(info.Epoch, dedupBatchMetadata{info.BaseSequence, int32(info.Count), offset}, m.bounds.latestEntryMillis)
	m.producerSessions.markUsed(s)
	m.producerSessions.markDirty(s)
	return offset
}

// evictProducerSessions evicts idempotent producer state before an entry is applied. It always
// enforces sessionsMax, but evicts at most idleEvictionsPerApplyMax idle producers per call.
func (m *Machine) evictProducerSessions(b *store.Batch) {
	for n := 0; ; n++ {
		id, ok := m.producerSessions.evictOldestIfDue(m.bounds.latestEntryMillis, n < idleEvictionsPerApplyMax)
		if !ok {
			return
		}
		b.Delete(appendStoreKey(nil, m.keyPrefix, sessionKeySpace, uint64(id)))
	}
}

// addChangesToBatch adds the entry's index row, the changed producer sessions and the bounds record
// to b. If the log start offset has advanced, it also deletes the index rows below that offset. All
// keys and values share one allocation.
func (m *Machine) addChangesToBatch(at raftcore.Position, before logBounds, b *store.Batch) {
	if m.bounds.logStart != before.logStart {
		b.DeleteRange(indexRowKey(m.keyPrefix, 0), indexRowKey(m.keyPrefix, m.bounds.logStart))
	}
	first := before.highWatermark
	changed := m.producerSessions.dirtySessions
	key := len(m.keyPrefix) + keySuffixBytes
	buf := make([]byte, 0, boundsBytesMax+key+rowBytesMax+len(m.skippedPayloadIndexes)*binary.MaxVarintLen32+len(changed)*(key+sessionBytesMax))
	if first != m.bounds.highWatermark {
		r := offsetIndexRow{first, at.Index, m.bounds.latestEntryMillis, int64(m.bounds.highWatermark - first), before.endBytePosition, m.skippedPayloadIndexes}
		buf = appendStoreKey(buf, m.keyPrefix, indexRowKeySpace, uint64(first))
		buf = appendIndexRow(buf, &r)
		buf = setKeyValueFromBuffer(b, buf, key)
	}
	for i, s := range changed {
		buf = appendStoreKey(buf, m.keyPrefix, sessionKeySpace, uint64(s.id))
		buf = appendProducerSession(buf, s)
		buf = setKeyValueFromBuffer(b, buf, key)
		s.dirty, changed[i] = false, nil
	}
	m.producerSessions.dirtySessions = changed[:0]
	b.Set(m.boundsKey, appendBounds(buf, m.bounds))
}

// setKeyValueFromBuffer adds one key-value pair to b. buf holds the key followed by the value, and
// keyLen is the length of the key. It returns the unused capacity of buf.
func setKeyValueFromBuffer(b *store.Batch, buf []byte, keyLen int) []byte {
	b.Set(buf[:keyLen:keyLen], buf[keyLen:len(buf):len(buf)])
	return buf[len(buf):]
}
