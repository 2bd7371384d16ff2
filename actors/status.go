package actors

import (
	"slices"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/actors/recent"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/capacity"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
)

// Status is the state that a replica publishes. It is immutable once published.
type Status struct {
	Group       raftcore.GroupID
	Node        raftcore.NodeID
	Replica     raftcore.ReplicaID
	Role        raftcore.Role
	Term        uint64
	Leader      raftcore.NodeID // 0 if unknown
	Last        raftcore.Index  // last index of the Raft log
	Commit      raftcore.Index
	Applied     raftcore.Index
	AppliedTerm uint64 // term of the entry at Applied
	Hash        uint64 // running hash of the applied entries
	// Version is the cluster version that the state machine uses. It is 0 if that version is lower
	// than Version3.
	Version       raftcore.Version
	MachineHash   uint64 // hash of the state machine's writes, for comparing replicas
	LogStart      raftcore.Offset
	HighWatermark raftcore.Offset
	// LastStable is the last stable offset. It equals the high watermark if no open transaction has
	// written records.
	LastStable raftcore.Offset
	CleanEnd   raftcore.Offset // no key occurs twice in the compacted log below this offset
	Bytes      int64           // size of the stored records; 0 if the state machine has none
	Tiering    TieringStatus
	DeadBytes  int64          // size of the replaced records that are still in the Raft log
	FirstIndex raftcore.Index // first index of the Raft log
	// FirstStoredIndex is the index from which all entries with records are stored. It precedes
	// FirstIndex if the log was truncated past uncompacted records.
	FirstStoredIndex raftcore.Index
	// LastDeletedIndex is the index past which the Raft log must be truncated, so that the store no longer has
	// the entries of deleted records. It exceeds Applied while it is unknown.
	LastDeletedIndex raftcore.Index
	Stalled          bool              // a pending write has made no progress for an election timeout
	Quiet            bool              // quiesced: the idle Raft group has stopped its heartbeats and timers
	Voters           []raftcore.NodeID // node IDs, ascending
	Learners         []raftcore.NodeID // node IDs, ascending
	Failure          string            // why the replica has stopped; empty while it runs
	// Damage names the file in which the replica has corrupt data, or is empty.
	Damage string
	// Repair is the progress of fetching this replica's corrupt log entries from its peers. It is
	// NoRepair if there is no corruption, or if the corruption can be fixed only by replacing the
	// replica.
	Repair RepairState

	// Joint is set during a joint configuration. VoterIDs then lists the incoming voters, and
	// OutgoingIDs lists the outgoing voters. VoterIDs, LearnerIDs and OutgoingIDs are in ascending
	// order.
	Joint                             bool
	VoterIDs, LearnerIDs, OutgoingIDs []raftcore.ReplicaID
	// FollowedTarget is the ID of the replica move that caused the last applied membership change.
	// A SetTargetMembership message gives each move an ID and a desired set of members. A move is
	// complete when FollowedTarget is its ID and the members match its desired set.
	FollowedTarget uint64
	// Told is set on the leader once a majority of the members have durably recorded that the
	// latest membership change is committed.
	Told bool
	// Progress is the replication progress of all members, including the leader, at the leader's
	// last tick. It is nil on followers.
	Progress []raftcore.Progress
	// SnapshotRefusals lists the members that have no disk space for the leader's snapshot.
	SnapshotRefusals []SnapshotRefusal
	// Copies lists the members that respond and are being copied.
	Copies []CopyStatus
	// Transfer is the target node of a leadership transfer in progress, or 0.
	Transfer raftcore.NodeID
	// Target is the ID of the latest requested replica move (see SetTargetMembership).
	Target uint64
	// Waits is the reason why the leader cannot make its next membership change yet. WaitsFor is
	// the learner that the leader is waiting for, if any.
	Waits    raftcore.Wait
	WaitsFor raftcore.ReplicaID
	// ConsumerGroups counts the non-empty consumer groups that a coordinator serves, and Consumers
	// counts their members.
	ConsumerGroups, Consumers int
	// TransactionalIDs and OpenTransactions count a transaction coordinator's transactional IDs and
	// open transactions. They are set only on the leader of the coordinator's Raft group.
	TransactionalIDs, OpenTransactions int
	// Limits is the state of a coordinator's limits, up to a few seconds old. It is set only on the leader.
	Limits []capacity.Usage
	// NeededMemoryBytes is the smallest node's memory at which the state in Limits would still fit.
	NeededMemoryBytes int64
	// ProducerBytes estimates the memory of a partition's producer state.
	ProducerBytes int64
	// OldestTransaction is the partition's oldest open transaction that has records, or nil. Its
	// first offset is the last stable offset (LastStable).
	OldestTransaction *coordinatorv1.ParticipantState
	// InSync is set on a voting follower that is in contact with the leader and is not known to
	// lag. A follower that starts to lag clears InSync within four election timeouts (see
	// follower_lag.go). InSync is reliable only at cluster versions that support fetching from
	// followers.
	InSync bool
	// LastLeader is the latest value of Leader that was not 0.
	LastLeader raftcore.NodeID
	// LogTimeMillis is the latest leader clock in any entry that a partition has applied.
	LogTimeMillis int64
	// EarlierState is the replica's state before it applied the latest entries, or zero. The
	// followers of a busy leader are usually in that state.
	EarlierState AppliedHashes
	// HasLockedJobs is set on a partition's leader while workers hold records of a queue.
	HasLockedJobs bool

	// ledForElectionTimeout is set on a leader whose followers have had time to respond.
	ledForElectionTimeout bool
}

// AppliedHashes holds the fields of the same names from an earlier Status with the same Version.
type AppliedHashes struct {
	Applied           raftcore.Index
	Hash, MachineHash uint64
}

// earlierStateAfter returns the value of EarlierState for s, whose predecessor is last.
func (s *Status) earlierStateAfter(last *Status) AppliedHashes {
	switch {
	case last == nil || last.Version != s.Version:
		return AppliedHashes{}
	case last.Applied == s.Applied:
		return last.EarlierState
	}
	return AppliedHashes{last.Applied, last.Hash, last.MachineHash}
}

// PublishedStatus holds a replica's published Status. Any goroutine can read it, or watch it for changes.
type PublishedStatus struct {
	// Changes, if set, records the Raft group's ID whenever the replica's status summary (StatusSummary)
	// changes.
	Changes *Changes
	// Progressed, if set, is signaled whenever Status.Leader changes, or the metadata replica's Applied.
	Progressed *async.Signal

	latestStatus atomic.Pointer[Status]
	term         atomic.Uint64 // see CurrentTerm
	mailbox      atomic.Pointer[batchingMailbox]
	recent       recent.Records
	watches      watchList
	shareWatches watchList // only its list of watches is used
	lastTransfer atomic.Pointer[announcedTransfer]
}

type announcedTransfer struct {
	term   uint64
	reason leadership.Reason
}

// RecordTransfer records why the leader of a term is transferring its leadership.
func (b *PublishedStatus) RecordTransfer(term uint64, why leadership.Reason) {
	b.lastTransfer.Store(&announcedTransfer{term, why})
}

// TransferReason returns the reason for the leadership transfer that began a term, if this node knows it.
func (b *PublishedStatus) TransferReason(term uint64) leadership.Reason {
	if t := b.lastTransfer.Load(); t != nil && t.term+1 == term {
		return t.reason
	}
	return leadership.ReasonUnknown
}

// Waiting returns the number of messages in the replica's mailbox. Deferred write completions do
// not count while the replica has nothing else to do.
func (b *PublishedStatus) Waiting() int {
	if m := b.mailbox.Load(); m != nil && (m.running.Load() || !m.defersCompletions.Load()) {
		return m.UserMessageCount()
	}
	return 0
}

// Load returns the latest Status, or nil before the replica has opened.
func (b *PublishedStatus) Load() *Status { return b.latestStatus.Load() }

// CurrentTerm returns the replica's term, or 0 if the replica is not running. Unlike Status.Term, it
// is never below the term of a message that the replica has sent (invariant 78).
func (b *PublishedStatus) CurrentTerm() uint64 {
	if s := b.Load(); s == nil || s.Failure != "" || b.Stopped() {
		return 0
	}
	return b.term.Load()
}

func (b *PublishedStatus) publish(s *Status) {
	before := b.latestStatus.Swap(s)
	b.Changes.recordIfSummaryChanged(before, s)
	if b.Progressed != nil && (before == nil || before.Leader != s.Leader ||
		s.Group == raftcore.MetadataGroup && before.Applied != s.Applied) {
		b.Progressed.Notify()
	}

	b.watches.notifyIfLeadershipChanged(before, s)
	b.shareWatches.notifyIfLeadershipChanged(before, s)
}

// Fail publishes that the replica has stopped, with the reason. The rest of its last status stays
// readable.
func (b *PublishedStatus) Fail(g raftcore.GroupID, id raftcore.ReplicaID, n raftcore.NodeID, reason string) {
	s := Status{Group: g, Replica: id, Node: n}
	if last := b.latestStatus.Load(); last != nil {
		s = *last
	}

	// Clear the corruption fields, because a Status with Failure and Damage but no Repair means
	// that the replica is permanently disabled. PublishedStatus.Mark sets Damage again once that is recorded
	// on disk.
	s.Leader = 0
	s.Failure = reason
	s.Damage = ""
	s.Repair = NoRepair
	s.InSync = false
	b.publish(&s)
}

// publishTerm updates the result of PublishedStatus.CurrentTerm.
func (r *Replica) publishTerm() { r.cfg.Status.term.Store(r.raftCore.Status().Term) }

// publishStatus stores the replica's current Status in its PublishedStatus, if it has changed.
func (r *Replica) publishStatus() {
	st := r.raftCore.Status()
	last := r.cfg.Status.Load()
	s := Status{
		Group:       r.cfg.Group,
		Node:        r.cfg.Node,
		Replica:     r.log.Replica(),
		Role:        st.Role,
		Term:        st.Term,
		Leader:      r.nodeOf(st.Leader),
		Last:        st.LastIndex,
		Commit:      st.Commit,
		Applied:     r.appliedState.AppliedIndex,
		AppliedTerm: r.appliedState.AppliedTerm,
		Hash:        r.appliedState.AppliedEntriesHash,
	}

	s.Version = r.appliedState.ClusterVersion
	s.MachineHash = r.appliedState.StateMachineHash
	s.EarlierState = s.earlierStateAfter(last)
	offsets := r.partitionSummary()
	s.LogStart = offsets.LogStart
	s.LastStable = offsets.LastStable
	s.HighWatermark = offsets.HighWatermark
	s.CleanEnd = offsets.CleanEnd

	repair := r.repairStatus()
	s.Damage = repair.File
	s.Repair = repair.State
	if r.corruption != nil {
		s.Damage = r.corruption.File
		s.Repair = NoRepair
	}

	s.FirstStoredIndex = r.firstStoredIndex()
	s.FirstIndex = r.appliedState.LastTruncated.Index + 1
	s.Stalled = r.disk.stallTicks >= r.cfg.ElectionTicks
	if records := r.records; records != nil {
		s.Bytes = records.Bytes()
		s.DeadBytes = r.log.DeadBytes()
		s.LastDeletedIndex = r.applier.lastDeletedIndex()
	}
	if r.fatalErr != nil {
		s.Failure = r.fatalErr.Error()
		s.Leader = 0
	}

	s.FollowedTarget, s.Told, s.Quiet =
		r.appliedState.LastAssignmentID, r.raftCore.MajorityKnowsConfChangeCommitted(), r.quiescence.quiesced
	r.fillMembership(&s, last)
	s.Target = r.membershipChanger.targetMembership.ID
	r.membershipChanger.updateProgressOfNewLeader()
	s.SnapshotRefusals = r.outgoingSnapshots.refusals
	s.Copies = r.outgoingSnapshots.copyStatuses
	s.Progress = r.membershipChanger.memberProgress
	s.Waits = r.membershipChanger.lastMembershipStep.WaitReason
	s.WaitsFor = r.membershipChanger.lastMembershipStep.LaggingLearner
	if r.leaderTransfer.hasPendingWork() {
		s.Transfer = r.nodeOf(r.leaderTransfer.leaderTransferState.newLeader)
	}

	s.InSync = r.followerLag.isInSync(st, r.quiescence.quiesced) && !s.Stalled && s.Damage == ""
	s.LastLeader = s.Leader
	if s.Leader == 0 && last != nil {
		s.LastLeader = last.LastLeader
	}

	s.ledForElectionTimeout = r.membershipChanger.ticksAsLeader >= r.cfg.ElectionTicks
	r.fillKindStatus(&s)
	r.metrics.recordLeaderChange(last, &s)
	if last == nil || !s.equal(last) {
		r.cfg.Status.publish(new(s)) // copy here, so that an unchanged status allocates nothing
	}
}

// Lag returns the number of entries by which the slowest member lagged at the leader's last tick.
// It is 0 on followers.
func (s *Status) Lag() (maxLag raftcore.Index) {
	for _, p := range s.Progress {
		if p.Match < s.Last {
			maxLag = max(maxLag, s.Last-p.Match)
		}
	}
	return maxLag
}

func (s *Status) equal(o *Status) bool {
	return s.Role == o.Role && s.Term == o.Term && s.Leader == o.Leader && s.Last == o.Last && s.Commit == o.Commit &&
		s.Applied == o.Applied && s.Hash == o.Hash && s.Version == o.Version && s.MachineHash == o.MachineHash &&
		s.LogStart == o.LogStart && s.HighWatermark == o.HighWatermark &&
		s.FirstStoredIndex == o.FirstStoredIndex && s.LastDeletedIndex == o.LastDeletedIndex &&
		s.FirstIndex == o.FirstIndex && s.Quiet == o.Quiet && s.Target == o.Target && s.Stalled == o.Stalled &&
		s.Bytes == o.Bytes && s.DeadBytes == o.DeadBytes && s.Tiering == o.Tiering &&
		s.Failure == o.Failure && s.Damage == o.Damage && s.Repair == o.Repair && s.Joint == o.Joint &&
		s.FollowedTarget == o.FollowedTarget && s.Told == o.Told && s.Transfer == o.Transfer && s.Waits == o.Waits &&
		s.WaitsFor == o.WaitsFor &&
		s.ConsumerGroups == o.ConsumerGroups && s.Consumers == o.Consumers &&
		s.TransactionalIDs == o.TransactionalIDs && s.OpenTransactions == o.OpenTransactions &&
		s.InSync == o.InSync && s.HasLockedJobs == o.HasLockedJobs &&
		s.ledForElectionTimeout == o.ledForElectionTimeout &&
		slices.Equal(s.VoterIDs, o.VoterIDs) && slices.Equal(s.LearnerIDs, o.LearnerIDs) &&
		slices.Equal(s.OutgoingIDs, o.OutgoingIDs) && slices.Equal(s.Progress, o.Progress) &&
		slices.Equal(s.SnapshotRefusals, o.SnapshotRefusals) && slices.Equal(s.Copies, o.Copies) &&
		slices.Equal(s.Limits, o.Limits) && s.NeededMemoryBytes == o.NeededMemoryBytes
}

// fillMembership sets the member lists in s, recomputing them only after a membership change. It
// logs a change of this replica's role.
func (r *Replica) fillMembership(s, last *Status) {
	if last != nil && !r.membersChanged {
		s.Voters = last.Voters
		s.Learners = last.Learners
		s.Joint = last.Joint
		s.VoterIDs = last.VoterIDs
		s.LearnerIDs = last.LearnerIDs
		s.OutgoingIDs = last.OutgoingIDs
		return
	}

	r.membersChanged = false
	conf := r.appliedState.ConfState
	s.Voters, s.Learners = r.nodesOf(conf.GetVoters()), r.nodesOf(conf.GetLearners())
	s.VoterIDs = replicaIDs(conf.GetVoters())
	s.LearnerIDs = replicaIDs(conf.GetLearners())
	s.OutgoingIDs = replicaIDs(conf.GetVotersOutgoing())
	s.Joint = len(s.OutgoingIDs) > 0
	if last == nil {
		return
	}
	if before, now := last.membershipRole(), s.membershipRole(); before != now {
		r.cfg.Logger.Info("replica's role in its Raft group changed to "+now,
			"group", s.Group, "replica", s.Replica, "was", before)
	}
}

// membershipRole returns the replica's role in its Raft group, such as "voter" or "learner", for
// logging.
func (s *Status) membershipRole() string {
	switch {
	case slices.Contains(s.VoterIDs, s.Replica):
		return "voter"
	case slices.Contains(s.OutgoingIDs, s.Replica):
		return "leaving"
	case slices.Contains(s.LearnerIDs, s.Replica):
		return "learner"
	default:
		return "no member"
	}
}

func replicaIDs(ids []uint64) (all []raftcore.ReplicaID) {
	for _, id := range ids {
		all = append(all, raftcore.ReplicaID(id))
	}
	slices.Sort(all)
	return all
}

func (m *sharedState) nodesOf(ids []uint64) []raftcore.NodeID {
	nodes := make([]raftcore.NodeID, 0, len(ids))
	for _, id := range ids {
		nodes = append(nodes, m.nodeOf(raftcore.ReplicaID(id)))
	}
	slices.Sort(nodes)
	return nodes
}
