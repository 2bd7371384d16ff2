package actors

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A replica of which something stored is damaged has acknowledged what is gone. It ends by a panic with what was found, like every
// broken invariant, and its Router sees to it that it never runs again. Damage is found by reads of the replica itself, and by
// others' (Damaged): clients read from images of the store, and the store looks after what nobody reads.
//
// It goes on where the group would have no majority without it: on one or two replicas, or while others are away or damaged as well.
// What is sound can still be read then, and copied to another node. Nothing wrong is read either way, since each damaged value is an
// error.

// Damaged says that somebody has found damage to the replica's values.
type Damaged struct{ Err error }

// needSound ends the replica if err says that something of it is damaged, or else as soon as its group can do without it.
func (m *member) needSound(err error) {
	damage := store.Damage(m.cfg.Group, err)
	if damage == nil {
		return
	}
	if m.dispensable() {
		panic(damage)
	}
	if m.unsound == nil {
		m.cfg.Logger.Error("replica is damaged, and goes on: its group has no majority without it", "group", m.cfg.Group, "file", damage.File, "err", damage)
	}
	m.unsound = damage
}

// endRolledBack ends a replica whose disk went back in time, as one that is damaged: it has acknowledged what is gone as well, and another
// start would let it vote before its leader sees that. That of the metadata group only stops, since the node ends with a mark there. So
// does one of two voters: the other has all that was committed, and could never replace it alone.
func (r *Replica) endRolledBack() {
	if r.cfg.Group == raftcore.MetadataGroup || len(r.state.ConfState.GetVoters()) == 2 {
		r.fail(ErrQuarantined)
		return
	}
	panic(&store.DamageError{Group: r.cfg.Group, File: "log", Err: ErrQuarantined})
}

// dispensable says that the other voters that are there are a majority, and can go on by themselves.
func (m *member) dispensable() bool {
	conf := m.state.ConfState
	return !m.mayKnowAlone() && m.majorityWithout(conf.GetVoters()) && (len(conf.GetVotersOutgoing()) == 0 || m.majorityWithout(conf.GetVotersOutgoing()))
}

// mayKnowAlone says that the group has come to the members of its target, and the others perhaps do not know: they would wait for the votes
// of some that have left, and may be gone for good. A leader knows when it has told enough of them (raftcore.Core.Told), and metadata take
// the target back then. That of the metadata group stays.
func (m *member) mayKnowAlone() bool {
	if m.cfg.Group == raftcore.MetadataGroup || !m.target.Reached(m.state.ConfState) {
		return false
	}
	return m.leading == 0 || !m.core.Told()
}

func (m *member) majorityWithout(voters []uint64) bool {
	there := 0
	for _, id := range voters {
		if r := raftcore.ReplicaID(id); r != m.log.Replica() && m.there(r) {
			there++
		}
	}
	return 2*there > len(voters)
}

// there says that another member runs, as far as is known here: a leader hears of it, and others know its node, and whether another replica
// is to take its place there, since it is damaged itself.
func (m *member) there(r raftcore.ReplicaID) bool {
	node := m.nodeOf(r)
	if m.cfg.Gone != nil && m.cfg.Gone(node) {
		return false
	}
	if m.leading != 0 {
		return slices.ContainsFunc(m.core.Progress(), func(p raftcore.Progress) bool { return p.Replica == r && p.Active })
	}
	for next, at := range m.target.Voters { // whether, not which: the order does not matter
		if at == node && next != r {
			return false
		}
	}
	return true
}

// soundLog is the group's log for its Core. etcd/raft takes an entry that can't be read for one that was truncated, and sends a
// snapshot in its place, or it panics without the reason.
//
// Votes tell of commits before the disk has what they tell of: an entry that is on its way there is no damage.
type soundLog struct {
	*store.Log
	member *member
	disk   *disk
}

func (l soundLog) heed(err error) {
	if err != nil && !(errors.Is(err, store.ErrNoEntry) && l.disk.underWay()) {
		l.member.needSound(err)
	}
}

// Entries is part of raft.Storage.
func (l soundLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	entries, err := l.Log.Entries(lo, hi, maxSize)
	l.heed(err)
	return entries, err
}

// Term is part of raft.Storage.
func (l soundLog) Term(i uint64) (uint64, error) {
	term, err := l.Log.Term(i)
	l.heed(err)
	return term, err
}

// Mark publishes that the replica never runs again.
func (b *Board) Mark(m store.Mark, n raftcore.NodeID) {
	b.Fail(m.Group, m.Replica, n, fmt.Sprintf("%s is damaged: %s", m.File, m.Reason))
	s := *b.p.Load()
	s.Damage = m.File
	b.show(&s)
}
