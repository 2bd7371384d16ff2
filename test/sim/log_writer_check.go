package main

import (
	"slices"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// This file checks that a busy log writer does not delay elections, since repeated elections would
// keep it busy:
//   - The log writer commits everything that is queued, and commits votes first.
//   - A response that needs no write does not wait for the log writer.
//   - A replica does not start an election while the log writer lags.

// writerLagMax is the log writer delay beyond which a replica must not start an election: an
// election timeout on the slowest clock, plus a margin for tick rounding.
const writerLagMax = 3 * electionTimeout / 2

// writerState records the activity of a node's log writer. A run is one pass in which the log
// writer processes its queued messages.
type writerState struct {
	waitingSince       time.Duration // when the next run was scheduled; valid while waiting is set
	waiting            bool
	running            bool
	writes             []groupWrite       // writes of the current run
	preVoteGroups      []raftcore.GroupID // groups that sent a pre-vote response in this run
	unsyncedHardStates []raftcore.GroupID // groups with a written but unsynced hard state
	commitCount        int                // number of commits in the current run
	lastCommitBytes    int
}

// groupWrite records that a Raft group has data in one of the log writer's commits.
type groupWrite struct {
	group         raftcore.GroupID
	commitNumber  int
	hardStateOnly bool
}

// scheduleWriter runs the log writer after the disk's latency and checks the run.
func (d *disk) scheduleWriter(f func()) {
	d.writer.waitingSince, d.writer.waiting = d.n.sim.loop.now, true
	d.scheduleAfterLatency(func() {
		wr := &d.writer
		wr.waiting, wr.running, wr.writes, wr.preVoteGroups, wr.commitCount = false, true, wr.writes[:0], wr.preVoteGroups[:0], 0
		f()
		wr.running = false
		d.checkPreVotes()
	})
}

// checkPreVotes checks that a pre-vote response, which stores nothing, waited for the log writer
// only if its own group had a write.
func (d *disk) checkPreVotes() {
	for _, g := range d.writer.preVoteGroups {
		if !slices.ContainsFunc(d.writer.writes, func(t groupWrite) bool { return t.group == g }) {
			d.n.sim.failf("an answer waits for other groups", "node %d, group %d answers a request for a pre-vote with a commit in which it has nothing", d.n.id, g)
		}
	}
}

// checkCommit records a commit, and checks that the log writer did not split writes that fit into
// one commit.
func (d *disk) checkCommit(b *store.Batch, sync bool) {
	wr, l := &d.writer, &d.n.sim.limits
	if !wr.running {
		return
	}
	if wr.commitCount++; wr.commitCount > 1 && l.iterationMessagesMax == 0 && wr.lastCommitBytes+b.Bytes() <= d.commitBytesMax() && !onlyHardStates(b) {
		d.n.sim.failf("the log leaves what waits", "node %d: %d bytes after a commit of %d, for which there was room", d.n.id, b.Bytes(), wr.lastCommitBytes)
	}
	wr.lastCommitBytes = b.Bytes()
	for _, op := range b.Ops() {
		g, hard, ok := store.KeyGroup(op.Key)
		if !ok {
			continue
		}
		if n := len(wr.writes); n == 0 || wr.writes[n-1] != (groupWrite{g, wr.commitCount, hard}) {
			wr.writes = append(wr.writes, groupWrite{g, wr.commitCount, hard})
		}
		if hard && !sync {
			wr.unsyncedHardStates = append(wr.unsyncedHardStates, g)
		}
	}
	if sync {
		for _, g := range wr.unsyncedHardStates {
			wr.writes = append(wr.writes, groupWrite{g, wr.commitCount, true})
		}
		wr.unsyncedHardStates = wr.unsyncedHardStates[:0]
	}
}

// onlyHardStates reports whether a commit contains only Raft hard states. The log writer gives hard
// states priority, so it may commit them separately, ahead of a large write.
func onlyHardStates(b *store.Batch) bool {
	return !slices.ContainsFunc(b.Ops(), func(op store.Op) bool {
		_, hard, ok := store.KeyGroup(op.Key)
		return !ok || !hard
	})
}

// commitBytesMax returns the effective actors.LogWriterConfig.CommitBytesMax.
func (d *disk) commitBytesMax() int {
	if l := d.n.sim.limits.commitBytesMax; l > 0 {
		return l
	}
	return 16 << 20
}

// checkElectionMessage checks that a node does not campaign while its log writer lags, and that its
// votes do not wait for other groups.
func (d *disk) checkElectionMessage(env *raftv1.Envelope) {
	n := d.n
	sim, wr, g := n.sim, &d.writer, raftcore.GroupID(env.GetGroupId())
	pre := env.GetType() == raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE
	switch env.GetType() {
	case raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE:
		wr.recordResponse(g)
	case raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE:
		// A node that was paused cannot know that its log writer lags.
		if wr.waiting && sim.loop.now-wr.waitingSince > writerLagMax && n.healthySince <= wr.waitingSince {
			sim.failf("a campaign while the log is behind", "node %d, group %d: its log has taken nothing for %v", n.id, g, sim.loop.now-wr.waitingSince)
		}
	case raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE, raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE:
		switch {
		case !wr.running:
		case pre:
			wr.preVoteGroups = append(wr.preVoteGroups, g)
		case !pre && sim.limits.iterationMessagesMax == 0 && wr.voteWaitedForOthers(g):
			sim.failf("a vote waits for other groups' records", "node %d, group %d votes for replica %d after %d commits", n.id, g, env.GetToReplica(), wr.commitCount)
		}
		if !pre {
			wr.recordResponse(g)
		}
	}
}

// recordResponse counts a Raft response as a write of group g, because the response can wait for a
// commit without having data in it. After a restart, the first response waits for an fsync of the
// previous process's writes, and pre-vote responses may queue behind it.
func (wr *writerState) recordResponse(g raftcore.GroupID) {
	if wr.running {
		wr.writes = append(wr.writes, groupWrite{g, wr.commitCount, true})
	}
}

// voteWaitedForOthers reports whether the vote of group g was delayed by other groups' log entries.
// That is the case if an earlier commit of this run held such data, and g itself had no write to
// wait for.
func (wr *writerState) voteWaitedForOthers(g raftcore.GroupID) bool {
	return slices.ContainsFunc(wr.writes, func(t groupWrite) bool { return t.commitNumber < wr.commitCount && !t.hardStateOnly }) &&
		!slices.ContainsFunc(wr.writes, func(t groupWrite) bool { return t.group == g && (t.commitNumber < wr.commitCount || !t.hardStateOnly) })
}

// stalledLeaderMax is how long a leader with a stalled disk may keep acting as leader: an election
// timeout on the slowest clock, plus a few ticks.
const stalledLeaderMax = 3 * electionTimeout / 2

// checkStalledLeader checks that a leader stops sending appends and heartbeats when its disk
// stalls, so that another can be elected.
func (d *disk) checkStalledLeader(env *raftv1.Envelope) {
	n := d.n
	if t := env.GetType(); t != raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT && t != raftv1.MessageType_MESSAGE_TYPE_APPEND || d.stalledUntil <= n.sim.loop.now {
		return
	}
	// Time spent paused does not count, because the node drops those ticks.
	if n.sim.loop.now-n.healthySince < stalledLeaderMax {
		clear(d.blockedSince)
	}
	g := raftcore.GroupID(env.GetGroupId())
	s := n.status(g)
	if synced, err := store.InspectReplica(n.memStore.Synced(), g); s == nil || s.Role != raftcore.Leader || err != nil || synced.Last >= s.Last {
		delete(d.blockedSince, g) // no entry is waiting for the disk
		return
	}
	since, known := d.blockedSince[g]
	switch {
	case !known && d.blockedSince == nil:
		d.blockedSince = map[raftcore.GroupID]time.Duration{g: n.sim.loop.now}
	case !known:
		d.blockedSince[g] = n.sim.loop.now
	case n.sim.loop.now-since > stalledLeaderMax:
		n.sim.failf("a leader with a stalled disk keeps leading", "node %d, group %d, term %d: %v after its disk took its last entry, it sends %v",
			n.id, g, s.Term, n.sim.loop.now-since, env.GetType())
	}
}
