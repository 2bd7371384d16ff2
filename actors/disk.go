package actors

import (
	"sync"

	"github.com/asynkron/protoactor-go/actor"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// diskTracker submits a replica's writes to the LogWriter, tracks them until they complete, and
// reacts to a stalled disk.
type diskTracker struct {
	*sharedState
	rpcs           *rpcQueue
	leaderTransfer *leaderTransfer
	snapshotsIn    *snapshotsIn
	metrics        *replicaMetrics
	traces         *traces

	// pendingWrites counts the writes whose completion the LogWriter has not reported. While there
	// are any, stallTicks counts the ticks since a write of any replica completed. Leadership is
	// transferred when stallTicks reaches transferAtStallTicks.
	pendingWrites, stallTicks, transferAtStallTicks int
	barrier                                         syncBarrier
	sender                                          heldResponseSender
	// lastAck is the index and leader term of this follower's latest append acknowledgment.
	lastAck raftcore.Position
}

// write submits one Raft append to the LogWriter, with the responses to send once it is durable. It
// reports whether one of them is the response to the unary RPC u.
func (d *diskTracker) write(eff *raftcore.Effects, u *UnaryRPC) (answered bool) {
	m := eff.Append
	w := d.newWrite()
	w.Sync = eff.Sync
	w.hardStateOnly = len(m.GetEntries()) == 0 && m.GetSnapshot() == nil
	d.log.Append(w.Batch, m)
	// Clients read from the leader, so a follower's entries are rarely read.
	if d.leaderTerm == 0 && d.cfg.Gate.Version().Has(raftcore.FeatureColdValues) {
		w.Batch.MarkCold()
	}
	done := &Persisted{Incarnation: d.cfg.Incarnation, SnapshotInstalled: m.GetSnapshot() != nil}
	w.entryCount, done.submittedAtNanos = len(m.GetEntries()), d.cfg.Counters.nowNanos()
	if d.traces.entries != nil || d.traces.incomingWrites != nil || d.traces.election != nil {
		w.traced = d.traces.startWriteSpans(m)
	}
	if done.SnapshotInstalled {
		d.snapshotsIn.onSnapshotInstalled(m)
	}
	for _, resp := range m.GetResponses() {
		switch {
		case raftcore.ReplicaID(resp.GetTo()) == d.log.Replica():
			done.Responses = append(done.Responses, resp)
		case u.isAnsweredBy(resp):
			w.heldRPCResponses = append(w.heldRPCResponses, heldRPCResponse{u.Reply, d.rpcs.buildResponse(u, resp)})
			u, answered = nil, true
		case d.isRedundantAck(m, resp):
		default:
			if node := d.nodeOf(raftcore.ReplicaID(resp.GetTo())); node != 0 {
				w.PeerResponses = append(w.PeerResponses, Outbound{Node: node, Env: raftcore.ToEnvelope(d.cfg.Group, resp), traceContexts: d.traces.startVoteSpan(resp)})
			} else {
				d.cfg.Counters.UnknownMember.Add(1)
			}
		}
	}
	if len(done.Responses) > 0 {
		w.Done = done
		d.pendingWrites++
		done.localAppendCount, d.metrics.unwrittenAppends = d.metrics.unwrittenAppends, 0
	}
	d.submit(w, done)
	return answered
}

// isRedundantAck records resp as the latest acknowledgment, and reports whether it can be dropped.
// That is the case if it repeats the previous acknowledgment and the write only advances the commit
// index. Such duplicates would be a quarter of all messages per entry.
//
// Dropping is safe if the previous acknowledgment was lost. The leader resends after its next
// heartbeat with an unchanged commit index, and that message is acknowledged.
func (d *diskTracker) isRedundantAck(write, resp *raftpb.Message) bool {
	if resp.GetType() != raftpb.MsgAppResp || resp.GetReject() {
		return false
	}
	before := d.lastAck
	d.lastAck = raftcore.Position{Index: raftcore.Index(resp.GetIndex()), Term: resp.GetTerm()}
	// The write's commit index is nonzero only if the hard state has changed.
	return d.lastAck == before && write.GetCommit() != 0
}

// submit sends a write to the LogWriter. A write with nothing to store bypasses it.
func (d *diskTracker) submit(w *Write, done *Persisted) {
	if w.Sync {
		d.barrier.register(w)
	} else if len(w.Batch.Ops()) == 0 {
		done.nothingStored = true
		d.releaseAfterSync(w)
		return
	}
	d.submitWrite(w)
}

// advance checks for a disk stall. It must run before Raft's ticks, which can reset the record of
// recently active followers from which the next leader is chosen.
func (d *diskTracker) advance(ticks int) {
	if d.pendingWrites > 0 {
		d.updateStallTicks(ticks)
		d.transferIfStalled()
	}
}

func (d *diskTracker) busy() bool { return d.pendingWrites > 0 }

func (d *diskTracker) shutdown() {}

// updateStallTicks counts the ticks that a pending write has waited, but only while the disk
// completes nothing at all. Queuing behind other groups' writes is no reason to give up leadership,
// and the next leader would have to write everything again.
func (d *diskTracker) updateStallTicks(ticks int) {
	before := d.stallTicks
	if d.stallTicks += ticks; d.cfg.Backlog != nil {
		d.stallTicks = min(d.stallTicks, d.cfg.Backlog.Stalled())
	}
	if d.stallTicks < before {
		d.transferAtStallTicks = d.cfg.ElectionTicks
	}
}

// isStalled reports whether a write is pending and the disk has completed nothing for an election
// timeout. Writes of applied state count too: until they are stored, Raft counts their entries as
// uncommitted, which can block further appends.
func (d *diskTracker) isStalled() bool { return d.stallTicks >= d.cfg.ElectionTicks }

// transferIfStalled transfers leadership after each election timeout without disk progress. The
// transfer succeeds only if a follower has stored everything that this replica sent. Otherwise the
// followers elect a new leader, because a stalled leader sends no heartbeats.
func (d *diskTracker) transferIfStalled() {
	if d.leaderTerm == 0 || d.stallTicks < d.transferAtStallTicks || d.leaderTransfer.busy() {
		return
	}
	to := d.leaderTransfer.pickSuccessor(nil)
	if to == 0 { // no eligible follower; retry on the next tick
		return
	}
	d.transferAtStallTicks = d.stallTicks + d.cfg.ElectionTicks
	d.cfg.Counters.StallHandovers.Add(1)
	d.cfg.Logger.Warn("disk stalled; transferring leadership to another node", "group", d.cfg.Group, "ticks", d.stallTicks, "to", d.state.Members[to])
	d.leaderTransfer.beginTransfer(&Transfer{Replica: to})
	// Do not wait for pending appends before the transfer, because the stalled disk blocks them.
	d.leaderTransfer.transfer.ticksLeft = 0
	d.leaderTransfer.advancePhase()
}

// lacksSpaceFor reports whether m is an append that is too large for a nearly full disk. Dropping
// it loses no data: the leader probes with one append per heartbeat, and resumes when there is
// space.
func (d *diskTracker) lacksSpaceFor(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgApp || d.cfg.Space.Level() != SpaceShort {
		return false
	}
	bytes := 0
	for _, e := range m.GetEntries() {
		bytes += len(e.GetData())
	}
	return bytes > d.cfg.ShortEntriesBytesMax
}

// syncBarrier delays responses that need no write of their own until this replica's earlier writes
// are durable. Examples are pre-vote responses, rejections and repeated acknowledgments. In the
// LogWriter's queue they would also wait for all other groups' writes, long enough for a candidate
// to time out.
//
// etcd/raft requires the responses of a MsgStorageAppend to follow all earlier appends. Only
// fsynced writes need to be counted. An unsynced write holds either a commit index, which may be
// lost, or a term, which is fsynced before the next response (see raftcore's mustSync).
type syncBarrier struct {
	mu                             sync.Mutex
	submittedWrites, durableWrites uint64 // counts of this replica's synced writes
	heldWrites                     []*Write
}

// holdUntilDurable queues w until all earlier synced writes are durable. It returns false if they
// already are.
func (a *syncBarrier) holdUntilDurable(w *Write) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.durableWrites == a.submittedWrites {
		return false
	}
	w.barrierSeq = a.submittedWrites
	a.heldWrites = append(a.heldWrites, w)
	return true
}

// register assigns a sequence number to w, a write that needs an fsync, so that later responses
// wait for it.
func (a *syncBarrier) register(w *Write) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.submittedWrites++
	w.barrier, w.barrierSeq = a, a.submittedWrites
}

// nextReleased returns the next held write whose responses may be sent now that w is durable, or
// nil if there is none. The caller must send those responses before calling again. New responses
// keep queuing until nextReleased returns nil, which preserves their order.
func (a *syncBarrier) nextReleased(w *Write) *Write {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.heldWrites) == 0 || a.heldWrites[0].barrierSeq > w.barrierSeq {
		a.durableWrites = w.barrierSeq
		return nil
	}
	first := a.heldWrites[0]
	a.heldWrites[0] = nil
	a.heldWrites = a.heldWrites[1:]
	return first
}

// releaseAfterSync sends the responses of w, which has nothing to store, as soon as this replica's
// earlier writes are durable.
func (d *diskTracker) releaseAfterSync(w *Write) {
	if w.traced != nil {
		w.traced.spans = nil // there is no write or fsync to trace
	}
	if !d.barrier.holdUntilDurable(w) {
		d.sender.release(d.root, w)
	}
}

// heldResponseSender sends the responses that were held back until their write was fsynced.
type heldResponseSender struct {
	sender   Sender
	tracing  Tracing
	counters *Counters
}

// release sends the responses and the completion message of w.
func (o *heldResponseSender) release(ctx actor.SenderContext, w *Write) {
	for _, out := range w.PeerResponses {
		if w.traced != nil {
			if contexts := append(out.traceContexts, o.tracing.startResponseSpans(w.traced, out.Env)...); contexts != nil {
				o.tracing.Carrier.Carry(out.Node, out.Env, contexts)
				continue
			}
		}
		o.sender.Send(out.Node, out.Env)
	}
	for _, u := range w.heldRPCResponses {
		u.reply.Answered(u.answer)
	}
	if w.Done != nil {
		ctx.Send(w.To, w.Done)
	}
}
