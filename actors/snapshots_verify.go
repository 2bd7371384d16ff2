package actors

import (
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
)

// A partial copy can become corrupt between two transfers, and a move deletes the intact source. The
// receiver therefore reads the kept entries back just before it installs the snapshot.

// verifyWaitElectionTimeouts is how long the last chunk waits for the verification. The receiver
// then requests a newer snapshot, so that the stream does not time out and the leader keeps its log.
const verifyWaitElectionTimeouts = 5

// installOnceVerified queues a complete snapshot for installation, once its kept entries are verified.
func (s *snapshotReceiver) installOnceVerified(m *snapshotChunkStored) {
	s.stopWaitingForVerifier()
	if s.isVerifying {
		s.awaitingVerifier = m
		return
	}

	// With other voters, an entry that becomes corrupt during this transfer can be repaired later.
	isFromOnlyVoter := len(m.request.Snapshot.GetConfState().GetVoters()) == 1
	verifier := m.snapshot.staging.NewVerifier(isFromOnlyVoter)
	if verifier == nil {
		s.readyToInstall = append(s.readyToInstall, m.request)
		return
	}

	priority := diskbudget.Normal
	if m.request.Snapshot.GetNeededForQuorum() {
		priority = diskbudget.Urgent
	}

	s.isVerifying, s.awaitingVerifier = true, m
	s.verifyPartialCopy(verifier, priority)
}

func (s *snapshotReceiver) verifyPartialCopy(verifier *store.CopyVerifier, priority diskbudget.Priority) {
	partial := s.partial
	s.readInBackground(priority, verifier.VerifyMore, func(err error) {
		switch {
		case s.partial != partial: // the copy was discarded during the read
		case err != nil:
			s.discardUnreadableCopy(err)
		case verifier.IsDone():
			partial.MarkVerified(verifier)
		default:
			s.verifyPartialCopy(verifier, priority)
			return
		}

		waiting := s.awaitingVerifier
		s.isVerifying, s.awaitingVerifier = false, nil
		if waiting != nil {
			s.respondToLastChunk(waiting)
		}
	})
}

// stopWaitingForVerifier responds to a waiting last chunk. The verification continues.
func (s *snapshotReceiver) stopWaitingForVerifier() {
	if s.awaitingVerifier != nil {
		s.requestNewerSnapshot(s.awaitingVerifier.request)
		s.awaitingVerifier = nil
	}
}

// discardIfCorrupt discards the staged snapshot if err reports corruption in it.
func (s *snapshotReceiver) discardIfCorrupt(err error) {
	corruption := store.AsCorruptionError(s.cfg.Group, err)
	if corruption == nil || s.incoming == nil && s.partial == nil {
		return
	}
	if generation, known := corruption.KeyGeneration(); known && generation > s.log.KeyGeneration() {
		s.discardUnreadableCopy(err)
	}
}

func (s *snapshotReceiver) discardUnreadableCopy(err error) {
	s.cfg.Logger.Warn("discarded a partly received snapshot that cannot be read", "group", s.cfg.Group, "err", err)
	s.discardIncomingSnapshot()
}
