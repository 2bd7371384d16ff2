package actors

import (
	"fmt"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A replica with corrupt data keeps running for as long as it can. It is still a valid voter,
// because it still knows its term, its vote and its last log index. Reading a corrupt value returns
// an error. The replica never removes itself, because its peers may be corrupt too.
//
//   - The Repairer fetches a corrupt log entry from a peer (actors/repairer).
//   - For any other corruption, the Controller replaces the replica when that is safe
//     (actors/controller).
//
// If a replica cannot continue without a corrupt value, it panics with the *store.CorruptionError.
// The Router then either restarts it after a repair, or disables it permanently.

// CorruptionDetected notifies a replica that a read of its data has found corruption.
type CorruptionDetected struct{ Err error }

// recordCorruption marks this replica as needing replacement if err reports corrupt data. It
// ignores corrupt log entries, which the store reports to the Repairer directly.
func (m *sharedState) recordCorruption(err error) {
	damage := store.AsCorruptionError(m.cfg.Group, err)
	if damage == nil || m.corruption != nil {
		return
	}
	if damage.Group == 0 {
		// Group 0 means that all Raft groups share the corrupt data, so stop the whole node.
		panic(damage)
	}
	if _, repairable := damage.CorruptEntryRef(); repairable {
		return
	}

	if generation, known := damage.KeyGeneration(); known && generation != m.log.KeyGeneration() {
		// The corrupt data is not part of this replica's current data, so ignore it. It belongs to
		// a replaced replica, or to a snapshot that is not installed.
		return
	}

	m.cfg.Logger.Error("replica is corrupt and keeps running until the controller can safely replace it",
		"group", m.cfg.Group, "file", damage.File, "err", damage)
	m.corruption = damage
}

// repairStatus returns the state of the repair of this replica's corrupt log entries.
//
// The latest report may be about an earlier replica of the same Raft group on this node. Such a
// report is ignored, so that it cannot cause this replica to be replaced. It is recognized by its
// generation, a number in the replica's store keys that differs between replicas.
func (m *sharedState) repairStatus() RepairStatus {
	if m.latestRepairStatus.State == NoRepair || m.latestRepairStatus.Generation != m.log.KeyGeneration() {
		return RepairStatus{}
	}
	return m.latestRepairStatus
}

// stopAfterDiskRollback permanently stops a replica whose disk was rolled back to an earlier state.
// The replica has lost entries that it acknowledged, so it must not vote after a restart.
//
// The replica is normally also marked as corrupt, so that it is replaced. It is not marked in two
// cases:
//
//   - It belongs to the metadata Raft group. Marking it would stop the whole node.
//   - Its Raft group has two voters. The other voter has every committed entry, but is not a quorum
//     by itself, so it could not replace this replica.
func (r *Replica) stopAfterDiskRollback() {
	if r.cfg.Group == raftcore.MetadataGroup || len(r.appliedState.ConfState.GetVoters()) == 2 {
		r.fail(ErrAckedEntriesLost)
		return
	}
	panic(&store.CorruptionError{Group: r.cfg.Group, File: "log", Err: ErrAckedEntriesLost})
}

// Mark publishes a Status for a replica that is marked as corrupt on disk and will never run again.
func (b *PublishedStatus) Mark(m store.Mark, n raftcore.NodeID) {
	b.Fail(m.Group, m.Replica, n, fmt.Sprintf("%s is corrupt: %s", m.File, m.Reason))
	s := *b.latestStatus.Load()
	s.Damage = m.File
	b.publish(&s)
}

// ShowRepair publishes the repair state of a replica that has failed and is waiting for its corrupt
// log entries to be repaired.
func (b *PublishedStatus) ShowRepair(r RepairStatus) {
	s := *b.latestStatus.Load()
	s.Damage = r.File
	s.Repair = r.State
	b.publish(&s)
}

// Retired reports whether the replica has been stopped permanently because its data is corrupt.
func (s *Status) Retired() bool { return s.Failure != "" && s.Damage != "" && s.Repair == NoRepair }

// RepairState describes the repair of a replica's corrupt log entries.
type RepairState uint8

// The states of a repair.
const (
	NoRepair  RepairState = iota // no entry is known to be corrupt
	Repairing                    // entries are being fetched from peers
	// RepairStalled means that no peer has the entries, so the Controller may replace the replica.
	RepairStalled
)

// RepairStatus is the Repairer's report on the corrupt log entries of one Raft group. The Router
// passes it on to the replica.
type RepairStatus struct {
	Group raftcore.GroupID
	State RepairState
	// File is the name of the file that contains the corrupt entry. Generation is a number in the
	// entry's store key, which identifies one copy of the replica's data. It changes when the
	// replica is replaced or installs a snapshot. Both fields are zero if State is NoRepair.
	File       string
	Generation uint64
}

// IsRepairMessage reports whether an envelope is for the Repairer instead of a replica.
func IsRepairMessage(e *raftv1.Envelope) bool {
	return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_ENTRY_REQUEST ||
		e.GetType() == raftv1.MessageType_MESSAGE_TYPE_ENTRY_RESPONSE
}
