package actors

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// snapshotsIn receives and stages a snapshot from the leader.
type snapshotsIn struct {
	*sharedState
	traces *traces

	incoming       *incomingSnapshot // nil if no snapshot is being received
	readyToInstall []*UnaryRPC       // snapshots whose last chunk was stored in this iteration
}

// incomingSnapshot is a snapshot that is being received. The steps are:
//
//  1. Each chunk is validated and written to the store's next generation, without fsync. On
//     snapshotChunkStored, the sender may send the next one.
//  2. After the last chunk, MsgSnap is stepped, and Raft returns the snapshot in an append.
//  3. One synced write switches the generation, stores the hard state and deletes the old keys.
//  4. The state machine is reloaded, the storage response is stepped, and the sender gets its
//     response.
//
// The response to an out-of-order chunk carries the expected offset, so the stream can resume.
type incomingSnapshot struct {
	staging    *store.Staging
	key        snapshotKey
	nextOffset uint64 // offset after the staged data
	idleTicks  int    // ticks since the last chunk
	span       *trace.Span
}

// snapshotKey identifies a snapshot. Equal keys imply identical bytes.
type snapshotKey struct {
	node              raftcore.NodeID
	replica           uint64
	senderStartNumber uint64
	senderBootID      string
	id                uint64
	lastIncluded      raftcore.Position
}

// snapshotChunkStored notifies the replica that the LogWriter has stored a chunk.
type snapshotChunkStored struct {
	incarnation uint64
	request     *UnaryRPC
	snapshot    *incomingSnapshot
	isLastChunk bool
}

func snapshotKeyOf(from raftcore.NodeID, req *raftv1.InstallSnapshotRequest) snapshotKey {
	h := req.GetHeader()
	return snapshotKey{
		node: from, replica: h.GetFromReplica(), senderStartNumber: h.GetStartNumber(), senderBootID: string(h.GetBootId()), id: req.GetSnapshotId(),
		lastIncluded: raftcore.Position{Index: raftcore.Index(req.GetLastIncludedIndex()), Term: req.GetLastIncludedTerm()},
	}
}

// receiveChunk stages one chunk, or responds with the reason for rejecting it. It returns false if
// Raft does not need the snapshot, in which case the caller steps the MsgSnap to get Raft's
// response.
func (s *snapshotsIn) receiveChunk(u *UnaryRPC) (needed bool) {
	req := u.Snapshot
	var err error
	if u.msg, err = s.core.FromInstallSnapshot(u.From, req); err == nil {
		err = checkChunk(req)
	}
	if err != nil {
		s.cfg.Counters.ChunksRefused.Add(1)
		u.Reply.Answered(UnaryAnswer{Err: err})
		return true
	}
	if !s.core.NeedsSnapshot(u.msg) {
		return false
	}
	if s.cfg.Space.Level() == SpaceShort {
		u.Reply.Answered(UnaryAnswer{Err: ErrNoSpace})
		return true
	}
	w := s.newWrite()
	if req.GetOffset() == 0 {
		s.begin(w.Batch, u)
	}
	in := s.incoming
	if in == nil || in.key != snapshotKeyOf(u.From, req) || in.nextOffset != req.GetOffset() {
		u.Reply.Answered(UnaryAnswer{Snapshot: s.resumeResponse(u)})
		return true
	}
	if err := in.add(w.Batch, req); err != nil {
		s.cfg.Logger.Warn("rejected a snapshot from the leader", "group", s.cfg.Group, "from", u.From, "snapshot", req.GetSnapshotId(), "err", err)
		s.dropIncoming()
		s.cfg.Counters.ChunksRefused.Add(1)
		u.Reply.Answered(UnaryAnswer{Err: err})
		return true
	}
	s.cfg.Counters.SnapshotChunks.Add(1)
	w.Done = &snapshotChunkStored{s.cfg.Incarnation, u, in, req.GetDone()}
	s.submitWrite(w)
	return true
}

func checkChunk(req *raftv1.InstallSnapshotRequest) error {
	if n := len(req.GetData()); n > SnapshotChunkBytesMax {
		return fmt.Errorf("%w: the chunk has %d bytes, but the limit is %d", ErrSnapshotChunkTooLarge, n, SnapshotChunkBytesMax)
	}
	if sum := SnapshotChecksum(req.GetData()); sum != req.GetChecksum() {
		return fmt.Errorf("%w: the received data has checksum %08x, but the sender computed %08x", ErrSnapshotChecksum, sum, req.GetChecksum())
	}
	return nil
}

// begin starts to stage a new snapshot, and abandons any snapshot that was being received.
func (s *snapshotsIn) begin(b *store.Batch, u *UnaryRPC) {
	key := snapshotKeyOf(u.From, u.Snapshot)
	s.incoming.failSpan(ErrSnapshotCancelled)
	s.incoming = &incomingSnapshot{key: key, staging: s.log.Stage(b, key.lastIncluded, u.msg.GetSnapshot().GetMetadata().GetConfState())}
	if u.Trace.Valid() {
		s.traces.startSnapshotReceive(s.incoming, u)
	}
	s.cfg.Counters.SnapshotsBegun.Add(1)
	s.cfg.Logger.Debug("receiving a snapshot from the leader", "group", s.cfg.Group, "from", u.From, "snapshot", key.id,
		"index", key.lastIncluded.Index, "term", u.msg.GetTerm())
}

// add stages a chunk. Once the snapshot is complete, only empty chunks are accepted. The sender
// uses an empty chunk to request the final response again.
func (in *incomingSnapshot) add(b *store.Batch, req *raftv1.InstallSnapshotRequest) error {
	in.idleTicks = 0
	if in.staging.Complete() && len(req.GetData()) == 0 {
		return nil
	}
	if err := in.staging.Add(b, req.GetData(), req.GetDone()); err != nil {
		return err
	}
	in.nextOffset += uint64(len(req.GetData()))
	return nil
}

// resumeResponse returns a response with the offset at which the sender must resume.
func (s *snapshotsIn) resumeResponse(u *UnaryRPC) *raftv1.InstallSnapshotResponse {
	resp := &raftv1.InstallSnapshotResponse{Term: s.core.Status().Term}
	if in := s.incoming; in != nil && in.key == snapshotKeyOf(u.From, u.Snapshot) {
		resp.NextOffset = in.nextOffset
	}
	return resp
}

// onChunkStored acknowledges a chunk. After the last one, it queues the snapshot to be installed in
// this iteration.
func (s *snapshotsIn) onChunkStored(m *snapshotChunkStored) {
	switch {
	case m.incarnation != s.cfg.Incarnation || s.failure != nil:
		m.request.Reply.Answered(UnaryAnswer{Err: ErrStopped})
	case !m.isLastChunk:
		m.request.Reply.Answered(UnaryAnswer{})
	// The snapshot was dropped or superseded meanwhile.
	case m.snapshot != s.incoming && s.core.NeedsSnapshot(m.request.msg):
		m.request.Reply.Answered(UnaryAnswer{Snapshot: s.resumeResponse(m.request)})
	default:
		s.readyToInstall = append(s.readyToInstall, m.request)
	}
}

// dropIncoming abandons the snapshot and deletes its staged data.
func (s *snapshotsIn) dropIncoming() {
	w := s.newWrite()
	s.log.DropStaging(w.Batch)
	s.incoming.failSpan(ErrSnapshotCancelled)
	s.incoming = nil
	s.cfg.Counters.SnapshotsDropped.Add(1)
	s.submitWrite(w)
}

// isStaged reports whether the snapshot at the given position is completely staged. The Core checks
// this before it steps a MsgSnap.
func (s *snapshotsIn) isStaged(at raftcore.Position) bool {
	return s.incoming != nil && s.incoming.staging.Complete() && s.incoming.key.lastIncluded == at
}

// advance drops an idle snapshot. Its sender may be gone, and the staged data would keep using
// space.
func (s *snapshotsIn) advance(ticks int) {
	if s.incoming == nil {
		return
	}
	if s.incoming.idleTicks += ticks; s.incoming.idleTicks >= snapshotIdleTimeouts*s.cfg.ElectionTicks {
		s.cfg.Logger.Warn("discarded a partly received snapshot: timed out waiting for the next chunk", "group", s.cfg.Group, "snapshot", s.incoming.key.id)
		s.dropIncoming()
	}
}

func (s *snapshotsIn) busy() bool {
	return s.incoming != nil || len(s.readyToInstall) > 0 || s.reloadingSnapshot
}

func (s *snapshotsIn) shutdown() {
	failRPCs(s.readyToInstall, ErrStopped)
	s.readyToInstall = nil
}

// onSnapshotInstalled records that the snapshot in a Raft append has replaced the log. The state
// machine is reloaded once the write is durable.
func (s *snapshotsIn) onSnapshotInstalled(m *raftpb.Message) {
	at := m.GetSnapshot().GetMetadata()
	s.traces.startSnapshotInstall(s.incoming)
	s.incoming, s.reloadingSnapshot = nil, true
	s.cfg.Counters.SnapshotsInstalled.Add(1)
	s.cfg.Logger.Debug("replacing the Raft log with the received snapshot", "group", s.cfg.Group, "index", at.GetIndex(), "generation", s.log.Generation())
}
