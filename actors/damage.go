package actors

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A replica with corrupt data keeps running for as long as it can. It has not forgotten its term,
// its vote or the extent of its log, so it is still a valid voter, and each corrupt value reads as
// an error. It never retires itself: it cannot know whether its peers are intact.
//
//	a corrupt log entry   the Repairer fetches it from a peer (internal/repairer)
//	any other corruption  the Controller replaces the replica when that is safe (internal/controller)
//
// A replica that needs a corrupt value to continue panics with the *store.DamageError. The Router
// starts it again after a repair, or marks it so that it never runs again.

// Damaged tells a replica that a read of its data has found corruption.
type Damaged struct{ Err error }

// noteDamage records corruption that only a replacement can remove, and ignores other errors. The
// store reports corrupt entries to the Repairer by itself.
func (m *member) noteDamage(err error) {
	damage := store.Damage(m.cfg.Group, err)
	if damage == nil || m.unsound != nil {
		return
	}
	if damage.Group == 0 { // data that all groups share: the node stops
		panic(damage)
	}
	if _, repairable := damage.Entry(); repairable {
		return
	}
	if generation, known := damage.Generation(); known && generation != m.log.Generation() {
		return // in the data of a replaced replica, or of a snapshot that is not installed
	}
	m.cfg.Logger.Error("replica is corrupt and keeps running until the controller can safely replace it", "group", m.cfg.Group, "file", damage.File, "err", damage)
	m.unsound = damage
}

// ownRepair returns the state of the repair of this replica's log. The Repairer keeps reporting the
// entries of a replaced replica until it next reads them, and those must not get this one replaced too.
func (m *member) ownRepair() RepairStatus {
	if m.repair.State == NoRepair || m.repair.Generation != m.log.Generation() {
		return RepairStatus{}
	}
	return m.repair
}

// endRolledBack retires a replica whose disk went back in time. It has lost what it acknowledged,
// and after a restart it could vote before its leader notices. A replica of the metadata group only
// stops, since a mark there ends the node. So does one of two voters: the other has everything that
// was committed, and could never replace it alone.
func (r *Replica) endRolledBack() {
	if r.cfg.Group == raftcore.MetadataGroup || len(r.state.ConfState.GetVoters()) == 2 {
		r.fail(ErrQuarantined)
		return
	}
	panic(&store.DamageError{Group: r.cfg.Group, File: "log", Err: ErrQuarantined})
}

// soundLog is the raft.Storage of a replica. etcd/raft panics on every storage error but
// ErrCompacted. It reads applied entries only to send them to followers, so a corrupt one is
// reported as compacted, and the snapshot that would follow is withheld. The follower then waits
// for the repair while the group continues.
type soundLog struct {
	*store.Log
	member *member
	disk   *disk

	readFailed bool // the latest read hit a corrupt entry
}

// translate returns the error for etcd/raft after a read of entry i has failed.
func (l *soundLog) translate(i uint64, err error) error {
	damage := store.Damage(l.member.cfg.Group, err)
	// A vote may report a commit whose entry is still on its way to the disk.
	if damage == nil || errors.Is(err, store.ErrNoEntry) && l.disk.underWay() {
		return err
	}
	if l.member.core == nil || raftcore.Index(i) > l.member.core.Status().Applied {
		panic(damage)
	}
	l.member.noteDamage(damage)
	l.readFailed = true
	return raft.ErrCompacted
}

// Entries is part of raft.Storage. It returns the entries before a corrupt one, if there are any.
func (l *soundLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	entries, err := l.Log.Entries(lo, hi, maxSize)
	if err == nil || len(entries) > 0 && errors.Is(err, store.ErrDamaged) && !errors.Is(err, store.ErrNoEntry) {
		return entries, nil
	}
	return nil, l.translate(lo+uint64(len(entries)), err)
}

// Term is part of raft.Storage.
func (l *soundLog) Term(i uint64) (uint64, error) {
	term, err := l.Log.Term(i)
	if err != nil {
		return 0, l.translate(i, err)
	}
	return term, nil
}

// Snapshot is part of raft.Storage. A snapshot contains the whole log, so it would fail at a corrupt entry.
func (l *soundLog) Snapshot() (*raftpb.Snapshot, error) {
	if l.readFailed || l.member.ownRepair().State != NoRepair {
		l.readFailed = false
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return l.Log.Snapshot()
}

// Mark publishes that the replica never runs again.
func (b *Board) Mark(m store.Mark, n raftcore.NodeID) {
	b.Fail(m.Group, m.Replica, n, fmt.Sprintf("%s is corrupt: %s", m.File, m.Reason))
	s := *b.p.Load()
	s.Damage = m.File
	b.show(&s)
}

// ShowRepair publishes the repair of a replica that has failed and is waiting for it.
func (b *Board) ShowRepair(r RepairStatus) {
	s := *b.p.Load()
	s.Damage, s.Repair = r.File, r.State
	b.show(&s)
}

// Retired reports whether the replica is marked as corrupt and never runs again.
func (s *Status) Retired() bool { return s.Failure != "" && s.Damage != "" && s.Repair == NoRepair }

// RepairState describes the repair of a replica's corrupt log entries.
type RepairState uint8

// The states of a repair.
const (
	NoRepair      RepairState = iota // no entry is known to be corrupt
	Repairing                        // entries are being fetched from peers
	RepairStalled                    // no peer has them: the Controller may replace the replica
)

// RepairStatus is the Repairer's report on one group. The Router passes it on to the replica.
type RepairStatus struct {
	Group raftcore.GroupID
	State RepairState
	// File and Generation locate a corrupt entry. They are zero with NoRepair.
	File       string
	Generation uint64
}

// IsRepairMessage reports whether an envelope is for the Repairer instead of a replica.
func IsRepairMessage(e *raftv1.Envelope) bool {
	return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_ENTRY_REQUEST || e.GetType() == raftv1.MessageType_MESSAGE_TYPE_ENTRY_RESPONSE
}
