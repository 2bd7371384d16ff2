package actors

import (
	"errors"
	"fmt"
	"hash/crc32"
	"sync/atomic"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
)

// SnapshotSender sends Raft snapshots to other nodes. It never blocks. It calls
// SnapshotSource.Ended exactly once for every snapshot, even if it has no capacity to send the
// snapshot.
type SnapshotSender interface {
	SendSnapshot(to raftcore.NodeID, s *SnapshotSource)
}

// castagnoli is the CRC32C table.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// SnapshotChecksum returns the CRC32C of a chunk's data.
func SnapshotChecksum(data []byte) uint32 { return crc32.Checksum(data, castagnoli) }

// SnapshotSource provides the data of one outgoing snapshot to a SnapshotSender. The sender calls
// Open, then Chunk repeatedly, then Ended, from one goroutine at a time. All chunks come from one
// consistent view of the store, so a chunk can be read again. Open creates the view and Ended
// closes it. OpenResumable needs no long-lived view.
type SnapshotSource struct {
	kv                     Log
	diskSpace              *Space
	group                  raftcore.GroupID
	fromReplica, toReplica raftcore.ReplicaID
	term                   uint64
	snapshotID             uint64
	traceContext           trace.Context // the leader's span for this transfer
	chunkBytes             int
	notifyEnded            func(*snapshotTransferEnded)

	estimatedBytes uint64 // used if the snapshot has too many keys to measure
	size           cachedSize
	wasRefused     bool
	// These are the values of the InstallSnapshotRequest fields with the same names.
	neededForQuorum, othersHealthy bool

	storeView    store.View
	content      *store.Snapshot
	chunkCursors []store.SnapshotCursor // store position at which each chunk starts

	resumable *resumableChunks // if not nil, it reads content, and replaces or closes storeView
	isUrgent  atomic.Bool      // the Raft group has no quorum without the follower

	// highestTruncatableIndex is the limit for Raft log truncation during this transfer. The
	// follower needs the entries after the snapshot.
	highestTruncatableIndex atomic.Uint64
	chunksRead              atomic.Int64   // chunks read so far; the leader watches it for progress
	sentBytes               *atomic.Uint64 // shared by all transfers of one copy
	cancelled               atomic.Bool
	ended                   atomic.Bool
}

// snapshotTransferEnded reports the result of a snapshot transfer to the sending replica.
type snapshotTransferEnded struct {
	source *SnapshotSource
	resp   *raftv1.InstallSnapshotResponse // nil if the follower did not respond
	err    error
}

// Open creates a consistent view of the store, and returns a template for the request that carries
// each chunk. The caller fills in the chunk's offset, data, done flag and checksum, and the cluster
// and node in the request header.
//
// The snapshot's index and term come from the view, and can differ from those in Raft's MsgSnap.
func (s *SnapshotSource) Open() (*raftv1.InstallSnapshotRequest, error) {
	req, err := s.openContent()
	if err == nil {
		s.highestTruncatableIndex.Store(req.GetLastIncludedIndex())
		s.chunkCursors = []store.SnapshotCursor{{}}
	}
	return req, err
}

func (s *SnapshotSource) openView() (store.View, error) {
	if s.isUrgent.Load() {
		return store.BackgroundView(s.kv, diskbudget.Urgent)
	}
	return store.BackgroundView(s.kv, diskbudget.Normal)
}

func (s *SnapshotSource) openContent() (*raftv1.InstallSnapshotRequest, error) {
	view, err := s.openView()
	if err != nil {
		return nil, err
	}

	s.storeView = view
	s.diskSpace.BeginSnapshotSend()

	s.content, err = store.OpenSnapshot(s.storeView, s.group)
	if err != nil {
		return nil, err
	}

	if s.content.SourceReplica != s.fromReplica {
		return nil, fmt.Errorf(
			"%w: the replica that was sending the snapshot has been replaced by replica %d on the same node",
			ErrSnapshotCancelled, s.content.SourceReplica)
	}

	if s.content.State.Members[s.toReplica] == 0 {
		return nil, ErrSnapshotTooOld
	}

	size, err := s.size.get(s.estimatedBytes, s.content.Size)
	if err != nil {
		return nil, err
	}

	at := s.content.Position()
	return &raftv1.InstallSnapshotRequest{
		Header: &raftv1.Header{
			GroupId:     uint64(s.group),
			FromReplica: uint64(s.fromReplica),
			ToReplica:   uint64(s.toReplica),
		},
		Term: s.term, LeaderId: uint64(s.fromReplica), LastIncludedIndex: uint64(at.Index), LastIncludedTerm: at.Term,
		ConfState: raftcore.ToConfState(s.content.State.ConfState), SnapshotId: s.snapshotID,
		StoredBytes:     size.Bytes,
		NeededForQuorum: s.neededForQuorum, OthersHealthy: s.othersHealthy,
	}, nil
}

// WasRefused reports whether the follower had no disk space for the previous snapshot. The sender
// should then start with a request that carries no data.
func (s *SnapshotSource) WasRefused() bool { return s.wasRefused }

// Traceparent returns the W3C traceparent of the transfer's span, or "" if it is not sampled.
func (s *SnapshotSource) Traceparent() string { return s.traceContext.Traceparent() }

// Chunk returns chunk i and whether it is the last. Chunks must first be read in order, and can
// then be read again at any time.
func (s *SnapshotSource) Chunk(i int) (data []byte, last bool, err error) {
	if s.cancelled.Load() {
		return nil, false, ErrSnapshotCancelled
	}
	if s.blocksFreeingSpace() {
		return nil, false, ErrNoSpace
	}

	if s.resumable != nil {
		data, last, err = s.resumable.read(i, s.chunkBytes)
		s.publishResumableProgress()
		s.countChunk(data)
		return data, last, err
	}

	data, next, last, err := s.content.ReadChunk(s.chunkCursors[i], s.chunkBytes)
	if err != nil {
		return nil, false, err
	}
	if !last && i+1 == len(s.chunkCursors) {
		s.chunkCursors = append(s.chunkCursors, next)
	}

	s.countChunk(data)
	return data, last, nil
}

func (s *SnapshotSource) countChunk(data []byte) {
	s.chunksRead.Add(1)
	s.sentBytes.Add(uint64(len(data)))
}

// blocksFreeingSpace reports whether this snapshot keeps a nearly full disk from freeing space.
// That happens if the snapshot's read view of the store still refers to deleted data. The transfer
// must then restart with a new view.
func (s *SnapshotSource) blocksFreeingSpace() bool {
	v, ok := s.storeView.(store.SpaceRetainingView)
	return ok && s.diskSpace.Level() == DiskSpaceCritical && v.RetainsDiskSpace()
}

// Ended closes the view of the store and reports the transfer's result to the replica. resp is the
// follower's response. If there was none, resp is nil and err gives the reason. Only the first call
// has an effect.
func (s *SnapshotSource) Ended(resp *raftv1.InstallSnapshotResponse, err error) {
	if !s.ended.CompareAndSwap(false, true) {
		return
	}
	if s.storeView != nil {
		err = errors.Join(err, s.storeView.Close())
		s.diskSpace.EndSnapshotSend()
	}
	s.notifyEnded(&snapshotTransferEnded{s, resp, err})
}
