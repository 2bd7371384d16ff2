package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// parting is the end of a joint membership that those hear of who leave, and not those who stay. Then the calm begins,
// without the leader: those who stay have to find out by themselves.
type parting struct {
	w      *world
	rnd    *rand.Rand // nil = not in this world
	group  raftcore.GroupID
	leader *node
	index  uint64 // of the entry that ends the joint membership; 0 = there is none now
	over   bool   // the leader has applied it
}

// partingMax is how long a leader has to commit the entry.
const partingMax = 2 * electionTimeout

// drawParting draws from a sequence of its own: worlds without it are as they were before there was any.
func drawParting(w *world, seed uint64) parting {
	rnd := rand.New(rand.NewPCG(seed, 4))
	if rnd.IntN(3) > 0 {
		return parting{w: w}
	}
	return parting{w: w, rnd: rnd}
}

// watchParting looks at what a node sends. Who stays hears nothing more of the leader once it has acknowledged the
// entry; those who leave get all that comes after it.
func (p *parting) watchParting(n *node, to uint64, env *raftv1.Envelope) {
	w := p.w
	if p.rnd == nil || !w.faults.faulty {
		return
	}
	switch g := raftcore.GroupID(env.GetGroupId()); env.GetType() {
	case raftv1.MessageType_MESSAGE_TYPE_APPEND:
		index := uint64(endOfJoint(n.status(g), env))
		if index == 0 || p.index > 0 || p.rnd.IntN(2) == 0 || w.rotting.rotten(g) { // without the leader as well there would be no majority
			return
		}
		p.group, p.leader, p.index = g, n, index
		w.loop.after(partingMax, func() {
			if p.index == index {
				p.index = 0
			}
		})
	case raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE:
		s := n.status(g)
		if p.index > 0 && g == p.group && to == p.leader.id && !env.GetReject() && env.GetIndex() >= p.index && s != nil && slices.Contains(s.VoterIDs, s.Replica) {
			w.network.cut(to, n.id, partingMax)
		}
	}
}

// watchParted looks for the leader that has applied the entry. What it has sent before that still arrives; in half of
// the cases it lives on for so long that who has left could be deleted.
func (p *parting) watchParted(n *node, last, s *actors.Status) {
	w := p.w
	if p.index == 0 || n != p.leader || s.Group != p.group || last == nil || !last.Joint || s.Joint || !w.faults.faulty {
		return
	}
	w.fire(parted, "group %d: the membership %v is in force, and node %d has told nobody who stays", s.Group, s.Voters, n.id)
	more := 50 * time.Millisecond
	if p.rnd.IntN(2) == 0 {
		more = electionTimeout
	}
	w.loop.after(w.shape.delayMax+time.Duration(p.rnd.Int64N(int64(more))), func() { p.over = true })
}

// lingering has joint memberships last: the entry that ends one is lost on its way until the time that stands here for it. Left alone,
// they are over after a tick, before the Controller has heard of them.
type lingering struct {
	w     *world
	until map[applied]time.Duration // nil = not in this world
}

// lingeringTime is enough for a report, a plan and a command.
const lingeringTime = 2 * electionTimeout

// drawLingering draws from a sequence of its own, as drawParting does.
func drawLingering(w *world, seed uint64) lingering {
	if rand.New(rand.NewPCG(seed, 61)).IntN(3) > 0 {
		return lingering{w: w}
	}
	return lingering{w: w, until: map[applied]time.Duration{}}
}

// lingers says whether what a node sends is lost for that.
func (l *lingering) lingers(n *node, env *raftv1.Envelope) bool {
	w := l.w
	if l.until == nil || !w.faults.faulty {
		return false
	}
	g := raftcore.GroupID(env.GetGroupId())
	end := applied{g, endOfJoint(n.status(g), env)}
	if end.index != 0 && l.until[end] == 0 {
		l.until[end] = w.loop.now + lingeringTime
		w.fire(lingered, "group %d: entry %d, which ends its joint membership, reaches nobody for %v", g, end.index, lingeringTime)
	}
	return w.loop.now < l.until[end]
}

// endOfJoint returns the entry in a leader's message that ends its joint membership, or 0. There is one change at a time: the next
// one does.
func endOfJoint(leader *actors.Status, env *raftv1.Envelope) raftcore.Index {
	if leader == nil || !leader.Joint {
		return 0
	}
	for _, e := range env.GetEntries() {
		if i := raftcore.Index(e.GetIndex()); e.GetType() == raftv1.EntryType_ENTRY_TYPE_CONF_CHANGE_V2 && i > leader.Applied {
			return i
		}
	}
	return 0
}
