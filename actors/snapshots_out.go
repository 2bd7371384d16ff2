package actors

import (
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
)

// SnapshotChunkBytesMax is the size of the largest snapshot chunk that a node accepts.
// snapshotChunkBytesDefault is the default size of the chunks that it sends. Larger chunks mean
// more data to resend after a stream breaks, and longer waits for other Raft groups' writes.
const (
	SnapshotChunkBytesMax     = 1 << 20
	snapshotChunkBytesDefault = 256 << 10
)

// Errors in sending a snapshot.
var (
	// ErrSnapshotCancelled means that the leader no longer wants the snapshot to be sent.
	ErrSnapshotCancelled = errors.New("the snapshot transfer was canceled")
	// ErrCannotSendSnapshot means that this node has no SnapshotSender or does not know the
	// follower's node.
	ErrCannotSendSnapshot = errors.New("cannot send the snapshot: " +
		"the leader does not know which node hosts the follower, or snapshot transfer is not configured")
	// ErrSnapshotTooOld means that the leader has not yet stored the membership change that adds
	// the follower. A later snapshot will include the change.
	ErrSnapshotTooOld = errors.New("cannot send the snapshot yet: " +
		"the leader must first store the membership change that adds the follower to the Raft group")
)

// Errors in receiving a snapshot.
var (
	// ErrSnapshotChecksum means that a chunk was corrupted in transit. It can be sent again.
	ErrSnapshotChecksum = errors.New("snapshot chunk checksum mismatch")
	// ErrSnapshotChunkTooLarge means that a chunk exceeds SnapshotChunkBytesMax.
	ErrSnapshotChunkTooLarge = errors.New("snapshot chunk is too large")
	// ErrNoSpace means that a snapshot transfer was stopped because the disk is nearly full.
	// Receiving would use more space, and sending would keep deleted data from being freed.
	ErrNoSpace = errors.New("cannot transfer the snapshot: the disk is nearly full")
)

const (
	// Election timeouts without a chunk before a transfer is abandoned.
	snapshotIdleElectionTimeouts = 30
	// snapshotRetryTicks is how long the leader waits before it reports a failed snapshot transfer
	// to Raft. Raft then retries the transfer.
	snapshotRetryTicks = 5
)

// outgoingSnapshots tracks the snapshots that a leader is sending to followers.
type outgoingSnapshots struct {
	*sharedState
	traces *traces

	transfers      []*outgoingSnapshot
	lastSnapshotID uint64
	refusals       []SnapshotRefusal // shared with the published Status; never modify it

	copies       []*replicaCopy
	copyStatuses []CopyStatus // shared with the published Status; never modify it
}

// outgoingSnapshot is a snapshot transfer to one follower.
type outgoingSnapshot struct {
	source             *SnapshotSource
	request            *raftpb.Message // Raft's MsgSnap
	needsNewerSnapshot bool            // the retry is not reported to Raft
	node               raftcore.NodeID
	startedAtNanos     int64 // monotonic time at which the transfer started
	chunksAtLastCheck  int64 // chunks read for sending, as of the last timeout check
	idleTicks          int   // ticks since the last chunk
	span               *trace.Span
	ticksUntilRetry    int // ticks until a failed transfer is reported to Raft, which then retries
}

// startSnapshotTransfer starts the snapshot transfer that Raft requests with the MsgSnap m. The
// MsgSnap itself is not sent. The follower builds its own once it has received the data.
//
// A transfer of the current term stays in o.transfers until its result is reported to Raft, exactly
// once. The exception is an earlier transfer to the same follower. Raft has already abandoned that
// transfer, so it is dropped without a report.
func (o *outgoingSnapshots) startSnapshotTransfer(m *raftpb.Message) {
	to := raftcore.ReplicaID(m.GetTo())
	o.transfers = slices.DeleteFunc(o.transfers, func(s *outgoingSnapshot) bool {
		if s.source.toReplica == to {
			s.source.cancelled.Store(true)
			s.failSpan(ErrSnapshotCancelled)
		}
		return s.source.toReplica == to
	})

	o.lastSnapshotID++
	source := &SnapshotSource{
		kv:          o.cfg.Log,
		diskSpace:   o.cfg.Space,
		group:       o.cfg.Group,
		fromReplica: o.log.Replica(),
		toReplica:   to,
		term:        m.GetTerm(),
		snapshotID:  o.cfg.Incarnation<<32 | o.lastSnapshotID,
		chunkBytes:  o.cfg.ChunkBytes,
		sentBytes:   &o.trackCopy(to).sentBytes,
		notifyEnded: func(m *snapshotTransferEnded) { o.rootContext.Send(o.selfPID, m) },
	}

	// No view protects the entries.
	source.highestTruncatableIndex.Store(uint64(o.appliedState.LastTruncated.Index))

	o.trackCopy(to).countedOverrun = false
	o.describeNeed(source)
	s := &outgoingSnapshot{source: source, request: m, node: o.nodeOf(to), startedAtNanos: o.cfg.Counters.nowNanos()}
	o.transfers = append(o.transfers, s)
	if o.cfg.Tracing.Tracer != nil {
		o.traces.startSnapshotSendSpan(s, m)
	}

	o.cfg.Counters.SnapshotsAnnounced.Add(1)
	o.cfg.Logger.Debug("sending a snapshot to a follower",
		appendTraceID(s.span, "group", o.cfg.Group, "to", to, "node", s.node,
			"index", m.GetSnapshot().GetMetadata().GetIndex(), "term", m.GetTerm(), "snapshot", source.snapshotID)...)
	if s.node == 0 || o.cfg.Snapshots == nil {
		source.Ended(nil, ErrCannotSendSnapshot)
		return
	}
	o.cfg.Snapshots.SendSnapshot(s.node, source)
}

// continueWithNewerSnapshot replaces the ended transfer s after a pause. Raft keeps waiting, so the
// log that the next transfer sends is not truncated in between.
func (o *outgoingSnapshots) continueWithNewerSnapshot(s *outgoingSnapshot) {
	o.dropRefusals(func(r SnapshotRefusal) bool { return r.replica == s.source.toReplica })
	s.needsNewerSnapshot = true
	s.ticksUntilRetry = 1
}

func (o *outgoingSnapshots) reportResultToRaft(i int, succeeded bool) {
	o.raftCore.ReportSnapshot(o.transfers[i].source.toReplica, succeeded)
	began := o.transfers[i].startedAtNanos
	if !succeeded {
		o.transfers[i].failSpan(errNotAcknowledged)
	}

	o.transfers = slices.Delete(o.transfers, i, i+1)
	if succeeded {
		o.cfg.Counters.observeSince(&o.cfg.Counters.Snapshot, began)
		o.cfg.Counters.SnapshotsSent.Add(1)
	} else {
		o.cfg.Counters.SnapshotsFailed.Add(1)
	}
}

// advanceTicks abandons idle transfers and reports failed ones to Raft.
func (o *outgoingSnapshots) advanceTicks(ticks int) {
	if ticks > 0 {
		o.dropRefusals(o.isOutdated)
	}

	for i := len(o.transfers) - 1; i >= 0 && ticks > 0; i-- {
		s := o.transfers[i]
		if s.ticksUntilRetry > 0 {
			s.ticksUntilRetry -= ticks
			if s.ticksUntilRetry <= 0 && s.needsNewerSnapshot {
				o.startSnapshotTransfer(s.request)
			} else if s.ticksUntilRetry <= 0 {
				o.reportResultToRaft(i, false)
			}
			continue
		}

		if n := s.source.chunksRead.Load(); n != s.chunksAtLastCheck {
			s.chunksAtLastCheck = n
			s.idleTicks = 0
			continue
		}

		s.idleTicks += ticks
		if s.idleTicks >= snapshotIdleElectionTimeouts*o.cfg.ElectionTicks {
			o.cfg.Logger.Warn("aborted a snapshot transfer to a follower: timed out without progress",
				"group", o.cfg.Group, "to", s.source.toReplica, "snapshot", s.source.snapshotID)
			s.source.cancelled.Store(true)
			o.reportResultToRaft(i, false)
		}
	}
}

func (o *outgoingSnapshots) hasPendingWork() bool {
	return len(o.transfers) > 0 || len(o.refusals) > 0 || len(o.copyStatuses) > 0
}

func (o *outgoingSnapshots) shutdown() { o.cancelTransfersOfOtherTerms(0) }

// cancelTransfersOfOtherTerms cancels the snapshot transfers of all terms except the given one,
// because Raft no longer tracks them.
//
// The given term is excluded because a leader can already have a transfer when it learns that it
// was elected. Raft can report the election win and request a snapshot in the same Ready. This
// happens if a voter acknowledges a delayed heartbeat with index 0.
func (o *outgoingSnapshots) cancelTransfersOfOtherTerms(term uint64) {
	o.refusals, o.copyStatuses = nil, nil
	o.transfers = slices.DeleteFunc(o.transfers, func(s *outgoingSnapshot) bool {
		if s.source.term == term {
			return false
		}
		s.source.cancelled.Store(true)
		s.failSpan(ErrSnapshotCancelled)
		return true
	})
	o.copies = slices.DeleteFunc(o.copies, func(c *replicaCopy) bool { return o.transferTo(c.Replica) == nil })
}
