package partition

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// expiryMagic is the prefix of an encoded ProducerExpiry command. A client's batch cannot imitate
// the command, because the command is shorter than a batch header.
const (
	expiryMagic    = "mrforget\x01" // the last byte is the version
	expiryBytesMax = len(expiryMagic) + 2*binary.MaxVarintLen64
)

// These constants limit the work that producer expiry does in one call.
const (
	sessionsExpiredPerCommandMax = 1 << 16 // producer sessions that one ProducerExpiry may expire
	// sessionsSweptPerApplyMax is how many producer sessions Apply visits per entry to free the
	// memory of trimmed deduplication windows (a session's batches before its last one).
	sessionsSweptPerApplyMax = 128
)

// ProducerExpiry is the control command that expires producer state on all replicas, least recently
// used first. Only the leader creates it; clients cannot.
type ProducerExpiry struct {
	ExpireSessionsBefore raftcore.Offset // sessions whose last batch is before this offset expire
	// TrimDedupWindowsBefore saves memory. A producer session remembers its recent batches in order
	// to detect retries. If its last batch is before this offset, it keeps only that batch.
	// TrimDedupWindowsBefore is at least ExpireSessionsBefore.
	TrimDedupWindowsBefore raftcore.Offset
}

// AppendTo appends the encoding of f to dst.
func (f ProducerExpiry) AppendTo(dst []byte) []byte {
	dst = append(dst, expiryMagic...)
	dst = binary.AppendUvarint(dst, uint64(f.ExpireSessionsBefore))
	return binary.AppendUvarint(dst, uint64(f.TrimDedupWindowsBefore))
}

// decodeProducerExpiry decodes payload, and returns false unless it is a ProducerExpiry of a known
// version.
func decodeProducerExpiry(payload []byte) (ProducerExpiry, bool) {
	if len(payload) < len(expiryMagic) || len(payload) > expiryBytesMax || string(payload[:len(expiryMagic)]) != expiryMagic {
		return ProducerExpiry{}, false
	}
	f := varintFieldDecoder{unreadBytes: payload[len(expiryMagic):]}
	cmd := ProducerExpiry{ExpireSessionsBefore: raftcore.Offset(f.uvarintAtMost(offsetMax)), TrimDedupWindowsBefore: raftcore.Offset(f.uvarintAtMost(offsetMax))}
	return cmd, f.fullyDecoded()
}

// IdleMillis returns how long a producer must be idle before its session may expire.
func (m *StateMachine) IdleMillis() int64 { return m.limits.IdleMillis }

// BuildProducerExpiry returns the ProducerExpiry command that the leader should propose, or false
// if none is needed.
//
// A producer session never expires if it has a batch at or after the offset idleBefore. The caller
// must pass the high watermark as it was at least Limits.IdleMillis ago. The command expires
// slightly more sessions than necessary, so that the next command is not due immediately.
func (m *StateMachine) BuildProducerExpiry(idleBefore raftcore.Offset) (ProducerExpiry, bool) {
	f := ProducerExpiry{ExpireSessionsBefore: m.state.sessionExpiryCutoff, TrimDedupWindowsBefore: m.state.dedupWindowTrimCutoff}
	oldest := m.producerSessions.leastRecentlyUsed()
	if !m.state.clusterVersion.Has(raftcore.FeatureProducerExpiry) || oldest == nil || oldest.lastBatch.offset < m.state.sessionExpiryCutoff {
		// The cluster version does not support ProducerExpiry, or there are no sessions, or
		// sessions that have already expired are still being deleted.
		return f, false
	}
	if m.producerSessions.len() > m.limits.Sessions || m.sessionAgeMillis(oldest) > sessionIdleMillisMax+sessionIdleMillisMax/limitOvershootDivisor {
		f.ExpireSessionsBefore = m.sessionExpiryCutoffOffset(idleBefore)
	}
	if f.TrimDedupWindowsBefore = max(f.TrimDedupWindowsBefore, f.ExpireSessionsBefore); m.producerSessions.dedupWindowSlab.allocatedCount() > m.limits.Windows && m.producerSessions.dedupWindowTrimCursor == 0 {
		f.TrimDedupWindowsBefore = max(f.TrimDedupWindowsBefore, idleBefore)
	}
	return f, f != ProducerExpiry{m.state.sessionExpiryCutoff, m.state.dedupWindowTrimCutoff}
}

// sessionExpiryCutoffOffset computes ProducerExpiry.ExpireSessionsBefore, the offset before which
// producer sessions expire. It picks the offset so that sessions which are too old expire. If there
// are too many sessions, the least recently used expire as well. A session never expires if its
// last batch is at or after idleBefore.
func (m *StateMachine) sessionExpiryCutoffOffset(idleBefore raftcore.Offset) raftcore.Offset {
	before, s := m.state.sessionExpiryCutoff, m.producerSessions.leastRecentlyUsed()
	excess := m.producerSessions.len() - m.limits.Sessions + m.limits.Sessions/limitOvershootDivisor
	for n := 0; n < sessionsExpiredPerCommandMax && s != nil && s.lastBatch.offset < idleBefore && (n < excess || m.sessionAgeMillis(s) > sessionIdleMillisMax); n++ {
		before, s = s.lastBatch.offset+1, m.producerSessions.nextInLRU(s)
	}
	return before
}

// sessionAgeMillis returns the time since the producer's last batch, measured by the leaders'
// timestamps in the log.
func (m *StateMachine) sessionAgeMillis(s *producerSession) int64 {
	return m.state.logAppendTimeMillis - s.lastUsedMillis
}

// applyProducerExpiry applies a ProducerExpiry. An invalid command changes nothing. A late command
// from a deposed leader is harmless, because the expiry offsets never move back. entryStart is the
// high watermark before the Raft entry that holds the command.
func (m *StateMachine) applyProducerExpiry(f ProducerExpiry, entryStart raftcore.Offset) raftcore.Outcome {
	b := &m.state
	switch {
	case f.ExpireSessionsBefore > f.TrimDedupWindowsBefore || f.TrimDedupWindowsBefore > entryStart:
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	case f.ExpireSessionsBefore <= b.sessionExpiryCutoff && f.TrimDedupWindowsBefore <= b.dedupWindowTrimCutoff:
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Offset: b.sessionExpiryCutoff}
	}
	b.sessionExpiryCutoff = max(b.sessionExpiryCutoff, f.ExpireSessionsBefore)
	if f.TrimDedupWindowsBefore > b.dedupWindowTrimCutoff {
		b.dedupWindowTrimCutoff = f.TrimDedupWindowsBefore
		m.producerSessions.trimDedupWindows(f.TrimDedupWindowsBefore)
	}
	return raftcore.Outcome{Verdict: raftcore.Accepted, Offset: b.sessionExpiryCutoff}
}

// dropExpiredSessions deletes a limited number of expired producer sessions. The limit exceeds the
// number of payloads in the entry being applied, so sessions are deleted faster than new ones are
// created. A producer that writes again before its session is deleted keeps the session.
func (m *StateMachine) dropExpiredSessions(payloads int, b *store.Batch) {
	for n := 0; n < sessionsExpiredPerApplyMax+payloads; n++ {
		s := m.producerSessions.leastRecentlyUsed()
		if s == nil || s.lastBatch.offset >= m.state.sessionExpiryCutoff {
			break
		}
		m.deleteOldestSession(b)
	}
	m.producerSessions.freeTrimmedDedupWindows(sessionsSweptPerApplyMax)
}

// MarkAsRetry returns a copy of an encoded batch, marked as a retry. earliestOffset is the lowest
// offset at which an earlier attempt could have been stored. It is written, bitwise inverted, to
// the batch's base offset field. That field is otherwise unused until the batch is read.
//
// A batch from MarkToKeepOffsets is returned unchanged, because it cannot be stored twice.
func MarkAsRetry(payload []byte, earliestOffset raftcore.Offset) []byte {
	if info, err := recordbatch.ParseStoredHeader(payload); err == nil && info.LeaderEpoch == keepOffsetsMark {
		return payload
	}
	marked := append([]byte(nil), payload...)
	recordbatch.SetBase(marked, ^int64(earliestOffset), 0)
	return marked
}

// checkNewProducer decides whether to accept the first batch of a producer for which the partition
// has no session (deduplication state).
func (m *StateMachine) checkNewProducer(info *recordbatch.Info) raftcore.Outcome {
	o := raftcore.Outcome{Offset: -1, Count: uint32(info.Count)}
	switch {
	case !m.state.clusterVersion.Has(raftcore.FeatureProducerExpiry):
	case info.BaseOffset < 0 && raftcore.Offset(^info.BaseOffset) < m.state.sessionExpiryCutoff:
		// The batch is a retry. Its first attempt may have been stored under a producer session
		// that has since expired, so accepting it could create a duplicate.
		o.Verdict = raftcore.UnknownProducer
	case m.producerSessions.len() >= m.limits.SessionsMost:
		o.Verdict, o.Value = raftcore.Refused, ErrTooManyProducers
	}
	return o
}
