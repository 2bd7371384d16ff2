package actors

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// chunkWindowBytesMax limits incomingSnapshot.windowBytes.
const chunkWindowBytesMax = 4 << 20

// snapshotReceiver receives a snapshot from the leader, and stores its chunks until it can be
// installed.
type snapshotReceiver struct {
	*sharedState
	traces   *traces
	raftRPCs *raftRPCQueue

	incoming *incomingSnapshot // nil if no snapshot is being received
	// readyToInstall holds the final chunk request of each snapshot that was fully received in this
	// event loop iteration.
	readyToInstall []*RaftRPC
	// oldSize is the size of the data that a refused snapshot would replace.
	oldSize cachedSize

	// partial holds the entries of resumable snapshots, or is nil. It outlasts incoming.
	partial          *store.PartialCopy
	partialIdleTicks int

	// While isReading is set, chunks wait in postponed for a background read.
	isReading bool
	postponed []*RaftRPC

	isVerifying      bool
	awaitingVerifier *snapshotChunkStored // the last chunk of a complete snapshot, or nil
}

// incomingSnapshot is a snapshot that is being received. Its data goes under a new key prefix in
// the store, called a generation. The steps are:
//
//  1. Each chunk is validated and written to the new generation. The leader may send the next chunk
//     once this one is stored, or fits in windowBytes.
//  2. After the last chunk, the replica steps a MsgSnap, and Raft accepts the snapshot.
//  3. One fsynced write switches to the new generation, stores the hard state and deletes the
//     old keys.
//  4. The replica reloads the state machine, notifies Raft, and responds to the leader.
//
// The response to an out-of-order chunk carries the expected offset, so the stream can resume.
type incomingSnapshot struct {
	staging        *store.StagedSnapshot
	reservation    *snapshotReservation
	key            snapshotKey
	nextByteOffset uint64 // byte offset at which the next chunk must start
	idleTicks      int    // ticks since the last chunk
	span           *trace.Span

	// Up to windowBytes of chunks are acknowledged before they are stored. The window is half of the
	// other writes in a commit, so a copy gets a share of a saturated disk, and adds only one chunk
	// to a small commit.
	windowBytes, unstoredBytes int
}

// snapshotKey identifies a snapshot. Equal keys imply identical bytes.
type snapshotKey struct {
	senderNode         raftcore.NodeID
	senderReplica      uint64
	senderRestartCount uint64
	senderBootID       string
	snapshotID         uint64
	lastIncluded       raftcore.Position
}

// snapshotChunkStored notifies the replica that the LogWriter has stored a chunk.
type snapshotChunkStored struct {
	incarnation uint64
	request     *RaftRPC
	snapshot    *incomingSnapshot
	isLastChunk bool
	isAcked     bool // the request already has its response
	otherBytes  int  // set by LogWriter.measureChunks
}

var _ Request = (*snapshotChunkStored)(nil)

// Fail implements Request.
func (m *snapshotChunkStored) Fail(err error) {
	if !m.isAcked {
		m.request.Fail(err)
	}
}

func (*snapshotChunkStored) wakeMode() wakeMode { return wakesUntilNextTick }

func (m *snapshotChunkStored) deliver(r *Replica) { r.snapshotReceiver.onChunkStored(m) }

func snapshotKeyOf(from raftcore.NodeID, req *raftv1.InstallSnapshotRequest) snapshotKey {
	h := req.GetHeader()
	return snapshotKey{
		senderNode:         from,
		senderReplica:      h.GetFromReplica(),
		senderRestartCount: h.GetStartNumber(),
		senderBootID:       string(h.GetBootId()),
		snapshotID:         req.GetSnapshotId(),
		lastIncluded: raftcore.Position{
			Index: raftcore.Index(req.GetLastIncludedIndex()),
			Term:  req.GetLastIncludedTerm(),
		},
	}
}

// receiveChunk stores one snapshot chunk, or responds with the reason for rejecting it. If Raft
// does not need the snapshot, receiveChunk returns false without responding. The caller must then
// pass the snapshot's MsgSnap to Raft, which produces the response.
func (s *snapshotReceiver) receiveChunk(u *RaftRPC) (needed bool) {
	req := u.Snapshot
	var err error
	u.raftMessage, err = s.raftCore.FromInstallSnapshot(u.From, req)
	if err == nil {
		err = checkChunk(req)
	}

	if err != nil {
		s.cfg.Counters.ChunksRefused.Add(1)
		u.Reply.OnRPCResponse(RaftRPCResponse{Err: err})
		return true
	}

	if !s.raftCore.NeedsSnapshot(u.raftMessage) {
		return false
	}

	if s.isReading {
		s.postpone(u)
		return true
	}

	reservation, admitted := s.admitChunk(u)
	if !admitted {
		return true
	}

	w := s.newWrite()
	if req.GetOffset() == 0 {
		s.startReceiving(w.Batch, u)
		s.incoming.reservation = reservation
	}

	in := s.incoming
	if in == nil || in.key != snapshotKeyOf(u.From, req) || in.nextByteOffset != req.GetOffset() {
		u.Reply.OnRPCResponse(RaftRPCResponse{Snapshot: s.buildResumeResponse(u)})
		return true
	}

	if err := in.addChunk(w.Batch, req); err != nil {
		s.cfg.Logger.Warn("rejected a snapshot from the leader",
			"group", s.cfg.Group, "from", u.From, "snapshot", req.GetSnapshotId(), "err", err)
		s.discardIncomingSnapshot()
		s.cfg.Counters.ChunksRefused.Add(1)
		u.Reply.OnRPCResponse(RaftRPCResponse{Err: err})
		return true
	}

	s.cfg.Counters.SnapshotChunks.Add(1)
	in.unstoredBytes += len(req.GetData())
	isAcked := !req.GetDone() && len(req.GetData()) > 0 && in.unstoredBytes <= in.windowBytes
	w.CompletionMessage = &snapshotChunkStored{
		incarnation: s.cfg.Incarnation, request: u, snapshot: in, isLastChunk: req.GetDone(), isAcked: isAcked,
	}

	s.submitWrite(w)
	if isAcked {
		u.Reply.OnRPCResponse(RaftRPCResponse{})
	}
	return true
}

func checkChunk(req *raftv1.InstallSnapshotRequest) error {
	if n := len(req.GetData()); n > SnapshotChunkBytesMax {
		return fmt.Errorf("%w: the chunk has %d bytes, but the limit is %d",
			ErrSnapshotChunkTooLarge, n, SnapshotChunkBytesMax)
	}
	if sum := SnapshotChecksum(req.GetData()); sum != req.GetChecksum() {
		return fmt.Errorf("%w: the received data has checksum %08x, but the sender computed %08x",
			ErrSnapshotChecksum, sum, req.GetChecksum())
	}
	return nil
}

// startReceiving prepares the store for a new snapshot, and abandons any snapshot that was being
// received.
func (s *snapshotReceiver) startReceiving(b *store.Batch, u *RaftRPC) {
	key := snapshotKeyOf(u.From, u.Snapshot)
	s.forgetTransfer()
	s.incoming = &incomingSnapshot{
		key:     key,
		staging: s.stageSnapshot(b, u, key.lastIncluded),
	}
	if u.Trace.Valid() {
		s.traces.startSnapshotReceiveSpan(s.incoming, u)
	}

	s.cfg.Counters.SnapshotsBegun.Add(1)
	s.cfg.Logger.Debug("receiving a snapshot from the leader",
		"group", s.cfg.Group, "from", u.From, "snapshot", key.snapshotID,
		"index", key.lastIncluded.Index, "term", u.raftMessage.GetTerm())
}

// addChunk adds the writes for one snapshot chunk to b. Once the snapshot is complete, only empty
// chunks are accepted. The leader sends an empty chunk if it has missed the response to the last
// chunk.
func (in *incomingSnapshot) addChunk(b *store.Batch, req *raftv1.InstallSnapshotRequest) error {
	in.idleTicks = 0
	if in.staging.HasEnded() && len(req.GetData()) == 0 {
		return nil
	}
	if err := in.staging.AddChunk(b, req.GetData(), req.GetDone()); err != nil {
		return err
	}

	in.nextByteOffset += uint64(len(req.GetData()))
	return nil
}

// buildResumeResponse returns a response with the offset at which the sender must resume.
func (s *snapshotReceiver) buildResumeResponse(u *RaftRPC) *raftv1.InstallSnapshotResponse {
	resp := &raftv1.InstallSnapshotResponse{Term: s.raftCore.Status().Term}
	if in := s.incoming; in != nil && in.key == snapshotKeyOf(u.From, u.Snapshot) {
		resp.NextOffset = in.nextByteOffset
	}
	if resp.NextOffset == 0 && u.Snapshot.GetResumable() && s.partial != nil {
		resp.KeptEntries = s.partial.KeptEntries()
	}
	return resp
}

// onChunkStored acknowledges a stored snapshot chunk to the leader. After the last chunk, it
// instead queues the snapshot to be installed in this loop iteration.
func (s *snapshotReceiver) onChunkStored(m *snapshotChunkStored) {
	chunkBytes := len(m.request.Snapshot.GetData())
	m.snapshot.reservation.recordStored(uint64(chunkBytes))
	m.snapshot.unstoredBytes -= chunkBytes
	m.snapshot.windowBytes = min(m.otherBytes/2, chunkWindowBytesMax)

	switch {
	case m.isAcked:
	case m.incarnation != s.cfg.Incarnation || s.fatalErr != nil:
		m.request.Reply.OnRPCResponse(RaftRPCResponse{Err: ErrStopped})
	case !m.isLastChunk:
		m.request.Reply.OnRPCResponse(RaftRPCResponse{})
	default:
		s.respondToLastChunk(m)
	}
}

func (s *snapshotReceiver) respondToLastChunk(m *snapshotChunkStored) {
	switch {
	case !s.raftCore.NeedsSnapshot(m.request.raftMessage):
		s.readyToInstall = append(s.readyToInstall, m.request) // Raft produces the response
	// The snapshot was dropped or replaced after its last chunk arrived. Respond with the offset
	// from which the leader must resend it.
	case m.snapshot != s.incoming:
		m.request.Reply.OnRPCResponse(RaftRPCResponse{Snapshot: s.buildResumeResponse(m.request)})
	case !m.snapshot.staging.IsComplete():
		s.requestNewerSnapshot(m.request)
	default:
		s.installOnceVerified(m)
	}
}

func (s *snapshotReceiver) requestNewerSnapshot(u *RaftRPC) {
	resp := s.buildResumeResponse(u)
	resp.NeedsNewerSnapshot = true
	u.Reply.OnRPCResponse(RaftRPCResponse{Snapshot: resp})
}

// discardIncomingSnapshot abandons the snapshot and deletes its staged data.
func (s *snapshotReceiver) discardIncomingSnapshot() {
	w := s.newWrite()
	s.log.DropStagedSnapshot(w.Batch)
	s.forgetTransfer()
	s.partial = nil
	s.cfg.Counters.SnapshotsDropped.Add(1)
	s.submitWrite(w)
}

// abandonTransfer gives up the current transfer. It keeps the entries of a resumable snapshot.
func (s *snapshotReceiver) abandonTransfer() {
	if s.partial != nil && s.partial.IsUseful(s.raftCore.Status().Commit) {
		s.partial.ExpireVerification()
		s.forgetTransfer()
	} else {
		s.discardIncomingSnapshot()
	}
}

func (s *snapshotReceiver) forgetTransfer() {
	s.incoming.failSpan(ErrSnapshotCancelled)
	s.incoming.releaseSpace()
	s.incoming = nil
}

// isFullyReceived reports whether all chunks of the snapshot with the given last index and term
// have been received. raftcore.Core passes a MsgSnap to Raft only if they have.
func (s *snapshotReceiver) isFullyReceived(at raftcore.Position) bool {
	return s.incoming != nil && s.incoming.staging.IsComplete() && s.incoming.key.lastIncluded == at
}

// advanceTicks abandons a transfer if no chunk has arrived for a long time. The leader may be down,
// and the transfer would keep its disk space.
func (s *snapshotReceiver) advanceTicks(ticks int) {
	s.expirePartialCopy(ticks)
	if s.incoming == nil {
		return
	}

	s.incoming.idleTicks += ticks
	if s.incoming.idleTicks >= verifyWaitElectionTimeouts*s.cfg.ElectionTicks {
		s.stopWaitingForVerifier()
	}
	if s.incoming.idleTicks >= snapshotIdleElectionTimeouts*s.cfg.ElectionTicks {
		s.cfg.Logger.Warn("abandoned an incoming snapshot transfer: timed out waiting for the next chunk",
			"group", s.cfg.Group, "snapshot", s.incoming.key.snapshotID)
		s.abandonTransfer()
	}
}

func (s *snapshotReceiver) hasPendingWork() bool {
	return s.incoming != nil || s.partial != nil || s.isReading || s.isVerifying ||
		len(s.readyToInstall) > 0 || s.reloadingSnapshot
}

func (s *snapshotReceiver) shutdown() {
	s.incoming.releaseSpace()
	failRPCs(s.readyToInstall, ErrStopped)
	failRPCs(s.postponed, ErrStopped)
	if s.awaitingVerifier != nil {
		s.awaitingVerifier.Fail(ErrStopped)
	}
	s.readyToInstall, s.postponed, s.awaitingVerifier = nil, nil, nil
}

// onSnapshotInstalled records that the snapshot in the storage append m has replaced the Raft log.
// The state machine is reloaded once that write is durable.
func (s *snapshotReceiver) onSnapshotInstalled(m *raftpb.Message) {
	at := m.GetSnapshot().GetMetadata()
	s.traces.startSnapshotInstallSpan(s.incoming)
	s.incoming.releaseSpace()
	s.incoming, s.partial = nil, nil
	s.reloadingSnapshot = true
	s.resetRecent() // the store is about to overtake it
	s.cfg.Counters.SnapshotsInstalled.Add(1)
	s.cfg.Logger.Debug("replacing the Raft log with the received snapshot",
		"group", s.cfg.Group, "index", at.GetIndex(), "generation", s.log.KeyGeneration())
}
