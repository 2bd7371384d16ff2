package actors

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// replicaMetrics holds the state that a replica needs only for metrics. It never affects behavior.
type replicaMetrics struct {
	*sharedState
	proposalsAwaitingLogWrite int // proposed appends not yet submitted to the LogWriter
	appendsBeingTimed         []timedAppend
	// role and term are the values at the last call of recordRole.
	role raftcore.Role
	term uint64
	// leaderlessSinceNanos is the monotonic time at which the replica last lost its leader.
	leaderlessSinceNanos int64
}

// timedAppend is an append message whose replication latency is being measured. There is at most
// one per follower.
type timedAppend struct {
	to          raftcore.ReplicaID
	lastIndex   uint64 // index of the message's last entry
	sentAtNanos int64
}

// recordProposed records how long each proposal was queued before it was proposed to Raft.
// Consecutive proposals with the same AdmittedAtNanos share one histogram update.
func (t *replicaMetrics) recordProposed(proposals []*Propose, nowNanos int64) {
	t.proposalsAwaitingLogWrite += len(proposals)
	since := int64(0)
	same := 0
	for _, p := range proposals {
		if p.AdmittedAtNanos != since {
			t.observeQueueTime(nowNanos-since, since, same)
			since, same = p.AdmittedAtNanos, 0
		}
		same++
	}
	t.observeQueueTime(nowNanos-since, since, same)
}

func (t *replicaMetrics) observeQueueTime(waitedNanos, admittedAtNanos int64, n int) {
	if admittedAtNanos != 0 && n > 0 {
		t.cfg.Counters.StageQueue.ObserveN(waitedNanos, n)
	}
}

// startReplicationTimer starts measuring the replication latency of a MsgApp. Only one message per
// follower is measured at a time.
func (t *replicaMetrics) startReplicationTimer(m *raftpb.Message) {
	n := len(m.GetEntries())
	c := t.cfg.Counters
	if n == 0 || c.Nanos == nil || m.GetType() != raftpb.MsgApp || t.findTimedAppend(m.GetTo()) >= 0 {
		return
	}
	t.appendsBeingTimed = append(t.appendsBeingTimed, timedAppend{
		raftcore.ReplicaID(m.GetTo()), m.GetEntries()[n-1].GetIndex(), c.nowNanos(),
	})
}

// recordReplicationLatency records the replication latency once the follower has acknowledged the
// timed append.
func (t *replicaMetrics) recordReplicationLatency(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgAppResp || m.GetReject() || len(t.appendsBeingTimed) == 0 {
		return
	}
	if i := t.findTimedAppend(m.GetFrom()); i >= 0 && m.GetIndex() >= t.appendsBeingTimed[i].lastIndex {
		t.cfg.Counters.observeSince(&t.cfg.Counters.Replication, t.appendsBeingTimed[i].sentAtNanos)
		t.appendsBeingTimed = slices.Delete(t.appendsBeingTimed, i, i+1)
	}
}

func (t *replicaMetrics) findTimedAppend(id uint64) int {
	return slices.IndexFunc(t.appendsBeingTimed, func(t timedAppend) bool { return t.to == raftcore.ReplicaID(id) })
}

// recordWriteLatency records the latency of a log write that has become durable.
func (t *replicaMetrics) recordWriteLatency(m *WriteCompleted) {
	c := t.cfg.Counters
	if c.Nanos == nil {
		return
	}

	took := m.completedAtNanos - m.submittedAtNanos
	c.LogWrite.Observe(took)
	if m.proposalCount > 0 {
		c.StageFsync.ObserveN(took, m.proposalCount)
	}
}

// recordRole counts elections and term changes.
func (t *replicaMetrics) recordRole(st raftcore.Status) {
	if st.Role != raftcore.Follower && t.role == raftcore.Follower {
		t.cfg.Counters.Elections.Add(1)
	}
	if st.Term > t.term {
		t.cfg.Counters.TermChanges.Add(1)
	}
	t.role = st.Role
	t.term = st.Term
}

// recordLeaderChange measures how long the replica was without a known leader, by comparing its
// previous and current status.
func (t *replicaMetrics) recordLeaderChange(previous, current *Status) {
	c := t.cfg.Counters
	switch {
	case c.Nanos == nil:
	case previous == nil || previous.Leader != 0 && current.Leader == 0:
		t.leaderlessSinceNanos = c.nowNanos()
	case previous.Leader == 0 && current.Leader != 0:
		c.observeSince(&c.Leaderless, t.leaderlessSinceNanos)
	}
}
