package dispatch

import (
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// groupsPerTermQueryMax keeps a query and its response within the overhead that a frame allows.
const groupsPerTermQueryMax = 1024

// quiescedReader serves linearizable reads of quiesced Raft groups without waking them (invariant 79).
// A monitoring tool asks for the offsets of all partitions, and a ReadIndex for each would delay the
// writes to the busy ones.
//
// It takes the steps of ReadIndex between Routers instead of replicas. A quiesced leader has applied
// its whole log, so its published status has every write that it has acknowledged. The Router then
// asks the other voters' nodes for their published terms, with one query for many Raft groups. If a
// majority is still in the leader's term, no later leader had been elected when the read arrived.
//
// Any other outcome passes the read on to the replica, which wakes and runs a ReadIndex.
type quiescedReader struct {
	*routerState
	reads       []*quiescedRead // in order of arrival; may include finished reads
	peers       []*termQueryQueue
	lastQueryID uint64 // unique across restarts
	currentTick int
}

// quiescedRead is a read that waits for a majority to confirm the leader's term.
type quiescedRead struct {
	request       *actors.ReadEndOffset // nil once the read is finished
	replica       *ReplicaHandle
	leader        *actors.Status // as of the read's arrival
	missingVoters int
	arrivedAtTick int
}

func (read *quiescedRead) isFinished() bool { return read.request == nil }

// finish returns the request, which the caller must complete, fail or pass on.
func (read *quiescedRead) finish() *actors.ReadEndOffset {
	request := read.request
	read.request = nil
	return request
}

// termQueryQueue holds the reads that wait for one peer. At most one query is in flight. A read that
// arrives meanwhile waits for the next, because the peer may have responded before the read began.
type termQueryQueue struct {
	node            raftcore.NodeID
	unsent, inQuery []*quiescedRead
	queryID         uint64
	sentAtTick      int
}

func newQuiescedReader(r *routerState) quiescedReader {
	return quiescedReader{routerState: r, lastQueryID: r.cfg.Replica.Start << queryIDCounterBits}
}

// tryServe takes over the read if the replica is a quiesced leader, and reports whether it did. The
// caller must then call sendQueries.
func (q *quiescedReader) tryServe(h *ReplicaHandle, request *actors.ReadEndOffset) bool {
	leader := h.Status.Load()
	if !isSettledLeader(leader) || h.Status.CurrentTerm() != leader.Term ||
		!q.cfg.Replica.VersionGate.Version().Has(raftcore.FeatureTermQueries) {
		return false
	}
	if len(leader.Voters) == 1 {
		request.Complete(leader)
		return true
	}

	read := &quiescedRead{request, h, leader, len(leader.Voters) / 2, q.currentTick}
	q.reads = append(q.reads, read)
	for _, n := range leader.Voters {
		if n != leader.Node {
			peer := q.queueFor(n)
			peer.unsent = append(peer.unsent, read)
		}
	}
	return true
}

// isSettledLeader reports whether s is the status of a quiesced leader with a single set of voters.
func isSettledLeader(s *actors.Status) bool {
	return s != nil && s.Quiet && s.Role == raftcore.Leader && s.AppliedTerm == s.Term && s.Applied == s.Last &&
		!s.Joint && slices.Contains(s.VoterIDs, s.Replica)
}

func (q *quiescedReader) queueFor(n raftcore.NodeID) *termQueryQueue {
	for _, peer := range q.peers {
		if peer.node == n {
			return peer
		}
	}

	peer := &termQueryQueue{node: n}
	q.peers = append(q.peers, peer)
	return peer
}

// sendQueries sends a query to each peer that has waiting reads and no query in flight.
func (q *quiescedReader) sendQueries() {
	for _, peer := range q.peers {
		if len(peer.inQuery) > 0 {
			continue
		}

		var groups []uint64
		for len(peer.unsent) > 0 && len(groups) < q.cfg.Limits.GroupsPerQueryMax {
			if read := peer.unsent[0]; !read.isFinished() {
				peer.inQuery = append(peer.inQuery, read)
				groups = append(groups, uint64(read.replica.Group))
			}
			peer.unsent = peer.unsent[1:]
		}
		if len(groups) == 0 {
			continue
		}

		q.lastQueryID++
		peer.queryID, peer.sentAtTick = q.lastQueryID, q.currentTick
		q.cfg.Sender.SendControl(peer.node, &raftv1.Control{
			Kind: raftv1.Control_KIND_ASK_TERMS, Question: peer.queryID, GroupIds: groups,
		})
	}
}

// serveQuery responds to a peer with the published terms of this node's replicas.
func (q *quiescedReader) serveQuery(from raftcore.NodeID, query *raftv1.Control) {
	groups := query.GetGroupIds()
	if _, isMember := q.meta.Node(from); !isMember || len(groups) > groupsPerTermQueryMax {
		return
	}

	response := &raftv1.Control{
		Kind:       raftv1.Control_KIND_TERMS,
		Question:   query.GetQuestion(),
		ReplicaIds: make([]uint64, len(groups)),
		Terms:      make([]uint64, len(groups)),
	}
	for i, g := range groups {
		if h, ok := q.replicasByGroup[raftcore.GroupID(g)]; ok {
			response.ReplicaIds[i], response.Terms[i] = uint64(h.Replica), h.Status.CurrentTerm()
		}
	}

	q.cfg.Sender.SendControl(from, response)
}

// handleResponse counts a peer's terms toward the reads of the query in flight.
func (q *quiescedReader) handleResponse(ctx actor.Context, from raftcore.NodeID, response *raftv1.Control) {
	i := slices.IndexFunc(q.peers, func(peer *termQueryQueue) bool { return peer.node == from })
	if i < 0 {
		return
	}

	peer, replicas, terms := q.peers[i], response.GetReplicaIds(), response.GetTerms()
	if response.GetQuestion() != peer.queryID || len(replicas) != len(peer.inQuery) || len(terms) != len(replicas) {
		return
	}

	for i, read := range peer.inQuery {
		if read.isFinished() {
			continue
		}
		if terms[i] != read.leader.Term || !slices.Contains(read.leader.VoterIDs, raftcore.ReplicaID(replicas[i])) {
			q.passToReplica(ctx, read)
			continue
		}

		read.missingVoters--
		if read.missingVoters == 0 {
			read.finish().Complete(read.leader)
		}
	}

	peer.inQuery = nil
	q.sendQueries()
}

func (q *quiescedReader) passToReplica(ctx actor.Context, read *quiescedRead) {
	ctx.Send(read.replica.PID, read.finish())
}

// tick gives up on the queries and reads that have waited for half an election timeout, and frees the
// finished reads. A query is not repeated, because ReadIndex has its own retries.
func (q *quiescedReader) tick(ctx actor.Context) {
	q.currentTick++
	expiredAtTick := q.currentTick - max(2, q.electionTimeoutTicks()/2)
	for _, read := range q.reads {
		if !read.isFinished() && read.arrivedAtTick <= expiredAtTick {
			q.passToReplica(ctx, read)
		}
	}

	q.reads = slices.DeleteFunc(q.reads, (*quiescedRead).isFinished)
	for _, peer := range q.peers {
		peer.unsent = slices.DeleteFunc(peer.unsent, (*quiescedRead).isFinished)
		if peer.sentAtTick <= expiredAtTick {
			peer.inQuery = nil
		}
	}

	q.sendQueries()
	q.peers = slices.DeleteFunc(q.peers, func(peer *termQueryQueue) bool { return len(peer.inQuery) == 0 })
}

// failReads fails the unfinished reads when the Router stops.
func (q *quiescedReader) failReads() {
	for _, read := range q.reads {
		if !read.isFinished() {
			read.finish().Fail(actors.ErrStopped)
		}
	}
}
