package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// hiddenJointExitFault keeps the new members of a Raft group from learning that a membership
// change has finished. A change finishes when the leader commits the entry that leaves the joint
// configuration. The fault cuts links, so that only the outgoing members learn of that commit. The
// leader then becomes unavailable, and the new members must finish the change on their own.
type hiddenJointExitFault struct {
	sim                  *simulation
	rnd                  *rand.Rand // nil if disabled
	group                raftcore.GroupID
	leader               *node
	jointConfigExitIndex uint64 // log index of the entry that leaves the joint configuration; 0 if none
	// jointConfigExitApplied is set shortly after the leader has applied the entry at
	// jointConfigExitIndex. Once it is set, the simulation stops injecting faults.
	jointConfigExitApplied bool
}

// jointConfigExitTimeout is how long hiddenJointExitFault waits for the leader to commit the entry
// that ends a joint configuration.
const jointConfigExitTimeout = 2 * electionTimeout

// newHiddenJointExitFault enables hiddenJointExitFault for a third of the seeds.
func newHiddenJointExitFault(sim *simulation, seed uint64) hiddenJointExitFault {
	rnd := rand.New(rand.NewPCG(seed, 4))
	if rnd.IntN(3) > 0 {
		return hiddenJointExitFault{sim: sim}
	}
	return hiddenJointExitFault{sim: sim, rnd: rnd}
}

// onRaftMessageSent is called for each outgoing Raft message. It watches for a voter of the new
// configuration to acknowledge the entry that ends the joint configuration. It then cuts the link
// from the leader to that voter, so that only the outgoing voters learn that the entry has
// committed.
func (p *hiddenJointExitFault) onRaftMessageSent(n *node, to uint64, env *raftv1.Envelope) {
	sim := p.sim
	if p.rnd == nil || !sim.faultInjector.enabled {
		return
	}

	switch g := raftcore.GroupID(env.GetGroupId()); env.GetType() {
	case raftv1.MessageType_MESSAGE_TYPE_APPEND:
		index := uint64(findJointConfigExitIndex(n.status(g), env))
		// Skip a Raft group with a corrupt replica. This fault takes the leader down, and that Raft
		// group would then have no majority.
		if index == 0 || p.jointConfigExitIndex > 0 || p.rnd.IntN(2) == 0 ||
			sim.corruptionInjector.hasCorruptReplica(g) {
			return
		}

		p.group = g
		p.leader = n
		p.jointConfigExitIndex = index
		sim.eventLoop.scheduleAfter(jointConfigExitTimeout, func() {
			if p.jointConfigExitIndex == index {
				p.jointConfigExitIndex = 0
			}
		})
	case raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE:
		s := n.status(g)
		if p.jointConfigExitIndex > 0 && g == p.group && to == p.leader.id && !env.GetReject() &&
			env.GetIndex() >= p.jointConfigExitIndex && s != nil && slices.Contains(s.VoterIDs, s.Replica) {
			sim.network.blockLink(to, n.id, jointConfigExitTimeout)
		}
	}
}

// onReplicaStatusChange watches for the leader to leave the joint configuration, and then stops
// fault injection after a short delay. The delay lets the leader's messages arrive. Half of the
// time the delay is longer, so that the outgoing replicas can be deleted first.
func (p *hiddenJointExitFault) onReplicaStatusChange(n *node, last, s *actors.Status) {
	sim := p.sim
	if p.jointConfigExitIndex == 0 || n != p.leader || s.Group != p.group || last == nil || !last.Joint || s.Joint ||
		!sim.faultInjector.enabled {
		return
	}

	sim.recordFault(jointConfigExitHidden,
		"group %d: membership %v is in effect, but node %d has not sent it to any remaining member",
		s.Group, s.Voters, n.id)
	more := 50 * time.Millisecond
	if p.rnd.IntN(2) == 0 {
		more = electionTimeout
	}

	sim.eventLoop.scheduleAfter(sim.config.frameDelayMax+time.Duration(p.rnd.Int64N(int64(more))), func() {
		p.jointConfigExitApplied = true
	})
}

// delayedJointExitFault keeps Raft groups in a joint configuration for longer. For a while, it
// drops every message that carries the entry that would end the joint configuration. Without this
// fault a joint configuration lasts one tick, which is too short for the controller (which places
// replicas) to observe it.
type delayedJointExitFault struct {
	sim *simulation
	// dropDeadlineByEntry maps each entry that ends a joint configuration to the time until which
	// messages with that entry are dropped. The map is nil if the fault is disabled.
	dropDeadlineByEntry map[groupIndexKey]time.Duration
	// isAlwaysActive makes the fault apply outside the fault phase too.
	isAlwaysActive bool
}

// jointConfigExitDelay is how long delayedJointExitFault keeps a Raft group in a joint
// configuration. The delay is long enough for the controller, which places replicas, to learn the
// Raft group's state and to commit a second membership change for it.
const jointConfigExitDelay = 2 * electionTimeout

// newDelayedJointExitFault enables delayedJointExitFault for a third of the seeds.
func newDelayedJointExitFault(sim *simulation, seed uint64) delayedJointExitFault {
	if rand.New(rand.NewPCG(seed, 61)).IntN(3) > 0 {
		return delayedJointExitFault{sim: sim}
	}
	return delayedJointExitFault{sim: sim, dropDeadlineByEntry: map[groupIndexKey]time.Duration{}}
}

// shouldDrop reports whether to drop an outgoing message because it carries the entry that leaves a
// joint configuration.
func (l *delayedJointExitFault) shouldDrop(n *node, env *raftv1.Envelope) bool {
	sim := l.sim
	if l.dropDeadlineByEntry == nil || !sim.faultInjector.enabled && !l.isAlwaysActive {
		return false
	}

	g := raftcore.GroupID(env.GetGroupId())
	end := groupIndexKey{g, findJointConfigExitIndex(n.status(g), env)}
	if end.index != 0 && l.dropDeadlineByEntry[end] == 0 {
		l.dropDeadlineByEntry[end] = sim.eventLoop.now + jointConfigExitDelay
		sim.recordFault(jointConfigExitDelayed,
			"group %d: entry %d, which ends its joint membership, is not delivered for %v",
			g, end.index, jointConfigExitDelay)
	}

	return sim.eventLoop.now < l.dropDeadlineByEntry[end]
}

// findJointConfigExitIndex returns the index of the entry in message env that ends the leader's
// joint configuration, or 0 if there is none. Raft allows only one pending configuration change.
// While the configuration is joint, an unapplied change is therefore always that entry.
func findJointConfigExitIndex(leader *actors.Status, env *raftv1.Envelope) raftcore.Index {
	if leader == nil || !leader.Joint {
		return 0
	}

	for _, e := range env.GetEntries() {
		i := raftcore.Index(e.GetIndex())
		if e.GetType() == raftv1.EntryType_ENTRY_TYPE_CONF_CHANGE_V2 && i > leader.Applied {
			return i
		}
	}

	return 0
}
