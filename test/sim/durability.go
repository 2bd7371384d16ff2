package main

import (
	"bytes"
	"maps"
	"slices"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// durabilityChecker compares a node's votes and acknowledgements with what is fsynced on its disk,
// and checks that disk at every start.
type durabilityChecker struct {
	n     *node
	began map[raftcore.GroupID]store.Stored // what was on the disk at the start
	// hosted are the replicas that were ever here, of each group the latest.
	hosted map[raftcore.GroupID]raftcore.ReplicaID
}

// watchDisk looks at the logs that a node starts from: terms never fall along a log, nor are they above the
// replica's own.
func (dc *durabilityChecker) watchDisk() {
	n := dc.n
	v, err := n.mem.View()
	if err != nil {
		return
	}
	defer v.Close()
	groups, err := store.Groups(v)
	if err != nil {
		n.w.violate("disk", "node %d: %v", n.id, err)
		return
	}
	dc.watchKept(groups)
	for _, g := range groups {
		if g.Tombstone {
			continue
		}
		s, err := store.Inspect(v, g.Group)
		if err != nil {
			n.w.violate("disk", "node %d: %v", n.id, err)
			return
		}
		dc.began[g.Group] = s
		dc.watchOwnVote(s)
		n.w.machines.watchStored(n, g.Group)
		term := uint64(0)
		for i := s.Truncated + 1; i <= s.Last; i++ {
			at, _, err := store.EntryData(v, g.Group, g.Generation, i)
			if err != nil || at.Term < term || at.Term > s.Term {
				n.w.violate("disk", "node %d, group %d: entry %d is of term %d, after term %d, hard state %d (%v)", n.id, g.Group, i, at.Term, term, s.Term, err)
				return
			}
			term = at.Term
		}
	}
}

// What never falls within a life of a node does not fall from one to the next, as far as it was on the disk.

// promises holds what leaves a node against what is synced on its disk at that moment. One commit may hold
// more: then the disk is in a later term already, in which nothing of the earlier one can be promised again.
func (dc *durabilityChecker) promises(env *raftv1.Envelope) {
	n := dc.n
	if env.GetReject() {
		return
	}
	g, w := raftcore.GroupID(env.GetGroupId()), n.w
	switch env.GetType() {
	case raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE:
		s, err := store.Inspect(n.mem.Synced(), g)
		if dc.deletes(env) {
			return
		}
		if err != nil || s.Term < env.GetTerm() || s.Term == env.GetTerm() && s.Vote != env.GetToReplica() {
			w.violate("a vote before it is durable", "node %d, group %d votes for replica %d in term %d; its disk has term %d, vote %d (%v)",
				n.id, g, env.GetToReplica(), env.GetTerm(), s.Term, s.Vote, err)
			return
		}
		dc.watchVote(env)
	case raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE:
		s, err := store.Inspect(n.mem.Synced(), g)
		if dc.deletes(env) {
			return
		}
		if err != nil || s.Term < env.GetTerm() || s.Term == env.GetTerm() && uint64(s.Last) < env.GetIndex() {
			w.violate("an append acknowledged before it is durable", "node %d, group %d acknowledges index %d in term %d; its disk has entries to %d, term %d (%v)",
				n.id, g, env.GetIndex(), env.GetTerm(), s.Last, s.Term, err)
		}
	}
}

// deletes says that the commit which released a message has also deleted its replica, as it was ordered to.
func (dc *durabilityChecker) deletes(env *raftv1.Envelope) bool {
	return dc.deletesReplica(raftcore.GroupID(env.GetGroupId()), raftcore.ReplicaID(env.GetFromReplica()))
}

func (dc *durabilityChecker) deletesReplica(group raftcore.GroupID, replica raftcore.ReplicaID) bool {
	groups, err := store.Groups(dc.n.mem.Synced())
	return err == nil && slices.ContainsFunc(groups, func(g store.StoredGroup) bool {
		return g.Group == group && (g.Tombstone || g.Replica > replica)
	})
}

func (dc *durabilityChecker) watchVote(env *raftv1.Envelope) {
	n := dc.n
	at := reign{raftcore.GroupID(env.GetGroupId()), env.GetTerm(), raftcore.ReplicaID(env.GetFromReplica())}
	to := raftcore.ReplicaID(env.GetToReplica())
	if before, ok := n.w.raft.votes[at]; ok && before != to {
		n.w.violate("a vote changes within a term", "node %d, group %d, term %d: replica %d, before it replica %d", n.id, at.group, at.term, to, before)
	}
	n.w.raft.votes[at] = to
}

// watchNumber looks at the number of a start, and at those who were there before it: each start has one of its own, by
// which others tell it from a disk that went back in time.
func (dc *durabilityChecker) watchNumber(self store.Node) {
	n := dc.n
	last := n.self
	if last.Start == 0 {
		return
	}
	if self.Start <= last.Start || bytes.Equal(self.BootID, last.BootID) {
		n.w.violate("a start number comes twice", "node %d: start %d, boot id %x, after %d, %x", n.id, self.Start, self.BootID, last.Start, last.BootID)
	}
	if self.Start == last.Start+1 && (len(self.EarlierBootIDs) == 0 || !bytes.Equal(self.EarlierBootIDs[0], last.BootID)) {
		n.w.violate("a start forgets the one before", "node %d: start %d, boot ids before it %x, it was %x", n.id, self.Start, self.EarlierBootIDs, last.BootID)
	}
}

// watchKept wants every replica that was ever here to be on the disk, or a later one, or the tombstone that was ordered.
func (dc *durabilityChecker) watchKept(groups []store.StoredGroup) {
	for _, g := range slices.Sorted(maps.Keys(dc.hosted)) {
		was := metadata.Removal{Group: g, Replica: dc.hosted[g]}
		if !slices.ContainsFunc(groups, func(s store.StoredGroup) bool { return s.Group == g && dc.follows(s, was) }) {
			dc.n.w.violate("a replica is gone from the disk", "node %d: group %d, replica %d, which nobody has ordered deleted, or without a tombstone", dc.n.id, g, was.Replica)
		}
	}
}

func (dc *durabilityChecker) follows(s store.StoredGroup, was metadata.Removal) bool {
	n := dc.n
	if s.Replica != was.Replica {
		return s.Replica > was.Replica
	}
	key := replicaKey{was.Group, was.Replica}
	buried := n.w.membership.buried[key] || s.Tombstone && n.w.rotting.hit[key]
	if !s.Tombstone {
		return !buried
	}
	meta, ok := n.w.machines.models[raftcore.MetadataGroup].machine.(*metadata.Machine)
	return buried || ok && meta.State().Removes(raftcore.NodeID(n.id), was)
}

// promisesSnapshot holds the answer to a snapshot against what is synced on the disk at that moment.
func (dc *durabilityChecker) promisesSnapshot(req *raftv1.InstallSnapshotRequest, resp *raftv1.InstallSnapshotResponse) {
	n := dc.n
	if !resp.GetSuccess() {
		return
	}
	g := raftcore.GroupID(req.GetHeader().GetGroupId())
	disk := n.mem.Synced()
	s, err := store.Inspect(disk, g)
	if dc.deletesReplica(g, raftcore.ReplicaID(req.GetHeader().GetToReplica())) {
		return
	}
	held := uint64(s.Commit) >= req.GetLastIncludedIndex()
	if err == nil && !held { // a log that has the snapshot's last entry needs no snapshot
		var at raftcore.Position
		at, _, err = store.EntryData(disk, g, s.Generation, raftcore.Index(req.GetLastIncludedIndex()))
		held = at.Term == req.GetLastIncludedTerm()
	}
	if err != nil || s.Term < resp.GetTerm() || uint64(s.Last) < resp.GetMatchIndex() || !held {
		n.w.violate("a snapshot acknowledged before it is durable", "node %d, group %d acknowledges a snapshot at %d and a log to %d in term %d; its disk has %+v (%v)",
			n.id, req.GetHeader().GetGroupId(), req.GetLastIncludedIndex(), resp.GetMatchIndex(), resp.GetTerm(), s, err)
		return
	}
	n.w.machines.watchStored(n, g)
	if s.Term == resp.GetTerm() { // else a vote of a later term is in the same commit, and about to be told
		dc.watchCastVote(s)
	}
}

// watchCastVote wants the vote on a disk, after a snapshot, to be one that this replica has cast: it has told who
// it is for, or it is its own, or it was there when the node started.
func (dc *durabilityChecker) watchCastVote(s store.Stored) {
	vote, before := raftcore.ReplicaID(s.Vote), dc.began[s.Group]
	told := dc.n.w.raft.votes[reign{s.Group, s.Term, s.Replica}]
	if vote != 0 && vote != s.Replica && vote != told && (before.Term != s.Term || before.Vote != s.Vote) {
		dc.n.w.violate("a vote that was not cast", "node %d, group %d, term %d: its disk says %d, it has told %d", dc.n.id, s.Group, s.Term, vote, told)
	}
}

// watchOwnVote holds the vote on a disk against what its node has told others: nobody else can have changed it.
func (dc *durabilityChecker) watchOwnVote(s store.Stored) {
	told, ok := dc.n.w.raft.votes[reign{s.Group, s.Term, s.Replica}]
	if ok && s.Vote != uint64(told) {
		dc.n.w.violate("a vote changes on the disk", "node %d, group %d, term %d: it has voted for replica %d, its disk says %d", dc.n.id, s.Group, s.Term, told, s.Vote)
	}
}

func (dc *durabilityChecker) holds(g raftcore.GroupID, at raftcore.Position) bool {
	if dc.n.w.rotting.rottenAt(dc.n, g) { // it may have had it
		return true
	}
	v := dc.n.mem.Synced()
	generation, err := store.CurrentGeneration(v, g)
	if err != nil {
		return false
	}
	found, _, err := store.EntryData(v, g, generation, at.Index)
	if err == nil {
		return found == at
	}
	s, err := store.Inspect(v, g)
	return err == nil && s.Truncated >= at.Index
}
