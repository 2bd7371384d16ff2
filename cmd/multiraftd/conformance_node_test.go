package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// Election timeouts for the node under test. With the long timeout, the node keeps following a
// silent leader, and campaigns only when a test sends TimeoutNow. With the short timeout, the node
// soon campaigns by itself.
const (
	longElectionTimeout  = "1m"
	shortElectionTimeout = "250ms"
)

// Short names for the replica roles.
const (
	follower  = multiraftv1.ReplicaRole_REPLICA_ROLE_FOLLOWER
	candidate = multiraftv1.ReplicaRole_REPLICA_ROLE_CANDIDATE
	leader    = multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER
)

// raftState is the externally visible part of the server state in figure 2 of the Raft paper. It
// omits votedFor, which a test can observe only by requesting another vote.
type raftState struct {
	role                   multiraftv1.ReplicaRole
	term, leader           uint64
	lastIndex, commitIndex uint64
}

// nodeUnderTest is a real multiraftd process that runs as node 1, together with the fake peers that
// play nodes 2 and 3.
type nodeUnderTest struct {
	t            *testing.T
	ctx          context.Context
	cluster      *localcluster.Cluster
	configPath   string // path of the --config file, read at each start
	client       rpcClients
	peer2, peer3 *fakePeer
}

// startNodeUnderTest bootstraps a cluster of one multiraftd process and two fake peers. The node
// starts as a follower without a leader, in term 1, with one log entry. Its election timeout is one
// minute, so it does not start an election during a test.
func startNodeUnderTest(t *testing.T) *nodeUnderTest {
	t.Helper()
	requireBinaries(t)

	ctx, cancel := context.WithTimeout(t.Context(), e2eTimeout)
	t.Cleanup(cancel)
	config := filepath.Join(t.TempDir(), "config.yaml")
	c, err := localcluster.New(localcluster.Config{Bin: binDir, Dir: t.TempDir(), Flags: []string{"--config", config}})
	must(t, err)

	set := fmt.Sprintf("1=%s,2=%s,3=%s", c.PeerAddr(1), c.PeerAddr(2), c.PeerAddr(3))
	n := &nodeUnderTest{t: t, ctx: ctx, cluster: c, configPath: config}
	n.setElectionTimeout(longElectionTimeout)
	n.peer2 = startFakePeer(ctx, t, 2, c.PeerAddr(2), set)
	n.peer3 = startFakePeer(ctx, t, 3, c.PeerAddr(3), set)
	t.Cleanup(func() {
		must(t, c.Close())
		n.checkSentMessageInvariants()
	})
	n.start()
	n.wantRaftState(raftState{role: follower, term: 1, lastIndex: 1, commitIndex: 1})
	return n
}

// runSubtest runs f as a subtest. While f runs, the helpers of the node and its fake peers report
// failures to that subtest.
func (n *nodeUnderTest) runSubtest(name string, f func()) {
	all := []**testing.T{&n.t, &n.peer2.t, &n.peer3.t}
	n.t.Run(name, func(t *testing.T) {
		outer := n.t
		for _, at := range all {
			*at = t
		}
		defer func() {
			for _, at := range all {
				*at = outer
			}
		}()
		f()
	})
}

// start starts the multiraftd process, always with the same command line, and waits until its
// replica of the metadata Raft group is running.
func (n *nodeUnderTest) start() {
	n.t.Helper()
	for _, p := range []*fakePeer{n.peer2, n.peer3} {
		p.reconnect(n.dial(n.cluster.PeerAddr(1)))
	}

	must(n.t, n.cluster.Start(1))
	conn := n.dial(n.cluster.ClientAddr(1))
	n.client = rpcClients{multiraftv1.NewLogServiceClient(conn), multiraftv1.NewAdminServiceClient(conn)}
	testkit.Eventually(n.t, "the replica runs", func() bool {
		must(n.t, n.cluster.UnexpectedExitError())
		// Use a timeout, because an RPC to an exited process would block forever.
		ctx, cancel := context.WithTimeout(n.ctx, time.Second)
		defer cancel()
		st, err := n.client.admin.NodeStatus(ctx, &multiraftv1.NodeStatusRequest{})
		return err == nil && len(st.GetReplicas()) == 1 && st.GetReplicas()[0].GetTerm() > 0
	})
}

func (n *nodeUnderTest) dial(addr string) *grpc.ClientConn {
	n.t.Helper()
	quick := grpc.ConnectParams{
		Backoff: backoff.Config{
			BaseDelay:  10 * time.Millisecond,
			Multiplier: 1.5,
			MaxDelay:   100 * time.Millisecond,
		},
		MinConnectTimeout: time.Second,
	}

	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(quick), grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))
	must(n.t, err)
	n.t.Cleanup(func() { must(n.t, conn.Close()) })
	return conn
}

// killAndRestart kills the process with SIGKILL and starts it again.
func (n *nodeUnderTest) killAndRestart() {
	n.t.Helper()
	must(n.t, killNode(n.cluster, 1))
	n.start()
}

// setElectionTimeout sets the election timeout for the next start.
func (n *nodeUnderTest) setElectionTimeout(d string) {
	n.t.Helper()
	must(n.t, os.WriteFile(n.configPath, []byte("election-timeout: "+d+"\n"), 0o644))
}

// awaitMessagesProcessed waits until the node has processed all messages sent to it so far. It
// sends a pre-vote request on each open stream and one as a unary RPC, and waits for the responses.
// This works because messages are processed in order and a pre-vote changes no state.
func (n *nodeUnderTest) awaitMessagesProcessed() {
	n.t.Helper()
	for _, p := range []*fakePeer{n.peer2, n.peer3} {
		if p.stream != nil {
			p.send(&raftv1.Envelope{
				Type:    raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE,
				Term:    1,
				Index:   firstEntryPos.index,
				LogTerm: firstEntryPos.term,
			})

			p.awaitMessage("the answer to its pre-vote", func(e *raftv1.Envelope) bool {
				return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE
			})
		}
	}

	_, err := n.peer3.callRequestVote(requestVoteArgs{term: 1, lastLog: firstEntryPos, preVote: true})
	must(n.t, err)
}

// raftStateOnceIdle returns the replica's state after it has processed all messages sent so far.
func (n *nodeUnderTest) raftStateOnceIdle() raftState {
	n.t.Helper()
	n.awaitMessagesProcessed()
	r := n.fetchReplicaStatus()
	return raftState{r.GetRole(), r.GetTerm(), r.GetLeader(), r.GetLastIndex(), r.GetCommit()}
}

func (n *nodeUnderTest) fetchReplicaStatus() *multiraftv1.ReplicaStatus {
	n.t.Helper()
	st, err := n.client.admin.NodeStatus(n.ctx, &multiraftv1.NodeStatusRequest{GroupIds: []uint64{1}})
	must(n.t, err)
	if len(st.GetReplicas()) != 1 || st.GetReplicas()[0].GetFailure() != "" {
		n.t.Fatalf("NodeStatus(group 1) = %v, want one replica without a failure", st)
	}
	return st.GetReplicas()[0]
}

func (n *nodeUnderTest) wantRaftState(want raftState) {
	n.t.Helper()
	if got := n.raftStateOnceIdle(); got != want {
		n.t.Fatalf("Raft state of the node under test:\n got %+v\nwant %+v", got, want)
	}
}

// seedLog fills the node's log with one uncommitted entry for each given term, starting at index 2.
// Fake node 3 sends the entries. Afterward the node is a follower without a leader, and its current
// term is the last of the given terms.
func (n *nodeUnderTest) seedLog(terms ...uint64) {
	n.t.Helper()
	term := terms[len(terms)-1]
	n.peer3.wantAppendReply(appendEntriesArgs{term: term, prevLog: firstEntryPos, entryTerms: terms, leaderCommit: 1},
		successReply(term))
	n.killAndRestart()
	n.wantRaftState(raftState{role: follower, term: term, lastIndex: uint64(len(terms)) + 1, commitIndex: 1})
}

// becomeCandidate makes the node under test start an election immediately, and returns the term of
// that election. To trigger the election, fake node 2 acts as the leader and sends TimeoutNow.
func (n *nodeUnderTest) becomeCandidate() uint64 {
	n.t.Helper()
	s := n.raftStateOnceIdle()
	term := s.term
	if s.leader != 2 {
		term++
	}

	reply, err := n.peer2.callAppendEntries(appendEntriesArgs{term: term, prevLog: firstEntryPos, leaderCommit: 1})
	if err != nil || reply != successReply(term) {
		n.t.Fatalf("AppendEntries from node 2 in term %d = %+v, %v, want success", term, reply, err)
	}

	n.peer2.send(&raftv1.Envelope{Type: raftv1.MessageType_MESSAGE_TYPE_TIMEOUT_NOW, Term: term})
	return term + 1
}

// becomeLeader elects the node under test with the vote of fake node 2, and returns the new term.
func (n *nodeUnderTest) becomeLeader() uint64 {
	n.t.Helper()
	term := n.becomeCandidate()
	n.peer2.grantVote(n.peer2.awaitVoteRequest(term))
	testkit.Eventually(n.t, "the real node leads", func() bool { return n.fetchReplicaStatus().GetRole() == leader })
	return term
}

// readLog returns the node's log, starting at index 2. To obtain the log, it makes the node the
// leader and has fake node 3 claim an empty log. The node then sends every entry. The last entry is
// the no-op of the new term.
func (n *nodeUnderTest) readLog() []*raftv1.LogEntry {
	n.t.Helper()
	// Reject the first AppendEntries of the new term, whatever its index. The test cannot predict
	// that index, because the node may still be appending entries as the leader of the previous
	// term.
	term := n.becomeLeader()
	n.peer3.rejectAppend(n.peer3.awaitFirstAppendEntries(term), firstEntryPos.index)
	return n.peer3.catchUpFrom(term, firstEntryPos.index)
}

// wantLogTerms checks that the log, from index 2, has entries of exactly the given terms.
func (n *nodeUnderTest) wantLogTerms(terms ...uint64) {
	n.t.Helper()
	log := n.readLog()
	if len(log) < len(terms)+1 {
		n.t.Fatalf("the log has %d entries %v, want %d with terms %v and then a no-op",
			len(log), log, len(terms), terms)
	}

	for i, e := range log[:len(terms)] {
		want := entryData(uint64(i)+2, terms[i])
		if e.GetIndex() != uint64(i)+2 || e.GetTerm() != terms[i] || string(e.GetData()) != string(want) {
			n.t.Fatalf("log entry = %v, want index %d, term %d and data %q", e, i+2, terms[i], want)
		}
	}

	if own := log[len(terms)]; own.GetTerm() <= terms[len(terms)-1] || len(own.GetData()) > 0 {
		n.t.Fatalf("entry after the expected log = %v, want the no-op of a new term", own)
	}
}

// checkSentMessageInvariants checks two invariants over all messages that the node under test sent.
// Entries with the same index and term must be identical (Log Matching, figure 3 of the Raft
// paper). Terms must never decrease. If the test failed, checkSentMessageInvariants also logs the
// messages and the node's output.
func (n *nodeUnderTest) checkSentMessageInvariants() {
	entries := map[logPos]string{}
	for _, p := range []*fakePeer{n.peer2, n.peer3} {
		term := uint64(0)
		for _, e := range p.allReceivedMessages() {
			if n.t.Failed() {
				n.t.Logf("to node %d: %v", p.id, e)
			}

			switch e.GetType() {
			case raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE, raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE:
				continue // a pre-vote carries a future term, which may never start
			}

			if e.GetTerm() < term {
				n.t.Errorf("the node sent term %d after term %d, want terms that never decrease: %v",
					e.GetTerm(), term, e)
			}

			term = e.GetTerm()
			for _, entry := range e.GetEntries() {
				where := logPos{entry.GetIndex(), entry.GetTerm()}
				if first, ok := entries[where]; ok && first != string(entry.GetData()) {
					n.t.Errorf("the node sent two entries at %+v with data %q and %q, want identical data",
						where, first, entry.GetData())
				}
				entries[where] = string(entry.GetData())
			}
		}
	}

	if n.t.Failed() {
		n.t.Logf("the end of node 1's log:\n%s", n.cluster.LogTail(1))
	}
}
