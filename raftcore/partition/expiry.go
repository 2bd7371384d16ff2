package partition

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// These constants limit the work that producer expiry does in one call.
const (
	expiryCommandSessionsMax = 1 << 16 // producer sessions that one ProducerExpiry may expire
	// sessionsSweptPerApplyMax is how many producer sessions Apply visits per Raft entry, to free
	// the memory of old batches that the sessions no longer use for deduplication.
	sessionsSweptPerApplyMax = 128
)

// ProducerExpiry is the control command that expires producer state on all replicas, least recently
// used first. Only the leader creates it; clients cannot.
type ProducerExpiry struct {
	ExpireSessionsBefore raftcore.Offset // sessions whose last batch is before this offset expire
	// TrimDedupWindowsBefore frees the memory of idle producers. A producer session normally keeps
	// several recent batches to detect retries. A session whose last batch is before this offset
	// keeps only that batch. The offset is at least ExpireSessionsBefore.
	TrimDedupWindowsBefore raftcore.Offset
}

// Command returns f as a command to propose.
func (f ProducerExpiry) Command() Command {
	body := binary.AppendUvarint(nil, uint64(f.ExpireSessionsBefore))
	body = binary.AppendUvarint(body, uint64(f.TrimDedupWindowsBefore))
	return Command{Kind: KindProducerExpiry, Body: body}
}

func decodeProducerExpiry(body []byte) (ProducerExpiry, bool) {
	f := varintFieldDecoder{unreadBytes: body}
	cmd := ProducerExpiry{
		ExpireSessionsBefore:   raftcore.Offset(f.uvarintAtMost(offsetMax)),
		TrimDedupWindowsBefore: raftcore.Offset(f.uvarintAtMost(offsetMax)),
	}
	return cmd, f.fullyDecoded()
}

// ProducerIdleMillis returns how long a producer must be idle before its session may expire.
func (m *StateMachine) ProducerIdleMillis() int64 { return m.limits.IdleMillis }

// BuildProducerExpiry returns the ProducerExpiry command that the leader should propose, or false
// if none is needed.
//
// idleBefore protects active producers: a session with a batch at or after that offset does not
// expire. The caller must pass the high watermark as it was at least Limits.IdleMillis ago.
//
// The command expires slightly more sessions than necessary, so that the next command is not due
// immediately.
func (m *StateMachine) BuildProducerExpiry(idleBefore raftcore.Offset) (ProducerExpiry, bool) {
	f := ProducerExpiry{
		ExpireSessionsBefore:   m.state.sessionExpiryCutoff,
		TrimDedupWindowsBefore: m.state.dedupWindowTrimCutoff,
	}
	oldest := m.producerSessions.leastRecentlyUsed()
	if !m.state.clusterVersion.Has(raftcore.FeatureProducerExpiry) || oldest == nil ||
		oldest.lastBatch.offset < m.state.sessionExpiryCutoff {
		// No command is needed in these cases:
		//
		//   - The cluster version does not support ProducerExpiry.
		//   - There are no producer sessions.
		//   - The sessions that an earlier command expired are still being deleted.
		return f, false
	}

	overdueMillis := m.limits.ExpiryMillis + m.limits.ExpiryMillis/limitOvershootDivisor
	if m.producerSessions.len() > m.limits.Sessions || m.sessionAgeMillis(oldest) > overdueMillis {
		f.ExpireSessionsBefore = m.sessionExpiryCutoffOffset(idleBefore)
	}

	f.TrimDedupWindowsBefore = max(f.TrimDedupWindowsBefore, f.ExpireSessionsBefore)
	if m.producerSessions.dedupWindowSlab.allocatedCount() > m.limits.Windows &&
		m.producerSessions.dedupTrimNextSlot == 0 {
		f.TrimDedupWindowsBefore = max(f.TrimDedupWindowsBefore, idleBefore)
	}
	return f, f != ProducerExpiry{m.state.sessionExpiryCutoff, m.state.dedupWindowTrimCutoff}
}

// sessionExpiryCutoffOffset chooses which producer sessions to expire, and returns the choice as an
// offset: sessions whose last batch is before it expire.
//
// It chooses the sessions that are too old. If there are too many sessions, it also chooses the
// least recently used ones. It never chooses a session whose last batch is at or after idleBefore.
func (m *StateMachine) sessionExpiryCutoffOffset(idleBefore raftcore.Offset) raftcore.Offset {
	before := m.state.sessionExpiryCutoff
	s := m.producerSessions.leastRecentlyUsed()
	excess := m.producerSessions.len() - m.limits.Sessions + m.limits.Sessions/limitOvershootDivisor
	for n := 0; n < expiryCommandSessionsMax && s != nil && s.lastBatch.offset < idleBefore &&
		(n < excess || m.sessionAgeMillis(s) > m.limits.ExpiryMillis); n++ {
		before = s.lastBatch.offset + 1
		s = m.producerSessions.nextInLRU(s)
	}
	return before
}

// sessionAgeMillis returns the time since the producer's last batch. It uses the timestamps of the
// Raft entries, not the local clock.
func (m *StateMachine) sessionAgeMillis(s *producerSession) int64 {
	return m.state.logAppendTimeMillis - s.lastUsedMillis
}

// applyProducerExpiry applies a ProducerExpiry command. entryStart is the high watermark before the
// command's Raft entry. A command with an offset beyond entryStart is invalid, and changes nothing.
// A late command from a deposed leader is harmless, because the stored expiry offsets never
// decrease.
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

// dropExpiredSessions deletes some of the expired producer sessions. payloads is the number of
// payloads in the Raft entry being applied. Each payload creates at most one session, and one call
// may delete more sessions than that, so deletion keeps up. A producer that writes again before its
// expired session is deleted keeps the session.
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

// checkNewProducer decides whether to accept the first batch of a producer for which the partition
// has no session (deduplication state).
func (m *StateMachine) checkNewProducer(info *recordbatch.Info, opts *AppendOptions) raftcore.Outcome {
	o := raftcore.Outcome{Offset: -1, Count: uint32(info.Count)}
	switch {
	case !m.state.clusterVersion.Has(raftcore.FeatureProducerExpiry):
	case opts.IsRetry && !opts.KeepOffsets && opts.EarliestOffset < m.state.sessionExpiryCutoff:
		// The batch is marked as a retry. Its first attempt may have been stored,
		// and the producer's session may have expired since. Accepting the batch could then create
		// a duplicate.
		o.Verdict = raftcore.UnknownProducer
	case m.producerSessions.len() >= m.limits.SessionsMost:
		o.Verdict = raftcore.Refused
		o.Value = ErrTooManyProducers
	}
	return o
}
