package actors

import (
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
)

const (
	// partialCopyIdleMinutesMax is how long a partial copy is kept without a transfer. A new leader
	// may have to finish other large transfers first.
	partialCopyIdleMinutesMax = 24 * 60
	// postponedChunksMax limits the requests that wait for a background read. Each stream has one.
	postponedChunksMax = 4
)

// recoverLeftoverData loads a partial copy from before a restart, and deletes other leftover data.
func (s *snapshotReceiver) recoverLeftoverData() {
	if partial := s.log.TakePartialCopy(); partial != nil {
		s.loadPartialCopy(partial)
	}

	if w := s.newWrite(); s.log.DropLeftoverData(w.Batch) {
		s.submitWrite(w)
	}
}

func (s *snapshotReceiver) loadPartialCopy(partial *store.PartialCopy) {
	s.readBeforeNextChunk(partial.LoadMore, func(err error) {
		switch {
		case err != nil:
			s.discardUnreadableCopy(err)
		case partial.IsLoaded():
			s.partial = partial
		default:
			s.loadPartialCopy(partial)
		}
	})
}

// readBeforeNextChunk reads in the background, and postpones all chunks until done has run.
func (s *snapshotReceiver) readBeforeNextChunk(read func(store.View) error, done func(error)) {
	s.isReading = true
	s.searchInBackground(diskbudget.Normal, read, func(err error) {
		s.isReading = false
		done(err)

		s.raftRPCs.queuedRPCs = append(s.postponed, s.raftRPCs.queuedRPCs...)
		s.postponed = nil
	})
}

func (s *snapshotReceiver) postpone(u *RaftRPC) {
	if len(s.postponed) == postponedChunksMax {
		s.postponed[0].Fail(ErrSnapshotCancelled)
		s.postponed = s.postponed[1:]
	}
	s.postponed = append(s.postponed, u)
}

// stageSnapshot prepares the store for the snapshot whose first chunk is in u.
func (s *snapshotReceiver) stageSnapshot(b *store.Batch, u *RaftRPC, at raftcore.Position) *store.StagedSnapshot {
	conf := u.raftMessage.GetSnapshot().GetMetadata().GetConfState()
	if !u.Snapshot.GetResumable() {
		s.partial = nil
		return s.log.StageSnapshot(b, at, conf)
	}

	if s.partial == nil {
		s.partial = new(store.PartialCopy)
	}

	s.partialIdleTicks = 0
	return s.log.ResumeSnapshot(b, s.partial, at, conf)
}

// expirePartialCopy deletes a partial copy that no transfer is adding to, if the replica has caught
// up without it, if the disk is low, or if it has been idle for too long.
func (s *snapshotReceiver) expirePartialCopy(ticks int) {
	if s.partial == nil || s.incoming != nil || ticks == 0 {
		return
	}

	s.partialIdleTicks += ticks
	isUseful := s.partial.IsUseful(s.raftCore.Status().Commit)
	isExpired := s.partialIdleTicks >= partialCopyIdleMinutesMax*s.cfg.MinuteTicks
	if !isUseful || isExpired || s.cfg.Space.Level() != DiskSpaceEnough {
		s.cfg.Logger.Info("discarded a partly received snapshot", "group", s.cfg.Group,
			"bytes", s.partial.Bytes(), "still_needed", isUseful, "disk_space", s.cfg.Space.Level().String())
		s.discardIncomingSnapshot()
	}
}
