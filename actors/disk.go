package actors

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// diskWriteTracker submits a replica's writes to the LogWriter, tracks them until they complete,
// and reacts to a stalled disk.
type diskWriteTracker struct {
	*sharedState
	raftRPCs         *raftRPCQueue
	leaderTransfer   *leaderTransfer
	snapshotReceiver *snapshotReceiver
	metrics          *replicaMetrics
	traces           *traces

	// pendingWrites counts this replica's writes that the LogWriter has not completed yet.
	// stallTicks is how long those writes have waited while the node's disk made no progress. A
	// leader transfers leadership when stallTicks reaches stallTicksBeforeTransfer.
	pendingWrites, stallTicks, stallTicksBeforeTransfer int
	fsyncBarrier                                        fsyncBarrier
	responseSender                                      heldResponseSender
	// lastAckedPosition is the index and leader term of this follower's latest append
	// acknowledgment.
	lastAckedPosition raftcore.Position
	catchUp           catchUpThrottle
}

func isLargeEntry(e *raftpb.Entry) bool { return len(e.GetData()) > raftcore.OrdinaryEntryBytesMax }

// submitStorageAppend submits Raft's MsgStorageAppend to the LogWriter, along with the responses to
// send once the write is durable. u is an RPC that was just passed to Raft, or nil. answered
// reports whether the responses include the one for that RPC.
func (d *diskWriteTracker) submitStorageAppend(effects *raftcore.Effects, u *RaftRPC) (answered bool) {
	m := effects.StorageAppend
	if len(m.GetResponses()) == 0 && d.log.DeferIfCommitOnly(m) {
		return false
	}

	w, done := d.newTrackedWrite()
	w.Sync = effects.MustSync
	w.hardStateOnly = len(m.GetEntries()) == 0 && m.GetSnapshot() == nil
	d.log.Append(w.Batch, m)

	// Let the store treat a follower's entries as rarely read (cold), because most clients read
	// from the leader. A large entry may not fit the entry cache, and is then read back to be applied.
	if d.leaderTerm == 0 && !slices.ContainsFunc(m.GetEntries(), isLargeEntry) {
		w.Batch.MarkCold()
	}

	done.SnapshotInstalled = m.GetSnapshot() != nil
	w.entryCount, done.submittedAtNanos = len(m.GetEntries()), d.cfg.Counters.nowNanos()
	if d.traces.tracedEntries != nil || d.traces.incomingWrites != nil || d.traces.election != nil {
		w.traceState = d.traces.startWriteSpans(m)
	}
	if done.SnapshotInstalled {
		d.snapshotReceiver.onSnapshotInstalled(m)
	}

	for _, resp := range m.GetResponses() {
		switch {
		case raftcore.ReplicaID(resp.GetTo()) == d.log.Replica():
			done.Responses = append(done.Responses, resp)
		case u.isAnsweredBy(resp):
			w.heldRPCResponses = append(w.heldRPCResponses, heldRPCResponse{u.Reply, d.raftRPCs.buildResponse(u, resp)})
			u, answered = nil, true
		case d.isRedundantAck(m, resp):
		default:
			if node := d.nodeOf(raftcore.ReplicaID(resp.GetTo())); node != 0 {
				w.PeerResponses = append(w.PeerResponses, OutboundMessage{
					Node:          node,
					Envelope:      raftcore.ToEnvelope(d.cfg.Group, resp),
					traceContexts: d.traces.startVoteSpan(resp),
				})
			} else {
				d.cfg.Counters.UnknownMember.Add(1)
			}
		}
	}

	if len(done.Responses) > 0 {
		w.CompletionMessage = done
		d.pendingWrites++
		done.proposalCount = d.metrics.proposalsAwaitingLogWrite
		d.metrics.proposalsAwaitingLogWrite = 0
	}

	d.submitWriteUnlessEmpty(w, done)
	return answered
}

// isRedundantAck reports whether a follower can drop the append response resp. A response is
// redundant if it repeats the previous response and its disk write only advances the commit index.
// Such duplicates would make up a quarter of the messages sent for each entry. isRedundantAck
// remembers resp for the next call.
//
// Dropping is safe even if the previous response was lost. The leader resends its append after the
// next heartbeat. The resent append does not change the commit index, so its response is not
// dropped.
func (d *diskWriteTracker) isRedundantAck(write, resp *raftpb.Message) bool {
	if resp.GetType() != raftpb.MsgAppResp || resp.GetReject() {
		return false
	}
	before := d.lastAckedPosition
	d.lastAckedPosition = raftcore.Position{Index: raftcore.Index(resp.GetIndex()), Term: resp.GetTerm()}
	// Raft sets the write's commit index only if the hard state has changed. So if the commit index
	// is 0, the write does not advance it, and the response must be sent.
	return d.lastAckedPosition == before && write.GetCommit() != 0
}

// submitWriteUnlessEmpty sends a write to the LogWriter. A write with nothing to store bypasses it.
func (d *diskWriteTracker) submitWriteUnlessEmpty(w *WriteRequest, done *WriteCompleted) {
	if w.Sync {
		d.fsyncBarrier.registerPendingFsync(w)
	} else if len(w.Batch.Ops()) == 0 {
		done.wasEmptyWrite = true
		d.sendResponsesAfterFsync(w)
		return
	}
	d.submitWrite(w)
}

// advanceTicks checks for a disk stall, after which a leader transfers leadership to a recently
// active follower. It must run before Raft is ticked, because a Raft tick can clear the followers'
// RecentActive flags.
func (d *diskWriteTracker) advanceTicks(ticks int) {
	if d.pendingWrites > 0 {
		d.updateStallTicks(ticks)
		d.transferLeadershipIfStalled()
	}
	d.catchUp.advanceTicks(ticks, d.pendingWrites > 0 && d.stallTicks > 0)
}

func (d *diskWriteTracker) hasPendingWork() bool {
	return d.pendingWrites > 0 || d.catchUp.hasReservation()
}

func (d *diskWriteTracker) shutdown() { d.catchUp.endReservation() }

// updateStallTicks counts how long a pending write has waited while the disk made no progress at
// all.
//
// Time spent queued behind other Raft groups' writes does not count. A stall triggers a leadership
// transfer, which would not help if the disk is merely busy: the next leader would have to write
// the same data.
func (d *diskWriteTracker) updateStallTicks(ticks int) {
	before := d.stallTicks
	d.stallTicks += ticks
	if d.cfg.Backlog != nil {
		d.stallTicks = min(d.stallTicks, d.cfg.Backlog.Stalled())
	}
	if d.stallTicks < before {
		d.stallTicksBeforeTransfer = d.cfg.ElectionTicks
	}
}

// isStalled reports whether a write is pending and the disk has made no progress for an election
// timeout. The write can be a log write or a state machine write. A stuck state machine write can
// block new appends too, because Raft counts its entries toward the limit on uncommitted data.
func (d *diskWriteTracker) isStalled() bool { return d.stallTicks >= d.cfg.ElectionTicks }

// transferLeadershipIfStalled starts a leadership transfer after each election timeout without disk
// progress. The transfer succeeds only if a follower has stored everything that this replica sent.
// If it fails, the followers still time out and elect a new leader, because a stalled leader sends
// no heartbeats.
func (d *diskWriteTracker) transferLeadershipIfStalled() {
	if d.leaderTerm == 0 || d.stallTicks < d.stallTicksBeforeTransfer || d.leaderTransfer.hasPendingWork() {
		return
	}

	to := d.leaderTransfer.pickSuccessor(nil)
	if to == 0 { // no eligible follower; retry on the next tick
		return
	}

	d.stallTicksBeforeTransfer = d.stallTicks + d.cfg.ElectionTicks
	d.cfg.Counters.StallHandovers.Add(1)
	d.cfg.Logger.Warn("disk stalled; transferring leadership to another node",
		"group", d.cfg.Group, "ticks", d.stallTicks, "to", d.appliedState.Members[to])
	d.leaderTransfer.beginTransfer(&TransferLeadership{ToReplica: to, Reason: leadership.ReasonDiskStalled})

	// A leadership transfer normally waits for pending appends to commit first. Skip that wait,
	// because the stalled disk blocks them.
	d.leaderTransfer.leaderTransferState.ticksUntilTimeout = 0
	d.leaderTransfer.advancePhase()
}

// lacksSpaceFor reports whether m is a MsgApp that is too large for a nearly full disk. Dropping m
// loses no data. The leader retries once per heartbeat, and replication resumes when there is
// space.
func (d *diskWriteTracker) lacksSpaceFor(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgApp {
		return false
	}
	if d.cfg.Space.Level() != DiskSpaceCritical {
		return !d.catchUp.admit(m, d.cfg.Space, d.cfg.ElectionTicks, d.isNeededForQuorum)
	}

	// A node that misses metadata can neither become ready nor learn of a change that frees space.
	if d.cfg.Group == raftcore.MetadataGroup && !d.cfg.Space.isExhausted() {
		return false
	}

	bytes := 0
	for _, e := range m.GetEntries() {
		// A follower that has missed many acknowledgements must still reach the next truncation.
		if !partition.HasOnlyShareCommands(e.GetData()) {
			bytes += len(e.GetData())
		} else if len(e.GetData()) > 0 && d.cfg.Space.isExhausted() {
			return true
		}
	}
	return bytes > d.cfg.ShortEntriesBytesMax
}

// lowDiskAppendBytesMax is the default size of the largest append that a follower accepts on a
// nearly full disk. The commands that free space are smaller than this.
const lowDiskAppendBytesMax = 4 << 10
