package actors

import (
	"math"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// An idle group is quiesced: its replicas stop ticking, so no heartbeats are sent and no election
// timeout runs. CockroachDB also calls this quiescence, and TiKV calls it hibernation.
//
//   - The leader quiesces on a tick if it has no work in progress and all members have its whole
//     log. It sends KIND_QUIESCE to all of them.
//   - A follower that receives KIND_QUIESCE quiesces once it has applied the leader's whole log. If
//     its log differs, it sends KIND_WAKE to the leader.
//   - Any message other than a tick or a status query wakes a replica. A follower then sends
//     KIND_WAKE, unless the leader is already waiting for its response.
//
// A group quiesces without delay, even though a client may soon send more. Quiescing costs one
// message per member and waking costs none, whereas an awake group exchanges two per member on
// every tick. With thousands of partitions that each get one record per second, heartbeats would be
// nearly all of a node's work.
//
// The leader does not wait for members on a node that has been silent for an election timeout,
// because one dead node would keep all its groups awake. When the node returns, the Router sends
// NodeBack to every leader, which then catches its member up.
//
// Quiescence is safe because nodes monitor each other, and the Router sends SuspectNode to every
// replica when a node is silent or has restarted. A lost KIND_QUIESCE or KIND_WAKE is harmless: the
// election timeout of a replica that is awake expires, and its vote requests wake the others.
//
// The metadata group never quiesces.

// quiescence decides when an idle replica stops ticking and when it wakes.
type quiescence struct {
	*sharedState
	campaigner   *campaigner
	reconfigurer *reconfigurer

	// quiesced is set while the replica does not tick. Invariant: no component is busy then.
	quiesced          bool
	quiesceRequest    *Quiesce // the leader's request to quiesce, kept until this follower has caught up
	ticksSinceRequest int      // ticks since request arrived
	skippedTicks      int      // ticks that passed while quiesced, not yet given to the components
	// changedSinceTick is set by an event that the components must see before the replica may
	// quiesce, such as a leader change. The next tick clears it, and lastChangeTick records the
	// Raft tick count at that moment.
	changedSinceTick bool
	lastChangeTick   int
}

// tryQuiesceLeader quiesces the leader of an idle group and notifies the members. It must run
// before Raft's tick, because a heartbeat sent after KIND_QUIESCE would wake them.
func (q *quiescence) tryQuiesceLeader(busy func() bool) bool {
	if !q.cfg.GoesQuiet || q.leaderTerm == 0 || q.changedSinceTick || busy() || q.reconfigurer.promotionPending() || !q.core.CanQuiesceLeader(q.lastChangeTick, q.cfg.Gone) {
		return false
	}
	st := q.core.Status()
	for _, id := range slices.Concat(q.state.ConfState.GetVoters(), q.state.ConfState.GetLearners()) {
		if raftcore.ReplicaID(id) != q.log.Replica() {
			q.cfg.Sender.SendControl(q.nodeOf(raftcore.ReplicaID(id)), &raftv1.Control{
				Kind: raftv1.Control_KIND_QUIESCE, GroupId: uint64(q.cfg.Group), ReplicaId: id, Term: st.Term, Commit: uint64(st.Commit)})
		}
	}
	// Refresh the followers' progress now. A member may have come back since the last tick, and no
	// more ticks will run.
	q.reconfigurer.updateProgress()
	q.quiesce(int32(q.cfg.RetentionTicks))
	return true
}

// commitWaitTicksMax is how long a follower waits for the final commit index update before it wakes
// the leader. The update may have been lost, and a quiesced leader does not resend it, so the
// follower would otherwise start an election.
const commitWaitTicksMax = 3

// tryQuiesceFollower handles the leader's pending request to quiesce. The follower quiesces once it
// has stored and applied the leader's whole log. It may have to wait for the final commit index
// update, which can arrive after KIND_QUIESCE.
func (q *quiescence) tryQuiesceFollower(busy func() bool) {
	m := q.quiesceRequest
	if m == nil {
		return
	}
	st := q.core.Status()
	switch {
	// Drop the request: the replica has failed or quiesced, or its leader or log has changed.
	case q.failure != nil || q.quiesced || q.nodeOf(st.Leader) != m.From || st.Term == m.Term && st.LastIndex > m.Commit:
	case !busy() && q.core.CanQuiesceFollower(m.Term, m.Commit):
		q.quiesce(math.MaxInt32)
	case st.Term == m.Term && st.LastIndex == m.Commit && q.ticksSinceRequest < commitWaitTicksMax:
		return
	default:
		q.sendWake(m.From)
	}
	q.quiesceRequest = nil
}

func (q *quiescence) quiesce(notifyAfter int32) {
	q.quiesced = true
	q.cfg.Ticks.setNotifyAfter(notifyAfter)
	q.log.DropCache()
	q.cfg.Counters.QuietStarts.Add(1)
}

// wakesReplica reports whether a message wakes a quiesced replica. Ticks, status queries and long
// polls do not.
func wakesReplica(msg any) bool {
	switch m := msg.(type) {
	case *ConsumerGroupRequest:
		return !m.isStatusPoll()
	case mailboxDrained, ticksPending, runIterationRequest, *Inspect, *WaitReadable, *CancelWait, *SetRetention, *Quiesce, *SuspectNode, *NodeBack, actor.AutoReceiveMessage, actor.SystemMessage:
		return false
	}
	return true
}

// isLateResponse reports whether msg holds only responses to messages that this leader sent before
// it quiesced, from a member that is caught up. Such responses must not wake the group.
//
// They are common, because a read waits only for a majority, and one loop iteration can send
// several heartbeats.
func (q *quiescence) isLateResponse(msg any) bool {
	in, ok := msg.(*Inbound)
	if !ok || q.leaderTerm == 0 {
		return false
	}
	last := q.core.Status().LastIndex
	if !slices.ContainsFunc(q.reconfigurer.progress, func(p raftcore.Progress) bool { return p.Node == in.From && p.Match == last }) {
		return false
	}
	return !slices.ContainsFunc(in.Heartbeats, func(h *raftv1.GroupHeartbeat) bool {
		return !h.GetResponse() || h.GetTerm() != q.leaderTerm
	}) && !slices.ContainsFunc(in.Envelopes, func(e *raftv1.Envelope) bool {
		return e.GetType() != raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE || e.GetTerm() != q.leaderTerm || e.GetReject() || e.GetIndex() != uint64(last)
	})
}

// onSuspect wakes a quiesced replica if it depends on node n, which may be down. A leader with a
// member on n resumes its heartbeats. A follower whose leader is on n forgets that leader and
// campaigns, instead of waiting for a second election timeout.
func (q *quiescence) onSuspect(n raftcore.NodeID, after int) {
	// Cancel a pending quiesce request from the suspected leader.
	if q.quiesceRequest != nil && q.quiesceRequest.From == n {
		q.quiesceRequest = nil
	}
	q.changedSinceTick = true
	if !q.quiesced {
		return
	}
	switch {
	case q.leaderTerm != 0 && q.hasMember(n):
		q.wake()
	case q.leaderTerm == 0 && q.nodeOf(q.core.Status().Leader) == n:
		q.wake()
		q.campaigner.onNodeGone(n, after)
	}
}

// onNodeBack wakes a quiesced leader so that it catches up a member whose node has returned. It
// also keeps an awake leader from quiescing on stale information about that node.
func (q *quiescence) onNodeBack(n raftcore.NodeID) {
	q.changedSinceTick = true
	if q.quiesced && q.leaderTerm != 0 && q.hasMember(n) {
		q.wake()
	}
}

// wakeFor wakes the replica to handle msg. After a client request, the group can quiesce again as
// soon as the request is served. After any other message, it stays awake for at least one tick.
func (q *quiescence) wakeFor(msg any) {
	leaderAwake := q.leaderAwaitsResponse(msg)
	q.wake()
	switch msg.(type) {
	case *Propose, *ReadEnd, *ConsumerGroupRequest:
	default:
		q.changedSinceTick = true
	}
	if q.leaderTerm == 0 && !leaderAwake {
		q.sendWake(q.nodeOf(q.core.Status().Leader))
	}
}

// leaderAwaitsResponse reports whether msg is a new entry or a ReadIndex heartbeat from the leader.
// The leader is then already awake and needs no KIND_WAKE.
func (q *quiescence) leaderAwaitsResponse(msg any) bool {
	in, ok := msg.(*Inbound)
	st := q.core.Status()
	if !ok || in.From != q.nodeOf(st.Leader) {
		return false
	}
	return slices.ContainsFunc(in.Heartbeats, func(h *raftv1.GroupHeartbeat) bool {
		return h.GetTerm() == st.Term && len(h.GetContext()) > 0
	}) || slices.ContainsFunc(in.Envelopes, func(e *raftv1.Envelope) bool {
		n := len(e.GetEntries())
		return e.GetTerm() == st.Term && n > 0 && e.GetEntries()[n-1].GetIndex() > uint64(st.LastIndex)
	})
}

// wake resumes ticking.
func (q *quiescence) wake() {
	q.quiesced = false
	q.skippedTicks += q.cfg.Ticks.setNotifyAfter(0)
	q.cfg.Counters.QuietEnds.Add(1)
}

// clearChanged records that a tick has run since the last change.
func (q *quiescence) clearChanged() {
	if q.changedSinceTick {
		q.changedSinceTick, q.lastChangeTick = false, q.core.Ticks()
	}
}

// takeSkippedTicks returns the number of ticks that passed while the replica was quiesced, and
// resets it.
func (q *quiescence) takeSkippedTicks() int {
	skipped := q.skippedTicks
	q.skippedTicks = 0
	return skipped
}

func (q *quiescence) sendWake(leader raftcore.NodeID) {
	if leader != 0 {
		q.cfg.Sender.SendControl(leader, &raftv1.Control{Kind: raftv1.Control_KIND_WAKE, GroupId: uint64(q.cfg.Group), ReplicaId: uint64(q.log.Replica())})
	}
}
