package main

import (
	"bytes"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/sim/copies"
)

// durabilityChecker checks that a node fsyncs its Raft votes and log entries before it acknowledges
// them. It also validates the node's disk at every start.
type durabilityChecker struct {
	node *node
	// The replicas that were on disk when the node started.
	replicasOnDiskAtStart map[raftcore.GroupID]store.ReplicaSummary
	// highestHostedReplicaID holds, per Raft group, the highest replica ID that this node has ever
	// hosted.
	highestHostedReplicaID map[raftcore.GroupID]raftcore.ReplicaID
	copies                 copies.Checker
}

// checkDiskAtStart checks the logs that a node starts from. Terms must not decrease along a log or
// exceed the replica's current term.
func (dc *durabilityChecker) checkDiskAtStart() {
	n := dc.node
	v, err := n.memStore.View()
	if err != nil {
		return
	}
	defer v.Close()

	groups, err := store.LoadReplicas(v)
	if err != nil {
		n.sim.failf("disk", "node %d: %v", n.id, err)
		return
	}

	dc.checkNoReplicaVanished(v, groups)
	for _, g := range groups {
		if g.IsTombstone {
			continue
		}

		s, err := store.InspectReplica(v, g.Group)
		if err != nil {
			n.sim.failf("disk", "node %d: %v", n.id, err)
			return
		}

		dc.replicasOnDiskAtStart[g.Group] = s
		dc.checkVoteUnchanged(s)
		n.sim.stateMachineChecker.checkStoredState(n, g.Group)
		term := uint64(0)

		for i := s.TruncatedIndex + 1; i <= s.LastIndex; i++ {
			at, _, err := store.ReadEntryData(v, g.Group, g.KeyGeneration, i)
			if err != nil || at.Term < term || at.Term > s.Term {
				n.sim.failf("disk", "node %d, group %d: entry %d is of term %d, after term %d, hard state %d (%v)",
					n.id, g.Group, i, at.Term, term, s.Term, err)
				return
			}
			term = at.Term
		}
	}
}

// checkFsyncedBeforeResponse checks that a vote or an append is fsynced before the node sends its
// Raft response. A later term on disk is accepted too, because the replica can then no longer vote
// or acknowledge in the response's term.
func (dc *durabilityChecker) checkFsyncedBeforeResponse(env *raftv1.Envelope) {
	n := dc.node
	if env.GetReject() {
		return
	}

	g := raftcore.GroupID(env.GetGroupId())
	sim := n.sim
	switch env.GetType() {
	case raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE:
		s, err := store.InspectReplica(n.memStore.SyncedView(), g)
		if dc.isSenderDeleted(env) {
			return
		}

		if err != nil || s.Term < env.GetTerm() || s.Term == env.GetTerm() && s.Vote != env.GetToReplica() {
			sim.failf("a vote before it is durable",
				"node %d, group %d votes for replica %d in term %d; its disk has term %d, vote %d (%v)",
				n.id, g, env.GetToReplica(), env.GetTerm(), s.Term, s.Vote, err)
			return
		}

		dc.checkOneVotePerTerm(env)
	case raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE:
		s, err := store.InspectReplica(n.memStore.SyncedView(), g)
		if dc.isSenderDeleted(env) {
			return
		}
		if err != nil || s.Term < env.GetTerm() || s.Term == env.GetTerm() && uint64(s.LastIndex) < env.GetIndex() {
			sim.failf("an append acknowledged before it is durable",
				"node %d, group %d acknowledges index %d in term %d; its disk has entries to %d, term %d (%v)",
				n.id, g, env.GetIndex(), env.GetTerm(), s.LastIndex, s.Term, err)
		}
	}
}

// isSenderDeleted reports whether the replica that sent the Raft response env has already been
// deleted from disk. This happens when one store commit both writes the data that env acknowledges
// and deletes the replica.
func (dc *durabilityChecker) isSenderDeleted(env *raftv1.Envelope) bool {
	return dc.isReplicaDeleted(raftcore.GroupID(env.GetGroupId()), raftcore.ReplicaID(env.GetFromReplica()))
}

func (dc *durabilityChecker) isReplicaDeleted(group raftcore.GroupID, replica raftcore.ReplicaID) bool {
	groups, err := store.LoadReplicas(dc.node.memStore.SyncedView())
	return err == nil && slices.ContainsFunc(groups, func(g store.StoredReplica) bool {
		return g.Group == group && (g.IsTombstone || g.Replica > replica)
	})
}

func (dc *durabilityChecker) checkOneVotePerTerm(env *raftv1.Envelope) {
	n := dc.node
	at := groupTermKey{raftcore.GroupID(env.GetGroupId()), env.GetTerm(), raftcore.ReplicaID(env.GetFromReplica())}
	to := raftcore.ReplicaID(env.GetToReplica())
	if before, ok := n.sim.raftChecker.voteByTermAndVoter[at]; ok && before != to {
		n.sim.failf("a vote changes within a term", "node %d, group %d, term %d: replica %d, before it replica %d",
			n.id, at.group, at.term, to, before)
	}
	n.sim.raftChecker.voteByTermAndVoter[at] = to
}

// checkStartNumberIncreases checks the values that a node stores each time it starts. Peers use
// them to detect a disk that was restored from an older copy.
//   - The start number (a count of the node's starts) must increase.
//   - The boot ID, which identifies this start, must be new.
//   - The previous boot ID must still be stored.
func (dc *durabilityChecker) checkStartNumberIncreases(self store.Node) {
	n := dc.node
	last := n.storedIdentity
	if last.Start == 0 {
		return
	}
	if self.Start <= last.Start || bytes.Equal(self.BootID, last.BootID) {
		n.sim.failf("a start number comes twice", "node %d: start %d, boot id %x, after %d, %x",
			n.id, self.Start, self.BootID, last.Start, last.BootID)
	}

	if self.Start == last.Start+1 &&
		(len(self.EarlierBootIDs) == 0 || !bytes.Equal(self.EarlierBootIDs[0], last.BootID)) {
		n.sim.failf("a start forgets the one before", "node %d: start %d, boot ids before it %x, it was %x",
			n.id, self.Start, self.EarlierBootIDs, last.BootID)
	}
}

// checkNoReplicaVanished checks that no replica has vanished from the node's disk. For each replica
// that the node ever hosted, the disk must hold one of these:
//   - The replica itself, or a newer replica of the same Raft group.
//   - A deletion marker (tombstone), if the replica was corrupt or its removal was requested.
//   - Metadata in which the replica's topic is purged (invariant 77).
func (dc *durabilityChecker) checkNoReplicaVanished(v store.View, groups []store.StoredReplica) {
	for _, g := range slices.Sorted(maps.Keys(dc.highestHostedReplicaID)) {
		isStored := slices.ContainsFunc(groups, func(s store.StoredReplica) bool { return s.Group == g })
		if !isStored && dc.isPurgedOnDisk(v, g) {
			continue
		}

		hosted := metadata.Removal{Group: g, Replica: dc.highestHostedReplicaID[g]}
		if !slices.ContainsFunc(groups, func(s store.StoredReplica) bool {
			return s.Group == g && dc.isReplicaAccountedFor(s, hosted)
		}) {
			dc.node.sim.failf("a replica is gone from the disk",
				"node %d: group %d, replica %d was deleted without a removal or without a tombstone",
				dc.node.id, g, hosted.Replica)
		}
	}
}

// isPurgedOnDisk reports whether the metadata that the node starts from has purged Raft group g.
func (dc *durabilityChecker) isPurgedOnDisk(v store.View, g raftcore.GroupID) bool {
	n := dc.node
	replica, err := store.InspectReplica(v, raftcore.MetadataGroup)
	if err != nil {
		n.sim.failf("disk", "node %d: %v", n.id, err)
		return false
	}

	meta, err := metadata.Open(v, store.StateMachineKeyPrefix(raftcore.MetadataGroup, replica.KeyGeneration))
	if err != nil {
		n.sim.failf("disk", "node %d: %v", n.id, err)
		return false
	}
	if replica.AppliedIndex == 0 { // a disaster recovery has emptied the replica, which awaits a snapshot
		meta = n.sim.stateMachineChecker.referenceByGroup[raftcore.MetadataGroup].stateMachine.(*metadata.StateMachine)
	}

	isListed := slices.ContainsFunc(meta.State().AllGroups(), func(l metadata.ListedGroup) bool { return l.ID == g })
	return !isListed && g < meta.State().Allocators().Group
}

func (dc *durabilityChecker) isReplicaAccountedFor(s store.StoredReplica, hosted metadata.Removal) bool {
	n := dc.node
	if s.Replica != hosted.Replica {
		return s.Replica > hosted.Replica
	}

	key := replicaKey{hosted.Group, hosted.Replica}
	deleted := n.sim.membershipChecker.deletedReplicas[key] ||
		s.IsTombstone && n.sim.corruptionInjector.everCorruptReplicas[key]
	if !s.IsTombstone {
		return !deleted
	}

	meta, ok := n.sim.stateMachineChecker.referenceByGroup[raftcore.MetadataGroup].stateMachine.(*metadata.StateMachine)
	return deleted || ok && meta.State().Removes(raftcore.NodeID(n.id), hosted)
}

// allowLossOnLowDisk accounts for a node that deletes its paused copies to free space.
func (n *node) allowLossOnLowDisk() {
	if n.diskSpace.Level() != actors.DiskSpaceEnough {
		n.durabilityChecker.copies.AllowLoss()
	}
}

func (dc *durabilityChecker) failIfProgressLost(err error) {
	if err != nil {
		dc.node.sim.failf("a copy loses its progress", "on node %d: %v", dc.node.id, err)
	}
}

// checkSnapshotResponse checks that an acknowledged snapshot is fsynced when the response is sent.
func (dc *durabilityChecker) checkSnapshotResponse(
	req *raftv1.InstallSnapshotRequest, resp *raftv1.InstallSnapshotResponse, rpcErr error,
) {
	n := dc.node
	n.allowLossOnLowDisk()
	if rpcErr == nil {
		dc.failIfProgressLost(dc.copies.CheckResponse(n.memStore, req, resp))
	}
	if !resp.GetSuccess() {
		return
	}

	g := raftcore.GroupID(req.GetHeader().GetGroupId())
	disk := n.memStore.SyncedView()
	s, err := store.InspectReplica(disk, g)
	if dc.isReplicaDeleted(g, raftcore.ReplicaID(req.GetHeader().GetToReplica())) {
		return
	}

	held := uint64(s.CommitIndex) >= req.GetLastIncludedIndex()
	// The replica may also acknowledge a snapshot whose last entry is already in its log.
	if err == nil && !held {
		var at raftcore.Position
		at, _, err = store.ReadEntryData(disk, g, s.KeyGeneration, raftcore.Index(req.GetLastIncludedIndex()))
		held = at.Term == req.GetLastIncludedTerm()
	}

	if err != nil || s.Term < resp.GetTerm() || uint64(s.LastIndex) < resp.GetMatchIndex() || !held {
		n.sim.failf("a snapshot acknowledged before it is durable",
			"node %d, group %d acknowledges a snapshot at %d and a log to %d in term %d; its disk has %+v (%v)",
			n.id, req.GetHeader().GetGroupId(), req.GetLastIncludedIndex(), resp.GetMatchIndex(),
			resp.GetTerm(), s, err)
		return
	}

	n.sim.stateMachineChecker.checkStoredState(n, g)
	// Check the vote only in the response's term. In a later term, the disk may hold a vote that
	// has not been sent yet.
	if s.Term == resp.GetTerm() {
		dc.checkVoteAfterSnapshot(s)
	}
}

// checkVoteAfterSnapshot checks the Raft vote on a replica's disk after the replica has installed a
// snapshot. The stored vote must be one that the replica has sent, a vote for itself, or the vote
// that was on disk when the node started.
func (dc *durabilityChecker) checkVoteAfterSnapshot(s store.ReplicaSummary) {
	vote := raftcore.ReplicaID(s.Vote)
	before := dc.replicasOnDiskAtStart[s.Group]
	sent := dc.node.sim.raftChecker.voteByTermAndVoter[groupTermKey{s.Group, s.Term, s.Replica}]
	if vote != 0 && vote != s.Replica && vote != sent && (before.Term != s.Term || before.Vote != s.Vote) {
		dc.node.sim.failf("a vote that was not cast", "node %d, group %d, term %d: stored vote %d, sent vote %d",
			dc.node.id, s.Group, s.Term, vote, sent)
	}
}

// checkVoteUnchanged checks that the vote on disk is the one that the replica sent in that term.
func (dc *durabilityChecker) checkVoteUnchanged(s store.ReplicaSummary) {
	sent, ok := dc.node.sim.raftChecker.voteByTermAndVoter[groupTermKey{s.Group, s.Term, s.Replica}]
	if ok && s.Vote != uint64(sent) {
		dc.node.sim.failf("a vote changes on the disk",
			"node %d, group %d, term %d: voted for replica %d, but the stored vote is %d",
			dc.node.id, s.Group, s.Term, sent, s.Vote)
	}
}

func (dc *durabilityChecker) hasSyncedEntry(g raftcore.GroupID, at raftcore.Position) bool {
	// Corruption may have destroyed the entry after its fsync, so count the entry as synced.
	if dc.node.sim.corruptionInjector.nodeEverHadCorruptReplica(dc.node, g) {
		return true
	}

	v := dc.node.memStore.SyncedView()
	generation, err := store.CurrentKeyGeneration(v, g)
	if err != nil {
		return false
	}

	found, _, err := store.ReadEntryData(v, g, generation, at.Index)
	if err == nil {
		return found == at
	}

	s, err := store.InspectReplica(v, g)
	return err == nil && s.TruncatedIndex >= at.Index
}
