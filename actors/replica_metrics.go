package actors

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// replicaMetrics holds the state that a replica needs only for metrics. It never affects behavior.
type replicaMetrics struct {
	*sharedState
	unwrittenAppends int // proposed appends not yet submitted to the LogWriter
	timedAppends     []timedAppend
	role             raftcore.Role // role and term at the last recordRole
	term             uint64
	// leaderlessSince is when the replica last lost its leader, by Counters.Nanos.
	leaderlessSince int64
}

// timedAppend is an append message whose replication latency is being measured. There is at most
// one per follower.
type timedAppend struct {
	to          raftcore.ReplicaID
	lastIndex   uint64 // index of the message's last entry
	sentAtNanos int64
}

// recordProposed records the queue time of this iteration's proposals. Consecutive proposals with
// the same admission time are observed in one call.
func (t *replicaMetrics) recordProposed(proposals []*Propose, now int64) {
	t.unwrittenAppends += len(proposals)
	since, same := int64(0), 0
	for _, p := range proposals {
		if p.AdmittedAtNanos != since {
			t.observeQueueTime(now-since, since, same)
			since, same = p.AdmittedAtNanos, 0
		}
		same++
	}
	t.observeQueueTime(now-since, since, same)
}

func (t *replicaMetrics) observeQueueTime(waited, since int64, n int) {
	if since != 0 && n > 0 {
		t.cfg.Counters.StageQueue.ObserveN(waited, n)
	}
}

// recordSent starts to time an append, unless one to the same follower is already being timed.
func (t *replicaMetrics) recordSent(m *raftpb.Message) {
	n, c := len(m.GetEntries()), t.cfg.Counters
	if n == 0 || c.Nanos == nil || m.GetType() != raftpb.MsgApp || t.findTimedSend(m.GetTo()) >= 0 {
		return
	}
	t.timedAppends = append(t.timedAppends, timedAppend{raftcore.ReplicaID(m.GetTo()), m.GetEntries()[n-1].GetIndex(), c.nowNanos()})
}

// recordAck records the replication latency once the follower has acknowledged the timed append.
func (t *replicaMetrics) recordAck(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgAppResp || m.GetReject() || len(t.timedAppends) == 0 {
		return
	}
	if i := t.findTimedSend(m.GetFrom()); i >= 0 && m.GetIndex() >= t.timedAppends[i].lastIndex {
		t.cfg.Counters.observeSince(&t.cfg.Counters.Replication, t.timedAppends[i].sentAtNanos)
		t.timedAppends = slices.Delete(t.timedAppends, i, i+1)
	}
}

func (t *replicaMetrics) findTimedSend(id uint64) int {
	return slices.IndexFunc(t.timedAppends, func(t timedAppend) bool { return t.to == raftcore.ReplicaID(id) })
}

// recordWritten records the latency of a log write that has become durable.
func (t *replicaMetrics) recordWritten(m *Persisted) {
	c := t.cfg.Counters
	if c.Nanos == nil {
		return
	}
	took := c.nowNanos() - m.submittedAtNanos
	c.LogWrite.Observe(took)
	if m.localAppendCount > 0 {
		c.StageFsync.ObserveN(took, m.localAppendCount)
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
	t.role, t.term = st.Role, st.Term
}

// recordLeader measures the periods without a known leader.
func (t *replicaMetrics) recordLeader(last, now *Status) {
	c := t.cfg.Counters
	switch {
	case c.Nanos == nil:
	case last == nil || last.Leader != 0 && now.Leader == 0:
		t.leaderlessSince = c.nowNanos()
	case last.Leader == 0 && now.Leader != 0:
		c.observeSince(&c.Leaderless, t.leaderlessSince)
	}
}
