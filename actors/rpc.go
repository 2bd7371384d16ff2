package actors

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// step hands a frame's messages to Raft, heartbeats first. A refused one is counted by the core and
// changes nothing.
func (r *Replica) step(m *Inbound) {
	defer m.done()
	if m.Arrived != nil {
		r.traces.arrive(m.Arrived)
	}
	for _, h := range m.Heartbeats {
		r.stepOne(m.From, raftcore.FromHeartbeat(h))
	}
	for _, env := range m.Envelopes {
		msg, err := raftcore.FromEnvelope(env)
		if err != nil {
			r.refused(err)
			continue
		}
		r.stepOne(m.From, msg)
	}
}

func (r *Replica) stepOne(from raftcore.NodeID, m *raftpb.Message) {
	if r.failure != nil {
		return
	}
	if r.disk.shortFor(m) {
		r.cfg.Counters.AppendsShort.Add(1)
		return
	}
	if m.GetType() == raftpb.MsgTimeoutNow && r.candidacy.hindered() {
		return
	}
	err := r.core.Step(from, m)
	if r.debug {
		r.logRPC(from, m, err)
	}
	switch {
	case errors.Is(err, raftcore.ErrQuarantine):
		r.endRolledBack()
	case err == nil:
		r.noteSpeaker(raftcore.ReplicaID(m.GetFrom()), from)
		r.timings.noteStored(m)
		r.candidacy.outdo(m)
		if r.traces.active() {
			r.traces.noteAnswer(m)
		}
	}
}

// stepUnaries steps the requests of canonical RPCs, one per peer and turn: Raft answers each with at most one message, which
// is then unambiguous. Messages that were stepped before have been flushed.
func (r *Replica) stepUnaries() {
	if len(r.calls.waiting) == 0 {
		return
	}
	waiting := r.calls.waiting
	r.calls.waiting = nil
	var served []uint64
	for _, u := range waiting {
		if peer := u.peer(); !slices.Contains(served, peer) {
			served = append(served, peer)
			if u.Snapshot == nil {
				r.stepUnary(u)
			} else if !r.snapshotsIn.take(u) {
				r.install(u)
			}
			continue
		}
		r.calls.waiting = append(r.calls.waiting, u)
	}
	if len(r.calls.waiting) > 0 {
		r.turnAgain()
	}
}

func (r *Replica) stepUnary(u *Unary) {
	err := r.calls.convert(u)
	if err != nil {
		r.refused(err)
	} else {
		if u.Trace.Valid() {
			r.traces.arriveUnary(u)
		}
		err = r.core.Step(u.From, u.msg)
		if r.debug {
			r.logRPC(u.From, u.msg, err)
		}
	}
	if err != nil {
		u.Reply.Answered(UnaryAnswer{Err: err})
		return
	}
	if !r.flush(u) { // Raft has nothing to say: {current term, false}
		u.Reply.Answered(r.calls.answerTo(u, nil))
	}
}

// installSnapshots steps what has arrived, when everything before has been flushed.
func (r *Replica) installSnapshots() {
	waiting := r.snapshotsIn.arrived
	r.snapshotsIn.arrived = nil
	for _, u := range waiting {
		r.install(u)
	}
}

// install steps the message that stands for a whole snapshot. In force is what comes out of it in an append; when
// Raft has no use for it, what was staged is dropped.
func (r *Replica) install(u *Unary) {
	err := r.core.Step(u.From, u.msg)
	if r.debug {
		r.logRPC(u.From, u.msg, err)
	}
	if err != nil {
		u.Reply.Answered(UnaryAnswer{Err: err})
	} else {
		r.noteSpeaker(raftcore.ReplicaID(u.msg.GetFrom()), u.From)
		if !r.flush(u) { // an older term than this replica's, and Raft has nothing to say
			u.Reply.Answered(r.calls.answerTo(u, nil))
		}
	}
	in := r.snapshotsIn.incoming
	if in != nil && (in.key == keyOf(u.From, u.Snapshot) || in.key.at.Index <= r.core.Status().Commit) {
		r.cfg.Logger.Debug("discarding a received snapshot that the replica no longer needs", "group", r.cfg.Group, "snapshot", in.key.id, "index", in.key.at.Index)
		r.snapshotsIn.drop()
	}
}

// snapshotEnded takes note that a snapshot was answered, or was not. A failure is told to Raft a little later:
// it would announce the next at once.
func (r *Replica) snapshotEnded(m *snapshotEnded) {
	i := slices.IndexFunc(r.snapshotsOut.sending, func(s *sending) bool { return s.source == m.source })
	if i < 0 || r.failure != nil {
		return // given up before
	}
	s := r.snapshotsOut.sending[i]
	r.cfg.Logger.Debug("snapshot transfer to a follower ended", "group", r.cfg.Group, "to", s.source.to, "snapshot", s.source.id,
		"success", m.resp.GetSuccess(), "term", m.resp.GetTerm(), "err", m.err)
	s.answered(m)
	r.noteDamage(m.err)
	if m.resp != nil {
		r.stepOne(s.node, raftcore.FromInstalled(s.source.to, r.log.Replica(), m.resp))
	}
	if !m.resp.GetSuccess() {
		s.retry = snapshotRetryTicks
		return
	}
	r.snapshotsOut.report(i, true)
}

// rpcNames are the canonical RPCs that Raft's messages are; what is missing is none.
var rpcNames = map[raftpb.MessageType]string{
	raftpb.MsgApp: "AppendEntries", raftpb.MsgHeartbeat: "AppendEntries", raftpb.MsgAppResp: "AppendEntriesResponse", raftpb.MsgHeartbeatResp: "AppendEntriesResponse",
	raftpb.MsgVote: "RequestVote", raftpb.MsgPreVote: "RequestVote", raftpb.MsgVoteResp: "RequestVoteResponse", raftpb.MsgPreVoteResp: "RequestVoteResponse",
	raftpb.MsgSnap: "InstallSnapshot",
}

// debugs says whether every RPC is logged; asked once, since a log that is off must cost nothing.
func debugs(l *slog.Logger) bool { return l.Enabled(context.Background(), slog.LevelDebug) }

// logRPC logs a message that has arrived, in the Raft paper's words, and what came of it here.
func (r *Replica) logRPC(from raftcore.NodeID, m *raftpb.Message, err error) {
	name, ok := rpcNames[m.GetType()]
	if !ok {
		return
	}
	args := []any{"group", r.cfg.Group, "from_node", from, "from_replica", m.GetFrom(), "term", m.GetTerm()}
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat:
		args = append(args, "prev_log_index", m.GetIndex(), "prev_log_term", m.GetLogTerm(), "entries", len(m.GetEntries()), "leader_commit", m.GetCommit())
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp:
		args = append(args, "success", !m.GetReject(), "match_index", m.GetIndex(), "heartbeat", m.GetType() == raftpb.MsgHeartbeatResp)
	case raftpb.MsgVote, raftpb.MsgPreVote:
		args = append(args, "last_log_index", m.GetIndex(), "last_log_term", m.GetLogTerm(), "pre_vote", m.GetType() == raftpb.MsgPreVote)
	case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		args = append(args, "vote_granted", !m.GetReject(), "pre_vote", m.GetType() == raftpb.MsgPreVoteResp)
	case raftpb.MsgSnap:
		at := m.GetSnapshot().GetMetadata()
		args = append(args, "last_included_index", at.GetIndex(), "last_included_term", at.GetTerm())
	}
	if err != nil {
		args = append(args, "refused", err)
	}
	r.cfg.Logger.Debug(name, append(args, r.traces.ids(m)...)...)
}

// calls are the canonical RPCs of the Raft paper that wait for their turn.
type calls struct {
	*member
	waiting []*Unary
}

// age: they are answered in this turn or one of the next.
func (c *calls) age(int) {}

func (c *calls) underWay() bool { return len(c.waiting) > 0 }

func (c *calls) end() {
	refuseCalls(c.waiting, ErrStopped)
	c.waiting = nil
}

func refuseCalls(all []*Unary, err error) {
	for _, u := range all {
		u.Reply.Answered(UnaryAnswer{Err: err})
	}
}

func (c *calls) convert(u *Unary) (err error) {
	if u.Append != nil {
		u.msg, err = c.core.FromAppendEntries(u.Append)
	} else {
		u.msg, err = c.core.FromRequestVote(u.Vote)
	}
	return err
}

func (c *calls) answerTo(u *Unary, resp *raftpb.Message) UnaryAnswer {
	term := c.core.Status().Term
	switch {
	case u.Append != nil:
		return UnaryAnswer{Append: c.core.AppendEntriesAnswer(u.Append, u.msg, resp)}
	case u.Snapshot != nil:
		return UnaryAnswer{Snapshot: raftcore.InstallSnapshotAnswer(u.msg, resp, term)}
	default:
		return UnaryAnswer{Vote: raftcore.RequestVoteAnswer(u.msg, resp, term)}
	}
}

func (u *Unary) peer() uint64 {
	switch {
	case u.Append != nil:
		return u.Append.GetHeader().GetFromReplica()
	case u.Snapshot != nil:
		return u.Snapshot.GetHeader().GetFromReplica()
	default:
		return u.Vote.GetHeader().GetFromReplica()
	}
}

// matches says whether m is Raft's answer to u.
func (u *Unary) matches(m *raftpb.Message) bool { return u != nil && raftcore.IsAnswer(u.msg, m) }
