package actors

import (
	"math"
	"slices"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	// Each refusal of a snapshot adds an election timeout to the wait before the next attempt, up to
	// refusalWaitElectionTimeoutsMax.
	refusalWaitElectionTimeoutsMax = 4
	// refusalsBeforeReplacement gives the member's store time to free data that is already deleted.
	refusalsBeforeReplacement = 4
)

// SnapshotRefusal records on a leader that a member has no disk space for the snapshot it needs.
type SnapshotRefusal struct {
	replica                     raftcore.ReplicaID
	snapshotBytes, missingBytes uint64
	// count is the number of consecutive refusals, of which the last replaceableCount asked for the
	// replica to be replaced.
	count, replaceableCount int
	size                    cachedSize // of the refused snapshot
}

// Report returns the refusal in the form that the controller receives.
func (r SnapshotRefusal) Report() *raftv1.SnapshotRefusal {
	return &raftv1.SnapshotRefusal{
		ReplicaId:     uint64(r.replica),
		SnapshotBytes: r.snapshotBytes,
		MissingBytes:  r.missingBytes,
		Replaceable:   r.replaceableCount >= refusalsBeforeReplacement,
	}
}

// refusalOf returns a member's latest refusal. Its count is 0 if there is none.
func (o *outgoingSnapshots) refusalOf(id raftcore.ReplicaID) SnapshotRefusal {
	for _, r := range o.refusals {
		if r.replica == id {
			return r
		}
	}
	return SnapshotRefusal{replica: id}
}

func (o *outgoingSnapshots) refusingReplicas() (ids []raftcore.ReplicaID) {
	for _, r := range o.refusals {
		ids = append(ids, r.replica)
	}
	return ids
}

// recordRefusal records that the transfer s was refused, and schedules the next attempt.
func (o *outgoingSnapshots) recordRefusal(s *outgoingSnapshot, refusal *raftv1.SnapshotRefusal) {
	r := o.refusalOf(s.source.toReplica)
	r.snapshotBytes = refusal.GetSnapshotBytes()
	r.missingBytes = refusal.GetMissingBytes()
	r.size = s.source.size
	r.count++
	r.replaceableCount++
	if !refusal.GetReplaceable() {
		r.replaceableCount = 0
	}

	o.dropRefusals(func(old SnapshotRefusal) bool { return old.replica == r.replica })
	o.refusals = append(slices.Clip(o.refusals), r)
	if r.count == 1 {
		o.cfg.Logger.Warn("a follower has no disk space for a snapshot",
			"group", o.cfg.Group, "node", s.node, "snapshot_bytes", r.snapshotBytes, "missing_bytes", r.missingBytes)
	}

	// The next attempt takes a new snapshot, so this one must not hold back log truncation.
	s.source.highestTruncatableIndex.Store(math.MaxUint64)
	s.ticksUntilRetry = min(r.count, refusalWaitElectionTimeoutsMax) * o.cfg.ElectionTicks
}

func (o *outgoingSnapshots) dropRefusals(matches func(SnapshotRefusal) bool) {
	if slices.ContainsFunc(o.refusals, matches) {
		o.refusals = slices.DeleteFunc(slices.Clone(o.refusals), matches)
	}
}

// isOutdated reports whether the member has accepted a snapshot since r, or no longer waits for one.
func (o *outgoingSnapshots) isOutdated(r SnapshotRefusal) bool {
	accepted := slices.ContainsFunc(o.transfers, func(s *outgoingSnapshot) bool {
		return s.source.toReplica == r.replica && s.ticksUntilRetry == 0 && s.source.chunksRead.Load() > 0
	})
	waits := slices.ContainsFunc(o.raftCore.Progress(), func(p raftcore.Progress) bool {
		return p.Replica == r.replica && p.Active && p.Match < o.appliedState.LastTruncated.Index
	})

	return accepted || !waits
}

// describeNeed sets the fields from which the receiver decides how to make room for a snapshot.
func (o *outgoingSnapshots) describeNeed(source *SnapshotSource) {
	source.estimatedBytes = o.estimateStoredBytes()
	source.size = o.refusalOf(source.toReplica).size
	source.wasRefused = o.refusalOf(source.toReplica).count > 0
	source.isUrgent.Store(o.isNeededForQuorum(source.toReplica))

	// A leader that was just elected or woken does not know its followers yet. The first attempt
	// therefore allows no special measure.
	if !source.wasRefused {
		return
	}

	conf := o.appliedState.ConfState
	source.neededForQuorum = source.isUrgent.Load()
	source.othersHealthy = o.corruption == nil && o.repairStatus().State == NoRepair
	for _, voters := range [...][]uint64{conf.GetVoters(), conf.GetVotersOutgoing()} {
		if len(voters) > 0 && !o.replicatesToMajority(voters, o.nodeOf(source.toReplica)) {
			source.othersHealthy = false
		}
	}
}

// isNeededForQuorum reports whether the Raft group cannot commit until the member has caught up.
func (o *outgoingSnapshots) isNeededForQuorum(id raftcore.ReplicaID) bool {
	conf := o.appliedState.ConfState
	return slices.ContainsFunc([][]uint64{conf.GetVoters(), conf.GetVotersOutgoing()}, func(voters []uint64) bool {
		return slices.Contains(voters, uint64(id)) && !o.replicatesToMajority(voters, o.nodeOf(id))
	})
}

// replicatesToMajority reports whether a majority of the voters responds and needs no snapshot,
// not counting those on the given node.
func (o *outgoingSnapshots) replicatesToMajority(voters []uint64, without raftcore.NodeID) bool {
	count := 0
	for _, p := range o.raftCore.Progress() {
		replicates := p.Replica == o.log.Replica() || o.followsLog(p)
		if replicates && p.Node != without && slices.Contains(voters, uint64(p.Replica)) {
			count++
		}
	}

	return 2*count > len(voters)
}
