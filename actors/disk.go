package actors

import (
	"sync"

	"github.com/asynkron/protoactor-go/actor"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// disk is what was given to the LogWriter and has not ended, and what to do when it doesn't.
type disk struct {
	*member
	calls       *calls
	handover    *handover
	snapshotsIn *snapshotsIn
	timings     *timings
	traces      *traces

	// unwritten counts the writes whose end the LogWriter has not reported, standstill the ticks since the log has finished one of
	// any replica, while there are such. leaveAt is how long that may get before leadership is handed over.
	unwritten, standstill, leaveAt int
	answers                        answers
	out                            outlet
	acknowledged                   raftcore.Position // last of all to a leader: the index, and that leader's term
}

// write hands one append to the LogWriter with everything that its durability releases. It reports whether
// u's answer is among that.
func (d *disk) write(eff *raftcore.Effects, u *Unary) (answered bool) {
	m := eff.Append
	w := d.newWrite()
	w.Sync = eff.Sync
	w.vote = len(m.GetEntries()) == 0 && m.GetSnapshot() == nil
	d.log.Append(w.Batch, m)
	if d.leading == 0 && d.cfg.Gate.Version().Has(raftcore.FeatureColdValues) { // clients read from the leader
		w.Batch.MarkCold()
	}
	done := &Persisted{Incarnation: d.cfg.Incarnation, Activated: m.GetSnapshot() != nil}
	w.entries, done.handed = len(m.GetEntries()), d.cfg.Counters.now()
	if d.traces.entries != nil || d.traces.arrived != nil || d.traces.election != nil {
		w.traced = d.traces.write(m)
	}
	if done.Activated {
		d.snapshotsIn.activated(m)
	}
	for _, resp := range m.GetResponses() {
		switch {
		case raftcore.ReplicaID(resp.GetTo()) == d.log.Replica():
			done.Responses = append(done.Responses, resp)
		case u.matches(resp):
			w.unary = append(w.unary, withheld{u.Reply, d.calls.answerTo(u, resp)})
			u, answered = nil, true
		case d.repeats(m, resp):
		default:
			if node := d.nodeOf(raftcore.ReplicaID(resp.GetTo())); node != 0 {
				w.Remote = append(w.Remote, Outbound{Node: node, Env: raftcore.ToEnvelope(d.cfg.Group, resp), beside: d.traces.asked(resp)})
			} else {
				d.cfg.Counters.UnknownMember.Add(1)
			}
		}
	}
	if len(done.Responses) > 0 {
		w.Done = done
		d.unwritten++
		done.appends, d.timings.proposed = d.timings.proposed, 0
	}
	d.handOver(w, done)
	return answered
}

// repeats says that resp answers news of a commit with what the leader was told before, and notes what it is told otherwise. Such
// answers would be a quarter of the messages for an entry. If the earlier one was lost, the leader asks again after its next heartbeat,
// and is answered: its commit is no news then.
func (d *disk) repeats(write, resp *raftpb.Message) bool {
	if resp.GetType() != raftpb.MsgAppResp || resp.GetReject() {
		return false
	}
	before := d.acknowledged
	d.acknowledged = raftcore.Position{Index: raftcore.Index(resp.GetIndex()), Term: resp.GetTerm()}
	return d.acknowledged == before && write.GetCommit() != 0 // a write has a hard state when that has changed
}

// handOver gives a write to the LogWriter, unless there is nothing to store.
func (d *disk) handOver(w *Write, done *Persisted) {
	if w.Sync {
		d.answers.precede(w)
	} else if len(w.Batch.Ops()) == 0 {
		done.unstored = true
		d.answer(w)
		return
	}
	d.store(w)
}

// age comes before Raft's ticks: one of them lets it forget who was heard of lately.
func (d *disk) age(ticks int) {
	if d.unwritten > 0 {
		d.watch(ticks)
		d.leave()
	}
}

func (d *disk) underWay() bool { return d.unwritten > 0 }

func (d *disk) end() {}

// watch lets time pass for a write that has not ended. It counts only while the log finishes nothing: where others' writes
// keep the disk busy, one that waits for its turn is no reason to lead no more, and whoever took over would have to write all of
// it again.
func (d *disk) watch(ticks int) {
	before := d.standstill
	if d.standstill += ticks; d.cfg.Backlog != nil {
		d.standstill = min(d.standstill, d.cfg.Backlog.Stalled())
	}
	if d.standstill < before {
		d.leaveAt = d.cfg.ElectionTicks
	}
}

// stalled says that there is a pending write, and that the disk has finished nothing for an election timeout. Applied entries
// count like appended ones: until they are stored, Raft counts them as uncommitted, and a leader may have no room for another
// append.
func (d *disk) stalled() bool { return d.standstill >= d.cfg.ElectionTicks }

// leave hands leadership over when the disk has finished nothing for an election timeout, and again after
// each further one. It helps where a follower has stored all that this replica has sent; for others the silence
// of a leader without heartbeats has to do.
func (d *disk) leave() {
	if d.leading == 0 || d.standstill < d.leaveAt || d.handover.underWay() {
		return
	}
	to := d.handover.successor(nil)
	if to == 0 { // nobody was heard of lately: the next tick tries again
		return
	}
	d.leaveAt = d.standstill + d.cfg.ElectionTicks
	d.cfg.Counters.StallHandovers.Add(1)
	d.cfg.Logger.Warn("disk stalled; transferring leadership to another node", "group", d.cfg.Group, "ticks", d.standstill, "to", d.state.Members[to])
	d.handover.begin(&Transfer{Replica: to})
	d.handover.transfer.left = 0 // what is in the log waits for this disk: not worth waiting for
	d.handover.pursue()
}

// shortFor says whether a message brings more than a nearly full disk should take. Its sender probes from
// then on, one append per heartbeat, and goes on when there is room: nothing is lost but time.
func (d *disk) shortFor(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgApp || d.cfg.Space.Level() != SpaceShort {
		return false
	}
	bytes := 0
	for _, e := range m.GetEntries() {
		bytes += len(e.GetData())
	}
	return bytes > d.cfg.ShortEntriesBytesMax
}

// answers are what a replica says that has nothing to store: answers to pre-votes, refusals, and what it has acknowledged
// before. They promise what earlier writes of this replica hold, and wait for those alone. In the LogWriter's queue they
// would wait for all other groups as well; with thousands of elections at once that is longer than anybody waits for them.
//
// etcd/raft wants the responses of a MsgStorageAppend delivered when it and all before it are processed. Before it are the
// synced writes, which are counted here. One that is not synced holds a commit index, which may be lost, or a term that the
// next append with responses syncs (raftcore's mustSync).
type answers struct {
	mu             sync.Mutex
	given, durable uint64 // synced writes of this replica
	waiting        []*Write
}

// follow keeps w until all synced writes before it are durable. It returns false if they are.
func (a *answers) follow(w *Write) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.durable == a.given {
		return false
	}
	w.number = a.given
	a.waiting = append(a.waiting, w)
	return true
}

// precede makes w one that what follows waits for.
func (a *answers) precede(w *Write) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.given++
	w.answers, w.number = a, a.given
}

// next returns what has waited for w and for nothing later, one after the other, and then nil. Whoever releases an answer
// does so before it asks for the next: until none is left, what follows queues behind them.
func (a *answers) next(w *Write) *Write {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.waiting) == 0 || a.waiting[0].number > w.number {
		a.durable = w.number
		return nil
	}
	first := a.waiting[0]
	a.waiting[0] = nil
	a.waiting = a.waiting[1:]
	return first
}

// answer releases w, which has nothing to store, as soon as what this replica stored before is durable.
func (d *disk) answer(w *Write) {
	if w.traced != nil {
		w.traced.spans = nil // there is no write, and no fsync that it could link to
	}
	if !d.answers.follow(w) {
		d.out.release(d.root, w)
	}
}

// outlet is the way of what was withheld until something was durable.
type outlet struct {
	sender   Sender
	tracing  Tracing
	counters *Counters
}

// release sends what has waited for w.
func (o *outlet) release(ctx actor.SenderContext, w *Write) {
	for _, out := range w.Remote {
		if w.traced != nil {
			if beside := append(out.beside, o.tracing.answers(w.traced, out.Env)...); beside != nil {
				o.tracing.Carrier.Carry(out.Node, out.Env, beside)
				continue
			}
		}
		o.sender.Send(out.Node, out.Env)
	}
	for _, u := range w.unary {
		u.reply.Answered(u.answer)
	}
	if w.Done != nil {
		ctx.Send(w.To, w.Done)
	}
}
