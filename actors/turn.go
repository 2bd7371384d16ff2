package actors

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// turn flushes what the messages since the last one asked for. Its order:
//
//	time       after Raft's messages, which were stepped as they came: a heartbeat that waited in the mailbox must count before
//	           the timeout that it prevents
//	handover   before the proposals, which wait for its end
//	proposals  and reads, so that one flush has them all
//	flush      what Raft makes of it, to the disk, to the peers and to the state machine
//	snapshots  and canonical calls: each is stepped alone, and flushed, so that Raft's answer can be told from others
//	quiet      when all that came before it is stored or under way
//	publish    what others may know
func (r *Replica) turn() {
	if r.failure != nil {
		r.end()
		return
	}
	r.tick()
	r.handover.pursue()
	r.coordination.begin()
	r.appends.propose()
	r.settings.confirm()
	r.reads.askIndex()
	r.flush(nil)
	r.coordination.hear()
	r.installSnapshots()
	r.stepUnaries()
	r.applier.discardLate()
	r.handover.hurry()
	r.quiescence.heed(r.underWay)
	r.traces.endTurn()
	r.publish()
}

// tick passes on the ticks since the last turn, at most ElectionTicks-1: a backlog would fire CheckQuorum
// twice and depose a healthy leader.
func (r *Replica) tick() {
	n := r.cfg.Ticks.take()
	if r.quiescence.quiet {
		r.nap(n)
		return
	}
	r.quiescence.late += n
	r.sleepOn(r.quiescence.takeSlept())
	if n > 0 && r.quiescence.rest(r.underWay) {
		r.quiescence.slept = n
		r.traces.rest()
		return
	}
	n = min(n, r.cfg.ElectionTicks-1)
	for _, p := range r.parts() {
		p.age(n)
	}
	r.traces.age(n)
	if n > 0 {
		r.quiescence.shown()
		r.log.LetGo(r.steering.held())
	}
}

// nap is what a quiet leader does every RetentionTicks.
func (r *Replica) nap(ticks int) {
	if r.sleepOn(ticks); len(r.appends.proposals) > 0 {
		r.quiescence.wake()
	}
}

// sleepOn lets time pass for what comes by itself, however quiet a group is: records grow too old, and producers are silent.
func (r *Replica) sleepOn(ticks int) {
	if ticks > 0 {
		r.retention.age(ticks)
		r.producers.age(ticks)
		r.coordination.age(ticks)
	}
}

// underWay says that a part of this replica has something under way.
func (r *Replica) underWay() bool {
	for _, p := range r.parts() {
		if p.underWay() {
			return true
		}
	}
	return false
}

// flush takes Readys until there is none. Answers that Raft has for u go to u instead of to its peer.
func (r *Replica) flush(u *Unary) (answered bool) {
	for {
		eff, ok := r.core.Effects()
		if !ok {
			return answered
		}
		r.cfg.Counters.Readies.Add(1)
		if eff.LeaderChanged && r.cfg.Tracing.Tracer != nil {
			r.traces.elect(&eff)
		}
		if r.traces.pending != nil || r.traces.change != nil {
			r.traces.place(eff.Append)
		}
		// The disk before the peers: Go runs whom it woke last first, and the way to a follower's disk and back is longer.
		if eff.Append != nil {
			if r.disk.write(&eff, u) {
				u, answered = nil, true
			}
		}
		for _, m := range eff.Messages {
			if u.matches(m) {
				u.Reply.Answered(r.calls.answerTo(u, m))
				u, answered = nil, true
				continue
			}
			r.send(m)
		}
		r.traces.handedOut()
		if eff.Apply != nil {
			r.applier.apply(eff.Apply)
		}
		r.reads.confirm(eff.ReadStates)
		r.noteLeadership()
	}
}

// send holds back all that a leader whose disk has stalled says as a leader: heartbeats would hide from its
// followers that it can store nothing any more, and so would appends, each of which resets their timeouts. The
// followers elect another one. Raft finds out what was held back by itself, should the disk come back first.
func (r *Replica) send(m *raftpb.Message) {
	if t := m.GetType(); (t == raftpb.MsgHeartbeat || t == raftpb.MsgApp) && r.disk.stalled() {
		r.cfg.Counters.LeaderMessagesHeld.Add(1)
		return
	}
	if m.GetType() == raftpb.MsgSnap {
		r.snapshotsOut.send(m)
		return
	}
	node := r.nodeOf(raftcore.ReplicaID(m.GetTo()))
	if node == 0 {
		r.cfg.Counters.UnknownMember.Add(1)
		return
	}
	r.timings.noteSent(m)
	if r.traces.active() {
		if beside := r.traces.beside(m); beside != nil {
			r.cfg.Tracing.Carrier.Carry(node, raftcore.ToEnvelope(r.cfg.Group, m), beside)
			return
		}
	}
	r.cfg.Sender.Send(node, raftcore.ToEnvelope(r.cfg.Group, m))
}

// persisted steps the responses of a write. Those of another incarnation never reach this Core.
func (r *Replica) persisted(m *Persisted) {
	if m.Incarnation != r.cfg.Incarnation || r.failure != nil {
		return
	}
	if m.Activated {
		r.applier.reload()
	}
	for _, resp := range m.Responses {
		if err := r.core.StepLocal(resp); err != nil {
			panic(err)
		}
		if r.traces.entries != nil {
			r.traces.noteAck(resp)
		}
	}
	r.disk.unwritten--
	if m.unstored {
		return
	}
	r.disk.standstill, r.disk.leaveAt = 0, r.cfg.ElectionTicks
	if m.Applied {
		r.readers.serve(m.Readable)
		return
	}
	r.timings.noteWritten(m)
}

// noteLeadership ends what belonged to a term of ours that is over. Everything of it that the same Ready
// committed has been answered before.
func (r *Replica) noteLeadership() {
	leading, st := uint64(0), r.core.Status()
	if st.Role == raftcore.Leader {
		leading = st.Term
	}
	r.timings.noteRole(st)
	if leading == r.leading {
		return
	}
	r.appends.waiters.endAll(ErrOutcomeUnknown)
	if r.leading != 0 {
		r.traces.lost(ErrOutcomeUnknown)
	}
	r.reads.endRounds(r.notLeader())
	r.snapshotsOut.dropAllBut(leading)
	r.timings.timed, r.timings.proposed = r.timings.timed[:0], 0
	r.leading, r.appends.timeless, r.appends.timelessTicks = leading, false, 0
	r.quiescence.unseen = true
	r.settings.forget()
	r.coordination.forget(ErrOutcomeUnknown)
	if leading != 0 {
		r.candidacy.campaigns = 0
		r.cfg.Counters.LeaderStarts.Add(1)
		r.cfg.Logger.Info("became leader", r.traces.asWinner("group", r.cfg.Group, "term", leading)...)
	}
}
