package actors

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	snapshotIdleTimeouts = 30 // election timeouts without a chunk before a transfer is abandoned
	snapshotRetryTicks   = 5  // delay after a failure before Raft may try again
)

// snapshotsOut tracks the snapshots that a leader is sending to followers.
type snapshotsOut struct {
	*sharedState
	traces *traces

	sending []*outgoingSnapshot
	lastID  uint64
}

// outgoingSnapshot is a snapshot transfer to one follower.
type outgoingSnapshot struct {
	source            *SnapshotSource
	node              raftcore.NodeID
	startedAt         int64 // start time of the transfer, by Counters.Nanos
	chunksAtLastCheck int64 // chunks that the source had read at the last progress check
	idleTicks         int   // ticks since the last chunk
	span              *trace.Span
	retryTicks        int // ticks until a failed transfer is reported to Raft, which then retries
}

// send starts the snapshot transfer that Raft's MsgSnap requests. The MsgSnap itself is not sent:
// the receiver builds its own once it has the data.
//
// Invariant: o.sending holds each snapshot of the current term until ReportSnapshot has been called
// for it, exactly once. The exception is an earlier snapshot for the same follower, which Raft has
// already abandoned and which is dropped without a report.
func (o *snapshotsOut) send(m *raftpb.Message) {
	to := raftcore.ReplicaID(m.GetTo())
	o.sending = slices.DeleteFunc(o.sending, func(s *outgoingSnapshot) bool {
		if s.source.to == to {
			s.source.cancelled.Store(true)
			s.failSpan(ErrSnapshotCancelled)
		}
		return s.source.to == to
	})
	o.lastID++
	source := &SnapshotSource{
		log: o.cfg.Log, space: o.cfg.Space, group: o.cfg.Group, from: o.log.Replica(), to: to, term: m.GetTerm(),
		id: o.cfg.Incarnation<<32 | o.lastID, chunkBytes: o.cfg.ChunkBytes, notifyEnded: func(m *snapshotTransferEnded) { o.root.Send(o.self, m) },
	}
	source.truncationLimit.Store(m.GetSnapshot().GetMetadata().GetIndex())
	s := &outgoingSnapshot{source: source, node: o.nodeOf(to), startedAt: o.cfg.Counters.nowNanos()}
	o.sending = append(o.sending, s)
	if o.cfg.Tracing.Tracer != nil {
		o.traces.startSnapshotSend(s, m)
	}
	o.cfg.Counters.SnapshotsAnnounced.Add(1)
	o.cfg.Logger.Debug("sending a snapshot to a follower", appendTraceID(s.span, "group", o.cfg.Group, "to", to, "node", s.node,
		"index", m.GetSnapshot().GetMetadata().GetIndex(), "term", m.GetTerm(), "snapshot", source.id)...)
	if s.node == 0 || o.cfg.Snapshots == nil {
		source.Ended(nil, ErrNoSnapshots)
		return
	}
	o.cfg.Snapshots.SendSnapshot(s.node, source)
}

func (o *snapshotsOut) reportResultToRaft(i int, done bool) {
	o.core.ReportSnapshot(o.sending[i].source.to, done)
	began := o.sending[i].startedAt
	if !done {
		o.sending[i].failSpan(errNotAcknowledged)
	}
	o.sending = slices.Delete(o.sending, i, i+1)
	if done {
		o.cfg.Counters.observeSince(&o.cfg.Counters.Snapshot, began)
		o.cfg.Counters.SnapshotsSent.Add(1)
	} else {
		o.cfg.Counters.SnapshotsFailed.Add(1)
	}
}

// advance abandons idle transfers and reports failed ones to Raft.
func (o *snapshotsOut) advance(ticks int) {
	for i := len(o.sending) - 1; i >= 0 && ticks > 0; i-- {
		s := o.sending[i]
		if s.retryTicks > 0 {
			if s.retryTicks -= ticks; s.retryTicks <= 0 {
				o.reportResultToRaft(i, false)
			}
			continue
		}
		if n := s.source.chunksRead.Load(); n != s.chunksAtLastCheck {
			s.chunksAtLastCheck, s.idleTicks = n, 0
			continue
		}
		if s.idleTicks += ticks; s.idleTicks >= snapshotIdleTimeouts*o.cfg.ElectionTicks {
			o.cfg.Logger.Warn("aborted a snapshot transfer to a follower: timed out without progress", "group", o.cfg.Group, "to", s.source.to, "snapshot", s.source.id)
			s.source.cancelled.Store(true)
			o.reportResultToRaft(i, false)
		}
	}
}

func (o *snapshotsOut) busy() bool { return len(o.sending) > 0 }

func (o *snapshotsOut) shutdown() { o.cancelOtherTerms(0) }

// cancelOtherTerms cancels the snapshot transfers of all terms except the given one, because Raft
// no longer tracks them.
//
// A new leader may already have a transfer in its new term, which must be kept. Raft can request it
// in the Ready that reports the election win, if a voter has acknowledged a delayed heartbeat with
// index 0.
func (o *snapshotsOut) cancelOtherTerms(term uint64) {
	o.sending = slices.DeleteFunc(o.sending, func(s *outgoingSnapshot) bool {
		if s.source.term == term {
			return false
		}
		s.source.cancelled.Store(true)
		s.failSpan(ErrSnapshotCancelled)
		return true
	})
}

// truncationLimit returns the highest index to which the log can be truncated without making a
// snapshot in flight useless. It returns false if no snapshot is in flight.
func (o *snapshotsOut) truncationLimit() (raftcore.Index, bool) {
	if len(o.sending) == 0 {
		return 0, false
	}
	lowest := slices.MinFunc(o.sending, func(a, b *outgoingSnapshot) int {
		return cmp.Compare(a.source.truncationLimit.Load(), b.source.truncationLimit.Load())
	})
	return raftcore.Index(lowest.source.truncationLimit.Load()), true
}
