package main

import (
	"slices"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// This file checks that a busy log writer (the actor that writes all Raft logs of a node to disk)
// does not delay elections. Delayed elections would time out and repeat, which adds more writes.
// The invariants are:
//   - The log writer stores all queued writes each time it runs, and stores votes first.
//   - A Raft response that needs no disk write does not wait for the log writer.
//   - A replica does not start an election while the log writer is far behind.

// logWriterLagMax is the longest time that a node's log writes may have been waiting for the disk
// when the node starts an election. It is one election timeout on the slowest clock, plus a margin
// for tick rounding.
const logWriterLagMax = 3 * electionTimeout / 2

// logWriterState records the activity of a node's log writer, the actor that writes the Raft logs
// of all replicas to disk. In one run, the log writer processes the messages that are queued for
// it.
type logWriterState struct {
	// waitingForDiskSince is when the log writer began to wait for the disk. It is valid only if
	// waitingForDisk is true.
	waitingForDiskSince time.Duration
	waitingForDisk      bool
	running             bool
	writesInCurrentRun  []raftGroupWrite // writes in the log writer's current run
	// Raft groups that sent a pre-vote response during the log writer's current run.
	groupsWithPreVoteResponse   []raftcore.GroupID
	groupsWithUnsyncedHardState []raftcore.GroupID // Raft groups whose hard state is not fsynced yet
	// Number of disk commits in the log writer's current or most recent run.
	commitCount     int
	lastCommitBytes int
}

// raftGroupWrite records that a Raft group has data in one of the log writer's commits.
type raftGroupWrite struct {
	group         raftcore.GroupID
	commitNumber  int
	hardStateOnly bool
}

// scheduleLogWriter runs the node's log writer (the actor that writes all Raft logs) by calling f
// after the disk's latency. It then checks that this run did not needlessly delay a pre-vote
// response.
func (d *disk) scheduleLogWriter(f func()) {
	d.logWriter.waitingForDiskSince = d.node.sim.eventLoop.now
	d.logWriter.waitingForDisk = true
	d.scheduleAfterLatency(func() {
		wr := &d.logWriter
		wr.waitingForDisk = false
		wr.running = true
		wr.writesInCurrentRun = wr.writesInCurrentRun[:0]
		wr.groupsWithPreVoteResponse = wr.groupsWithPreVoteResponse[:0]
		wr.commitCount = 0
		f()
		wr.running = false
		d.checkPreVotesNotDelayed()
	})
}

// checkPreVotesNotDelayed checks that no pre-vote response waited for the log writer unnecessarily.
// A pre-vote stores nothing, so its response may wait only behind a write of the same Raft group.
func (d *disk) checkPreVotesNotDelayed() {
	for _, g := range d.logWriter.groupsWithPreVoteResponse {
		if !slices.ContainsFunc(d.logWriter.writesInCurrentRun, func(t raftGroupWrite) bool { return t.group == g }) {
			d.node.sim.failf("an answer waits for other groups",
				"node %d, group %d answers a request for a pre-vote with a commit in which it has nothing",
				d.node.id, g)
		}
	}
}

// checkWritesWereBatched records each batch that the node's log writer commits to disk. It fails
// the simulation if the batch should have been part of the previous commit of the same run.
func (d *disk) checkWritesWereBatched(b *store.Batch, sync bool) {
	wr := &d.logWriter
	l := &d.node.sim.limits
	if !wr.running {
		return
	}

	wr.commitCount++
	if wr.commitCount > 1 && l.messagesPerIterationMax == 0 && wr.lastCommitBytes+b.Bytes() <= d.commitBytesMax() &&
		!hasOnlyHardStates(b) {
		d.node.sim.failf("the log leaves what waits",
			"node %d: %d bytes after a commit of %d, for which there was room",
			d.node.id, b.Bytes(), wr.lastCommitBytes)
	}

	wr.lastCommitBytes = b.Bytes()
	for _, op := range b.Ops() {
		g, hard, ok := store.RaftGroupOfKey(op.Key)
		if !ok {
			continue
		}

		n := len(wr.writesInCurrentRun)
		if n == 0 || wr.writesInCurrentRun[n-1] != (raftGroupWrite{g, wr.commitCount, hard}) {
			wr.writesInCurrentRun = append(wr.writesInCurrentRun, raftGroupWrite{g, wr.commitCount, hard})
		}
		if hard && !sync {
			wr.groupsWithUnsyncedHardState = append(wr.groupsWithUnsyncedHardState, g)
		}
	}

	if sync {
		for _, g := range wr.groupsWithUnsyncedHardState {
			wr.writesInCurrentRun = append(wr.writesInCurrentRun, raftGroupWrite{g, wr.commitCount, true})
		}
		wr.groupsWithUnsyncedHardState = wr.groupsWithUnsyncedHardState[:0]
	}
}

// hasOnlyHardStates reports whether a commit contains only Raft hard states. The log writer gives
// hard states priority, so it may commit them separately, ahead of a large write.
func hasOnlyHardStates(b *store.Batch) bool {
	return !slices.ContainsFunc(b.Ops(), func(op store.Op) bool {
		_, hard, ok := store.RaftGroupOfKey(op.Key)
		return !ok || !hard
	})
}

// commitBytesMax returns the effective actors.LogWriterConfig.CommitBytesMax.
func (d *disk) commitBytesMax() int {
	if l := d.node.sim.limits.storeCommitBytesMax; l > 0 {
		return l
	}
	return 16 << 20
}

// checkCampaignTiming checks that a node starts no election while its log writes have long been waiting
// for the disk. A node that was paused during that wait is exempt, because it could not notice the delay.
func (d *disk) checkCampaignTiming(env *raftv1.Envelope) {
	n, wr := d.node, &d.logWriter
	waited := n.sim.eventLoop.now - wr.waitingForDiskSince
	if env.GetType() == raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE && wr.waitingForDisk && waited > logWriterLagMax &&
		n.healthySince <= wr.waitingForDiskSince {
		n.sim.failf("a campaign while the log is behind", "node %d, group %d: its log has taken nothing for %v",
			n.id, env.GetGroupId(), waited)
	}
}

// observeCommittedWrites is the actor.SenderMiddleware that checks the responses which the log writer
// passes to the responder.
func (d *disk) observeCommittedWrites(next actor.SenderFunc) actor.SenderFunc {
	return func(ctx actor.SenderContext, to *actor.PID, env *actor.MessageEnvelope) {
		if m, ok := env.Message.(*actors.CommittedWrites); ok && d.node.stillRunning(d.incarnation) {
			for _, w := range m.Writes {
				for _, response := range w.PeerResponses {
					d.checkVoteTiming(response.Envelope)
				}
			}
		}
		next(ctx, to, env)
	}
}

// checkVoteTiming checks that a committed vote has not waited for the log writes of other Raft groups.
func (d *disk) checkVoteTiming(env *raftv1.Envelope) {
	n, wr := d.node, &d.logWriter
	g := raftcore.GroupID(env.GetGroupId())

	switch env.GetType() {
	case raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE:
		wr.recordResponseAsWrite(g)
	case raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE:
		wr.groupsWithPreVoteResponse = append(wr.groupsWithPreVoteResponse, g)
	case raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE:
		if n.sim.limits.messagesPerIterationMax == 0 && wr.voteDelayedByOtherRaftGroups(g) {
			n.sim.failf("a vote waits for other groups' records",
				"node %d, group %d votes for replica %d after %d commits", n.id, g, env.GetToReplica(), wr.commitCount)
		}
		wr.recordResponseAsWrite(g)
	}
}

// recordResponseAsWrite records a Raft response of Raft group g as if g had written to disk. The
// checks for delayed votes allow a response to wait behind a write of its own Raft group. A
// response that writes nothing may have to wait too: after a restart, the first response waits
// until the previous process's writes are fsynced.
func (wr *logWriterState) recordResponseAsWrite(g raftcore.GroupID) {
	if wr.running {
		wr.writesInCurrentRun = append(wr.writesInCurrentRun, raftGroupWrite{g, wr.commitCount, true})
	}
}

// recordLocalAppendResponse calls recordResponseAsWrite if message is an empty write with an append
// response that never reaches the network. A replica sends itself an append to adopt the commit
// index from a vote message.
func (d *disk) recordLocalAppendResponse(message any) {
	w, ok := message.(*actors.WriteRequest)
	if !ok || !w.Sync || len(w.Batch.Ops()) > 0 {
		return
	}

	done, ok := w.CompletionMessage.(*actors.WriteCompleted)
	if !ok {
		return
	}

	table := d.node.routerCore.Table()
	for _, g := range table.Groups() {
		if h, ok := table.Replica(g); !ok || !h.PID.Equal(w.Requester) {
			continue
		}

		for _, m := range done.Responses {
			if m.GetType().String() == "MsgAppResp" {
				d.logWriter.recordResponseAsWrite(g)
			}
		}
	}
}

// voteDelayedByOtherRaftGroups reports whether the writes of other Raft groups needlessly delayed
// the vote of Raft group g. That is the case if the log writer stored their log entries before it
// stored the vote, and g had no earlier write of its own to wait for.
func (wr *logWriterState) voteDelayedByOtherRaftGroups(g raftcore.GroupID) bool {
	return slices.ContainsFunc(wr.writesInCurrentRun, func(t raftGroupWrite) bool {
		return t.commitNumber < wr.commitCount && !t.hardStateOnly
	}) &&
		!slices.ContainsFunc(wr.writesInCurrentRun, func(t raftGroupWrite) bool {
			return t.group == g && (t.commitNumber < wr.commitCount || !t.hardStateOnly)
		})
}

// stalledLeaderTimeMax is how long a leader with a stalled disk may keep acting as leader. It is
// one election timeout on the slowest clock, plus a few ticks.
const stalledLeaderTimeMax = 3 * electionTimeout / 2

// checkStalledLeader checks that a leader stops sending appends and heartbeats when its disk
// stalls, so that another can be elected.
func (d *disk) checkStalledLeader(env *raftv1.Envelope) {
	n := d.node
	t := env.GetType()
	if t != raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT && t != raftv1.MessageType_MESSAGE_TYPE_APPEND ||
		d.stalledUntil <= n.sim.eventLoop.now {
		return
	}

	// A paused node misses its ticks, so it cannot notice that its disk has stalled. If the node
	// was paused recently, start measuring the stall again.
	if n.sim.eventLoop.now-n.healthySince < stalledLeaderTimeMax {
		clear(d.leaderWritesStalledSince)
	}

	g := raftcore.GroupID(env.GetGroupId())
	s := n.status(g)
	synced, err := store.InspectReplica(n.memStore.SyncedView(), g)
	if s == nil || s.Role != raftcore.Leader || err != nil || synced.LastIndex >= s.Last {
		delete(d.leaderWritesStalledSince, g) // no entry is waiting for the disk
		return
	}

	since, known := d.leaderWritesStalledSince[g]
	switch {
	case !known && d.leaderWritesStalledSince == nil:
		d.leaderWritesStalledSince = map[raftcore.GroupID]time.Duration{g: n.sim.eventLoop.now}
	case !known:
		d.leaderWritesStalledSince[g] = n.sim.eventLoop.now
	case n.sim.eventLoop.now-since > stalledLeaderTimeMax:
		n.sim.failf("a leader with a stalled disk keeps leading",
			"node %d, group %d, term %d: %v after its disk took its last entry, it sends %v",
			n.id, g, s.Term, n.sim.eventLoop.now-since, env.GetType())
	}
}
