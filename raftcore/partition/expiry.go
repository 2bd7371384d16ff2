package partition

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// expiryMagic is the prefix of an encoded Forgetting. See truncationMagic.
const (
	expiryMagic    = "mrforget\x01" // the last byte is the version
	expiryBytesMax = len(expiryMagic) + 2*binary.MaxVarintLen64
)

// Limits on the work that producer expiry does in one call.
const (
	expiredPerCommandMax = 1 << 16 // sessions covered by one Forgetting command
	sweptPerApplyMax     = 128     // sessions checked for a trimmed window per applied entry
)

// Forgetting is the control command that expires producer state on all replicas, least recently
// used first. Only the leader creates it; clients cannot.
type Forgetting struct {
	Before raftcore.Offset // sessions whose last batch is before this offset expire
	// Short trims the sessions whose last batch is before this offset to that one batch. It is at
	// least Before.
	Short raftcore.Offset
}

// AppendTo appends the encoding of f to dst.
func (f Forgetting) AppendTo(dst []byte) []byte {
	dst = append(dst, expiryMagic...)
	dst = binary.AppendUvarint(dst, uint64(f.Before))
	return binary.AppendUvarint(dst, uint64(f.Short))
}

// decodeExpiry decodes payload, and returns false unless it is a Forgetting of a known version.
func decodeExpiry(payload []byte) (Forgetting, bool) {
	if len(payload) < len(expiryMagic) || len(payload) > expiryBytesMax || string(payload[:len(expiryMagic)]) != expiryMagic {
		return Forgetting{}, false
	}
	f := fieldDecoder{rest: payload[len(expiryMagic):]}
	cmd := Forgetting{Before: raftcore.Offset(f.upTo(offsetMax)), Short: raftcore.Offset(f.upTo(offsetMax))}
	return cmd, f.done()
}

// IdleMillis returns the effective value of Limits.IdleMillis.
func (m *Machine) IdleMillis() int64 { return m.limits.IdleMillis }

// Forgetting returns the producer expiry command that the leader should propose, or false if none
// is needed. idle is the high watermark as of at least Limits.IdleMillis ago; producers that have
// written since then are kept. The command expires slightly more than necessary, so that the next
// one is not due immediately.
func (m *Machine) Forgetting(idle raftcore.Offset) (Forgetting, bool) {
	f := Forgetting{Before: m.state.expiredBefore, Short: m.state.trimmedBefore}
	oldest := m.sessions.leastRecent()
	if !m.state.version.Has(raftcore.FeatureProducerExpiry) || oldest == nil || oldest.last.offset < m.state.expiredBefore {
		return f, false // unsupported, no sessions, or the previous command is still being applied
	}
	if m.sessions.len() > m.limits.Sessions || m.age(oldest) > sessionMillisMax+sessionMillisMax/slackDivisor {
		f.Before = m.expiryOffset(idle)
	}
	if f.Short = max(f.Short, f.Before); m.sessions.windows.inUse() > m.limits.Windows && m.sessions.unswept == 0 {
		f.Short = max(f.Short, idle)
	}
	return f, f != Forgetting{m.state.expiredBefore, m.state.trimmedBefore}
}

// expiryOffset returns the value for Forgetting.Before. It covers the sessions that are too old
// and, while there are too many, the least recently used, but none whose last batch is at or after
// idle.
func (m *Machine) expiryOffset(idle raftcore.Offset) raftcore.Offset {
	before, s := m.state.expiredBefore, m.sessions.leastRecent()
	excess := m.sessions.len() - m.limits.Sessions + m.limits.Sessions/slackDivisor
	for n := 0; n < expiredPerCommandMax && s != nil && s.last.offset < idle && (n < excess || m.age(s) > sessionMillisMax); n++ {
		before, s = s.last.offset+1, m.sessions.after(s)
	}
	return before
}

// age returns the milliseconds of log time since the session's last batch.
func (m *Machine) age(s *session) int64 { return m.state.timeMillis - s.timeMillis }

// applyExpiry applies a Forgetting. The expiry offsets only advance, so commands from a deposed
// leader are harmless, and an invalid command changes nothing. first is the high watermark before
// the entry.
func (m *Machine) applyExpiry(f Forgetting, first raftcore.Offset) raftcore.Outcome {
	b := &m.state
	switch {
	case f.Before > f.Short || f.Short > first:
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	case f.Before <= b.expiredBefore && f.Short <= b.trimmedBefore:
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Offset: b.expiredBefore}
	}
	b.expiredBefore = max(b.expiredBefore, f.Before)
	if f.Short > b.trimmedBefore {
		b.trimmedBefore = f.Short
		m.sessions.trimWindows(f.Short)
	}
	return raftcore.Outcome{Verdict: raftcore.Accepted, Offset: b.expiredBefore}
}

// dropExpired deletes expired sessions incrementally, always more per entry than the entry can add.
// A producer that writes again before its session is deleted keeps it.
func (m *Machine) dropExpired(payloads int, b *store.Batch) {
	for n := 0; n < expiredPerApplyMax+payloads; n++ {
		s := m.sessions.leastRecent()
		if s == nil || s.last.offset >= m.state.expiredBefore {
			break
		}
		m.dropLeastRecent(b)
	}
	m.sessions.sweep(sweptPerApplyMax)
}

// Repeated returns a copy of an encoded batch, marked as a retry whose earlier attempt, if it was
// stored, has an offset of at least since. The mark is kept in the base offset field, which is
// unused until the batch is read.
func Repeated(payload []byte, since raftcore.Offset) []byte {
	marked := append([]byte(nil), payload...)
	recordbatch.SetBase(marked, ^int64(since), 0)
	return marked
}

// checkNewProducer decides whether to accept the first batch of a producer that has no session.
func (m *Machine) checkNewProducer(info *recordbatch.Info) raftcore.Outcome {
	o := raftcore.Outcome{Offset: -1, Count: uint32(info.Count)}
	switch {
	case !m.state.version.Has(raftcore.FeatureProducerExpiry):
	case info.BaseOffset < 0 && raftcore.Offset(^info.BaseOffset) < m.state.expiredBefore:
		// An earlier attempt may have been stored, and its session expired.
		o.Verdict = raftcore.UnknownProducer
	case m.sessions.len() >= m.limits.SessionsMost:
		o.Verdict, o.Value = raftcore.Refused, ErrTooManyProducers
	}
	return o
}
