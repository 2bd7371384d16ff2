package main

import (
	"slices"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// What a busy node does for elections is a rule: else the elections keep it busy. Its log takes all that waits, votes first;
// what has nothing to store does not wait for it; and nobody stands for election while it is behind.

// behindMax is an election timeout by the slowest clock, with the tick in which it ends and the one before it began.
const behindMax = 3 * electionTimeout / 2

// writing is what the log writer of a node does.
type writing struct {
	given time.Duration // since when it has something to do, while waits
	waits bool
	runs  bool
	wrote []touched          // in this run
	pre   []raftcore.GroupID // that have answered a request for a pre-vote in it
	loose []raftcore.GroupID // whose hard states have been written and not synced
	count int                // commits in this run
	last  int                // bytes in the latest of them
}

// touched is a group in a commit.
type touched struct {
	group  raftcore.GroupID
	commit int
	hard   bool // only its hard state
}

// write lets the log writer run, as late as the disk is slow.
func (d *disk) write(f func()) {
	d.writing.given, d.writing.waits = d.n.w.loop.now, true
	d.run(func() {
		wr := &d.writing
		wr.waits, wr.runs, wr.wrote, wr.pre, wr.count = false, true, wr.wrote[:0], wr.pre[:0], 0
		f()
		wr.runs = false
		d.watchPreVotes()
	})
}

// watchPreVotes wants answers to pre-votes, which store nothing, to have had something of their own group to wait for.
func (d *disk) watchPreVotes() {
	for _, g := range d.writing.pre {
		if !slices.ContainsFunc(d.writing.wrote, func(t touched) bool { return t.group == g }) {
			d.n.w.violate("an answer waits for other groups", "node %d, group %d answers a request for a pre-vote with a commit in which it has nothing", d.n.id, g)
		}
	}
}

// watchCommit takes note of what is written, and looks whether the log writer has taken all that was there.
func (d *disk) watchCommit(b *store.Batch, sync bool) {
	wr, l := &d.writing, &d.n.w.limits
	if !wr.runs {
		return
	}
	if wr.count++; wr.count > 1 && l.turnMessagesMax == 0 && wr.last+b.Bytes() <= d.commitBytesMax() && !onlyVotes(b) {
		d.n.w.violate("the log leaves what waits", "node %d: %d bytes after a commit of %d, for which there was room", d.n.id, b.Bytes(), wr.last)
	}
	wr.last = b.Bytes()
	for _, op := range b.Ops() {
		g, hard, ok := store.KeyGroup(op.Key)
		if !ok {
			continue
		}
		if n := len(wr.wrote); n == 0 || wr.wrote[n-1] != (touched{g, wr.count, hard}) {
			wr.wrote = append(wr.wrote, touched{g, wr.count, hard})
		}
		if hard && !sync {
			wr.loose = append(wr.loose, g)
		}
	}
	if sync {
		for _, g := range wr.loose {
			wr.wrote = append(wr.wrote, touched{g, wr.count, true})
		}
		wr.loose = wr.loose[:0]
	}
}

// onlyVotes says that there are only hard states in a commit. They go first as soon as what their groups had before them is
// written, and may then stand alone before a write that is large.
func onlyVotes(b *store.Batch) bool {
	return !slices.ContainsFunc(b.Ops(), func(op store.Op) bool {
		_, hard, ok := store.KeyGroup(op.Key)
		return !ok || !hard
	})
}

// commitBytesMax is that of actors.LogWriterConfig.
func (d *disk) commitBytesMax() int {
	if l := d.n.w.limits.commitBytesMax; l > 0 {
		return l
	}
	return 16 << 20
}

// watchVotes looks at what a node says in an election.
func (d *disk) watchVotes(env *raftv1.Envelope) {
	n := d.n
	w, wr, g := n.w, &d.writing, raftcore.GroupID(env.GetGroupId())
	pre := env.GetType() == raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE
	switch env.GetType() {
	case raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE:
		wr.answered(g)
	case raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE:
		if wr.waits && w.loop.now-wr.given > behindMax && n.quiet <= wr.given { // a node that was paused does not know
			w.violate("a campaign while the log is behind", "node %d, group %d: its log has taken nothing for %v", n.id, g, w.loop.now-wr.given)
		}
	case raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE_RESPONSE, raftv1.MessageType_MESSAGE_TYPE_VOTE_RESPONSE:
		switch {
		case !wr.runs:
		case pre:
			wr.pre = append(wr.pre, g)
		case !pre && w.limits.turnMessagesMax == 0 && wr.behindRecords(g):
			w.violate("a vote waits for other groups' records", "node %d, group %d votes for replica %d after %d commits", n.id, g, env.GetToReplica(), wr.count)
		}
		if !pre {
			wr.answered(g)
		}
	}
}

// answered takes note of an answer that had to wait for a commit though there may be nothing of its group in it: the first
// one of a process syncs what the process before it has written. Answers to pre-votes may wait for that one, and go with it.
func (wr *writing) answered(g raftcore.GroupID) {
	if wr.runs {
		wr.wrote = append(wr.wrote, touched{g, wr.count, true})
	}
}

// behindRecords says that commits before the present one had more than votes in them, and that the group has written nothing
// in this run that its vote had to wait for.
func (wr *writing) behindRecords(g raftcore.GroupID) bool {
	return slices.ContainsFunc(wr.wrote, func(t touched) bool { return t.commit < wr.count && !t.hard }) &&
		!slices.ContainsFunc(wr.wrote, func(t touched) bool { return t.group == g && (t.commit < wr.count || !t.hard) })
}

// stalledMax is for how long a leader with a stalled disk may speak as one: an election timeout by the slowest clock,
// and some ticks.
const stalledMax = 3 * electionTimeout / 2

// watchStall: a leader falls silent when its disk does not take its entries, so that others can be elected.
func (d *disk) watchStall(env *raftv1.Envelope) {
	n := d.n
	if t := env.GetType(); t != raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT && t != raftv1.MessageType_MESSAGE_TYPE_APPEND || d.stalled <= n.w.loop.now {
		return
	}
	if n.w.loop.now-n.quiet < stalledMax { // a pause is no time that passes: its ticks are not caught up on
		clear(d.waiting)
	}
	g := raftcore.GroupID(env.GetGroupId())
	s := n.status(g)
	if synced, err := store.Inspect(n.mem.Synced(), g); s == nil || s.Role != raftcore.Leader || err != nil || synced.Last >= s.Last {
		delete(d.waiting, g) // a commit that was under way when the disk stalled has been its last
		return
	}
	since, known := d.waiting[g]
	switch {
	case !known && d.waiting == nil:
		d.waiting = map[raftcore.GroupID]time.Duration{g: n.w.loop.now}
	case !known:
		d.waiting[g] = n.w.loop.now
	case n.w.loop.now-since > stalledMax:
		n.w.violate("a leader whose disk has stalled goes on", "node %d, group %d, term %d: %v after its disk took its last entry, it sends %v",
			n.id, g, s.Term, n.w.loop.now-since, env.GetType())
	}
}
