package raftcore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Core is one replica of a Raft group: etcd/raft's RawNode plus the checks that keep it safe.
//
// It is a pure state machine. The caller feeds it any number of messages, ticks, proposals and
// reads, then calls Effects once and handles the result as follows:
//
//   - Make Effects.Append durable, then deliver all of its Responses in order. Pass those addressed
//     to this replica to StepLocal, and send the others to their peers.
//   - Apply Effects.Apply in order, call ApplyConfChange for each membership change in it, and pass
//     its Responses to StepLocal.
//   - Send Effects.Messages. They may be sent immediately, dropped or duplicated.
//
// A Core must be used by a single goroutine. If any method panics, the Core is unusable and the
// replica must be stopped. Its methods are grouped into embedded components that share one replica
// struct.
type Core struct {
	replica
	validator
	rpcAdapter
	commitExchange
	membership
	observer

	// emittedVote is the latest term and vote in an Effects.Append, and syncedVote the latest that
	// were emitted with Effects.Sync set. See mustSync.
	emittedVote, syncedVote termAndVote
	// termStartIndex is the last log index at the time this replica became leader. Every entry
	// acknowledged in an earlier term is at or below it.
	termStartIndex Index
}

// replica holds the state that all components of a Core share.
type replica struct {
	rn      *raft.RawNode
	cfg     Config
	members map[ReplicaID]NodeID
	conf    *raftpb.ConfState
	// emittedLast and emittedCommit are the last log index and the commit index as of the latest
	// Effects. Storage reflects the log only up to that point. The Core tracks the last index
	// itself because etcd/raft does not expose it.
	emittedLast, emittedCommit Index
	// lastIndexFloor is a lower bound on etcd/raft's last index. It equals emittedLast, unless an
	// append or snapshot stepped since then may have truncated the log. Validation relies on this
	// bound, and FuzzStep checks it.
	lastIndexFloor Index
	// applied is the last entry emitted in Effects.Apply. It is committed and stored.
	applied Position
	// voteRequestCommits holds the committed position that each candidate has sent since the last
	// Effects. noConfChangeUpTo caches a log scan: no uncommitted entry up to that index is a
	// membership change. See votes.go.
	voteRequestCommits map[ReplicaID]Position
	noConfChangeUpTo   Index
	// readRound is the highest ReadIndex round number that this leader has sent in a heartbeat in
	// the term emittedLeadership.term.
	readRound uint64
	// emittedLeadership is the term, leader and role as of the latest Effects.
	emittedLeadership leadership
	// confChange tracks the progress of membership changes. See Steer.
	confChange confChangeState
	// ticks is the number of calls to Tick.
	ticks int
	// quarantined is never cleared once set. See ErrQuarantine.
	quarantined bool
}

// wireComponents points the embedded components at the shared state and at each other.
func (c *Core) wireComponents() {
	b := &c.replica
	c.validator.replica = b
	c.validator.commitExchange = &c.commitExchange
	c.validator.rpcAdapter = &c.rpcAdapter
	c.rpcAdapter.replica = b
	c.rpcAdapter.validator = &c.validator
	c.commitExchange.replica = b
	c.membership.replica = b
	c.membership.observer = &c.observer
	c.observer.replica = b
	c.observer.commitExchange = &c.commitExchange
	c.observer.membership = &c.membership
}

type leadership struct {
	term, leader uint64
	role         raft.StateType
}

// termAndVote is the part of a HardState that must survive a crash.
type termAndVote struct{ term, vote uint64 }

// Effects is the work that the caller must do as a result of its calls since the last Core.Effects.
type Effects struct {
	// Messages may be sent to peers without waiting for the disk.
	Messages []*raftpb.Message
	// Append is a MsgStorageAppend, or nil. Its Responses include any vote requests.
	Append *raftpb.Message
	// Sync is true if Append and all earlier Appends must be synced before its Responses are
	// delivered.
	Sync bool
	// Apply is a MsgStorageApply, or nil. Its entries are committed and stored locally.
	Apply *raftpb.Message
	// ReadStates holds the ReadIndex requests that a majority has confirmed.
	ReadStates []ReadState
	// LeaderChanged is true if the term, leader or role has changed since the last Effects.
	LeaderChanged bool
}

// ReadState is the result of a ReadIndex call. Every write acknowledged before that call is at or
// below Index.
type ReadState struct {
	Context uint64
	Index   Index
}

// New creates a replica from the state in cfg.Storage.
func New(cfg Config) (*Core, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	c := new(Core)
	c.wireComponents()
	c.cfg = cfg.withDefaults()
	c.members, c.confChange.target = c.cfg.Members, c.cfg.FollowedTarget
	if err := c.load(); err != nil {
		return nil, fmt.Errorf("load the state of Raft group %d, replica %d: %w", cfg.Group, cfg.Self, err)
	}
	return c, nil
}

// load initializes the Core from Storage. It turns etcd/raft's panic on an inconsistent state into
// ErrState.
func (c *Core) load() (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrState, p)
		}
	}()
	hard, conf, err := c.cfg.Storage.InitialState()
	if err != nil {
		return err
	}
	if hard.GetCommit() < uint64(c.cfg.Applied) {
		return fmt.Errorf("%w: applied index %d is higher than commit index %d", ErrState, c.cfg.Applied, hard.GetCommit())
	}
	last, err := c.cfg.Storage.LastIndex()
	if err != nil {
		return err
	}
	c.applied.Index = c.cfg.Applied
	if c.applied.Term, err = c.cfg.Storage.Term(uint64(c.cfg.Applied)); err != nil {
		return fmt.Errorf("%w: cannot read the term of the last applied entry (index %d): %w", ErrState, c.cfg.Applied, err)
	}
	c.conf = raftpb.EnsureConfState(conf)
	c.emittedLast, c.lastIndexFloor, c.emittedCommit = Index(last), Index(last), Index(hard.GetCommit())
	// syncedVote stays zero, because the previous process may not have synced its writes.
	c.emittedVote = termAndVote{hard.GetTerm(), hard.GetVote()}
	if c.rn, err = raft.NewRawNode(c.cfg.raftConfig()); err != nil {
		return err
	}
	c.emittedLeadership = c.leadership()
	return nil
}

// Propose appends entries to the leader's log. If it returns an error, none were appended.
func (r *replica) Propose(entries [][]byte) error {
	if err := r.requireLeader(); err != nil || len(entries) == 0 {
		return err
	}
	m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(uint64(r.cfg.Self)), Entries: make([]*raftpb.Entry, len(entries))}
	for i, data := range entries {
		if len(data) > r.cfg.EntryBytesMax {
			return fmt.Errorf("%w: the Raft entry has %d bytes, but the limit is %d", ErrTooLarge, len(data), r.cfg.EntryBytesMax)
		}
		m.Entries[i] = &raftpb.Entry{Data: data}
	}
	err := r.rn.Step(m)
	if errors.Is(err, raft.ErrProposalDropped) {
		return ErrDropped
	}
	return err
}

// ReadIndex asks a majority to confirm that this replica is still the leader. context must be
// unique for each call. It is returned in Effects.ReadStates, unless leadership is lost first.
func (c *Core) ReadIndex(context uint64) error {
	if err := c.requireLeader(); err != nil {
		return err
	}
	c.rn.ReadIndex(binary.BigEndian.AppendUint64(nil, context))
	return nil
}

// Step validates a message received from node from and passes it to etcd/raft. It returns a
// *Refusal if the message was rejected, in which case no state has changed, or ErrQuarantine if the
// replica is permanently unusable.
func (c *Core) Step(from NodeID, m *raftpb.Message) error {
	if c.quarantined {
		c.cfg.Counters.Refuse(ReasonQuarantine)
		return ErrQuarantine
	}
	st := c.rn.BasicStatus()
	reason := c.validate(from, m, st)
	if reason == ReasonQuarantine {
		c.quarantined = true
		c.cfg.Counters.Quarantines.Add(1)
		return ErrQuarantine
	}
	if reason != reasonNone {
		c.cfg.Counters.Refuse(reason)
		return refuse(reason)
	}
	c.lowerLastIndexFloor(m, st)
	err := c.rn.Step(m)
	// A snapshot removed the sender, but SetMembers has not been called yet.
	if errors.Is(err, raft.ErrStepPeerNotFound) {
		c.cfg.Counters.Refuse(ReasonNotMember)
		return refuse(ReasonNotMember)
	}
	c.cfg.Counters.Stepped.Add(1)
	c.recordContact(ReplicaID(m.GetFrom()))
	c.recordVote(m, st.RaftState)
	return err
}

// StepLocal steps a response from this replica's own log storage or state machine. These responses
// are trusted and must never be dropped.
func (c *Core) StepLocal(m *raftpb.Message) error {
	if c.quarantined {
		return ErrQuarantine
	}
	from := ReplicaID(m.GetFrom())
	if m.GetTo() != uint64(c.cfg.Self) || from != c.cfg.Self && from != localAppendID && from != localApplyID {
		return ErrNotLocal
	}
	err := c.rn.Step(m)
	if errors.Is(err, raft.ErrStepPeerNotFound) {
		return nil // a self-acknowledgement from a replica that has since been removed
	}
	return err
}

// Tick advances the logical clock by one tick.
func (c *Core) Tick() {
	if !c.quarantined {
		c.ticks++
		c.rn.Tick()
	}
}

// Campaign starts an election, beginning with a pre-vote. Leaders and non-voters ignore it.
func (c *Core) Campaign() error {
	if c.quarantined {
		return ErrQuarantine
	}
	return c.rn.Campaign()
}

// TransferLeader starts a leadership transfer to a voter, which must be recently active and caught
// up. Proposals are dropped until the transfer succeeds (see Effects.LeaderChanged) or an election
// timeout passes.
func (c *Core) TransferLeader(to ReplicaID) error {
	if err := c.requireLeader(); err != nil {
		return err
	}
	if !c.MayLead(to) {
		return ErrNoSuccessor
	}
	c.rn.TransferLeader(uint64(to))
	return nil
}

// MayLead reports whether TransferLeader would currently accept r.
func (c *Core) MayLead(r ReplicaID) bool {
	if c.requireLeader() != nil || r == noReplica {
		return false
	}
	now := c.situation()
	return now.bestSuccessor(onlyVoter(c.conf, r)) == r
}

// KeepLeadership aborts a pending leadership transfer, so that proposals are accepted again. The
// transfer's target may still campaign.
func (c *Core) KeepLeadership() {
	if c.requireLeader() == nil {
		c.rn.TransferLeader(uint64(c.cfg.Self))
	}
}

// ReportUnreachable notifies the leader that an append message to r was lost. Do not call it for
// other message types, because it makes the leader fall back to probing one message at a time.
func (c *Core) ReportUnreachable(r ReplicaID) {
	if !c.quarantined {
		c.rn.ReportUnreachable(uint64(r))
	}
}

// ReportSnapshot notifies the leader whether a snapshot transfer to r succeeded. Call it exactly
// once for each MsgSnap.
func (c *Core) ReportSnapshot(r ReplicaID, done bool) {
	if c.quarantined {
		return
	}
	status := raft.SnapshotFailure
	if done {
		status = raft.SnapshotFinish
	}
	c.rn.ReportSnapshot(uint64(r), status)
}

// Effects returns the work that has accumulated since the last call, or false if there is none.
func (c *Core) Effects() (Effects, bool) {
	if c.quarantined || !c.rn.HasReady() {
		clear(c.voteRequestCommits)
		return Effects{}, false
	}
	rd := c.rn.Ready()
	var e Effects
	now := c.leadership()
	if e.LeaderChanged = now != c.emittedLeadership; now.term != c.emittedLeadership.term {
		c.readRound = 0
	}
	c.emittedLeadership = now
	e.Messages = c.deferVoteRequests(c.splitStorageMessages(rd.Messages, &e), &e)
	e.Sync = c.mustSync(e.Append)
	refused := c.attachCommitted(&e)
	c.recordEmitted(&e)
	// With a single voter, etcd/raft confirms a read before the leader has committed an entry of
	// its term, using a commit index that a crash may have rolled back. termStartIndex corrects
	// that.
	for _, r := range rd.ReadStates {
		e.ReadStates = append(e.ReadStates, ReadState{binary.BigEndian.Uint64(r.RequestCtx), max(Index(r.Index), c.termStartIndex)})
	}
	for _, at := range refused {
		c.learnCommitted(at)
	}
	return e, true
}

// mustSync reports whether the append m must be synced before its responses are delivered. The sync
// is skipped if m carries only a commit index and the current term and vote are already synced. A
// follower thus syncs once per entry, and not again when it learns of the commit. Pre-vote
// responses never need a sync, because neither they nor their term have to survive a crash.
func (c *Core) mustSync(m *raftpb.Message) bool {
	if m.GetTerm() != 0 { // term 0 means that m carries no HardState
		c.emittedVote = termAndVote{m.GetTerm(), m.GetVote()}
	}
	if !slices.ContainsFunc(m.GetResponses(), needsDurability) || len(m.GetEntries()) == 0 && m.GetSnapshot() == nil && c.emittedVote == c.syncedVote {
		return false
	}
	c.syncedVote = c.emittedVote
	return true
}

func needsDurability(m *raftpb.Message) bool { return m.GetType() != raftpb.MsgPreVoteResp }

// splitStorageMessages moves the two local storage messages into e and returns the peer messages,
// reusing the slice.
func (c *Core) splitStorageMessages(all []*raftpb.Message, e *Effects) []*raftpb.Message {
	peers := all[:0]
	for _, m := range all {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			e.Append = m
		case raft.LocalApplyThread:
			e.Apply = m
		default:
			if m.GetType() == raftpb.MsgHeartbeat && len(m.GetContext()) == readRoundBytes {
				c.readRound = max(c.readRound, binary.LittleEndian.Uint64(m.GetContext()))
			}
			peers = append(peers, m)
		}
	}
	return peers
}

// deferVoteRequests moves vote requests into e.Append.Responses, so that they are sent only after
// the candidate's term and vote are synced, as in the Raft paper. etcd/raft does not require this.
// Without it, a candidate could win on the other votes alone, crash, lose its term, and be elected
// again in that term. It could then write different entries at the same index and term, which
// breaks log matching and can lose committed entries. Pre-vote requests need no durability and are
// sent immediately.
func (c *Core) deferVoteRequests(all []*raftpb.Message, e *Effects) []*raftpb.Message {
	peers := all[:0]
	var requests []*raftpb.Message
	for _, m := range all {
		if m.GetType() == raftpb.MsgVote {
			requests = append(requests, m)
		} else {
			peers = append(peers, m)
		}
	}
	if len(requests) == 0 {
		return peers
	}
	if e.Append == nil { // an empty append queues behind the one that holds the term
		e.Append = &raftpb.Message{Type: raftpb.MsgStorageAppend.Enum(), To: new(uint64(localAppendID)), From: new(uint64(c.cfg.Self))}
	}
	e.Append.Responses = append(requests, e.Append.Responses...)
	return peers
}

// recordEmitted updates the tracked log positions to match Storage after the caller has handled e.
// A Ready holds every entry that no earlier Ready held, so its last entry is the end of the log.
func (c *Core) recordEmitted(e *Effects) {
	if s := e.Append.GetSnapshot(); s != nil {
		at := Position{Index(s.GetMetadata().GetIndex()), s.GetMetadata().GetTerm()}
		c.emittedLast, c.applied = at.Index, at
		c.conf = s.GetMetadata().GetConfState()
	}
	if n := len(e.Append.GetEntries()); n > 0 {
		c.emittedLast = Index(e.Append.GetEntries()[n-1].GetIndex())
		c.noConfChangeUpTo = min(c.noConfChangeUpTo, Index(e.Append.GetEntries()[0].GetIndex())-1)
	}
	if e.LeaderChanged {
		c.noConfChangeUpTo = 0
	}
	if n := len(e.Apply.GetEntries()); n > 0 {
		last := e.Apply.GetEntries()[n-1]
		c.applied = Position{Index(last.GetIndex()), last.GetTerm()}
	}
	c.lastIndexFloor = c.emittedLast
	if e.LeaderChanged && c.emittedLeadership.role == raft.StateLeader {
		c.termStartIndex = c.emittedLast
	}
	c.updateConfChangeState(e.LeaderChanged)
	c.emittedCommit = Index(c.rn.BasicStatus().GetCommit())
}

// lowerLastIndexFloor must be called before stepping a validated message, because an append or a
// snapshot may truncate the log.
func (c *Core) lowerLastIndexFloor(m *raftpb.Message, st raft.BasicStatus) {
	if m.GetTerm() < st.GetTerm() {
		return
	}
	switch m.GetType() {
	case raftpb.MsgApp:
		if n := uint64(len(m.GetEntries())); n > 0 && m.GetIndex() >= st.GetCommit() {
			c.lastIndexFloor = min(c.lastIndexFloor, Index(m.GetIndex()+n))
		}
	case raftpb.MsgSnap:
		c.lastIndexFloor = min(c.lastIndexFloor, Index(m.GetSnapshot().GetMetadata().GetIndex()))
	}
}

func (r *replica) requireLeader() error {
	if r.quarantined {
		return ErrQuarantine
	}
	if r.rn.BasicStatus().RaftState != raft.StateLeader {
		return ErrNotLeader
	}
	return nil
}

func (r *replica) leadership() leadership {
	st := r.rn.BasicStatus()
	return leadership{st.GetTerm(), st.Lead, st.RaftState}
}
