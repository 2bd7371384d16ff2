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

// Limits on the work that producer expiry does in one call.
const (
	sessionsExpiredPerCommandMax = 1 << 16 // sessions covered by one ProducerExpiry command
	sessionsSweptPerApplyMax     = 128     // sessions checked for trimming per applied entry
)

// ProducerExpiry is the control command that expires producer state on all replicas, least recently
// used first. Only the leader creates it; clients cannot.
type ProducerExpiry struct {
	ExpireBefore raftcore.Offset // sessions whose last batch is before this offset expire
	// TrimBefore applies to producer sessions whose last batch is before this offset: they drop
	// their earlier batches and remember only the last. It is at least ExpireBefore.
	TrimBefore raftcore.Offset
}

// AppendTo appends the encoding of f to dst.
func (f ProducerExpiry) AppendTo(dst []byte) []byte {
	dst = append(dst, expiryMagic...)
	dst = binary.AppendUvarint(dst, uint64(f.ExpireBefore))
	return binary.AppendUvarint(dst, uint64(f.TrimBefore))
}

// decodeExpiry decodes payload, and returns false unless it is a ProducerExpiry of a known version.
func decodeExpiry(payload []byte) (ProducerExpiry, bool) {
	if len(payload) < len(expiryMagic) || len(payload) > expiryBytesMax || string(payload[:len(expiryMagic)]) != expiryMagic {
		return ProducerExpiry{}, false
	}
	f := fieldDecoder{rest: payload[len(expiryMagic):]}
	cmd := ProducerExpiry{ExpireBefore: raftcore.Offset(f.uvarintAtMost(offsetMax)), TrimBefore: raftcore.Offset(f.uvarintAtMost(offsetMax))}
	return cmd, f.fullyDecoded()
}

// IdleMillis returns how long a producer must be idle before its session may expire.
func (m *Machine) IdleMillis() int64 { return m.limits.IdleMillis }

// Forgetting returns the producer expiry command that the leader should propose, or false if none
// is needed. Producers that have written at or after offset idle are kept; pass the high watermark
// from at least Limits.IdleMillis ago. The command expires slightly more than necessary, so that
// the next one is not due immediately.
func (m *Machine) Forgetting(idle raftcore.Offset) (ProducerExpiry, bool) {
	f := ProducerExpiry{ExpireBefore: m.state.sessionsExpiredBefore, TrimBefore: m.state.sessionsTrimmedBefore}
	oldest := m.sessions.leastRecent()
	if !m.state.version.Has(raftcore.FeatureProducerExpiry) || oldest == nil || oldest.lastBatch.offset < m.state.sessionsExpiredBefore {
		return f, false // unsupported, no sessions, or the previous command is still being applied
	}
	if m.sessions.len() > m.limits.Sessions || m.sessionAgeMillis(oldest) > sessionIdleMillisMax+sessionIdleMillisMax/limitSlackDivisor {
		f.ExpireBefore = m.expiryOffset(idle)
	}
	if f.TrimBefore = max(f.TrimBefore, f.ExpireBefore); m.sessions.windowSlab.inUse() > m.limits.Windows && m.sessions.lastUnsweptSlot == 0 {
		f.TrimBefore = max(f.TrimBefore, idle)
	}
	return f, f != ProducerExpiry{m.state.sessionsExpiredBefore, m.state.sessionsTrimmedBefore}
}

// expiryOffset returns the offset before which producer sessions should expire. It selects the
// sessions that are too old and, while there are too many, the least recently used. Sessions whose
// last batch is at or after idle are never selected.
func (m *Machine) expiryOffset(idle raftcore.Offset) raftcore.Offset {
	before, s := m.state.sessionsExpiredBefore, m.sessions.leastRecent()
	excess := m.sessions.len() - m.limits.Sessions + m.limits.Sessions/limitSlackDivisor
	for n := 0; n < sessionsExpiredPerCommandMax && s != nil && s.lastBatch.offset < idle && (n < excess || m.sessionAgeMillis(s) > sessionIdleMillisMax); n++ {
		before, s = s.lastBatch.offset+1, m.sessions.nextNewer(s)
	}
	return before
}

// sessionAgeMillis returns the milliseconds of log time since the session's last batch.
func (m *Machine) sessionAgeMillis(s *producerSession) int64 {
	return m.state.logTimeMillis - s.lastUsedMillis
}

// applyExpiry applies a ProducerExpiry. The expiry offsets only advance, so commands from a deposed
// leader are harmless, and an invalid command changes nothing. first is the high watermark before
// the entry.
func (m *Machine) applyExpiry(f ProducerExpiry, first raftcore.Offset) raftcore.Outcome {
	b := &m.state
	switch {
	case f.ExpireBefore > f.TrimBefore || f.TrimBefore > first:
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	case f.ExpireBefore <= b.sessionsExpiredBefore && f.TrimBefore <= b.sessionsTrimmedBefore:
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Offset: b.sessionsExpiredBefore}
	}
	b.sessionsExpiredBefore = max(b.sessionsExpiredBefore, f.ExpireBefore)
	if f.TrimBefore > b.sessionsTrimmedBefore {
		b.sessionsTrimmedBefore = f.TrimBefore
		m.sessions.trimWindows(f.TrimBefore)
	}
	return raftcore.Outcome{Verdict: raftcore.Accepted, Offset: b.sessionsExpiredBefore}
}

// dropExpiredSessions deletes a bounded number of expired producer sessions. The bound exceeds the
// entry's payload count, so deletion keeps up with new sessions. A producer that writes again
// before its session is deleted keeps it.
func (m *Machine) dropExpiredSessions(payloads int, b *store.Batch) {
	for n := 0; n < sessionsExpiredPerApplyMax+payloads; n++ {
		s := m.sessions.leastRecent()
		if s == nil || s.lastBatch.offset >= m.state.sessionsExpiredBefore {
			break
		}
		m.dropLeastRecent(b)
	}
	m.sessions.freeTrimmedWindows(sessionsSweptPerApplyMax)
}

// MarkAsRetry returns a copy of an encoded batch, marked as a retry. since is the lowest offset at
// which an earlier attempt could have been stored. The mark is kept in the base offset field, which
// is unused until the batch is read.
func MarkAsRetry(payload []byte, since raftcore.Offset) []byte {
	marked := append([]byte(nil), payload...)
	recordbatch.SetBase(marked, ^int64(since), 0)
	return marked
}

// checkNewProducer decides whether to accept the first batch of a producer that has no session.
func (m *Machine) checkNewProducer(info *recordbatch.Info) raftcore.Outcome {
	o := raftcore.Outcome{Offset: -1, Count: uint32(info.Count)}
	switch {
	case !m.state.version.Has(raftcore.FeatureProducerExpiry):
	case info.BaseOffset < 0 && raftcore.Offset(^info.BaseOffset) < m.state.sessionsExpiredBefore:
		// The batch is a retry. Its first attempt may have been stored under a producer session
		// that has since expired, so accepting it could create a duplicate.
		o.Verdict = raftcore.UnknownProducer
	case m.sessions.len() >= m.limits.SessionsMost:
		o.Verdict, o.Value = raftcore.Refused, ErrTooManyProducers
	}
	return o
}
