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
	// sessionsDroppedPerCommandMax is how many expired sessions one ProducerExpiry deletes itself, with
	// raftcore.FeatureIdleExpiry.
	sessionsDroppedPerCommandMax = 4096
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

// applyProducerExpiry applies a ProducerExpiry command. entryStart is the high watermark before the
// command's Raft entry. A command with an offset beyond entryStart is invalid, and changes nothing.
// A late command from a deposed leader is harmless, because the stored expiry offsets never
// decrease.
func (m *StateMachine) applyProducerExpiry(
	f ProducerExpiry, entryStart raftcore.Offset, b *store.Batch,
) raftcore.Outcome {
	o := m.raiseExpiryCutoffs(f, entryStart)
	if o.Verdict != raftcore.Invalid && m.state.clusterVersion.Has(raftcore.FeatureIdleExpiry) {
		m.deleteExpiredSessions(sessionsDroppedPerCommandMax, b)
		m.transactions.ExpireEnded(m.state.logAppendTimeMillis, b)
	}
	return o
}

func (m *StateMachine) raiseExpiryCutoffs(f ProducerExpiry, entryStart raftcore.Offset) raftcore.Outcome {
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
	m.deleteExpiredSessions(sessionsExpiredPerApplyMax+payloads, b)
	m.producerSessions.freeTrimmedDedupWindows(sessionsSweptPerApplyMax)
}

func (m *StateMachine) deleteExpiredSessions(countMax int, b *store.Batch) {
	for n := 0; n < countMax && m.HasExpiredSessions(); n++ {
		m.deleteOldestSession(b)
	}
}

// HasExpiredSessions reports whether sessions that a ProducerExpiry has expired are still stored.
func (m *StateMachine) HasExpiredSessions() bool {
	s := m.producerSessions.leastRecentlyUsed()
	return s != nil && s.lastBatch.offset < m.state.sessionExpiryCutoff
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
