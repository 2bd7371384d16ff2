package main

import (
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
)

// reign is a term of a group; for votes, of one replica of it.
type reign struct {
	group   raftcore.GroupID
	term    uint64
	replica raftcore.ReplicaID
}

type leader struct {
	node  uint64
	life  int
	since time.Duration // in which it was seen to lead; not where leaders of minutes are compared
}

// applied is a place in a group's log.
type applied struct {
	group raftcore.GroupID
	index raftcore.Index
}

// raftChecker checks Raft's safety properties on every status that a replica publishes, and passes
// the status on to the other checkers.
type raftChecker struct {
	w         *world
	leaders   map[reign]leader
	votes     map[reign]raftcore.ReplicaID
	shown     map[applied]*actors.Status // by whoever was there first
	truncated uint64                     // log starts seen to move
}

func newRaftChecker(w *world) raftChecker {
	return raftChecker{
		w: w, leaders: map[reign]leader{}, votes: map[reign]raftcore.ReplicaID{},
		shown: map[applied]*actors.Status{},
	}
}

// watch looks at what the replicas of a node show after one of its mailboxes has run.
func (rc *raftChecker) watch(n *node) {
	w := rc.w
	if !n.up || n.core == nil {
		return
	}
	t := n.core.Table()
	for _, g := range t.Groups() {
		h, _ := t.Hosted(g)
		s := h.Board.Load()
		if last := n.seen[g]; s != nil && s != last {
			if n.boards[g] != h.Board { // started anew: its topic was taken back
				last = nil
			}
			n.seen[g], n.boards[g] = s, h.Board
			rc.watchStatus(n, last, s)
		}
	}
	w.membership.watchDeleted(n, t.Deleted)
	w.topics.watchTopics(n)
	w.keeping.watchKeeping(n)
	w.access.watch(n)
}

func (rc *raftChecker) watchStatus(n *node, last, s *actors.Status) {
	w := rc.w
	w.rotting.watchMarked(n, s)
	if s.Failure != "" {
		if !n.doomed && !w.rotting.hit[replicaKey{s.Group, s.Replica}] {
			w.violate("a replica fails", "node %d, group %d: %s", n.id, s.Group, s.Failure)
		}
		return
	}
	if last != nil && last.Replica != s.Replica {
		last = nil // deleted meanwhile, and another is born
	}
	w.membership.note(s)
	w.rotting.watchReplaced(s)
	w.membership.watchReplica(n, s)
	if last != nil {
		switch {
		case s.Term < last.Term:
			w.violate("the term falls", "node %d, group %d: %d after %d", n.id, s.Group, s.Term, last.Term)
		case s.Commit < last.Commit:
			w.violate("the commit index falls", "node %d, group %d: %d after %d", n.id, s.Group, s.Commit, last.Commit)
		case s.HighWatermark < last.HighWatermark:
			w.violate("the watermark falls", "node %d, group %d: %d after %d", n.id, s.Group, s.HighWatermark, last.HighWatermark)
		case s.LogStart < last.LogStart:
			w.violate("the log start falls", "node %d, group %d: %d after %d", n.id, s.Group, s.LogStart, last.LogStart)
		}
	}
	if s.Applied > s.Commit {
		w.violate("applied before committed", "node %d, group %d: applied %d, commit %d", n.id, s.Group, s.Applied, s.Commit)
	}
	if last == nil {
		rc.watchBegin(n, s)
	}
	rc.watchLog(n, s)
	w.machines.follow(n, s)
	w.records.watchAges(s)
	if last != nil && s.FirstIndex != last.FirstIndex {
		rc.truncated++
		w.records.watchTruncated(n, s.Group)
	}
	rc.watchDeposed(n, last, s)
	w.parting.watchParted(n, last, s)
	if s.Role == raftcore.Candidate && (last == nil || last.Role != s.Role) {
		w.faults.strikeCandidate(n)
	}
	if s.Role == raftcore.Leader && (last == nil || last.Role != raftcore.Leader || last.Term != s.Term) {
		rc.watchLeader(n, s)
	}
}

// watchLog holds all that a replica shows which follows from its log against what anybody showed who had applied as much:
// other nodes, and this one in an earlier life.
func (rc *raftChecker) watchLog(n *node, s *actors.Status) {
	if s.LogStart > s.HighWatermark {
		rc.w.violate("a truncation past the end", "node %d, group %d: log start %d, watermark %d", n.id, s.Group, s.LogStart, s.HighWatermark)
	}
	at := applied{s.Group, s.Applied}
	known, ok := rc.shown[at]
	if !ok {
		rc.shown[at] = s
		return
	}
	if what, a, b := differ(known, s); what != "" {
		rc.w.violate("logs differ", "group %d: having applied %d, nodes %d and %d differ in %s: %v and %v", s.Group, s.Applied, known.Node, n.id, what, a, b)
	}
}

// differ names the first thing that follows from the log and is not the same in both.
func differ(a, b *actors.Status) (what string, inA, inB any) {
	switch {
	case a.Hash != b.Hash || a.AppliedTerm != b.AppliedTerm:
		return "the entries", a.Hash, b.Hash
	case a.LogStart != b.LogStart:
		return "the log start", a.LogStart, b.LogStart
	case a.HighWatermark != b.HighWatermark:
		return "the watermark", a.HighWatermark, b.HighWatermark
	case a.Bytes != b.Bytes:
		return "the bytes that are stored", a.Bytes, b.Bytes
	case a.Version != b.Version:
		return "the version by which they go", a.Version, b.Version
	case a.MachineHash != b.MachineHash:
		return "what their machines have stored", a.MachineHash, b.MachineHash
	case a.FollowedTarget != b.FollowedTarget:
		return "the target that was followed", a.FollowedTarget, b.FollowedTarget
	case !slices.Equal(a.VoterIDs, b.VoterIDs) || !slices.Equal(a.Voters, b.Voters):
		return "the voters", a.VoterIDs, b.VoterIDs
	case !slices.Equal(a.OutgoingIDs, b.OutgoingIDs):
		return "the voters until the change ends", a.OutgoingIDs, b.OutgoingIDs
	case !slices.Equal(a.LearnerIDs, b.LearnerIDs) || !slices.Equal(a.Learners, b.Learners):
		return "the learners", a.LearnerIDs, b.LearnerIDs
	}
	return "", nil, nil
}

func (rc *raftChecker) watchLeader(n *node, s *actors.Status) {
	w := rc.w
	at := reign{group: s.Group, term: s.Term}
	if known, ok := rc.leaders[at]; ok && (known.node != n.id || known.life != n.life) {
		w.violate("two leaders in one term", "group %d, term %d: nodes %d and %d", s.Group, s.Term, known.node, n.id)
		return
	}
	rc.leaders[at] = leader{n.id, n.life, w.loop.now}
	w.mix(n.id, uint64(s.Group), s.Term)
	w.tell("node %d leads group %d in term %d, from index %d", n.id, s.Group, s.Term, s.Last)
	w.leaderFaults.strikeStale(n, s.Group)
	if len(s.Voters) == 1 { // its first entry is on the way to the disk
		w.clients.askForEnds(n, s.Group, clientDelayMax, 3)
	}
	w.faults.strikeElected(n, s)
}

// steady is how long nothing may have gone wrong before a leader is called healthy.
const steady = 3 * electionTimeout

// watchDeposed looks at a leader that gives up in its own term, as CheckQuorum makes it do when a majority
// has been silent: not while its majority was there all the time. A pause of its own is no reason. In a crowd nodes are too
// busy to hear everybody.
func (rc *raftChecker) watchDeposed(n *node, last, s *actors.Status) {
	w := rc.w
	if last == nil || last.Role != raftcore.Leader || s.Role == raftcore.Leader || s.Term != last.Term || w.network.lossy || w.loop.now-w.network.connected < steady || !n.disk.sound() || w.crowd != nil {
		return
	}
	if w.network.cutNow() {
		return
	}
	if since := rc.leaders[reign{group: s.Group, term: s.Term}].since; since >= n.quiet && w.loop.now-n.quiet < electionTimeout {
		return // it won when it went on after a pause, with votes from before: the ticks of the pause come after them
	}
	if !slices.Contains(s.VoterIDs, s.Replica) {
		return // it has left the group
	}
	follow := rc.followers(n, s)
	if most(follow, s.VoterIDs) && (!s.Joint || most(follow, s.OutgoingIDs)) {
		w.violate("a healthy leader gives up", "node %d, group %d, term %d: replicas %v follow it, of voters %v and, until the change ends, %v",
			n.id, s.Group, s.Term, follow, s.VoterIDs, s.OutgoingIDs)
	}
}

// followers returns the replicas on healthy nodes that follow the one which n has, itself included. A node can have another
// replica than the one that votes: a learner in place of one that is damaged.
func (rc *raftChecker) followers(n *node, s *actors.Status) []raftcore.ReplicaID {
	all := []raftcore.ReplicaID{s.Replica}
	for _, m := range rc.w.nodes {
		if m == n || !m.healthy() {
			continue
		}
		if f := m.status(s.Group); f != nil && f.Term == s.Term && f.Leader == raftcore.NodeID(n.id) {
			all = append(all, f.Replica)
		}
	}
	return all
}

// most says that a majority of the voters is among some replicas.
func most(some, voters []raftcore.ReplicaID) bool {
	there := 0
	for _, id := range voters {
		if slices.Contains(some, id) {
			there++
		}
	}
	return there > len(voters)/2
}

// healthy says that nothing has been wrong with a node for a while.
func (n *node) healthy() bool {
	return n.up && !n.paused && !n.doomed && n.disk.sound() && n.w.loop.now-n.quiet >= steady
}

// watchBegin holds what a replica shows first against what was on the disk when its node started.
func (rc *raftChecker) watchBegin(n *node, s *actors.Status) {
	n.durability.hosted[s.Group] = max(n.durability.hosted[s.Group], s.Replica)
	disk, ok := n.durability.began[s.Group]
	if !ok || disk.Replica != s.Replica {
		return // born since
	}
	if s.Term < disk.Term || s.Commit < max(disk.Commit, disk.Applied) || s.Applied < disk.Applied || s.Last < disk.Applied || s.FirstIndex <= disk.Truncated {
		rc.w.violate("a replica begins before its end", "node %d, group %d: it shows term %d, log %d-%d, commit %d, applied %d; its disk had %+v",
			n.id, s.Group, s.Term, s.FirstIndex, s.Last, s.Commit, s.Applied, disk)
	}
}
