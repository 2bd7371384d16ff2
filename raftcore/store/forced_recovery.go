package store

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// This file deliberately violates Raft's safety guarantees. It is for offline disaster recovery, on
// the store of a stopped node, after a Raft group has permanently lost a majority of its disks.

// recoveryReadBytesMax limits how many bytes of entries EachUnappliedEntry reads at a time.
const recoveryReadBytesMax = 16 << 20

// ForceSoleVoter adds operations to b that make this replica, on the given node, the only member of
// its Raft group. term must be higher than any term that the Raft group has used. The Log must not
// be used afterwards.
//
// All entries in the log become committed. Unapplied membership changes become empty entries,
// because they would bring back lost members. If finalEntryData is not nil, it is appended as one
// more entry.
func (l *Log) ForceSoleVoter(b *Batch, node raftcore.NodeID, term uint64, finalEntryData []byte) error {
	if l.appliedState.AppliedIndex == 0 {
		return fmt.Errorf("the replica of Raft group %d on this node never received its initial snapshot", l.group)
	}
	if term <= l.hardState.GetTerm() {
		return fmt.Errorf("cannot recover Raft group %d: the new term %d is not higher than the stored term %d",
			l.group, term, l.hardState.GetTerm())
	}

	err := l.EachUnappliedEntry(func(e *raftpb.Entry) error {
		if e.GetType() != raftpb.EntryNormal {
			b.Set(l.entryKeyAt(raftcore.Index(e.GetIndex())), appendEntryHeader(nil, &raftpb.Entry{Term: e.Term}))
		}
		return nil
	})
	if err != nil {
		return err
	}

	end := l.lastIndex
	if finalEntryData != nil {
		end++
		e := &raftpb.Entry{Term: &term, Index: new(uint64(end)), Data: finalEntryData}
		b.Require(raftcore.EntryClusterVersion(finalEntryData))
		b.SetParts(l.entryKeyAt(end), appendEntryHeader(nil, e), finalEntryData)
	}

	s := l.appliedState.Clone()
	// Forget the ID of the last replica assignment (the desired set of replicas) that this Raft
	// group applied. The recovered cluster metadata may be older than this replica, so it may reuse
	// lower assignment IDs.
	s.LastAssignmentID = 0
	s.ConfState = &raftpb.ConfState{Voters: []uint64{uint64(l.replica)}, AutoLeave: new(false)}
	s.Members = map[raftcore.ReplicaID]raftcore.NodeID{l.replica: node}
	b.Require(s.ClusterVersion)
	b.Set(l.appliedStateKey, s.encode())
	b.Set(l.hardStateKey, encodeHardState(term, 0, uint64(end)))
	return nil
}

// EachUnappliedEntry calls f for each entry that is stored but not yet applied, whether or not it
// is committed.
func (l *Log) EachUnappliedEntry(f func(*raftpb.Entry) error) error {
	for next := l.appliedState.AppliedIndex + 1; next <= l.lastIndex; {
		ents, err := l.Entries(uint64(next), uint64(l.lastIndex)+1, recoveryReadBytesMax)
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

// ResetReplicaToJoining adds operations to b that erase a replica's data but keep its ID, so that
// it joins its Raft group like a new replica. Use it when a disaster recovery continues the Raft
// group from another replica.
func ResetReplicaToJoining(b *Batch, g raftcore.GroupID, r raftcore.ReplicaID) {
	b.DeleteRange(layout.GroupDataRange(g))
	PutJoiningReplica(b, g, r)
}
