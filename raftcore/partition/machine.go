package partition

import (
	"encoding/binary"
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// Hard limits that Apply enforces regardless of node configuration. They are part of the replicated
// state machine, and configured limits must not exceed them.
const (
	BatchBytesMax   = recordbatch.LargeBatchBytesMax
	BatchRecordsMax = BatchBytesMax / 7 // the smallest record has 7 bytes
)

// StateMachine is the replicated state machine of one partition.
//
// Invariant: the rows of the stored offset index cover [firstIndexedOffset, high watermark) without
// gaps or overlaps. Open checks the first and the last row, and reads check the rows that they use.
type StateMachine struct {
	keyPrefix         []byte
	limits            Limits
	partitionStateKey []byte
	state             partitionState
	producerSessions  producerSessionTable
	packs             packDirectory
	compactionHistory CompactionHistory
	transactions      *transaction.ParticipantState
	shareGroups       *share.State
	lastIndexRow      offsetIndexRow // the latest row written since the state machine was opened

	// The following fields are temporary state for the Raft entry being applied.
	// skippedPayloadIndexes lists the entry's payloads that stored no records, such as control
	// commands and rejected batches.
	skippedPayloadIndexes []uint64
	entryMaxTimestamp     int64 // largest timestamp of the accepted records
	entryAppendTimeMillis int64 // latest append time of the accepted records
	// entryKeepsOriginalOffsets is true if an accepted batch is stored at its original offset (see
	// AppendOptions.KeepOffsets).
	entryKeepsOriginalOffsets bool
	// offsetIndexStart is set when a truncation or compaction step is applied. The offset index
	// rows before this offset are then deleted.
	offsetIndexStart raftcore.Offset
}

// Bounds returns the first retained offset and the next offset to be assigned.
func (m *StateMachine) Bounds() (logStart, highWatermark raftcore.Offset) {
	return m.state.logStart, m.state.highWatermark
}

// Bytes returns the total size of the retained record batches, without those in the bucket.
func (m *StateMachine) Bytes() int64 { return m.state.retainedBytes() }

// Discarded returns the Raft index up to which all records have been deleted or compacted, or 0 if
// there is none. The Raft log may be truncated up to that index. The exception is the entries that
// hold the output of compaction (see TakeEntriesToRetain).
func (m *StateMachine) Discarded() raftcore.Index { return m.state.lastDeletableRaftIndex }

// Apply applies the record batches and control commands of a committed entry in order, and returns
// an independent Outcome for each. It assigns offsets to accepted batches and adds the resulting
// writes to b. The in-memory state changes immediately, before b is committed.
func (m *StateMachine) Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome {
	before := m.state
	m.state.logAppendTimeMillis = max(m.state.logAppendTimeMillis, e.Time)
	m.raiseClusterVersion(e.Version)
	m.expireSessionsOnApply(len(e.Payloads), b)
	m.skippedPayloadIndexes = m.skippedPayloadIndexes[:0]
	m.entryMaxTimestamp = math.MinInt64
	m.entryAppendTimeMillis = math.MinInt64
	m.entryKeepsOriginalOffsets = false

	outcomes := make([]raftcore.Outcome, len(e.Payloads))
	entry := entryContext{
		index:                 at.Index,
		startOffset:           before.highWatermark,
		hasOneCommand:         len(e.Payloads) == 1,
		appendTimeFloorMillis: before.lastAppendTimeBound(),
	}
	for i, payload := range e.Payloads {
		c := DecodeCommand(payload, m.state.clusterVersion)
		outcomes[i] = m.applyCommand(&c, entry, b)

		if outcomes[i].Count == 0 || outcomes[i].Verdict != raftcore.Accepted {
			// The payload stored no records.
			m.skippedPayloadIndexes = append(m.skippedPayloadIndexes, uint64(i))
			continue
		}
		m.state.totalBytesWritten += uint64(c.Size())
		m.advanceAppendTime(c.CopiedTimeMillis(), entry.appendTimeFloorMillis)
	}

	if m.state.logStart != before.logStart {
		m.shareGroups.Trim(m.state.logStart, b)
	}
	if m.state != before {
		m.writeEntryStateChanges(at, before, b)
	}
	m.producerSessions.shrinkIfSparse()
	return outcomes
}

// raiseClusterVersion advances the cluster version used to apply entries.
//
// The upgrade to FeatureProducerExpiry must initialize sessionExpiryCutoff, the offset before which
// producer sessions may have expired. Earlier versions did not track it, so the upgrade uses the
// highest possible value. That is the offset of the last batch of the least recently used session,
// or the high watermark if there are no sessions.
func (m *StateMachine) raiseClusterVersion(v raftcore.Version) {
	if v <= m.state.clusterVersion {
		return
	}

	if !m.state.clusterVersion.Has(raftcore.FeatureProducerExpiry) {
		m.state.sessionExpiryCutoff = m.state.highWatermark
		if s := m.producerSessions.leastRecentlyUsed(); s != nil {
			m.state.sessionExpiryCutoff = s.lastBatch.offset
		}
		m.state.dedupWindowTrimCutoff = m.state.sessionExpiryCutoff
	}

	m.state.clusterVersion = v
}

func (m *StateMachine) applyRecordBatch(
	batch []byte, opts *AppendOptions, entry entryContext, b *store.Batch,
) raftcore.Outcome {
	if len(batch) > BatchBytesMax {
		return raftcore.Outcome{Verdict: raftcore.TooLarge, Offset: -1}
	}

	rules := m.state.batchRules()
	info, err := recordbatch.ParseStoredHeader(batch)
	// The outcome does not include the reason why a batch is invalid. Reporting that is left to the
	// node that received the batch from the client.
	if err != nil || !rules.hasValidOffsets(&info, opts) || !rules.hasValidAttributes(&info, opts) {
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	}

	o := raftcore.Outcome{Offset: -1, Count: uint32(info.Count)}
	if info.Count > BatchRecordsMax {
		o.Verdict = raftcore.TooLarge
		return o
	}

	var session slabRef
	if info.ProducerID >= 0 {
		if err := m.checkBatchTransactionState(&info); err != nil {
			o.Verdict = raftcore.Refused
			o.Value = err
			return o
		}
		o, session = m.checkProducerSequence(&info, opts)
	}

	if o.Verdict == raftcore.Accepted && opts.IsConditional {
		if err := m.checkExpectedOffset(opts.ExpectedOffset); err != nil {
			o.Verdict = raftcore.Refused
			o.Value = err
		}
	}
	if o.Verdict == raftcore.Accepted && opts.KeepOffsets && opts.BaseOffset < m.state.highWatermark {
		o.Verdict = raftcore.Refused
		o.Value = ErrOffsetInUse
	}

	if needsLogAppendTime(&info, opts) && (o.Verdict == raftcore.Accepted || o.Verdict == raftcore.Duplicate) {
		info.MaxTimestamp = m.state.appendTimeFor(opts.AppendTimeMillis, entry.appendTimeFloorMillis)
		o.Value = LogAppendTime(info.MaxTimestamp)
	}
	if o.Verdict == raftcore.Accepted {
		o.Offset = m.acceptBatch(&info, opts, session)
	}
	if o.Verdict == raftcore.Accepted && info.Transactional {
		m.transactions.RecordWrite(info.ProducerID, o.Offset, b)
		m.updateFirstUnstableOffset()
	}
	return o
}

func (m *StateMachine) checkProducerSequence(
	info *recordbatch.Info, opts *AppendOptions,
) (o raftcore.Outcome, at slabRef) {
	s, at := m.producerSessions.find(info.ProducerID)
	if s == nil && m.state.batchRules().canStartSession(info, opts) {
		return m.checkNewProducer(info, opts), 0
	}
	o.Count = uint32(info.Count)
	o.Verdict, o.Offset = s.checkSequence(m.producerSessions.dedupWindowOf(s), info.Epoch,
		info.BaseSequence, info.Count)
	if o.Verdict == raftcore.Duplicate && o.Offset < 0 && opts.AppendTimeMillis != 0 {
		// A restore has more batches in flight than the session remembers, but chooses their offsets.
		o.Offset = opts.BaseOffset
	}
	return o, at
}

func (m *StateMachine) acceptBatch(info *recordbatch.Info, opts *AppendOptions, session slabRef) raftcore.Offset {
	offset := m.state.highWatermark
	if opts.KeepOffsets {
		offset = opts.BaseOffset
		m.entryKeepsOriginalOffsets = true
	}

	m.state.highWatermark = offset + raftcore.Offset(info.LastOffsetDelta) + 1
	m.entryMaxTimestamp = max(m.entryMaxTimestamp, info.MaxTimestamp)
	if info.ProducerID >= 0 {
		m.producerSessions.rememberAcceptedBatch(session, info.ProducerID, info.Epoch,
			batchMeta{info.BaseSequence, int32(info.Count), offset}, m.state.logAppendTimeMillis)
	}
	return offset
}

// expireSessionsOnApply deletes expired producer sessions. Apply calls it before applying an
// entry's payloads.
//
// From cluster version 3 on, the leader's ProducerExpiry commands decide which sessions have
// expired. Before that, this function decides. It deletes sessions until at most legacySessionsMax
// remain, and it deletes a limited number of sessions that have been idle for too long.
func (m *StateMachine) expireSessionsOnApply(payloads int, b *store.Batch) {
	if m.state.clusterVersion.Has(raftcore.FeatureProducerExpiry) {
		m.dropExpiredSessions(payloads, b)
		return
	}
	for n := 0; m.shouldExpireSession(m.producerSessions.leastRecentlyUsed(), n < sessionsExpiredPerApplyMax); n++ {
		m.deleteOldestSession(b)
	}
}

// shouldExpireSession reports whether s, the least recently used producer session, must be deleted.
// That is the case if there are too many sessions, or if byAge is set and s has been idle for too
// long. This rule applies only before cluster version 3.
func (m *StateMachine) shouldExpireSession(s *producerSession, byAge bool) bool {
	return s != nil && (m.producerSessions.len() > legacySessionsMax ||
		byAge && m.state.logAppendTimeMillis-s.lastUsedMillis > sessionIdleMillisMax)
}

func (m *StateMachine) deleteOldestSession(b *store.Batch) {
	key := make([]byte, 0, len(m.keyPrefix)+keySuffixBytes)
	b.Delete(appendKey(key, m.keyPrefix, producerSessionKeySpace,
		uint64(m.producerSessions.leastRecentlyUsed().producerID)))
	m.producerSessions.evictLeastRecentlyUsed()
}

// writeEntryStateChanges adds to b the database writes that result from one applied Raft entry:
//
//   - The entry's row in the offset index.
//   - A time index block (the maximum timestamp of consecutive rows), if the new row completes one.
//   - The changed producer sessions and the partition state.
//   - The deletion of index rows whose records are gone.
//
// All keys and values are encoded into one buffer, to save allocations.
func (m *StateMachine) writeEntryStateChanges(at raftcore.Position, before partitionState, b *store.Batch) {
	if m.state.firstIndexedOffset() != before.firstIndexedOffset() {
		m.deleteTruncatedIndexRows(b)
	}
	if before.hasRemoteRange() && m.state.logStart != before.logStart {
		b.DeleteRange(remoteObjectKey(m.keyPrefix, 0), remoteObjectKey(m.keyPrefix, m.state.logStart+1))
	}
	if m.state.lastDeletableRaftIndex > before.lastDeletableRaftIndex {
		m.packs.retainedRaftEntries.PassedBytes += int64(m.state.bytesBeforeLogStart - before.bytesBeforeLogStart)
	}

	first := before.highWatermark
	changed := m.producerSessions.dirtySessions
	key := len(m.keyPrefix) + keySuffixBytes
	buf := make([]byte, 0,
		stateBytesMax+2*key+indexRowBytesMax+timeIndexBlockBytesMax+len(m.skippedPayloadIndexes)*binary.MaxVarintLen32+
			len(changed)*(key+producerSessionBytesMax))

	if first != m.state.highWatermark {
		r := offsetIndexRow{
			firstOffset:           first,
			raftIndex:             at.Index,
			logAppendTimeMillis:   m.entryAppendTimeMillis,
			offsetCount:           int64(m.state.highWatermark - first),
			cumulativeBytesBefore: before.totalBytesWritten,
			skippedPayloadIndexes: m.skippedPayloadIndexes,
			keepsOriginalOffsets:  m.entryKeepsOriginalOffsets,
		}

		if m.state.clusterVersion.Has(raftcore.FeatureTimeIndex) {
			r.hasTimestamp = true
			r.maxTimestamp = m.entryMaxTimestamp
		}

		m.lastIndexRow = r
		buf = appendKey(buf, m.keyPrefix, offsetIndexKeySpace, uint64(first))
		buf = appendIndexRow(buf, &r)
		buf = addWriteFromBuffer(b, buf, key)
		if latest, full := m.state.openTimeIndexBlock.addOffsetIndexRow(&r, m.limits.BlockRows); full {
			buf = appendKey(buf, m.keyPrefix, timeIndexKeySpace, uint64(m.state.highWatermark))
			buf = appendTimeIndexBlock(buf, latest)
			buf = addWriteFromBuffer(b, buf, key)
		}
	}

	for i, s := range changed {
		buf = appendKey(buf, m.keyPrefix, producerSessionKeySpace, uint64(s.producerID))
		buf = appendProducerSession(buf, s, m.producerSessions.dedupWindowOf(s))
		buf = addWriteFromBuffer(b, buf, key)
		s.dirty = false
		changed[i] = nil
	}

	m.producerSessions.dirtySessions = changed[:0]
	b.Set(m.partitionStateKey, appendPartitionState(buf, m.state))
}

// deleteTruncatedIndexRows deletes the index data of records that have been deleted or compacted,
// that is, of offsets before firstIndexedOffset. It covers the offset index, the time index and the
// list of aborted transactions.
func (m *StateMachine) deleteTruncatedIndexRows(b *store.Batch) {
	b.DeleteRange(indexRowKey(m.keyPrefix, 0), indexRowKey(m.keyPrefix, m.offsetIndexStart))
	if m.state.clusterVersion.Has(raftcore.FeatureTimeIndex) {
		b.DeleteRange(timeIndexBlockKey(m.keyPrefix, 0), timeIndexBlockKey(m.keyPrefix, m.state.firstIndexedOffset()+1))
	}
	if m.state.transactions.abortedEndOffset > 0 {
		b.DeleteRange(abortedIndexKey(m.keyPrefix, 0), abortedIndexKey(m.keyPrefix, m.state.firstIndexedOffset()+1))
	}
}

// addWriteFromBuffer adds one write to b. The first keyLen bytes of buf are the key, and the
// rest is the value. It returns the unused end of buf, so that the caller can encode the next write
// there.
func addWriteFromBuffer(b *store.Batch, buf []byte, keyLen int) []byte {
	b.Set(buf[:keyLen:keyLen], buf[keyLen:len(buf):len(buf)])
	return buf[len(buf):]
}
