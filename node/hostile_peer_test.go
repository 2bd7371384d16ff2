package node

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// excessiveTermIncrease exceeds the largest term increase that a node accepts in one message
// (2^32). The extra 1000 keeps the increase too large even if elections raise the node's term
// during the test.
const excessiveTermIncrease = 1<<32 + 1000

// replicaMessageHeader returns the header for a Raft message between two nodes' replicas of the
// test partition.
func (s *hostileClient) replicaMessageHeader(from, to raftcore.NodeID) *raftv1.Header {
	h := s.peerIdentityHeader(from)
	h.GroupId, h.FromReplica, h.ToReplica =
		uint64(s.partitionRaftGroup), uint64(s.replicaStatus(from, s.partitionRaftGroup).Replica),
		uint64(s.replicaStatus(to, s.partitionRaftGroup).Replica)
	return h
}

// invalidHeaderMutations lists ways to make a message header invalid. The tests apply each mutation
// to AppendEntries, RequestVote and InstallSnapshot requests.
func (s *hostileClient) invalidHeaderMutations() []struct {
	input  string
	mutate func(*raftv1.Header)
} {
	return []struct {
		input  string
		mutate func(*raftv1.Header)
	}{
		{"another cluster", func(h *raftv1.Header) { h.ClusterId = "another" }},
		{"from node 0", func(h *raftv1.Header) { h.FromNode = 0 }},
		{"from the node itself", func(h *raftv1.Header) { h.FromNode = uint64(s.follower) }},
		{"from a node that nobody knows", func(h *raftv1.Header) {
			h.FromNode = 9
			h.FromReplica = 9
		}},
		{"from another node than its replica's", func(h *raftv1.Header) {
			o := s.peerIdentityHeader(s.secondFollower)
			h.FromNode = o.GetFromNode()
			h.StartNumber = o.GetStartNumber()
			h.BootId = o.GetBootId()
		}},
		{"start number 0", func(h *raftv1.Header) { h.StartNumber = 0 }},
		{"a lower start number", func(h *raftv1.Header) {
			h.FromNode = uint64(s.secondFollower)
			h.StartNumber = 1
		}},
		{"the same start number with another boot id", func(h *raftv1.Header) {
			h.FromNode, h.StartNumber, h.BootId =
				uint64(s.secondFollower), s.peerIdentityHeader(s.secondFollower).GetStartNumber(), make([]byte, 16)
		}},
		{"start number 2^64-1 while the node is connected", func(h *raftv1.Header) { h.StartNumber = math.MaxUint64 }},
		{"a boot id of 3 bytes", func(h *raftv1.Header) { h.BootId = []byte("abc") }},
		{"a group that is not here", func(h *raftv1.Header) { h.GroupId = 4711 }},
		{"group 2^64-1", func(h *raftv1.Header) { h.GroupId = math.MaxUint64 }},
		{"to a replica that is not here", func(h *raftv1.Header) { h.ToReplica = 77 }},
		{"from a replica that nobody knows", func(h *raftv1.Header) { h.FromReplica = 77 }},
	}
}

// emptyAppendEntriesRequest returns an AppendEntries request without entries that matches the
// follower's log.
func (s *hostileClient) emptyAppendEntriesRequest(from raftcore.NodeID) *raftv1.AppendEntriesRequest {
	h := s.replicaMessageHeader(from, s.follower)
	b := s.replicaStatus(s.follower, s.partitionRaftGroup)
	return &raftv1.AppendEntriesRequest{
		Header:       h,
		Term:         b.Term,
		LeaderId:     h.GetFromReplica(),
		PrevLogIndex: uint64(b.Last),
		PrevLogTerm:  b.Term,
	}
}

func (s *hostileClient) invalidAppendEntriesCases() (all []invalidInputCase) {
	add := func(input string, from func() raftcore.NodeID, mutate func(*raftv1.AppendEntriesRequest)) {
		all = append(all, invalidInputCase{"RaftService.AppendEntries", input, s.followerID, func() error {
			req := s.emptyAppendEntriesRequest(from())
			mutate(req)
			resp, err := s.raftClient(s.follower).AppendEntries(s.ctx, req)
			if err == nil && resp.GetSuccess() {
				return errors.New("it succeeded")
			}
			return err
		}})
	}

	add("no header", s.leaderID, func(r *raftv1.AppendEntriesRequest) { r.Header = nil })
	for _, row := range s.invalidHeaderMutations() {
		add(row.input, s.leaderID, func(r *raftv1.AppendEntriesRequest) {
			row.mutate(r.GetHeader())
			r.LeaderId = r.GetHeader().GetFromReplica()
		})
	}

	add("a leader that is not the sender", s.leaderID, func(r *raftv1.AppendEntriesRequest) { r.LeaderId++ })
	add("term 0", s.leaderID, func(r *raftv1.AppendEntriesRequest) { r.Term = 0 })
	add("term 2^64-1", s.leaderID, func(r *raftv1.AppendEntriesRequest) { r.Term = math.MaxUint64 })
	add("a term 2^32+1 ahead", s.leaderID, func(r *raftv1.AppendEntriesRequest) { r.Term += excessiveTermIncrease })
	add("an earlier term", s.leaderID, func(r *raftv1.AppendEntriesRequest) {
		r.Term = r.GetTerm() - 1
		r.PrevLogTerm = 1
	})
	add("index 2^64-1", s.leaderID, func(r *raftv1.AppendEntriesRequest) { r.PrevLogIndex = math.MaxUint64 })
	add("an index without a term", s.leaderID, func(r *raftv1.AppendEntriesRequest) { r.PrevLogTerm = 0 })
	add("a log term above the term", s.leaderID, func(r *raftv1.AppendEntriesRequest) { r.PrevLogTerm++ })
	add("an index beyond the log", s.leaderID, func(r *raftv1.AppendEntriesRequest) { r.PrevLogIndex += 10 })
	add("a log that contradicts what is applied", s.leaderID, func(r *raftv1.AppendEntriesRequest) { r.PrevLogTerm-- })
	add("commit 2^64-1", s.leaderID, func(r *raftv1.AppendEntriesRequest) {
		r.PrevLogIndex = r.GetPrevLogIndex() + 10
		r.LeaderCommit = math.MaxUint64
	})
	add("another leader of this term",
		func() raftcore.NodeID { return s.secondFollower }, func(*raftv1.AppendEntriesRequest) {})

	entries := func(input string, es func(next, term uint64) []*raftv1.LogEntry) {
		add(input, s.leaderID, func(r *raftv1.AppendEntriesRequest) {
			r.Entries = es(r.GetPrevLogIndex()+1, r.GetTerm())
		})
	}

	entries("entries with a gap", func(next, term uint64) []*raftv1.LogEntry {
		return []*raftv1.LogEntry{{Term: term, Index: next}, {Term: term, Index: next + 2}}
	})
	entries("entries of falling terms", func(_, term uint64) []*raftv1.LogEntry {
		return []*raftv1.LogEntry{{Term: term}, {Term: term - 1}}
	})
	entries("entries above the term", func(_, term uint64) []*raftv1.LogEntry {
		return []*raftv1.LogEntry{{Term: term + 1}}
	})
	entries("an entry that is empty", func(_, _ uint64) []*raftv1.LogEntry { return []*raftv1.LogEntry{{}} })
	entries("an entry of unknown type", func(_, term uint64) []*raftv1.LogEntry {
		return []*raftv1.LogEntry{{Term: term, Type: 99}}
	})
	entries("a membership change that can't be decoded", func(_, term uint64) []*raftv1.LogEntry {
		return []*raftv1.LogEntry{{Term: term, Type: raftv1.EntryType_ENTRY_TYPE_CONF_CHANGE_V2, Data: []byte{0xff}}}
	})
	entries("entries above the limit", func(_, term uint64) []*raftv1.LogEntry { return tooManyEntries(term) })
	entries("100000 empty entries", func(_, _ uint64) []*raftv1.LogEntry { return emptyEntries(100_000) })
	return all
}

// tooManyEntries returns one entry more than a Raft message may hold.
func tooManyEntries(term uint64) []*raftv1.LogEntry {
	entries := emptyEntries(1<<16 + 1)
	for _, e := range entries {
		e.Term, e.Data = term, make([]byte, 32)
	}
	return entries
}

func emptyEntries(n int) []*raftv1.LogEntry {
	es := make([]*raftv1.LogEntry, n)
	for i := range es {
		es[i] = &raftv1.LogEntry{}
	}
	return es
}

func (s *hostileClient) invalidRequestVoteCases() (all []invalidInputCase) {
	add := func(input string, mutate func(*raftv1.RequestVoteRequest)) {
		all = append(all, invalidInputCase{"RaftService.RequestVote", input, s.followerID, func() error {
			b := s.emptyAppendEntriesRequest(s.leader)
			req := &raftv1.RequestVoteRequest{
				Header:       b.GetHeader(),
				Term:         b.GetTerm() + 1,
				CandidateId:  b.GetLeaderId(),
				LastLogIndex: b.GetPrevLogIndex(),
				LastLogTerm:  b.GetPrevLogTerm(),
			}

			mutate(req)
			resp, err := s.raftClient(s.follower).RequestVote(s.ctx, req)
			if err == nil && resp.GetVoteGranted() {
				return errors.New("the vote was granted")
			}
			return err
		}})
	}

	add("no header", func(r *raftv1.RequestVoteRequest) { r.Header = nil })
	for _, row := range s.invalidHeaderMutations() {
		add(row.input, func(r *raftv1.RequestVoteRequest) {
			row.mutate(r.GetHeader())
			r.CandidateId = r.GetHeader().GetFromReplica()
		})
	}

	add("a candidate that is not the sender", func(r *raftv1.RequestVoteRequest) { r.CandidateId++ })
	add("term 0", func(r *raftv1.RequestVoteRequest) { r.Term = 0 })
	add("term 2^64-1, by transfer", func(r *raftv1.RequestVoteRequest) {
		r.Term = math.MaxUint64
		r.LastLogIndex = math.MaxUint64
		r.LastLogTerm = math.MaxUint64
		r.LeadershipTransfer = true
	})

	add("a term 2^32+1 ahead", func(r *raftv1.RequestVoteRequest) { r.Term += excessiveTermIncrease })
	add("an earlier term", func(r *raftv1.RequestVoteRequest) {
		r.Term = r.GetTerm() - 2
		r.LastLogTerm = 1
	})
	add("index 2^64-1", func(r *raftv1.RequestVoteRequest) { r.LastLogIndex = math.MaxUint64 })
	add("an index without a term", func(r *raftv1.RequestVoteRequest) { r.LastLogTerm = 0 })
	add("a log term above the term", func(r *raftv1.RequestVoteRequest) { r.LastLogTerm = r.GetTerm() + 1 })
	add("a committed entry without a term", func(r *raftv1.RequestVoteRequest) { r.CommitIndex = 1 })
	add("a committed entry at index 2^64-1", func(r *raftv1.RequestVoteRequest) {
		r.CommitIndex = math.MaxUint64
		r.CommitTerm = 1
	})
	add("a committed entry above the term", func(r *raftv1.RequestVoteRequest) {
		r.CommitIndex, r.CommitTerm = 1, r.GetTerm()+1
	})
	add("a committed entry that is another one here", func(r *raftv1.RequestVoteRequest) {
		r.CommitIndex, r.CommitTerm = r.GetLastLogIndex(), r.GetTerm()
	})
	add("a committed entry that is not here, an older log, by transfer", func(r *raftv1.RequestVoteRequest) {
		r.Term, r.CommitIndex, r.CommitTerm, r.LastLogIndex, r.LastLogTerm, r.LeadershipTransfer =
			r.GetTerm()-1, r.GetLastLogIndex()+1000, r.GetTerm()-1, 1, 1, true
	})
	add("a pre-vote by transfer", func(r *raftv1.RequestVoteRequest) {
		r.PreVote = true
		r.LeadershipTransfer = true
	})
	add("an older log, by transfer", func(r *raftv1.RequestVoteRequest) {
		r.Term = r.GetTerm() - 1
		r.LastLogIndex = 1
		r.LastLogTerm = 1
		r.LeadershipTransfer = true
	})
	return all
}

// casesImpersonatingStoppedNode returns test cases that pose as another node, which the caller must
// have stopped. If that node were running, it would reconnect. Its new stream would replace the
// test's stream before a large message had arrived.
func (s *hostileClient) casesImpersonatingStoppedNode() (all []invalidInputCase) {
	h := s.replicaMessageHeader(s.leader, s.follower)
	e := &raftv1.Envelope{
		GroupId:     h.GetGroupId(),
		FromReplica: s.stoppedReplicaID,
		ToReplica:   h.GetToReplica(),
		Term:        s.replicaStatus(s.follower, s.partitionRaftGroup).Term,
	}

	s.convertToAppendEntries(e, tooManyEntries(e.GetTerm())...)
	for i, entry := range e.Entries {
		entry.Index = e.GetIndex() + 1 + uint64(i)
	}
	all = append(all, invalidInputCase{"RaftService.Exchange", "entries above the limit", s.followerID, func() error {
		return s.sendFrame(s.secondFollower, s.follower, &raftv1.Frame{Envelopes: []*raftv1.Envelope{e}})
	}})

	for _, row := range []struct {
		input  string
		mutate func(*raftv1.Header)
	}{
		{"a lower start number of a node that is down", func(h *raftv1.Header) { h.StartNumber = 1 }},
		{"the same start number with another boot id, of a node that is down", func(h *raftv1.Header) {
			h.BootId = bytes.Repeat([]byte{7}, 16)
		}},
	} {
		header := func() *raftv1.Header {
			h := s.replicaMessageHeader(s.leader, s.follower)
			h.FromNode = s.stoppedNodeHeader.GetFromNode()
			h.StartNumber = s.stoppedNodeHeader.GetStartNumber()
			h.BootId = s.stoppedNodeHeader.GetBootId()
			row.mutate(h)
			return h
		}

		all = append(all,
			invalidInputCase{"RaftService.AppendEntries", row.input, s.followerID, func() error {
				_, err := s.raftClient(s.follower).AppendEntries(s.ctx,
					&raftv1.AppendEntriesRequest{Header: header(), Term: 5})
				return err
			}},
			invalidInputCase{"RaftService.RequestVote", row.input, s.followerID, func() error {
				_, err := s.raftClient(s.follower).RequestVote(s.ctx,
					&raftv1.RequestVoteRequest{Header: header(), Term: 5})
				return err
			}},
			invalidInputCase{"RaftService.InstallSnapshot", row.input, s.followerID, func() error {
				return s.sendSnapshot(&raftv1.InstallSnapshotRequest{Header: header(), Term: 5})
			}},
			invalidInputCase{"RaftService.Exchange", row.input, s.followerID, func() error {
				return s.sendHandshake(s.follower, &raftv1.Handshake{
					Header:  withoutReplicaFields(header()),
					StoreId: s.storeIDOf(s.secondFollower),
					ToNode:  uint64(s.follower),
					Version: uint32(raftcore.LatestSupportedVersion),
				})
			}})
	}

	return all
}

// withoutReplicaFields returns a copy of h without the Raft group ID and the replica IDs. Frames
// (message batches) and handshakes omit these fields, because they are not specific to one Raft
// group.
func withoutReplicaFields(h *raftv1.Header) *raftv1.Header {
	return &raftv1.Header{
		ClusterId:   h.GetClusterId(),
		FromNode:    h.GetFromNode(),
		StartNumber: h.GetStartNumber(),
		BootId:      h.GetBootId(),
	}
}

// storeIDOf returns a node's store ID (the UUID of its data directory). An attacker could learn it
// too, because the Probe RPC returns it to any caller.
func (s *hostileClient) storeIDOf(id raftcore.NodeID) string {
	for _, n := range s.Nodes {
		if rec, ok := n.core.Table().Meta.Node(id); ok {
			return rec.GetStoreId()
		}
	}
	return fmt.Sprintf("nobody knows node %d", id)
}
