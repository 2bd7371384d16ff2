package actors

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// snapshotsIn is the snapshot that this replica receives from a leader.
type snapshotsIn struct {
	*member
	traces *traces

	incoming *incoming // nil = none is being received
	arrived  []*Unary  // whole, in this turn
}

// incoming is the snapshot that is being received:
//
//	chunk --checked--> LogWriter (next generation, unsynced) --> chunkStored --> the next chunk is asked for
//	                                                                  | after the last
//	                                                                  v
//	      reload <-- synced: generation, hard state, old keys gone <-- MsgSnap stepped, in force in the append
//	        |
//	        v
//	storage response stepped; the sender is answered
//
// A chunk that does not follow the one before is answered with the position that does: the stream can go on there.
type incoming struct {
	staging *store.Staging
	key     incomingKey
	next    uint64 // position after what has been staged
	idle    int    // ticks without a chunk
	span    *trace.Span
}

// incomingKey says which snapshot it is. All that have the same one are the same bytes.
type incomingKey struct {
	node    raftcore.NodeID
	replica uint64
	start   uint64
	boot    string
	id      uint64
	at      raftcore.Position
}

// chunkStored says that a chunk is in the store.
type chunkStored struct {
	incarnation uint64
	u           *Unary
	of          *incoming
	last        bool
}

func keyOf(from raftcore.NodeID, req *raftv1.InstallSnapshotRequest) incomingKey {
	h := req.GetHeader()
	return incomingKey{
		node: from, replica: h.GetFromReplica(), start: h.GetStartNumber(), boot: string(h.GetBootId()), id: req.GetSnapshotId(),
		at: raftcore.Position{Index: raftcore.Index(req.GetLastIncludedIndex()), Term: req.GetLastIncludedTerm()},
	}
}

// take stages one chunk, or answers why not. It returns false when Raft does not need the snapshot: then the message that
// stands for all of it is stepped.
func (s *snapshotsIn) take(u *Unary) (needed bool) {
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
	if in == nil || in.key != keyOf(u.From, req) || in.next != req.GetOffset() {
		u.Reply.Answered(UnaryAnswer{Snapshot: s.goOnAt(u)})
		return true
	}
	if err := in.add(w.Batch, req); err != nil {
		s.cfg.Logger.Warn("rejected a snapshot from the leader", "group", s.cfg.Group, "from", u.From, "snapshot", req.GetSnapshotId(), "err", err)
		s.drop()
		s.cfg.Counters.ChunksRefused.Add(1)
		u.Reply.Answered(UnaryAnswer{Err: err})
		return true
	}
	s.cfg.Counters.SnapshotChunks.Add(1)
	w.Done = &chunkStored{s.cfg.Incarnation, u, in, req.GetDone()}
	s.store(w)
	return true
}

func checkChunk(req *raftv1.InstallSnapshotRequest) error {
	if n := len(req.GetData()); n > SnapshotChunkBytesMax {
		return fmt.Errorf("%w: the chunk has %d bytes, but the limit is %d", ErrSnapshotChunk, n, SnapshotChunkBytesMax)
	}
	if sum := SnapshotChecksum(req.GetData()); sum != req.GetChecksum() {
		return fmt.Errorf("%w: the received data has checksum %08x, but the sender computed %08x", ErrSnapshotChecksum, sum, req.GetChecksum())
	}
	return nil
}

// begin forgets any other: the sender that begins last is the one that Raft will hear of.
func (s *snapshotsIn) begin(b *store.Batch, u *Unary) {
	key := keyOf(u.From, u.Snapshot)
	s.incoming.end(ErrSnapshotCancelled)
	s.incoming = &incoming{key: key, staging: s.log.Stage(b, key.at, u.msg.GetSnapshot().GetMetadata().GetConfState())}
	if u.Trace.Valid() {
		s.traces.receiving(s.incoming, u)
	}
	s.cfg.Counters.SnapshotsBegun.Add(1)
	s.cfg.Logger.Debug("receiving a snapshot from the leader", "group", s.cfg.Group, "from", u.From, "snapshot", key.id,
		"index", key.at.Index, "term", u.msg.GetTerm())
}

// add stages a chunk. After the last one nothing comes but the question whether it has arrived.
func (in *incoming) add(b *store.Batch, req *raftv1.InstallSnapshotRequest) error {
	in.idle = 0
	if in.staging.Complete() && len(req.GetData()) == 0 {
		return nil
	}
	if err := in.staging.Add(b, req.GetData(), req.GetDone()); err != nil {
		return err
	}
	in.next += uint64(len(req.GetData()))
	return nil
}

// goOnAt tells a sender where its snapshot goes on.
func (s *snapshotsIn) goOnAt(u *Unary) *raftv1.InstallSnapshotResponse {
	resp := &raftv1.InstallSnapshotResponse{Term: s.core.Status().Term}
	if in := s.incoming; in != nil && in.key == keyOf(u.From, u.Snapshot) {
		resp.NextOffset = in.next
	}
	return resp
}

// stored lets the next chunk come, or, after the last, puts the snapshot in force at the end of the turn.
func (s *snapshotsIn) stored(m *chunkStored) {
	switch {
	case m.incarnation != s.cfg.Incarnation || s.failure != nil:
		m.u.Reply.Answered(UnaryAnswer{Err: ErrStopped})
	case !m.last:
		m.u.Reply.Answered(UnaryAnswer{})
	case m.of != s.incoming && s.core.NeedsSnapshot(m.u.msg): // dropped, or another has begun
		m.u.Reply.Answered(UnaryAnswer{Snapshot: s.goOnAt(m.u)})
	default:
		s.arrived = append(s.arrived, m.u)
	}
}

// drop deletes what has been staged.
func (s *snapshotsIn) drop() {
	w := s.newWrite()
	s.log.DropStaging(w.Batch)
	s.incoming.end(ErrSnapshotCancelled)
	s.incoming = nil
	s.cfg.Counters.SnapshotsDropped.Add(1)
	s.store(w)
}

// staged is what the core asks before it steps a snapshot.
func (s *snapshotsIn) staged(at raftcore.Position) bool {
	return s.incoming != nil && s.incoming.staging.Complete() && s.incoming.key.at == at
}

// age drops what does not go on: its sender may have gone, and the space would stay in use.
func (s *snapshotsIn) age(ticks int) {
	if s.incoming == nil {
		return
	}
	if s.incoming.idle += ticks; s.incoming.idle >= snapshotIdleTimeouts*s.cfg.ElectionTicks {
		s.cfg.Logger.Warn("discarded a partly received snapshot: timed out waiting for the next chunk", "group", s.cfg.Group, "snapshot", s.incoming.key.id)
		s.drop()
	}
}

func (s *snapshotsIn) underWay() bool { return s.incoming != nil || len(s.arrived) > 0 || s.reloading }

func (s *snapshotsIn) end() {
	refuseCalls(s.arrived, ErrStopped)
	s.arrived = nil
}

// activated takes note that the snapshot in an append is in force in the log. The store follows, and then reload.
func (s *snapshotsIn) activated(m *raftpb.Message) {
	at := m.GetSnapshot().GetMetadata()
	s.traces.installing(s.incoming)
	s.incoming, s.reloading = nil, true
	s.cfg.Counters.SnapshotsInstalled.Add(1)
	s.cfg.Logger.Debug("replacing the Raft log with the received snapshot", "group", s.cfg.Group, "index", at.GetIndex(), "generation", s.log.Generation())
}
