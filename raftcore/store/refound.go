package store

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// What is here breaks Raft's promises on purpose: it is for a store of which no node runs, in a cluster that has lost most disks of
// a group for good.

// refoundedBytes is how much of a log is read at a time.
const refoundedBytes = 16 << 20

// PutAlone adds to b what makes this replica the only member of its group, on a node, in a term that must be above all that were given
// out. All entries of its log are committed from then on. Those that change the members come to nothing: they would bring back who is
// gone. last is the content of one more entry, or nil. The Log is of no use afterwards.
func (l *Log) PutAlone(b *Batch, on raftcore.NodeID, term uint64, last []byte) error {
	if l.state.Applied == 0 {
		return fmt.Errorf("the replica of Raft group %d on this node never received its initial snapshot", l.group)
	}
	if term <= l.hard.GetTerm() {
		return fmt.Errorf("cannot recover Raft group %d: the new term %d is not higher than the stored term %d", l.group, term, l.hard.GetTerm())
	}
	err := l.Committable(func(e *raftpb.Entry) error {
		if e.GetType() != raftpb.EntryNormal {
			b.Set(l.key(raftcore.Index(e.GetIndex())), appendEntryHeader(nil, &raftpb.Entry{Term: e.Term}))
		}
		return nil
	})
	if err != nil {
		return err
	}
	end := l.last
	if last != nil {
		end++
		e := &raftpb.Entry{Term: &term, Index: new(uint64(end)), Data: last}
		b.Require(raftcore.EntryVersion(last))
		b.SetParts(l.key(end), appendEntryHeader(nil, e), last)
	}
	s := l.state.Clone()
	s.FollowedTarget = 0 // metadata that are left may not know it, and count from below
	s.ConfState = &raftpb.ConfState{Voters: []uint64{uint64(l.replica)}, AutoLeave: new(false)}
	s.Members = map[raftcore.ReplicaID]raftcore.NodeID{l.replica: on}
	b.Require(s.Version)
	b.Set(l.stateKey, s.encode())
	b.Set(l.hardKey, encodeHardState(term, 0, uint64(end)))
	return nil
}

// Committable calls f for the entries that are stored and not applied: what was committed of them, and what was not.
func (l *Log) Committable(f func(*raftpb.Entry) error) error {
	for next := l.state.Applied + 1; next <= l.last; {
		ents, err := l.Entries(uint64(next), uint64(l.last)+1, refoundedBytes)
		if err != nil {
			return err
		}
		for _, e := range ents {
			if err := f(e); err != nil {
				return err
			}
		}
		next += raftcore.Index(len(ents))
	}
	return nil
}

// PutRejoin adds to b what makes a replica as empty as one that has just come to its group, under the id that it has: its group has been
// founded anew without it.
func PutRejoin(b *Batch, g raftcore.GroupID, r raftcore.ReplicaID) {
	b.DeleteRange(groupData(g))
	PutJoin(b, g, r)
}
