package actors

import (
	"math"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// An idle Raft group is quiesced: its replicas stop ticking, so no heartbeats are sent and no
// election timeout runs. CockroachDB also calls this quiescence, and TiKV calls it hibernation.
//
//   - The leader quiesces on a tick if it has no work in progress and all members have its whole
//     log. It sends the control message KIND_QUIESCE to all of them.
//   - A follower that receives KIND_QUIESCE quiesces once it has applied the leader's whole log. If
//     its log differs, it wakes the leader with the control message KIND_WAKE.
//   - Any message other than a tick or a status query wakes a replica. A follower then sends
//     KIND_WAKE, unless the leader is already waiting for its response.
//
// A Raft group quiesces without delay, even if a client may soon send more. Quiescing costs one
// message per member, and waking costs none. Staying awake costs two messages per member on every
// tick. With thousands of partitions that each get one record per second, heartbeats would be
// nearly all of a node's work.
//
// The leader does not wait for members on a node that has been silent for an election timeout.
// Otherwise one dead node would keep all its Raft groups awake. When the node returns, the Router
// sends NodeReachable to every leader, and the leader replicates the missed entries.
//
// Quiescence is safe because nodes monitor each other. The Router sends NodeSuspectedDown to every
// replica when a node is silent or has restarted. A lost KIND_QUIESCE or KIND_WAKE is harmless: a
// replica that stays awake reaches its election timeout, and its vote requests wake the others.
//
// The metadata Raft group never quiesces.

// quiescence decides when an idle replica stops ticking and when it wakes.
type quiescence struct {
	*sharedState
	campaigner        *campaigner
	membershipChanger *membershipChanger

	// quiesced is set while the replica is idle and does not tick. A quiesced replica has no
	// pending work.
	quiesced bool
	// The leader's request to quiesce; kept until this follower catches up.
	quiesceRequest            *LeaderQuiesced
	ticksSinceQuiesceRequest  int // ticks since quiesceRequest arrived
	ticksSkippedWhileQuiesced int // ticks that passed while quiesced and are not processed yet
	// mustTickBeforeQuiescing prevents quiescing until the next tick. It is set after an event that
	// the replica must process first, such as a leader change. lastStateChangeTick is Raft's tick
	// count at the first tick after the latest such event.
	mustTickBeforeQuiescing bool
	lastStateChangeTick     int
}

// tryQuiesceLeader quiesces the leader (stops its ticks) if the Raft group is idle, and asks the
// other members to quiesce too. It must run before Raft is ticked. The tick would send a heartbeat,
// which would arrive after the request and wake the members again.
func (q *quiescence) tryQuiesceLeader(hasPendingWork func() bool) bool {
	if !q.cfg.GoesQuiet || q.leaderTerm == 0 || q.mustTickBeforeQuiescing || hasPendingWork() ||
		q.membershipChanger.isLearnerPromotionPending() ||
		!q.raftCore.CanQuiesceLeader(q.lastStateChangeTick, q.cfg.Gone) {
		return false
	}

	st := q.raftCore.Status()
	for _, id := range slices.Concat(q.appliedState.ConfState.GetVoters(), q.appliedState.ConfState.GetLearners()) {
		if raftcore.ReplicaID(id) != q.log.Replica() {
			q.cfg.Sender.SendControl(q.nodeOf(raftcore.ReplicaID(id)), &raftv1.Control{
				Kind:      raftv1.Control_KIND_QUIESCE,
				GroupId:   uint64(q.cfg.Group),
				ReplicaId: id,
				Term:      st.Term,
				Commit:    uint64(st.Commit),
			})
		}
	}

	// Update the followers' replication progress in the published Status one last time. A follower
	// may have reconnected since the last tick, and a quiesced leader does not update the progress.
	q.membershipChanger.updateMemberProgress()
	q.quiesce(int32(q.cfg.RetentionTicks))
	return true
}

// commitUpdateWaitTicksMax is how long a follower that was asked to quiesce waits for the leader's
// final commit index. After this time, the follower wakes the leader.
//
// The limit is needed because a quiesced leader does not resend a lost commit index update. The
// follower would stay awake without heartbeats, and would start an election.
const commitUpdateWaitTicksMax = 3

// tryQuiesceFollower handles the leader's pending request to quiesce (KIND_QUIESCE). The follower
// quiesces once it has stored and applied the leader's whole log. It may have to wait for the final
// commit index update, which can arrive after the request.
func (q *quiescence) tryQuiesceFollower(hasPendingWork func() bool) {
	m := q.quiesceRequest
	if m == nil {
		return
	}

	st := q.raftCore.Status()
	switch {
	// Ignore the request to quiesce if the replica has failed or is already quiesced, or if its
	// leader or log has changed since the request was sent.
	case q.fatalErr != nil || q.quiesced || q.nodeOf(st.Leader) != m.From ||
		st.Term == m.Term && st.LastIndex > m.Commit:
	case !hasPendingWork() && q.raftCore.CanQuiesceFollower(m.Term, m.Commit):
		q.quiesce(math.MaxInt32)
	case st.Term == m.Term && st.LastIndex == m.Commit && q.ticksSinceQuiesceRequest < commitUpdateWaitTicksMax:
		return
	default:
		q.sendWakeToLeader(m.From)
	}

	q.quiesceRequest = nil
}

func (q *quiescence) quiesce(notifyAfterTicks int32) {
	// Keep retrying a truncation that waits for the cluster version or for scarce disk space.
	if q.log.DeadBytes() > 0 {
		notifyAfterTicks = min(notifyAfterTicks, int32(q.cfg.RetentionTicks))
	}

	q.quiesced = true
	q.cfg.Ticks.setNotifyThreshold(notifyAfterTicks)
	q.log.DropCache()
	q.dropRecentEntries()
	q.cfg.Counters.Quiescings.Add(1)
}

// wakeMode is the effect of a message on a quiesced (idle) replica.
type wakeMode int

const (
	staysQuiesced wakeMode = iota
	// wakesUntilServed is for client requests. The Raft group can quiesce again at the next tick.
	wakesUntilServed
	// wakesUntilNextTick keeps the replica awake until it has processed a tick.
	wakesUntilNextTick
)

// wakeModeOf returns the effect of msg on a quiesced (idle) replica. Ticks, status queries and
// requests that wait for new records do not wake it.
//
// PeerUnreachable, which reports a lost append, does not wake it either. One broken connection
// sends that message to thousands of Raft groups, and they would all wake together. The Router
// wakes their leaders in batches instead.
func wakeModeOf(msg any) wakeMode {
	switch m := msg.(type) {
	case Request:
		return m.wakeMode()
	case mailboxDrained, ticksPending, loopIterationRequest, *CancelWaitReadable, *LeaderQuiesced, *FollowerLagNotice,
		*CommitUpdatesWanted, *PeerUnreachable, *NodeSuspectedDown, *NodeReachable, *backgroundReadDone,
		actor.AutoReceiveMessage, actor.SystemMessage:
		return staysQuiesced
	}
	return wakesUntilNextTick
}

// isLateResponse reports whether msg is a late response, which must not wake the quiesced leader. A
// late response comes from a follower that has the whole log, and responds only to messages that
// the leader sent before it quiesced.
//
// Late responses are common. A linearizable read waits only for a majority of the heartbeat
// responses, and one event loop iteration can send several heartbeats.
func (q *quiescence) isLateResponse(msg any) bool {
	in, ok := msg.(*InboundMessages)
	if !ok || q.leaderTerm == 0 {
		return false
	}

	last := q.raftCore.Status().LastIndex
	if !slices.ContainsFunc(q.membershipChanger.memberProgress, func(p raftcore.Progress) bool {
		return p.Node == in.From && p.Match == last
	}) {
		return false
	}

	return !slices.ContainsFunc(in.Heartbeats, func(h *raftv1.GroupHeartbeat) bool {
		return !h.GetResponse() || h.GetTerm() != q.leaderTerm
	}) && !slices.ContainsFunc(in.Envelopes, func(e *raftv1.Envelope) bool {
		return e.GetType() != raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE || e.GetTerm() != q.leaderTerm ||
			e.GetReject() || e.GetIndex() != uint64(last)
	})
}

// onNodeSuspectedDown handles a report that node n may be down. A quiesced leader with a member on
// node n wakes and resumes its heartbeats. A quiesced follower whose leader is on node n wakes and
// campaigns, without waiting for another election timeout.
func (q *quiescence) onNodeSuspectedDown(n raftcore.NodeID, delayTicks int) {
	// Cancel a pending quiesce request from the suspected leader.
	if q.quiesceRequest != nil && q.quiesceRequest.From == n {
		q.quiesceRequest = nil
	}

	q.mustTickBeforeQuiescing = true
	if !q.quiesced {
		return
	}

	switch {
	case q.leaderTerm != 0 && q.hasMemberOnNode(n):
		q.wake()
	case q.leaderTerm == 0 && q.nodeOf(q.raftCore.Status().Leader) == n:
		q.wake()
		q.campaigner.onNodeExited(n, delayTicks)
	}
}

// onNodeReachable handles a report that node n is reachable again. If this replica is a quiesced
// leader with a member on node n, it wakes to replicate the missed entries. A leader that is
// already awake stays awake for one more tick, because its information about node n is stale.
func (q *quiescence) onNodeReachable(n raftcore.NodeID) {
	q.mustTickBeforeQuiescing = true
	if q.quiesced && q.leaderTerm != 0 && q.hasMemberOnNode(n) {
		q.wake()
	}
}

// wakeForMessage wakes the replica to handle msg. If msg is a client request, the Raft group can
// quiesce again as soon as the request is served. After any other message, the replica stays awake
// for at least one tick.
func (q *quiescence) wakeForMessage(msg any) {
	leaderAwake := q.leaderAwaitsResponse(msg)
	q.wake()
	if wakeModeOf(msg) == wakesUntilNextTick {
		q.mustTickBeforeQuiescing = true
	}

	if q.leaderTerm == 0 && !leaderAwake {
		q.sendWakeToLeader(q.nodeOf(q.raftCore.Status().Leader))
	}
}

// leaderAwaitsResponse reports whether msg carries a new entry or a ReadIndex heartbeat from the
// leader. If so, the leader is already awake, and the follower need not send it a wake message
// (KIND_WAKE).
func (q *quiescence) leaderAwaitsResponse(msg any) bool {
	in, ok := msg.(*InboundMessages)
	st := q.raftCore.Status()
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

// wake ends quiescence: the replica receives and processes ticks again.
func (q *quiescence) wake() {
	q.quiesced = false
	q.ticksSkippedWhileQuiesced += q.cfg.Ticks.setNotifyThreshold(0)
	q.cfg.Counters.QuietEnds.Add(1)
}

// allowQuiescing is called after a tick. If the replica had to stay awake until that tick,
// it may now quiesce again.
func (q *quiescence) allowQuiescing() {
	if q.mustTickBeforeQuiescing {
		q.mustTickBeforeQuiescing, q.lastStateChangeTick = false, q.raftCore.TickCount()
	}
}

// takeSkippedTicks returns the number of ticks that passed while the replica was quiesced, and
// resets it.
func (q *quiescence) takeSkippedTicks() int {
	skipped := q.ticksSkippedWhileQuiesced
	q.ticksSkippedWhileQuiesced = 0
	return skipped
}

func (q *quiescence) sendWakeToLeader(leader raftcore.NodeID) {
	if leader != 0 {
		q.cfg.Sender.SendControl(leader, &raftv1.Control{
			Kind:      raftv1.Control_KIND_WAKE,
			GroupId:   uint64(q.cfg.Group),
			ReplicaId: uint64(q.log.Replica()),
		})
	}
}
