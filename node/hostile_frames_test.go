package node

import (
	"math"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

const (
	kindAppend            = raftv1.MessageType_MESSAGE_TYPE_APPEND
	kindAppendResponse    = raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE
	kindVote              = raftv1.MessageType_MESSAGE_TYPE_VOTE
	kindVoteResponse      = raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE
	kindPreVote           = raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE
	kindHeartbeat         = raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT
	kindHeartbeatResponse = raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE
	kindSnapshot          = raftv1.MessageType_MESSAGE_TYPE_SNAPSHOT
	kindTimeoutNow        = raftv1.MessageType_MESSAGE_TYPE_TIMEOUT_NOW
)

func convertToSnapshotMessage(e *raftv1.Envelope, c *raftv1.ConfState) {
	// The snapshot's index is far beyond the follower's log. If the node failed to reject the
	// message, Raft would therefore install the snapshot.
	e.Type = kindSnapshot
	e.Snapshot = &raftv1.SnapshotMetadata{Index: 1 << 20, Term: 1, ConfState: c}
}

// convertToAppendEntries turns e into an AppendEntries message that adds the entries es at the end
// of the follower's log.
func (s *hostileClient) convertToAppendEntries(e *raftv1.Envelope, es ...*raftv1.LogEntry) {
	b := s.replicaStatus(s.follower, s.partitionRaftGroup)
	e.Type = kindAppend
	e.Index = uint64(b.Last)
	e.LogTerm = b.Term
	e.Entries = es
}

// harmfulRaftMessageCases returns invalid Raft messages that etcd/raft would act on if the node did
// not validate them first.
func (s *hostileClient) harmfulRaftMessageCases() (all []invalidInputCase) {
	f := frameCaseBuilder{s, &all}
	f.addHeartbeatCase("a heartbeat of a replica that nobody knows, commit 1000",
		s.leaderID, s.followerID, func(h *raftv1.GroupHeartbeat) {
			h.FromReplica = 99
			h.Commit = 1000
		})

	f.addHeartbeatCase("a heartbeat for another replica", s.leaderID, s.followerID, func(h *raftv1.GroupHeartbeat) {
		h.ToReplica = 7
	})
	f.addCaseFromLeader("a vote in term 2^64-1 of a replica that nobody knows, by transfer", func(e *raftv1.Envelope) {
		e.Type = kindVote
		e.FromReplica = 99
		e.Term = math.MaxUint64
		e.LogTerm = math.MaxUint64
		e.Index = math.MaxUint64
		e.Context = []byte("CampaignTransfer")
	})

	f.addCaseFromLeader("a vote in term 2^64-1, by transfer", func(e *raftv1.Envelope) {
		e.Type = kindVote
		e.Term = math.MaxUint64
		e.LogTerm = math.MaxUint64
		e.Index = math.MaxUint64
		e.Context = []byte("CampaignTransfer")
	})

	f.addCaseFromLeader("a vote in a term 2^32+1 ahead", func(e *raftv1.Envelope) {
		e.Type, e.Term = kindVote, e.GetTerm()+excessiveTermIncrease
	})
	f.addCaseFromLeader("an append with a gap", func(e *raftv1.Envelope) {
		s.convertToAppendEntries(e, &raftv1.LogEntry{Index: 1_000_007, Term: e.GetTerm()}, &raftv1.LogEntry{
			Index: 1_000_009,
			Term:  e.GetTerm(),
		})
	})

	f.addCaseFromLeader("an append at index 2^64-2", func(e *raftv1.Envelope) {
		e.Type, e.Index, e.LogTerm, e.Commit, e.Entries =
			kindAppend, math.MaxUint64-1, 1, math.MaxUint64, []*raftv1.LogEntry{{Index: 5, Term: 1}}
	})
	f.addCaseFromLeader("a snapshot whose learner is a voter", func(e *raftv1.Envelope) {
		convertToSnapshotMessage(e, &raftv1.ConfState{Voters: []uint64{1, 2}, Learners: []uint64{1}})
	})
	f.addCaseFromLeader("a snapshot without content", func(e *raftv1.Envelope) { e.Type = kindSnapshot })
	f.addCaseFromFollower("a proposal of a membership change", func(e *raftv1.Envelope) {
		e.Type, e.Entries = 99, []*raftv1.LogEntry{{Type: raftv1.EntryType_ENTRY_TYPE_CONF_CHANGE}}
	})
	f.addCaseFromLeader("a refused vote that says another entry is committed", func(e *raftv1.Envelope) {
		e.Type, e.Reject, e.Commit, e.CommitTerm =
			kindVoteResponse, true, uint64(s.replicaStatus(s.follower, s.partitionRaftGroup).Applied), e.GetTerm()+1
		e.Term++
	})

	f.addCaseFromLeader("a granted vote that says an entry is committed", func(e *raftv1.Envelope) {
		e.Type = kindVoteResponse
		e.Commit = 1
		e.CommitTerm = 1
	})

	f.addCaseFromLeader("a vote with a reject hint", func(e *raftv1.Envelope) {
		e.Type = kindVote
		e.RejectHint = 1
	})
	f.addCaseFromLeader("an append of term 0", func(e *raftv1.Envelope) {
		e.Type = kindAppend
		e.Term = 0
		e.Index = 1
		e.LogTerm = 1
	})

	f.addCaseFromLeader("an order of this node to itself", func(e *raftv1.Envelope) {
		e.Type = raftv1.MessageType_MESSAGE_TYPE_UNSPECIFIED
	})
	return all
}

// casesThatWouldPanicRaft returns Raft messages that would make etcd/raft panic if the node did not
// validate them first, and a few similar messages.
//
// One such message is tested separately, in TestInvalidCommitIndexStopsOnlyOneReplica: a heartbeat
// with a commit index beyond the log. That message stops the replica.
func (s *hostileClient) casesThatWouldPanicRaft() (all []invalidInputCase) {
	f := frameCaseBuilder{s, &all}
	f.addCaseFromLeader("a vote of term 0", func(e *raftv1.Envelope) {
		e.Type = kindVote
		e.Term = 0
		e.Index = 9
		e.LogTerm = 9
	})

	f.addCaseFromLeader("an append that skips its first entry", func(e *raftv1.Envelope) {
		s.convertToAppendEntries(e, &raftv1.LogEntry{Index: 1_000_000, Term: e.GetTerm()})
	})
	f.addHeartbeatCase("a read round of 7 bytes at the leader",
		s.followerID, s.leaderID, func(h *raftv1.GroupHeartbeat) {
			h.Response = true
			h.Context = make([]byte, 7)
		})

	f.addHeartbeatCase("a read round of 1 byte", s.leaderID, s.followerID, func(h *raftv1.GroupHeartbeat) {
		h.Context = make([]byte, 1)
	})
	f.addCaseFromFollower("a proposal without entries", func(e *raftv1.Envelope) { e.Type = 98 })
	f.addCaseFromLeader("a membership change that can't be decoded", func(e *raftv1.Envelope) {
		s.convertToAppendEntries(e, &raftv1.LogEntry{
			Index: uint64(s.replicaStatus(s.follower, s.partitionRaftGroup).Last) + 1,
			Term:  e.GetTerm(),
			Type:  raftv1.EntryType_ENTRY_TYPE_CONF_CHANGE,
			Data:  []byte{0xff},
		})
	})

	f.addCaseFromLeader("an entry that is empty", func(e *raftv1.Envelope) {
		s.convertToAppendEntries(e, &raftv1.LogEntry{})
	})
	f.addCaseFromLeader("an append of the replica itself", func(e *raftv1.Envelope) {
		e.Type, e.FromReplica = kindAppend, e.GetToReplica()
	})
	f.addCaseFromLeader("an append of nobody", func(e *raftv1.Envelope) {
		e.Type = kindAppend
		e.FromReplica = 0
	})
	f.addCaseFromLeader("a response of the replica's own disk", func(e *raftv1.Envelope) {
		e.Type = kindAppendResponse
		e.FromReplica = math.MaxUint64
	})
	f.addCaseFromLeader("a vote of a replica that is no member", func(e *raftv1.Envelope) {
		e.Type = kindVote
		e.FromReplica = 9
	})
	return all
}

// malformedFrameCases returns Raft messages with a wrong sender or inconsistent fields, which the
// node must reject (invariants 16 and 17 in docs/internals/invariants.md).
func (s *hostileClient) malformedFrameCases() (all []invalidInputCase) {
	f := frameCaseBuilder{s, &all}
	f.addCaseFromSecondFollower("a member's message from another node", func(e *raftv1.Envelope) {
		e.Type, e.FromReplica = kindAppend, s.replicaMessageHeader(s.leader, s.follower).GetFromReplica()
	})
	f.addCaseFromLeader("a response of a replica that is no member", func(e *raftv1.Envelope) {
		e.Type = kindVoteResponse
		e.FromReplica = 9
	})
	f.addCaseFromLeader("a type that does not exist", func(e *raftv1.Envelope) { e.Type = math.MaxInt32 })
	f.addCaseFromLeader("a heartbeat with entries", func(e *raftv1.Envelope) {
		e.Type, e.Entries = kindHeartbeat, []*raftv1.LogEntry{{Index: 1, Term: 1}}
	})
	f.addCaseFromLeader("an append with a snapshot", func(e *raftv1.Envelope) {
		convertToSnapshotMessage(e, nil)
		e.Type = kindAppend
	})
	f.addCaseFromLeader("a pre-vote by transfer", func(e *raftv1.Envelope) {
		e.Type = kindPreVote
		e.Context = []byte("CampaignTransfer")
	})
	f.addCaseFromLeader("an append with a context", func(e *raftv1.Envelope) {
		e.Type = kindAppend
		e.Context = []byte("trace")
	})
	f.addCaseFromLeader("an index without a term", func(e *raftv1.Envelope) {
		e.Type = kindAppend
		e.Index = 2
	})
	f.addCaseFromLeader("a log term above the term", func(e *raftv1.Envelope) {
		e.Type, e.Index, e.LogTerm = kindAppend, 9, e.GetTerm()+1
	})
	f.addCaseFromLeader("entries above the term", func(e *raftv1.Envelope) {
		s.convertToAppendEntries(e, &raftv1.LogEntry{
			Index: uint64(s.replicaStatus(s.follower, s.partitionRaftGroup).Last) + 1,
			Term:  e.GetTerm() + 1,
		})
	})

	f.addCaseFromLeader("an entry of unknown type", func(e *raftv1.Envelope) {
		s.convertToAppendEntries(e, &raftv1.LogEntry{
			Index: uint64(s.replicaStatus(s.follower, s.partitionRaftGroup).Last) + 1,
			Term:  e.GetTerm(),
			Type:  99,
		})
	})

	f.addCaseFromLeader("a snapshot without voters", func(e *raftv1.Envelope) {
		convertToSnapshotMessage(e, &raftv1.ConfState{Learners: []uint64{1}})
	})
	f.addCaseFromLeader("a snapshot with voter 2^64-1", func(e *raftv1.Envelope) {
		convertToSnapshotMessage(e, &raftv1.ConfState{Voters: []uint64{1, math.MaxUint64}})
	})
	return all
}

// inconsistentRaftMessageCases returns well-formed messages with false content. They contradict the
// replica's log or term, name unknown Raft groups, or report a false replica state.
func (s *hostileClient) inconsistentRaftMessageCases() (all []invalidInputCase) {
	f := frameCaseBuilder{s, &all}
	f.addCaseFromSecondFollower("an append of a second leader of the term", func(e *raftv1.Envelope) {
		s.convertToAppendEntries(e)
	})
	f.addCaseFromSecondFollower("an order to campaign that is not the leader's", func(e *raftv1.Envelope) {
		e.Type = kindTimeoutNow
	})
	f.addCaseFromLeader("an order to campaign in a later term", func(e *raftv1.Envelope) {
		e.Type, e.Term = kindTimeoutNow, e.GetTerm()+1
	})
	f.addCaseFromLeader("an append that contradicts what is applied", func(e *raftv1.Envelope) {
		s.convertToAppendEntries(e)
		e.LogTerm--
	})
	f.addCaseFromFollower("an acknowledgement beyond the leader's log", func(e *raftv1.Envelope) {
		e.Type = kindAppendResponse
		e.Index = 1 << 40
	})
	f.addCaseFromFollower("an acknowledgement of index 2^64-1", func(e *raftv1.Envelope) {
		e.Type = kindAppendResponse
		e.Index = math.MaxUint64
	})
	f.addHeartbeatCase("a read round that was never begun", s.followerID, s.leaderID, func(h *raftv1.GroupHeartbeat) {
		h.Response = true
		h.Context = []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	})
	f.addCaseFromLeader("a snapshot whose data nobody has sent", func(e *raftv1.Envelope) {
		convertToSnapshotMessage(e, &raftv1.ConfState{Voters: []uint64{1, 2, 3}})
	})
	f.addCaseFromLeader("a group that is not here", func(e *raftv1.Envelope) {
		e.Type = kindVote
		e.GroupId = 4711
	})
	f.addCaseFromLeader("group 0", func(e *raftv1.Envelope) {
		e.Type = kindHeartbeatResponse
		e.GroupId = 0
	})
	f.addCaseFromLeader("group 2^64-1", func(e *raftv1.Envelope) {
		e.Type = kindVote
		e.GroupId = math.MaxUint64
	})

	control := func(input string, c *raftv1.Control) {
		all = append(all, invalidInputCase{"RaftService.Exchange", input, s.followerID, func() error {
			return s.sendFrame(s.leader, s.follower, &raftv1.Frame{
				Controls: []*raftv1.Control{c},
				Traces:   []*raftv1.TraceContext{{GroupId: math.MaxUint64, Traceparent: "x"}},
			})
		}})
	}

	g := uint64(s.partitionRaftGroup)
	control("a control that says the group is unknown", &raftv1.Control{
		Kind:    raftv1.Control_KIND_GROUP_UNKNOWN,
		GroupId: g,
	})
	control("a control that says the leader's replica has failed", &raftv1.Control{
		Kind:      raftv1.Control_KIND_REPLICA_FAILED,
		GroupId:   g,
		ReplicaId: 1,
	})

	st := s.replicaStatus(s.follower, s.partitionRaftGroup)
	control("a control that says the group goes quiet, of another term", &raftv1.Control{
		Kind:    raftv1.Control_KIND_QUIESCE,
		GroupId: g,
		Term:    st.Term + 1,
		Commit:  uint64(st.Commit),
	})

	control("a control that says the group goes quiet, of entries that are not here", &raftv1.Control{
		Kind:    raftv1.Control_KIND_QUIESCE,
		GroupId: g,
		Term:    st.Term,
		Commit:  math.MaxUint64,
	})

	control("a control that says the group may not be quiet", &raftv1.Control{
		Kind:    raftv1.Control_KIND_WAKE,
		GroupId: g,
	})
	control("a control of unknown kind", &raftv1.Control{Kind: math.MaxInt32, GroupId: math.MaxUint64})
	return all
}
