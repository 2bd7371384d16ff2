package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// jointExitFault lets only the outgoing members learn that the exit from a joint configuration has
// committed. The fault phase then ends with the leader absent, so the remaining members must finish
// the change on their own.
type jointExitFault struct {
	sim         *simulation
	rnd         *rand.Rand // nil if disabled
	group       raftcore.GroupID
	leader      *node
	exitIndex   uint64 // log index of the entry that leaves the joint configuration; 0 if none
	exitApplied bool   // the leader has applied that entry, so the fault phase can end
}

// jointExitTimeout is how long the leader has to commit the exit from the joint configuration.
const jointExitTimeout = 2 * electionTimeout

// newJointExitFault enables jointExitFault for a third of the seeds.
func newJointExitFault(sim *simulation, seed uint64) jointExitFault {
	rnd := rand.New(rand.NewPCG(seed, 4))
	if rnd.IntN(3) > 0 {
		return jointExitFault{sim: sim}
	}
	return jointExitFault{sim: sim, rnd: rnd}
}

// onSend inspects an outgoing Raft message. Once a voter of the new configuration acknowledges the
// entry that leaves the joint configuration, onSend cuts the leader's link to that voter. Only the
// outgoing voters then learn that the entry has committed.
func (p *jointExitFault) onSend(n *node, to uint64, env *raftv1.Envelope) {
	sim := p.sim
	if p.rnd == nil || !sim.faults.enabled {
		return
	}
	switch g := raftcore.GroupID(env.GetGroupId()); env.GetType() {
	case raftv1.MessageType_MESSAGE_TYPE_APPEND:
		index := uint64(jointExitIndex(n.status(g), env))
		// A group with a corrupt replica would have no majority without its leader.
		if index == 0 || p.exitIndex > 0 || p.rnd.IntN(2) == 0 || sim.corruptor.groupCorrupt(g) {
			return
		}
		p.group, p.leader, p.exitIndex = g, n, index
		sim.loop.after(jointExitTimeout, func() {
			if p.exitIndex == index {
				p.exitIndex = 0
			}
		})
	case raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE:
		s := n.status(g)
		if p.exitIndex > 0 && g == p.group && to == p.leader.id && !env.GetReject() && env.GetIndex() >= p.exitIndex && s != nil && slices.Contains(s.VoterIDs, s.Replica) {
			sim.network.cut(to, n.id, jointExitTimeout)
		}
	}
}

// onStatus ends the fault phase once the leader has left the joint configuration and its messages
// have arrived. In half of the cases it waits long enough for outgoing replicas to be deleted.
func (p *jointExitFault) onStatus(n *node, last, s *actors.Status) {
	sim := p.sim
	if p.exitIndex == 0 || n != p.leader || s.Group != p.group || last == nil || !last.Joint || s.Joint || !sim.faults.enabled {
		return
	}
	sim.recordFault(jointExitHidden, "group %d: membership %v is in effect, but node %d has not sent it to any remaining member", s.Group, s.Voters, n.id)
	more := 50 * time.Millisecond
	if p.rnd.IntN(2) == 0 {
		more = electionTimeout
	}
	sim.loop.after(sim.config.frameDelayMax+time.Duration(p.rnd.Int64N(int64(more))), func() { p.exitApplied = true })
}

// jointDelayFault prolongs joint configurations by dropping the entry that leaves them. Otherwise
// they end after one tick, before the controller sees them.
type jointDelayFault struct {
	sim *simulation
	// By entry that leaves a joint configuration; nil if disabled.
	dropUntil map[indexKey]time.Duration
}

// jointExitDelay is how long a joint configuration is prolonged. It is long enough for the
// controller to receive a node's report, plan a change and commit it.
const jointExitDelay = 2 * electionTimeout

// newJointDelayFault enables jointDelayFault for a third of the seeds.
func newJointDelayFault(sim *simulation, seed uint64) jointDelayFault {
	if rand.New(rand.NewPCG(seed, 61)).IntN(3) > 0 {
		return jointDelayFault{sim: sim}
	}
	return jointDelayFault{sim: sim, dropUntil: map[indexKey]time.Duration{}}
}

// shouldDrop reports whether to drop an outgoing message because it carries the entry that leaves a
// joint configuration.
func (l *jointDelayFault) shouldDrop(n *node, env *raftv1.Envelope) bool {
	sim := l.sim
	if l.dropUntil == nil || !sim.faults.enabled {
		return false
	}
	g := raftcore.GroupID(env.GetGroupId())
	end := indexKey{g, jointExitIndex(n.status(g), env)}
	if end.index != 0 && l.dropUntil[end] == 0 {
		l.dropUntil[end] = sim.loop.now + jointExitDelay
		sim.recordFault(jointExitDelayed, "group %d: entry %d, which ends its joint membership, is not delivered for %v", g, end.index, jointExitDelay)
	}
	return sim.loop.now < l.dropUntil[end]
}

// jointExitIndex returns the index of the entry in env that leaves the leader's joint
// configuration, or 0. Only one change runs at a time, so that is the next configuration change.
func jointExitIndex(leader *actors.Status, env *raftv1.Envelope) raftcore.Index {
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
