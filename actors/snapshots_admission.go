package actors

import (
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A replica stores a snapshot beside its current data, and refuses one that does not fit there. If
// the snapshot would fit in place of that data:
//
//  1. The replica marks its refusal as replaceable, and the leader reports it to the controller.
//  2. The controller replaces the replica with an empty one on the same node. A replica cannot
//     delete its own log, because it could then elect a leader that lacks a committed entry.
//  3. The new replica has no room either, so it deletes the data of the replaced one, if the
//     snapshot then fits and a majority holds every committed entry in that data. The replacement
//     of a corrupt replica starts here.
//  4. The store frees the space, and one of the leader's next attempts succeeds.

// admitChunk checks that the disk has room for a chunk. For the first chunk, it returns a
// reservation for the whole snapshot. If ok is false, the request has a response or is postponed.
func (s *snapshotReceiver) admitChunk(u *RaftRPC) (reservation *snapshotReservation, ok bool) {
	req, in := u.Snapshot, s.incoming
	continues := req.GetOffset() != 0 && in != nil && in.key == snapshotKeyOf(u.From, req)
	_, totalBytes := s.cfg.Space.Bytes()

	switch {
	// A leader that sends no size cannot mark a snapshot as needed for the quorum either, so its
	// snapshots may use as much space as such a snapshot.
	case req.GetStoredBytes() == 0, totalBytes == 0, continues && in.reservation == nil:
		if s.cfg.Space.Level() == DiskSpaceCritical {
			u.Reply.OnRPCResponse(RaftRPCResponse{Err: ErrNoSpace})
			return nil, false
		}
		return nil, true

	case continues:
		missing := in.reservation.shortfall(uint64(len(req.GetData())))
		if missing > 0 {
			s.refuse(u, missing, false)
		}
		return nil, missing == 0
	}

	reservation = s.reserveOrRefuse(u)
	if reservation != nil {
		s.oldSize = cachedSize{}
	}
	if req.GetOffset() != 0 {
		reservation.release() // the leader only asks where to resume
	}
	return reservation, reservation != nil
}

// reserveOrRefuse reserves space for a new snapshot, which supersedes any that is being received.
// If there is too little space, it responds to the request or postpones it, and returns nil.
func (s *snapshotReceiver) reserveOrRefuse(u *RaftRPC) *snapshotReservation {
	req := u.Snapshot
	s.incoming.releaseSpace()

	snapshot := s.describeSnapshot(req)
	reservation, _ := s.cfg.Space.reserveForSnapshot(snapshot)
	if reservation != nil {
		return reservation
	}

	// Measuring the current data takes time, so it is left until the decision depends on it.
	if s.oldSize.isStale(s.estimateStoredBytes()) {
		s.postpone(u)
		s.measureOldData()
		return nil
	}

	oldSize := s.oldSize.use(s.estimateStoredBytes())
	snapshot.OldBytes = oldSize.Bytes

	reservation, disk := s.cfg.Space.reserveForSnapshot(snapshot)
	if reservation != nil {
		return reservation
	}

	// There is no estimate for replaced data. If it cannot be measured, keeping it could block the
	// rebuild permanently.
	deletingHelps := snapshot.FitsInPlace(disk) || oldSize.Partial && s.log.HasReplacedData()

	// Other snapshots free space when they are installed, so no data is given up while they last.
	mayDelete := req.GetOthersHealthy() && disk.ReservedBytes == 0 && s.cfg.Group != raftcore.MetadataGroup
	if mayDelete && deletingHelps && s.log.HasReplacedData() {
		if err := s.dropReplacedData(snapshotKeyOf(u.From, req).lastIncluded); err != nil {
			u.Reply.OnRPCResponse(RaftRPCResponse{Err: err})
			return nil
		}
	}

	// If replaced data had to stay, another replacement commits a newer entry, which releases it.
	replacingHelps := deletingHelps && (s.log.HasReplacedData() || s.appliedState.AppliedIndex > 0)
	s.refuse(u, snapshot.Shortfall(disk), mayDelete && replacingHelps)
	return nil
}

// measureOldData updates s.oldSize in the background.
func (s *snapshotReceiver) measureOldData() {
	var size store.StoredSize
	group, generation := s.cfg.Group, s.log.KeyGeneration()
	includesReplacedData := s.log.HasReplacedData()
	measure := func(v store.View) (err error) {
		size, err = store.ReplicaSize(v, group, generation)
		return err
	}

	s.readBeforeNextChunk(measure, func(err error) {
		if err != nil && store.AsCorruptionError(group, err) == nil {
			failRPCs(s.postponed, err)
			s.postponed = nil
			return
		}

		if !includesReplacedData { // that data is often corrupt, and the error may not name a key
			s.recordCorruption(err)
		}
		s.oldSize = newCachedSize(size, s.estimateStoredBytes())
	})
}

func (s *snapshotReceiver) describeSnapshot(req *raftv1.InstallSnapshotRequest) diskspace.Snapshot {
	isEmpty := s.appliedState.AppliedIndex == 0
	isLow := s.cfg.Space.Level() != DiskSpaceEnough
	isPartition := s.records != nil

	var keptBytes uint64
	if s.partial != nil && req.GetResumable() {
		keptBytes = s.partial.Bytes()
	}

	return diskspace.Snapshot{
		KeptBytes:   keptBytes,
		Bytes:       req.GetStoredBytes(),
		AddsReplica: isEmpty && !s.log.IsReplacement(),
		Rebuilds:    isEmpty && s.log.IsReplacement(),
		DiskIsLow:   isLow,
		// A node needs the metadata to learn what it may delete. Coordinators keep working on a low
		// disk, so that consumers can continue.
		Urgent: req.GetNeededForQuorum() || s.cfg.Group == raftcore.MetadataGroup || isLow && !isPartition,
	}
}

// dropReplacedData deletes the data of the replica that this one replaces, if that is safe.
func (s *snapshotReceiver) dropReplacedData(committed raftcore.Position) error {
	w := s.newWrite()
	dropped, err := s.log.DropReplacedDataBefore(w.Batch, committed)
	if !dropped {
		return err
	}

	s.cfg.Logger.Warn("deleting the data of a replaced replica to make room for a snapshot", "group", s.cfg.Group)
	s.oldSize = cachedSize{}
	w.Sync = true // the store frees space only after the deletion is durable
	s.submitWrite(w)
	return nil
}

// refuse responds that the snapshot does not fit. It deletes any partly received snapshot, and
// makes the store free its garbage before the next attempt.
func (s *snapshotReceiver) refuse(u *RaftRPC, missingBytes uint64, replaceable bool) {
	if s.incoming != nil || s.partial != nil {
		s.discardIncomingSnapshot()
	}

	s.cfg.Space.wantedMeasurementsLeft.Store(spaceWantedMeasurements)

	resp := s.buildResumeResponse(u)
	resp.Refusal = &raftv1.SnapshotRefusal{
		ReplicaId:     uint64(s.log.Replica()),
		SnapshotBytes: u.Snapshot.GetStoredBytes(),
		MissingBytes:  missingBytes,
		Replaceable:   replaceable,
	}
	u.Reply.OnRPCResponse(RaftRPCResponse{Snapshot: resp})
}

// releaseSpace gives up the snapshot's reservation. It accepts a nil receiver.
func (in *incomingSnapshot) releaseSpace() {
	if in != nil {
		in.reservation.release()
	}
}

// estimateStoredBytes estimates the size of the replica's applied data without reading the store.
func (m *sharedState) estimateStoredBytes() uint64 {
	var recordBytes int64
	if records := m.records; records != nil {
		recordBytes = records.Bytes()
	}

	first := m.firstStoredIndex()
	last := m.appliedState.AppliedIndex
	return diskspace.ReplicaBytes(recordBytes, m.log.DeadBytes(), uint64(first), uint64(last))
}
