package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// logPos is a position in a Raft log: an index and the term of the entry at that index.
type logPos struct{ index, term uint64 }

// firstEntryPos is the position of the first entry of every Raft log. That entry is committed at
// bootstrap.
var firstEntryPos = logPos{1, 1}

// appendEntriesArgs and requestVoteArgs hold the RPC arguments from figure 2 of the Raft paper.
// They omit the leader or candidate ID, which the sending peer fills in.
type appendEntriesArgs struct {
	term         uint64
	prevLog      logPos
	entryTerms   []uint64 // the term of each entry
	leaderCommit uint64
}

type requestVoteArgs struct {
	term                    uint64
	lastLog                 logPos
	preVote, leaderTransfer bool
}

// appendEntriesReply and requestVoteReply hold the RPC results from figure 2 of the Raft paper,
// plus the conflict hint of section 5.3.
type appendEntriesReply struct {
	term         uint64
	success      bool
	conflictHint logPos
}

type requestVoteReply struct {
	term    uint64
	granted bool
}

// successReply returns the expected reply to a successful AppendEntries.
func successReply(term uint64) appendEntriesReply {
	return appendEntriesReply{term: term, success: true}
}

// fakePeer plays node 2 or 3 for the multiraftd process under test, using only the generated gRPC
// stubs. The peer sends its requests as unary RPCs. It receives the node's Raft messages on the
// streaming Exchange RPC, and queues them until a test takes them. To send responses, the peer
// opens a second Exchange stream.
type fakePeer struct {
	raftv1.UnimplementedRaftServiceServer
	t                  *testing.T
	ctx                context.Context
	id                 uint64
	bootID             []byte
	bootstrapFlagValue string // the cluster's --bootstrap value

	stream     grpc.BidiStreamingClient[raftv1.ExchangeRequest, raftv1.ExchangeResponse]
	ackedIndex uint64 // highest index that ackAllAppendEntries has acknowledged

	mu sync.Mutex
	// rpcClient is connected to the node under test. It is replaced when that node restarts.
	rpcClient          raftv1.RaftServiceClient
	knownClusterID     string
	unconsumedMessages []*raftv1.Envelope
	receivedMessages   []*raftv1.Envelope // every message received, in order
	messageArrived     chan struct{}
	// snapshotChunks receives the chunks of the next snapshot. If it is nil, the peer rejects
	// snapshots.
	snapshotChunks chan []*raftv1.InstallSnapshotRequest
}

// startFakePeer starts a peer on addr, which must be its address in the bootstrap list.
func startFakePeer(ctx context.Context, t *testing.T, id uint64, addr, bootstrapList string) *fakePeer {
	t.Helper()
	p := &fakePeer{
		t:                  t,
		ctx:                ctx,
		id:                 id,
		bootID:             bytes.Repeat([]byte{byte(id)}, 16),
		bootstrapFlagValue: bootstrapList,
		messageArrived:     make(chan struct{}, 1),
	}

	l, err := net.Listen("tcp", addr)
	must(t, err)
	server := grpc.NewServer(grpc.WaitForHandlers(true))
	raftv1.RegisterRaftServiceServer(server, p)

	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	t.Cleanup(func() {
		server.Stop()
		must(t, <-served)
	})
	return p
}

// Probe handles the RPC with which the node under test contacts its peers during bootstrap. The
// peer adopts the cluster ID that node 1 generated, as a real node with a higher ID would.
func (p *fakePeer) Probe(ctx context.Context, _ *raftv1.ProbeRequest) (*raftv1.ProbeResponse, error) {
	founder, err := p.raftClient().Probe(ctx, &raftv1.ProbeRequest{})
	if err != nil {
		return nil, err
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	p.knownClusterID = founder.GetClusterId()
	hash := sha256.Sum256([]byte(p.bootstrapFlagValue))
	return &raftv1.ProbeResponse{
		State: min(founder.GetState(), raftv1.StoreState_STORE_STATE_FOUNDING), ClusterId: p.knownClusterID,
		StoreId: p.storeID(), NodeId: p.id, BootstrapHash: hash[:], Version: uint32(raftcore.LatestSupportedVersion),
	}, nil
}

// Exchange handles the stream of Raft messages from the node under test, and queues each message.
func (p *fakePeer) Exchange(stream grpc.BidiStreamingServer[raftv1.ExchangeRequest, raftv1.ExchangeResponse]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	if to := first.GetHandshake().GetToNode(); to != p.id {
		return status.Errorf(codes.FailedPrecondition, "to_node is %d, this is node %d", to, p.id)
	}

	if err := stream.Send(&raftv1.ExchangeResponse{
		Message: &raftv1.ExchangeResponse_Handshake{Handshake: p.handshake()},
	}); err != nil {
		return err
	}

	for {
		m, err := stream.Recv()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		p.enqueueMessages(m.GetFrame().GetEnvelopes())
	}
}

func (p *fakePeer) enqueueMessages(messages []*raftv1.Envelope) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unconsumedMessages = append(p.unconsumedMessages, messages...)
	p.receivedMessages = append(p.receivedMessages, messages...)
	select {
	case p.messageArrived <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// reconnect connects the peer to the newly started process of the node under test.
func (p *fakePeer) reconnect(conn *grpc.ClientConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rpcClient = raftv1.NewRaftServiceClient(conn)
	p.stream = nil
}

func (p *fakePeer) raftClient() raftv1.RaftServiceClient {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rpcClient
}

func (p *fakePeer) storeID() string { return fmt.Sprintf("store of node %d", p.id) }

func (p *fakePeer) rpcHeader() *raftv1.Header {
	return &raftv1.Header{ClusterId: p.clusterID(), FromNode: p.id, StartNumber: 1, BootId: p.bootID}
}

func (p *fakePeer) clusterID() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.knownClusterID
}

func (p *fakePeer) handshake() *raftv1.Handshake {
	return &raftv1.Handshake{
		Header:  p.rpcHeader(),
		StoreId: p.storeID(),
		ToNode:  1,
		Version: uint32(raftcore.LatestSupportedVersion),
	}
}

// metadataGroupHeader returns a header for the metadata Raft group, in which replica IDs equal node
// IDs.
func (p *fakePeer) metadataGroupHeader() *raftv1.Header {
	h := p.rpcHeader()
	h.GroupId = 1
	h.FromReplica = p.id
	h.ToReplica = 1
	return h
}

// entryData returns the payload of the test entry at the given index and term. The payload is not a
// valid metadata command, so every replica's state machine rejects it in the same way.
func entryData(index, term uint64) []byte {
	return fmt.Appendf(nil, "entry %d of term %d", index, term)
}

// callAppendEntries sends an AppendEntries RPC with this peer as the leader.
func (p *fakePeer) callAppendEntries(a appendEntriesArgs) (appendEntriesReply, error) {
	req := &raftv1.AppendEntriesRequest{
		Header:       p.metadataGroupHeader(),
		Term:         a.term,
		LeaderId:     p.id,
		PrevLogIndex: a.prevLog.index,
		PrevLogTerm:  a.prevLog.term,
		LeaderCommit: a.leaderCommit,
	}

	for i, term := range a.entryTerms {
		req.Entries = append(req.Entries, &raftv1.LogEntry{
			Term: term,
			Data: entryData(a.prevLog.index+1+uint64(i), term),
		})
	}

	r, err := p.raftClient().AppendEntries(p.ctx, req)
	return appendEntriesReply{r.GetTerm(), r.GetSuccess(), logPos{r.GetConflictIndex(), r.GetConflictTerm()}}, err
}

// callRequestVote sends a RequestVote RPC with this peer as the candidate.
func (p *fakePeer) callRequestVote(v requestVoteArgs) (requestVoteReply, error) {
	r, err := p.raftClient().RequestVote(p.ctx, &raftv1.RequestVoteRequest{
		Header:             p.metadataGroupHeader(),
		Term:               v.term,
		CandidateId:        p.id,
		LastLogIndex:       v.lastLog.index,
		LastLogTerm:        v.lastLog.term,
		PreVote:            v.preVote,
		LeadershipTransfer: v.leaderTransfer,
	})
	return requestVoteReply{r.GetTerm(), r.GetVoteGranted()}, err
}

// wantAppendReply sends an AppendEntries RPC and fails the test unless the reply equals want.
func (p *fakePeer) wantAppendReply(a appendEntriesArgs, want appendEntriesReply) {
	p.t.Helper()
	got, err := p.callAppendEntries(a)
	if err != nil || got != want {
		p.t.Fatalf("node %d sent AppendEntries %+v:\n got %+v, %v\nwant %+v", p.id, a, got, err, want)
	}
}

func (p *fakePeer) wantVoteReply(v requestVoteArgs, want requestVoteReply) {
	p.t.Helper()
	got, err := p.callRequestVote(v)
	if err != nil || got != want {
		p.t.Fatalf("node %d sent RequestVote %+v:\n got %+v, %v\nwant %+v", p.id, v, got, err, want)
	}
}

// send sends a Raft message, such as a response or TimeoutNow, to the node under test.
func (p *fakePeer) send(e *raftv1.Envelope) {
	p.t.Helper()
	if p.stream == nil {
		stream, err := p.raftClient().Exchange(p.ctx)
		must(p.t, err)
		must(p.t, stream.Send(&raftv1.ExchangeRequest{
			Message: &raftv1.ExchangeRequest_Handshake{Handshake: p.handshake()},
		}))

		answer, err := stream.Recv()
		must(p.t, err)
		if h := answer.GetHandshake(); h.GetHeader().GetFromNode() != 1 || h.GetToNode() != p.id {
			p.t.Fatalf("handshake response = %v, want one from node 1 to node %d", answer, p.id)
		}
		p.stream = stream
	}

	e.GroupId = 1
	e.FromReplica = p.id
	e.ToReplica = 1
	must(p.t, p.stream.Send(&raftv1.ExchangeRequest{Message: &raftv1.ExchangeRequest_Frame{
		Frame: &raftv1.Frame{Header: p.rpcHeader(), Envelopes: []*raftv1.Envelope{e}}}}))
}

// grantVote grants a vote or pre-vote request.
func (p *fakePeer) grantVote(v *raftv1.Envelope) {
	p.t.Helper()
	p.send(&raftv1.Envelope{Type: v.GetType() + 1, Term: v.GetTerm()})
}

// rejectVote rejects a vote request. Do not use it for a pre-vote: a pre-vote rejection must carry
// the voter's term, not the request's.
func (p *fakePeer) rejectVote(v *raftv1.Envelope) {
	p.t.Helper()
	p.send(&raftv1.Envelope{Type: v.GetType() + 1, Term: v.GetTerm(), Reject: true})
}

// ackEntries sends a successful AppendEntries response for all entries up to index.
func (p *fakePeer) ackEntries(term, index uint64) {
	p.t.Helper()
	p.send(&raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE, Term: term, Index: index})
}

// rejectAppend rejects an AppendEntries message. matchHint is the highest index at which the two
// logs may match.
func (p *fakePeer) rejectAppend(request *raftv1.Envelope, matchHint uint64) {
	p.t.Helper()
	p.send(&raftv1.Envelope{
		Type:       raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE,
		Term:       request.GetTerm(),
		Index:      request.GetIndex(),
		Reject:     true,
		RejectHint: matchHint,
	})
}

// awaitMessage waits until the node under test has sent a message for which match returns true. It
// removes the first such message from the queue and returns it.
func (p *fakePeer) awaitMessage(description string, match func(*raftv1.Envelope) bool) *raftv1.Envelope {
	p.t.Helper()
	for {
		if e := p.dequeueMatchingMessage(match); e != nil {
			return e
		}
		select {
		case <-p.messageArrived:
		case <-p.ctx.Done():
			p.t.Fatalf("node %d timed out waiting to receive %s", p.id, description)
		}
	}
}

func (p *fakePeer) dequeueMatchingMessage(match func(*raftv1.Envelope) bool) *raftv1.Envelope {
	p.mu.Lock()
	defer p.mu.Unlock()

	for i, e := range p.unconsumedMessages {
		if match(e) {
			p.unconsumedMessages = append(p.unconsumedMessages[:i:i], p.unconsumedMessages[i+1:]...)
			return e
		}
	}

	return nil
}

func (p *fakePeer) allReceivedMessages() []*raftv1.Envelope {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.receivedMessages[:len(p.receivedMessages):len(p.receivedMessages)]
}

func (p *fakePeer) awaitVoteRequest(term uint64) *raftv1.Envelope {
	p.t.Helper()
	return p.awaitMessage(fmt.Sprintf("RequestVote of term %d", term), func(e *raftv1.Envelope) bool {
		return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_VOTE && e.GetTerm() == term
	})
}

// awaitAppendEntries waits for a non-empty AppendEntries with the given term and prevLogIndex.
func (p *fakePeer) awaitAppendEntries(term, prevLogIndex uint64) *raftv1.Envelope {
	p.t.Helper()
	return p.awaitMessage(fmt.Sprintf("AppendEntries of term %d with entries after index %d", term, prevLogIndex),
		func(e *raftv1.Envelope) bool {
			return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_APPEND && e.GetTerm() == term &&
				e.GetIndex() == prevLogIndex && len(e.GetEntries()) > 0
		})
}

// awaitProbe waits for an AppendEntries with the given term and prevLogIndex. It is empty if the next
// entry is not in the leader's cache.
func (p *fakePeer) awaitProbe(term, prevLogIndex uint64) *raftv1.Envelope {
	p.t.Helper()
	return p.awaitMessage(fmt.Sprintf("AppendEntries of term %d after index %d", term, prevLogIndex),
		func(e *raftv1.Envelope) bool {
			return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_APPEND && e.GetTerm() == term &&
				e.GetIndex() == prevLogIndex
		})
}

// catchUpFrom confirms that the logs match at the given index. It returns the entries that follow, at
// least up to the first one of the leader's term.
func (p *fakePeer) catchUpFrom(term, match uint64) []*raftv1.LogEntry {
	p.t.Helper()
	entries := p.awaitProbe(term, match).GetEntries()
	p.ackEntries(term, match)
	for len(entries) == 0 || entries[len(entries)-1].GetTerm() != term {
		entries = append(entries, p.awaitAppendEntries(term, match+uint64(len(entries))).GetEntries()...)
	}
	return entries
}

// awaitFirstAppendEntries waits for the first non-empty AppendEntries of the given term, at any
// index.
func (p *fakePeer) awaitFirstAppendEntries(term uint64) *raftv1.Envelope {
	p.t.Helper()
	return p.awaitMessage(fmt.Sprintf("AppendEntries of term %d", term), func(e *raftv1.Envelope) bool {
		return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_APPEND && e.GetTerm() == term && len(e.GetEntries()) > 0
	})
}

// awaitCommitIndex waits for an AppendEntries with the given term and commit index.
func (p *fakePeer) awaitCommitIndex(term, commit uint64) {
	p.t.Helper()
	p.awaitMessage(fmt.Sprintf("AppendEntries of term %d with commit index %d", term, commit),
		func(e *raftv1.Envelope) bool {
			return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_APPEND && e.GetTerm() == term &&
				e.GetCommit() == commit
		})
}

// ackAllAppendEntries acknowledges every queued AppendEntries. It returns the highest index that
// this or an earlier call has acknowledged.
func (p *fakePeer) ackAllAppendEntries() uint64 {
	p.t.Helper()
	for {
		e := p.dequeueMatchingMessage(func(e *raftv1.Envelope) bool {
			return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_APPEND
		})
		if e == nil {
			return p.ackedIndex
		}
		p.ackedIndex = max(p.ackedIndex, e.GetIndex()+uint64(len(e.GetEntries())))
		p.ackEntries(e.GetTerm(), p.ackedIndex)
	}
}
