package grpcapi

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/transport"
)

var _ transport.RPCHandler = (*Peers)(nil)

// startOneOfThreeNodes starts one node of a three-node cluster. The test acts as the other two.
func startOneOfThreeNodes(t *testing.T) *testNode {
	t.Helper()
	c := newEmptyCluster(t)
	n := c.startNode(1, c.metadataMembers(3), nil)
	testkit.Eventually(t, "the replica has opened", func() bool {
		h, ok := n.core.Table().Replica(1)
		return ok && h.Status.Load() != nil
	})
	return n
}

func newRaftHeader(group, from uint64) *raftv1.Header {
	return &raftv1.Header{
		ClusterId:   "test",
		GroupId:     group,
		FromReplica: from,
		ToReplica:   1,
		FromNode:    from,
		StartNumber: 1,
	}
}

func TestPeersHandleVoteAndAppendEntries(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := startOneOfThreeNodes(t)
		ctx := testkit.Context(t)
		p := n.services.Peers()
		const term = 50

		vote, err := p.RequestVote(ctx, &raftv1.RequestVoteRequest{
			Header:             newRaftHeader(1, 2),
			Term:               term,
			CandidateId:        2,
			LastLogIndex:       1,
			LastLogTerm:        1,
			LeadershipTransfer: true,
		})
		must(t, err)
		if !vote.GetVoteGranted() || vote.GetTerm() != term {
			t.Fatalf("RequestVote() = %v, want the vote granted in term %d", vote, term)
		}

		h := vote.GetHeader()
		if h.GetFromNode() != 1 || h.GetToReplica() != 2 || h.GetFromReplica() != 1 || h.GetGroupId() != 1 ||
			h.GetClusterId() != "test" || h.GetStartNumber() != 1 || len(h.GetBootId()) != 16 {
			t.Errorf("RequestVote() response header = %v, want node 1, replica 1 to 2, group 1, cluster \"test\", "+
				"start number 1 and a 16-byte boot ID", h)
		}

		app, err := p.AppendEntries(ctx, &raftv1.AppendEntriesRequest{
			Header:       newRaftHeader(1, 2),
			Term:         term,
			LeaderId:     2,
			PrevLogIndex: 1,
			PrevLogTerm:  1,
			Entries:      []*raftv1.LogEntry{{Term: term}},
			LeaderCommit: 2,
		})
		must(t, err)
		if !app.GetSuccess() || app.GetTerm() != term {
			t.Fatalf("AppendEntries() = %v, want success in term %d", app, term)
		}

		app, err = p.AppendEntries(ctx, &raftv1.AppendEntriesRequest{
			Header:       newRaftHeader(1, 3),
			Term:         term - 1,
			LeaderId:     3,
			PrevLogIndex: 1,
			PrevLogTerm:  1,
		})
		must(t, err)
		if app.GetSuccess() || app.GetTerm() != term {
			t.Fatalf("AppendEntries() from a stale leader = %v, want a rejection with term %d", app, term)
		}
	})
}

func TestPeersMapErrorsToCodes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := startOneOfThreeNodes(t)
		ctx := testkit.Context(t)
		p := n.services.Peers()
		_, err := p.RequestVote(ctx, &raftv1.RequestVoteRequest{Header: newRaftHeader(99, 2), Term: 5, CandidateId: 2})
		wantCode(t, err, codes.NotFound)
		_, err = p.RequestVote(ctx, &raftv1.RequestVoteRequest{Header: newRaftHeader(1, 2), Term: 5, CandidateId: 3})
		wantCode(t, err, codes.InvalidArgument)
		_, err = p.AppendEntries(ctx, &raftv1.AppendEntriesRequest{Header: newRaftHeader(1, 2), Term: 0, LeaderId: 2})
		wantCode(t, err, codes.InvalidArgument)
		n.interceptingCore.setInterceptFunc(func(it dispatch.Routed) bool {
			_, ok := it.Msg.(*actors.RaftRPC)
			return ok
		})

		short, cancel := context.WithCancel(ctx)
		cancel()
		_, err = p.AppendEntries(short, &raftv1.AppendEntriesRequest{Header: newRaftHeader(1, 2), Term: 5, LeaderId: 2})
		wantCode(t, err, codes.Canceled)
		n.interceptingCore.setInterceptFunc(func(it dispatch.Routed) bool {
			it.Msg.(*actors.RaftRPC).Reply.OnRPCResponse(actors.RaftRPCResponse{Err: actors.ErrStopped})
			return true
		})
		_, err = p.AppendEntries(ctx, &raftv1.AppendEntriesRequest{Header: newRaftHeader(1, 2), Term: 5, LeaderId: 2})
		wantCode(t, err, codes.Unavailable)
		n.services.Close()
		_, err = p.RequestVote(ctx, &raftv1.RequestVoteRequest{Header: newRaftHeader(1, 2), Term: 5, CandidateId: 2})
		wantCode(t, err, codes.Unavailable)
	})
}

func wantCode(t *testing.T, err error, want codes.Code) {
	t.Helper()
	if status.Code(err) != want {
		t.Fatalf("call returned %v, want gRPC code %v", err, want)
	}
}
