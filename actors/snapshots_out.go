package actors

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Patience with snapshots, in election timeouts.
const (
	snapshotIdleTimeouts = 30 // without a chunk sent or received it is given up
	snapshotRetryTicks   = 5  // after a failure, until Raft may announce the next
)

// snapshotsOut are the snapshots that a leader has announced to its members.
type snapshotsOut struct {
	*member
	traces *traces

	sending []*sending
	lastID  uint64
}

// sending is a snapshot on its way to a member.
type sending struct {
	source *SnapshotSource
	node   raftcore.NodeID
	began  int64 // by Counters.Nanos
	chunks int64 // read when idle was last 0
	idle   int   // ticks without a chunk
	span   *trace.Span
	retry  int // it has failed: ticks until Raft is told
}

// send gives the snapshot that Raft announces to m's addressee to the node's sender. The announcement itself
// is not sent: the receiver steps one of its own when it has the data.
//
// Invariant: r.sending holds each snapshot of the leader's term until ReportSnapshot has been called for it, once.
// An earlier one for the same member has ended for Raft when it announces another, and is dropped without.
func (o *snapshotsOut) send(m *raftpb.Message) {
	to := raftcore.ReplicaID(m.GetTo())
	o.sending = slices.DeleteFunc(o.sending, func(s *sending) bool {
		if s.source.to == to {
			s.source.cancelled.Store(true)
			s.end(ErrSnapshotCancelled)
		}
		return s.source.to == to
	})
	o.lastID++
	source := &SnapshotSource{
		log: o.cfg.Log, space: o.cfg.Space, group: o.cfg.Group, from: o.log.Replica(), to: to, term: m.GetTerm(),
		id: o.cfg.Incarnation<<32 | o.lastID, chunkBytes: o.cfg.ChunkBytes, tell: func(m *snapshotEnded) { o.root.Send(o.self, m) },
	}
	source.floor.Store(m.GetSnapshot().GetMetadata().GetIndex())
	s := &sending{source: source, node: o.nodeOf(to), began: o.cfg.Counters.now()}
	o.sending = append(o.sending, s)
	if o.cfg.Tracing.Tracer != nil {
		o.traces.sending(s, m)
	}
	o.cfg.Counters.SnapshotsAnnounced.Add(1)
	o.cfg.Logger.Debug("sending a snapshot to a follower", withTrace(s.span, "group", o.cfg.Group, "to", to, "node", s.node,
		"index", m.GetSnapshot().GetMetadata().GetIndex(), "term", m.GetTerm(), "snapshot", source.id)...)
	if s.node == 0 || o.cfg.Snapshots == nil {
		source.Ended(nil, ErrNoSnapshots)
		return
	}
	o.cfg.Snapshots.SendSnapshot(s.node, source)
}

func (o *snapshotsOut) report(i int, done bool) {
	o.core.ReportSnapshot(o.sending[i].source.to, done)
	began := o.sending[i].began
	if !done {
		o.sending[i].end(errNotAcknowledged)
	}
	o.sending = slices.Delete(o.sending, i, i+1)
	if done {
		o.cfg.Counters.since(&o.cfg.Counters.Snapshot, began)
		o.cfg.Counters.SnapshotsSent.Add(1)
	} else {
		o.cfg.Counters.SnapshotsFailed.Add(1)
	}
}

// age gives up what does not go on, and tells Raft of failures.
func (o *snapshotsOut) age(ticks int) {
	for i := len(o.sending) - 1; i >= 0 && ticks > 0; i-- {
		s := o.sending[i]
		if s.retry > 0 {
			if s.retry -= ticks; s.retry <= 0 {
				o.report(i, false)
			}
			continue
		}
		if n := s.source.chunks.Load(); n != s.chunks {
			s.chunks, s.idle = n, 0
			continue
		}
		if s.idle += ticks; s.idle >= snapshotIdleTimeouts*o.cfg.ElectionTicks {
			o.cfg.Logger.Warn("aborted a snapshot transfer to a follower: timed out without progress", "group", o.cfg.Group, "to", s.source.to, "snapshot", s.source.id)
			s.source.cancelled.Store(true)
			o.report(i, false)
		}
	}
}

func (o *snapshotsOut) underWay() bool { return len(o.sending) > 0 }

func (o *snapshotsOut) end() { o.dropAllBut(0) }

// dropAllBut cancels all snapshots but those of one term: Raft has forgotten the others. A leader can have announced
// one in the Ready that tells of its election: a follower that votes for it, and has just had a heartbeat of its
// earlier term, answers that with an acknowledgement of nothing, which etcd/raft takes for a log to begin from.
func (o *snapshotsOut) dropAllBut(but uint64) {
	o.sending = slices.DeleteFunc(o.sending, func(s *sending) bool {
		if s.source.term == but {
			return false
		}
		s.source.cancelled.Store(true)
		s.end(ErrSnapshotCancelled)
		return true
	})
}

// floor returns the last index up to which the log may be truncated so that no snapshot on its way becomes
// useless; false = there is none.
func (o *snapshotsOut) floor() (raftcore.Index, bool) {
	if len(o.sending) == 0 {
		return 0, false
	}
	lowest := slices.MinFunc(o.sending, func(a, b *sending) int {
		return cmp.Compare(a.source.floor.Load(), b.source.floor.Load())
	})
	return raftcore.Index(lowest.source.floor.Load()), true
}
