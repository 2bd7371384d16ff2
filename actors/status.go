package actors

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Status is what a replica shows of itself. Values are never changed once published.
type Status struct {
	Group         raftcore.GroupID
	Node          raftcore.NodeID
	Replica       raftcore.ReplicaID
	Role          raftcore.Role
	Term          uint64
	Leader        raftcore.NodeID // 0 = none known
	Last          raftcore.Index
	Commit        raftcore.Index
	Applied       raftcore.Index
	AppliedTerm   uint64 // of the entry at Applied
	Hash          uint64
	Version       raftcore.Version // by whose rules the machine goes; 0 = those from before Version3
	MachineHash   uint64           // of what it has stored; store.State's
	LogStart      raftcore.Offset
	HighWatermark raftcore.Offset
	Bytes         int64             // of records stored, where the machine has such
	FirstIndex    raftcore.Index    // of the Raft log
	Stalled       bool              // a write has not been synced for an election timeout
	Quiet         bool              // no ticks and no heartbeats, until something happens
	Voters        []raftcore.NodeID // ascending
	Learners      []raftcore.NodeID // ascending
	Failure       string
	// Damage is the file in which the replica has corrupt data; empty = none. See Retired.
	Damage string
	// Repair is the state of the repair in place. It is NoRepair if only a replacement can remove the corruption.
	Repair RepairState

	// The membership by replica ids, ascending. While Joint, VoterIDs are those to be, OutgoingIDs those until then.
	Joint                             bool
	VoterIDs, LearnerIDs, OutgoingIDs []raftcore.ReplicaID
	// FollowedTarget is the id of the latest target that a membership change was applied for. A target is settled
	// when it is followed and the members are its own.
	FollowedTarget uint64
	// Told says that a majority of the members know that they are, as far as this replica, the leader, knows.
	Told bool
	// Progress is what the leader knew about the members at its last tick, itself included; nil elsewhere.
	Progress []raftcore.Progress
	// Transfer is the node to which leadership is being handed; 0 = none.
	Transfer raftcore.NodeID
	// Target is the id of the latest target that the replica was told.
	Target uint64
	// Waits says what the leader waits for on the way to its group's target; WaitsFor a replica it waits for.
	Waits    raftcore.Wait
	WaitsFor raftcore.ReplicaID
	// ConsumerGroups are those with members for which a coordinator speaks, and Consumers their members.
	ConsumerGroups, Consumers int
}

// Board is where a replica publishes its Status for others to read at any time.
type Board struct {
	// Changes hear of the replica's Standing; nil = nobody asks.
	Changes *Changes

	p       atomic.Pointer[Status]
	mailbox atomic.Pointer[drainMailbox]
}

// Waiting returns how many messages wait in the replica's mailbox.
func (b *Board) Waiting() int {
	if m := b.mailbox.Load(); m != nil {
		return m.UserMessageCount()
	}
	return 0
}

// Load returns the latest Status, or nil before the replica has opened.
func (b *Board) Load() *Status { return b.p.Load() }

func (b *Board) show(s *Status) { b.Changes.note(b.p.Swap(s), s) }

// Fail publishes that the replica has stopped with this reason; what it showed last stays readable.
func (b *Board) Fail(g raftcore.GroupID, id raftcore.ReplicaID, n raftcore.NodeID, reason string) {
	s := Status{Group: g, Replica: id, Node: n}
	if last := b.p.Load(); last != nil {
		s = *last
	}
	s.Leader, s.Failure, s.Damage, s.Repair = 0, reason, "", NoRepair // damage is shown again by Mark, when that is durable
	b.show(&s)
}

// publish puts the replica's state on its board, at the end of a turn.
func (r *Replica) publish() {
	st := r.core.Status()
	last := r.cfg.Board.Load()
	s := Status{
		Group: r.cfg.Group, Node: r.cfg.Node, Replica: r.log.Replica(),
		Role: st.Role, Term: st.Term, Leader: r.nodeOf(st.Leader),
		Last: st.Last, Commit: st.Commit, Applied: r.state.Applied, AppliedTerm: r.state.AppliedTerm, Hash: r.state.Hash,
	}
	s.Version, s.MachineHash = r.state.Version, r.state.MachineHash
	s.LogStart, s.HighWatermark = r.machine.Bounds()
	repair := r.ownRepair()
	if s.Damage, s.Repair = repair.File, repair.State; r.unsound != nil {
		s.Damage, s.Repair = r.unsound.File, NoRepair
	}
	s.FirstIndex, s.Stalled = r.state.Truncated.Index+1, r.disk.standstill >= r.cfg.ElectionTicks
	if records, ok := r.machine.(Records); ok {
		s.Bytes = records.Bytes()
	}
	if r.failure != nil {
		s.Failure, s.Leader = r.failure.Error(), 0
	}
	s.FollowedTarget, s.Told, s.Quiet = r.state.FollowedTarget, r.core.Told(), r.quiescence.quiet
	r.showMembers(&s, last)
	s.Target = r.steering.target.ID
	s.Progress, s.Waits, s.WaitsFor = r.steering.progress, r.steering.steered.Wait, r.steering.steered.For
	if r.handover.underWay() {
		s.Transfer = r.nodeOf(r.handover.transfer.to)
	}
	r.coordination.show(&s)
	r.timings.noteLeader(last, &s)
	if last == nil || !s.same(last) {
		r.cfg.Board.show(new(s)) // a copy, so that a turn which changes nothing allocates nothing
	}
}

// Lag returns how many entries the member furthest behind lacks, as a leader knew at its last tick; 0 elsewhere.
func (s *Status) Lag() (most raftcore.Index) {
	for _, p := range s.Progress {
		if p.Match < s.Last {
			most = max(most, s.Last-p.Match)
		}
	}
	return most
}

// UnderReplicated says that a leader has a member that it has not heard of lately, or that lacks more than what is
// on its way.
func (s *Status) UnderReplicated() bool {
	return slices.ContainsFunc(s.Progress, func(p raftcore.Progress) bool { return !p.CaughtUp(s.Commit) })
}

func (s *Status) same(o *Status) bool {
	return s.Role == o.Role && s.Term == o.Term && s.Leader == o.Leader && s.Last == o.Last && s.Commit == o.Commit &&
		s.Applied == o.Applied && s.Hash == o.Hash && s.Version == o.Version && s.MachineHash == o.MachineHash && s.LogStart == o.LogStart && s.HighWatermark == o.HighWatermark &&
		s.FirstIndex == o.FirstIndex && s.Quiet == o.Quiet && s.Target == o.Target && s.Stalled == o.Stalled && s.Bytes == o.Bytes &&
		s.Failure == o.Failure && s.Damage == o.Damage && s.Repair == o.Repair && s.Joint == o.Joint && s.FollowedTarget == o.FollowedTarget && s.Told == o.Told && s.Transfer == o.Transfer && s.Waits == o.Waits && s.WaitsFor == o.WaitsFor &&
		s.ConsumerGroups == o.ConsumerGroups && s.Consumers == o.Consumers &&
		slices.Equal(s.VoterIDs, o.VoterIDs) && slices.Equal(s.LearnerIDs, o.LearnerIDs) &&
		slices.Equal(s.OutgoingIDs, o.OutgoingIDs) && slices.Equal(s.Progress, o.Progress)
}

// showMembers works out the lists when the membership has changed, and says what became of this replica.
func (r *Replica) showMembers(s, last *Status) {
	if last != nil && !r.membersChanged {
		s.Voters, s.Learners, s.Joint = last.Voters, last.Learners, last.Joint
		s.VoterIDs, s.LearnerIDs, s.OutgoingIDs = last.VoterIDs, last.LearnerIDs, last.OutgoingIDs
		return
	}
	r.membersChanged = false
	conf := r.state.ConfState
	s.Voters, s.Learners = r.nodesOf(conf.GetVoters()), r.nodesOf(conf.GetLearners())
	s.VoterIDs, s.LearnerIDs, s.OutgoingIDs = replicaIDs(conf.GetVoters()), replicaIDs(conf.GetLearners()), replicaIDs(conf.GetVotersOutgoing())
	s.Joint = len(s.OutgoingIDs) > 0
	if last == nil {
		return
	}
	if before, now := last.standing(), s.standing(); before != now {
		r.cfg.Logger.Info("replica's role in its Raft group changed to "+now, "group", s.Group, "replica", s.Replica, "was", before)
	}
}

// standing says what the replica is in its group.
func (s *Status) standing() string {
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

func (m *member) nodesOf(ids []uint64) []raftcore.NodeID {
	nodes := make([]raftcore.NodeID, 0, len(ids))
	for _, id := range ids {
		nodes = append(nodes, m.nodeOf(raftcore.ReplicaID(id)))
	}
	slices.Sort(nodes)
	return nodes
}

// Standing is the part of a Status that who looks after all replicas of a node asks for. It rarely changes.
type Standing struct {
	Leads   uint64 // the term in which the replica leads; 0 = it does not
	Failed  bool
	Stalled bool
	Corrupt bool // the replica has corrupt data and is not retired
}

// Standing returns the replica's, which before it has opened is the zero value.
func (s *Status) Standing() Standing {
	if s == nil {
		return Standing{}
	}
	st := Standing{Failed: s.Failure != "", Stalled: s.Stalled, Corrupt: s.Damage != "" && !s.Retired()}
	if s.Role == raftcore.Leader && !st.Failed {
		st.Leads = s.Term
	}
	return st
}

// Changes are the groups whose replicas on a node have another Standing since Take: looking at the boards of thousands several times
// a second would take as long as their records do. The zero value is ready; a nil one takes no notes.
type Changes struct {
	mu     sync.Mutex
	groups []raftcore.GroupID
}

// Take returns the groups, some perhaps twice. Their boards show the change, or a later one.
func (c *Changes) Take() []raftcore.GroupID {
	c.mu.Lock()
	defer c.mu.Unlock()
	groups := c.groups
	c.groups = nil
	return groups
}

func (c *Changes) note(before, after *Status) {
	if c == nil || before.Standing() == after.Standing() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.groups = append(c.groups, after.Group)
}

// An inspection shows so many entries of the log's end, read until they weigh so much.
const (
	inspectEntriesMax = 16
	inspectBytesMax   = 1 << 20
)

// Inspect asks a replica for its own account of itself, for people. Reply has one slot and is filled exactly
// once, with nil by a replica that cannot answer any more.
type Inspect struct{ Reply chan<- *Inspection }

// Inspection is what a replica says of itself, between two messages of its mailbox.
type Inspection struct {
	Status  Status
	Waiting int // messages in its mailbox
	Vote    raftcore.ReplicaID
	Members []raftcore.Member
	Entries []raftcore.EntrySummary // the last ones, the newest last

	Proposals, Reads, Readers int // that wait
	Unsynced                  int // writes given to the LogWriter
	Sending                   int // snapshots
	Receiving                 bool
	Generation                uint64
}

// inspect answers. It reads only the replica's own fields, so that no lock is needed.
func (r *Replica) inspect(m *Inspect) {
	in := &Inspection{
		Status: *r.cfg.Board.Load(), Waiting: r.cfg.Board.Waiting(), Vote: raftcore.ReplicaID(r.core.Status().Vote), Members: r.core.Inspect(), Entries: r.lastEntries(),
		Proposals: r.appends.waiters.len() + len(r.appends.proposals), Reads: len(r.reads.ends), Readers: len(r.readers.waits),
		Unsynced: r.disk.unwritten, Sending: len(r.snapshotsOut.sending), Receiving: r.snapshotsIn.incoming != nil, Generation: r.log.Generation(),
	}
	for _, round := range r.reads.rounds {
		in.Reads += len(round.replies)
	}
	m.Reply <- in
}

// lastEntries summarizes the end of the log, as far as it can be read.
func (r *Replica) lastEntries() (all []raftcore.EntrySummary) {
	last, err := r.log.LastIndex()
	for bytes := 0; err == nil && len(all) < inspectEntriesMax && bytes < inspectBytesMax && last > uint64(r.state.Truncated.Index); last-- {
		ents, fault := r.log.Entries(last, last+1, 1)
		if fault != nil || len(ents) == 0 {
			break
		}
		all = append(all, raftcore.Summarize(ents[0]))
		bytes += all[len(all)-1].Bytes
	}
	slices.Reverse(all)
	return all
}
