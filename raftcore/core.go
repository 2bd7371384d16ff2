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
//   - Make Effects.StorageAppend durable, then deliver all of its Responses in order. Pass those
//     addressed to this replica to StepLocal, and send the others to their peers.
//   - Apply Effects.StorageApply in order, call ApplyConfChange for each membership change in it,
//     and pass its Responses to StepLocal.
//   - Send Effects.Messages. They may be sent immediately, dropped or duplicated.
//
// A Core must be used by a single goroutine. If any method panics, the Core is unusable and the
// replica must be stopped. Its methods are grouped into embedded components that share one
// coreState.
type Core struct {
	coreState
	messageValidator
	raftPaperRPCAdapter
	commitIndexPiggybacker
	membershipChanger
	statusObserver

	// emittedTermAndVote is the latest term and vote that Effects has asked the caller to write.
	// syncedTermAndVote is the latest that Effects has also asked the caller to fsync. If the two
	// differ, Effects has not requested an fsync of the emitted values yet.
	emittedTermAndVote, syncedTermAndVote termAndVote
	// termStartIndex is the last log index at the time when this replica became leader. Every write
	// acknowledged in an earlier term is at or below it, so Effects uses it as a lower bound for
	// read indexes.
	termStartIndex Index
}

// coreState holds the state that all components of a Core share.
type coreState struct {
	rawNode   *raft.RawNode
	cfg       Config
	members   map[ReplicaID]NodeID
	confState *raftpb.ConfState
	// cachedLastIndex and cachedCommitIndex are the last log index and the commit index
	// as of the latest call to Effects. Entries that arrived after that call are not in Storage
	// yet. The Core tracks the last index itself, because etcd/raft does not expose it.
	cachedLastIndex, cachedCommitIndex Index
	// lastIndexLowerBound is an index that etcd/raft's log is certain to reach. Message validation
	// needs it, because the exact last index is known only at each call to Effects. That call
	// resets the bound to cachedLastIndex. Until the next call, Step lowers the bound for each
	// MsgApp or MsgSnap that may truncate the log. FuzzStep checks the bound.
	lastIndexLowerBound Index
	// lastApplied is the position of the last entry returned in Effects.StorageApply. That entry is
	// committed and stored.
	lastApplied Position
	// commitPositionByCandidate holds the commit index and term that each candidate sent in its
	// vote request since the last call to Effects (see votes.go).
	//
	// A replica adopts such a commit index only if that commits a membership change.
	// noConfChangeUpToIndex avoids repeated searches for one: the uncommitted entries up to this
	// index are known to contain none.
	commitPositionByCandidate map[ReplicaID]Position
	noConfChangeUpToIndex     Index
	// lastReadIndexSeq is the highest ReadIndex sequence number that this leader has sent in a
	// heartbeat in its current term. A heartbeat response with a higher number is invalid.
	lastReadIndexSeq uint64
	// lastReportedLeadership is the term, leader and role as of the latest call to Effects.
	lastReportedLeadership leadershipState
	// confChange tracks the progress of membership changes. See StepTowardTargetMembership.
	confChange confChangeState
	// tickCount is the number of calls to Tick.
	tickCount int
	// quarantinedForLogLoss is set, permanently, when the log is found to have lost acknowledged
	// entries. See ErrReplicaQuarantined.
	quarantinedForLogLoss bool
}

// linkEmbeddedComponents points the embedded components at the shared state and at each other.
func (c *Core) linkEmbeddedComponents() {
	b := &c.coreState
	c.messageValidator.coreState = b
	c.messageValidator.commitPiggybacker = &c.commitIndexPiggybacker
	c.messageValidator.rpcAdapter = &c.raftPaperRPCAdapter
	c.raftPaperRPCAdapter.coreState = b
	c.raftPaperRPCAdapter.validator = &c.messageValidator
	c.commitIndexPiggybacker.coreState = b
	c.membershipChanger.coreState = b
	c.membershipChanger.observer = &c.statusObserver
	c.statusObserver.coreState = b
	c.statusObserver.commitPiggybacker = &c.commitIndexPiggybacker
	c.statusObserver.membership = &c.membershipChanger
}

type leadershipState struct {
	term, leader uint64
	role         raft.StateType
}

// termAndVote is the part of a HardState that must survive a crash.
type termAndVote struct{ term, vote uint64 }

// Effects is the work that the caller of a Core must do next: send messages, write to the log and
// apply entries. It covers all input to the Core since the previous call to Core.Effects.
type Effects struct {
	// Messages may be sent to peers without waiting for the disk.
	Messages []*raftpb.Message
	// StorageAppend is the next write to the Raft log: a MsgStorageAppend with entries, hard state
	// and a snapshot, or nil. Its Responses are the messages that must wait for the write. They
	// include this replica's vote requests.
	StorageAppend *raftpb.Message
	// MustSync is true if the caller must fsync StorageAppend and all earlier appends before it
	// delivers StorageAppend.Responses.
	MustSync bool
	// StorageApply is a MsgStorageApply, or nil. Its entries are committed and stored locally.
	StorageApply *raftpb.Message
	// ReadStates holds the ReadIndex requests that a majority has confirmed.
	ReadStates []ReadState
	// LeaderChanged is true if the term, leader or role has changed since the last Effects.
	LeaderChanged bool
}

// ReadState is the result of a ReadIndex call. Every write acknowledged before that call is at or
// below Index.
type ReadState struct {
	RequestContext uint64
	Index          Index
}

// New creates a replica from the state in cfg.Storage.
func New(cfg Config) (*Core, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}

	c := new(Core)
	c.linkEmbeddedComponents()
	c.cfg = cfg.withDefaults()
	c.members = c.cfg.Members
	c.confChange.membershipTargetID = c.cfg.MembershipTargetID
	if err := c.loadFromStorage(); err != nil {
		return nil, fmt.Errorf("load the state of Raft group %d, replica %d: %w", cfg.Group, cfg.SelfID, err)
	}
	return c, nil
}

// loadFromStorage initializes the Core from Storage. It turns etcd/raft's panic on an inconsistent
// state into ErrInconsistentState.
func (c *Core) loadFromStorage() (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case error: // the caller must still recognize a corrupt entry, which can be repaired
			err = fmt.Errorf("%w: %w", ErrInconsistentState, p)
		default:
			err = fmt.Errorf("%w: %v", ErrInconsistentState, p)
		}
	}()

	hard, conf, err := c.cfg.Storage.InitialState()
	if err != nil {
		return err
	}
	if hard.GetCommit() < uint64(c.cfg.AppliedIndex) {
		return fmt.Errorf("%w: applied index %d is higher than commit index %d",
			ErrInconsistentState, c.cfg.AppliedIndex, hard.GetCommit())
	}

	last, err := c.cfg.Storage.LastIndex()
	if err != nil {
		return err
	}

	c.lastApplied.Index = c.cfg.AppliedIndex
	c.lastApplied.Term, err = c.cfg.Storage.Term(uint64(c.cfg.AppliedIndex))
	if err != nil {
		return fmt.Errorf("%w: cannot read the term of the last applied entry (index %d): %w",
			ErrInconsistentState, c.cfg.AppliedIndex, err)
	}

	c.confState = raftpb.EnsureConfState(conf)
	c.cachedLastIndex = Index(last)
	c.lastIndexLowerBound = Index(last)
	c.cachedCommitIndex = Index(hard.GetCommit())

	// Leave syncedTermAndVote zero, so that the stored term and vote count as not yet fsynced.
	// Before the restart, the node may have written them without an fsync.
	c.emittedTermAndVote = termAndVote{hard.GetTerm(), hard.GetVote()}
	c.rawNode, err = raft.NewRawNode(c.cfg.raftConfig())
	if err != nil {
		return err
	}

	c.lastReportedLeadership = c.currentLeadership()
	return nil
}

// Propose appends entries to the leader's log. If it returns an error, none were appended.
func (r *coreState) Propose(entries [][]byte) error {
	if err := r.requireLeader(); err != nil || len(entries) == 0 {
		return err
	}

	m := newMessage(raftMessageFields{kind: raftpb.MsgProp, from: uint64(r.cfg.SelfID)})
	m.Entries = make([]*raftpb.Entry, len(entries))
	for i, data := range entries {
		if len(data) > r.cfg.EntryBytesMax {
			return fmt.Errorf("%w: the Raft entry has %d bytes, but the limit is %d",
				ErrEntryTooLarge, len(data), r.cfg.EntryBytesMax)
		}
		m.Entries[i] = &raftpb.Entry{Data: data}
	}

	err := r.rawNode.Step(m)
	if errors.Is(err, raft.ErrProposalDropped) {
		return ErrProposalDropped
	}
	return err
}

// ReadIndex starts a linearizable read: it asks a majority to confirm that this replica is still
// the leader. The context argument must be a unique ID for the request. The confirmation appears in
// Effects.ReadStates with that ID. It never appears if the replica loses leadership first.
func (c *Core) ReadIndex(context uint64) error {
	if err := c.requireLeader(); err != nil {
		return err
	}
	c.rawNode.ReadIndex(binary.BigEndian.AppendUint64(nil, context))
	return nil
}

// Step validates the message m and passes it to etcd/raft. The argument from is the node that sent
// m. If m is invalid, Step changes no state and returns a *RejectionError. If the replica is
// permanently unusable, it returns ErrReplicaQuarantined.
func (c *Core) Step(from NodeID, m *raftpb.Message) error {
	if c.quarantinedForLogLoss {
		c.cfg.Counters.Refuse(ReasonReplicaQuarantined)
		return ErrReplicaQuarantined
	}

	st := c.rawNode.BasicStatus()
	reason := c.validate(from, m, st)
	if reason == ReasonReplicaQuarantined {
		c.quarantinedForLogLoss = true
		c.cfg.Counters.Quarantines.Add(1)
		return ErrReplicaQuarantined
	}

	if reason != reasonNone {
		c.cfg.Counters.Refuse(reason)
		return rejectionErrorFor(reason)
	}

	c.lowerLastIndexBound(m, st)
	err := c.rawNode.Step(m)
	// etcd/raft may not know a sender that passed validation. This happens when a snapshot has
	// removed the sender from etcd/raft's membership, but the caller has not called SetMembers yet.
	if errors.Is(err, raft.ErrStepPeerNotFound) {
		c.cfg.Counters.Refuse(ReasonSenderNotMember)
		return rejectionErrorFor(ReasonSenderNotMember)
	}

	c.cfg.Counters.Stepped.Add(1)
	c.recordContact(m)
	c.handlePiggybackedCommit(m, st.RaftState)
	return err
}

// StepLocal passes etcd/raft a response from this replica's own log storage or state machine. These
// responses are trusted and must never be dropped.
func (c *Core) StepLocal(m *raftpb.Message) error {
	if c.quarantinedForLogLoss {
		return ErrReplicaQuarantined
	}

	from := ReplicaID(m.GetFrom())
	if m.GetTo() != uint64(c.cfg.SelfID) ||
		from != c.cfg.SelfID && from != localAppendThreadID && from != localApplyThreadID {
		return ErrNotLocalStorageMessage
	}

	err := c.rawNode.Step(m)
	if errors.Is(err, raft.ErrStepPeerNotFound) {
		// m is this replica's acknowledgement of its own log write. The replica has since been
		// removed from the Raft group, so the acknowledgement no longer matters.
		return nil
	}
	return err
}

// Tick advances the logical clock by one tick.
func (c *Core) Tick() {
	if !c.quarantinedForLogLoss {
		c.tickCount++
		c.rawNode.Tick()
		c.countTickForLagCheck()
	}
}

// Campaign starts an election, beginning with a pre-vote. Leaders and non-voters ignore it.
func (c *Core) Campaign() error {
	if c.quarantinedForLogLoss {
		return ErrReplicaQuarantined
	}
	return c.rawNode.Campaign()
}

// TransferLeader starts a leadership transfer to a voter, which must be recently active and caught
// up. Proposals are dropped until the transfer succeeds (see Effects.LeaderChanged) or an election
// timeout passes.
func (c *Core) TransferLeader(to ReplicaID) error {
	if err := c.requireLeader(); err != nil {
		return err
	}
	if !c.CanTransferLeaderTo(to) {
		return ErrInvalidTransferTarget
	}
	c.rawNode.TransferLeader(uint64(to))
	return nil
}

// CanTransferLeaderTo reports whether TransferLeader would currently accept r.
func (c *Core) CanTransferLeaderTo(r ReplicaID) bool {
	if c.requireLeader() != nil || r == noReplica {
		return false
	}
	now := c.leaderView()
	return now.bestLeaderTransferTarget(idListIfVoter(c.confState, r)) == r
}

// AbortLeaderTransfer aborts a pending leadership transfer, so that proposals are accepted again.
// The replica that was to become leader may still start an election.
func (c *Core) AbortLeaderTransfer() {
	if c.requireLeader() == nil {
		c.rawNode.TransferLeader(uint64(c.cfg.SelfID))
	}
}

// ReportUnreachable notifies the leader that an append message to r was lost. The leader then stops
// pipelining and sends r one append at a time. Do not call it for other lost message types, because
// it would slow replication needlessly.
func (c *Core) ReportUnreachable(r ReplicaID) {
	if !c.quarantinedForLogLoss {
		c.rawNode.ReportUnreachable(uint64(r))
	}
}

// ReportSnapshot notifies the leader whether a snapshot transfer to r succeeded. Call it exactly
// once for each MsgSnap.
func (c *Core) ReportSnapshot(r ReplicaID, succeeded bool) {
	if c.quarantinedForLogLoss {
		return
	}
	status := raft.SnapshotFailure
	if succeeded {
		status = raft.SnapshotFinish
	}
	c.rawNode.ReportSnapshot(uint64(r), status)
}

// Effects returns the work that has accumulated since the last call, or false if there is none.
func (c *Core) Effects() (Effects, bool) {
	if c.quarantinedForLogLoss || !c.rawNode.HasReady() {
		clear(c.commitPositionByCandidate)
		return Effects{}, false
	}

	rd := c.rawNode.Ready()
	var e Effects
	now := c.currentLeadership()
	e.LeaderChanged = now != c.lastReportedLeadership
	if now.term != c.lastReportedLeadership.term {
		c.lastReadIndexSeq = 0
	}

	c.lastReportedLeadership = now
	e.Messages = c.deferVoteRequestsUntilFsync(c.splitStorageMessages(rd.Messages, &e), &e)
	e.MustSync = c.mustSync(e.StorageAppend)
	refused := c.piggybackCommitOnVotes(&e)
	c.updateCachedLogPositions(&e)
	c.countBytesForLagCheck(e.StorageApply.GetEntries())

	// Raise each read index to at least termStartIndex, which covers the entries of all earlier
	// terms. This matters for a Raft group with a single voter. There, etcd/raft confirms a read
	// before the leader has committed an entry of its own term. After a crash, the commit index can
	// be stale at that point, and the read would miss acknowledged writes.
	for _, r := range rd.ReadStates {
		e.ReadStates = append(e.ReadStates, ReadState{
			binary.BigEndian.Uint64(r.RequestCtx),
			max(Index(r.Index), c.termStartIndex),
		})
	}

	for _, at := range refused {
		c.advanceCommitFromPeer(at)
	}
	return e, true
}

// mustSync reports whether the log write m (a MsgStorageAppend) must be fsynced before its
// responses are delivered. Two kinds of write need no fsync:
//
//   - m carries only a commit index, and the current term and vote are already durable. A follower
//     thus fsyncs when it stores an entry, and not again when it learns of the commit.
//   - m has no responses other than pre-vote responses. A pre-vote promises nothing that has to
//     survive a crash.
func (c *Core) mustSync(m *raftpb.Message) bool {
	if m.GetTerm() != 0 { // term 0 means that m carries no HardState
		c.emittedTermAndVote = termAndVote{m.GetTerm(), m.GetVote()}
	}
	if !slices.ContainsFunc(m.GetResponses(), responseRequiresFsync) ||
		len(m.GetEntries()) == 0 && m.GetSnapshot() == nil && c.emittedTermAndVote == c.syncedTermAndVote {
		return false
	}

	c.syncedTermAndVote = c.emittedTermAndVote
	return true
}

func responseRequiresFsync(m *raftpb.Message) bool { return m.GetType() != raftpb.MsgPreVoteResp }

// splitStorageMessages moves the MsgStorageAppend and the MsgStorageApply into e. It returns the
// remaining messages, which are for peers, and reuses the input slice for them.
func (c *Core) splitStorageMessages(all []*raftpb.Message, e *Effects) []*raftpb.Message {
	peers := all[:0]
	for _, m := range all {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			e.StorageAppend = m
		case raft.LocalApplyThread:
			e.StorageApply = m
		default:
			if m.GetType() == raftpb.MsgHeartbeat && len(m.GetContext()) == readIndexContextBytes {
				c.lastReadIndexSeq = max(c.lastReadIndexSeq, binary.LittleEndian.Uint64(m.GetContext()))
			}
			peers = append(peers, m)
		}
	}
	return peers
}

// deferVoteRequestsUntilFsync moves vote requests into e.StorageAppend.Responses, so that they are
// sent only after the candidate's term and vote are fsynced, as in the Raft paper. It returns the
// other messages, including pre-vote requests, which need no durability.
//
// etcd/raft does not require this delay. Without it, a candidate could win with the other replicas'
// votes alone, crash before its new term is on disk, and be elected again in the same term. It
// could then write different entries at the same index and term, which breaks log matching and can
// lose committed entries.
func (c *Core) deferVoteRequestsUntilFsync(all []*raftpb.Message, e *Effects) []*raftpb.Message {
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

	// If e has no log write, create an empty one to carry the vote requests. Log writes complete in
	// order, so the requests are still sent after the earlier write that stored the term.
	if e.StorageAppend == nil {
		e.StorageAppend = &raftpb.Message{
			Type: raftpb.MsgStorageAppend.Enum(),
			To:   new(uint64(localAppendThreadID)),
			From: new(uint64(c.cfg.SelfID)),
		}
	}

	e.StorageAppend.Responses = append(requests, e.StorageAppend.Responses...)
	return peers
}

// updateCachedLogPositions updates the log indexes that the Core caches, such as
// cachedLastIndex. It sets them to the values that Storage will have once the caller has
// handled e. The last entry in e.StorageAppend is the end of the log, because etcd/raft returns all
// new entries together.
func (c *Core) updateCachedLogPositions(e *Effects) {
	if s := e.StorageAppend.GetSnapshot(); s != nil {
		at := Position{Index(s.GetMetadata().GetIndex()), s.GetMetadata().GetTerm()}
		c.cachedLastIndex = at.Index
		c.lastApplied = at
		c.confState = s.GetMetadata().GetConfState()
	}

	if n := len(e.StorageAppend.GetEntries()); n > 0 {
		c.cachedLastIndex = Index(e.StorageAppend.GetEntries()[n-1].GetIndex())
		c.noConfChangeUpToIndex = min(c.noConfChangeUpToIndex, Index(e.StorageAppend.GetEntries()[0].GetIndex())-1)
	}
	if e.LeaderChanged {
		c.noConfChangeUpToIndex = 0
	}
	if n := len(e.StorageApply.GetEntries()); n > 0 {
		last := e.StorageApply.GetEntries()[n-1]
		c.lastApplied = Position{Index(last.GetIndex()), last.GetTerm()}
	}

	c.lastIndexLowerBound = c.cachedLastIndex
	if e.LeaderChanged && c.lastReportedLeadership.role == raft.StateLeader {
		c.termStartIndex = c.cachedLastIndex
	}

	c.updateConfChangeState(e.LeaderChanged)
	c.cachedCommitIndex = Index(c.rawNode.BasicStatus().GetCommit())
}

// lowerLastIndexBound keeps c.lastIndexLowerBound valid when the log is about to be truncated. If m
// is a MsgApp or MsgSnap that could truncate the log, it lowers the bound to the index at which the
// log would then end. Call it after validating m and before passing m to etcd/raft.
func (c *Core) lowerLastIndexBound(m *raftpb.Message, st raft.BasicStatus) {
	if m.GetTerm() < st.GetTerm() {
		return
	}

	switch m.GetType() {
	case raftpb.MsgApp:
		if n := uint64(len(m.GetEntries())); n > 0 && m.GetIndex() >= st.GetCommit() {
			c.lastIndexLowerBound = min(c.lastIndexLowerBound, Index(m.GetIndex()+n))
		}
	case raftpb.MsgSnap:
		c.lastIndexLowerBound = min(c.lastIndexLowerBound, Index(m.GetSnapshot().GetMetadata().GetIndex()))
	}
}

func (r *coreState) requireLeader() error {
	if r.quarantinedForLogLoss {
		return ErrReplicaQuarantined
	}
	if r.rawNode.BasicStatus().RaftState != raft.StateLeader {
		return ErrNotLeader
	}
	return nil
}

func (r *coreState) currentLeadership() leadershipState {
	st := r.rawNode.BasicStatus()
	return leadershipState{st.GetTerm(), st.Lead, st.RaftState}
}
