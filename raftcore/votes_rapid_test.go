package raftcore

import (
	"crypto/rand"
	"maps"
	mathrand "math/rand/v2"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"
)

// failoverSim extends reconfigSim with leader crashes during membership changes.
type failoverSim struct {
	*reconfigSim
	counters      Counters
	leaderCrashes int
}

// hasQuorumWithout reports whether a majority of voters would stay up if the given replica crashed.
// It checks the latest membership, and also the membership that each other running replica has
// applied.
//
// Deleted replicas deliberately count as up, so that the test detects a premature deletion. The
// test then goes ahead with the crash, and fails because no leader can be elected.
func (b *failoverSim) hasQuorumWithout(crashed ReplicaID) bool {
	enough := func(voters []uint64) bool {
		up := 0
		for _, v := range voters {
			if r := ReplicaID(v); r != crashed && (b.deletedReplicas[r] || b.nodes[r] != nil && b.core(r) != nil) {
				up++
			}
		}
		return len(voters) == 0 || up > len(voters)/2
	}

	last := b.membershipHistory[len(b.membershipHistory)-1].conf
	if !enough(last.GetVoters()) || !enough(last.GetVotersOutgoing()) {
		return false
	}

	for _, id := range b.replicaIDs() {
		c := b.core(id)
		if c != nil && id != crashed &&
			(!enough(c.ConfState().GetVoters()) || !enough(c.ConfState().GetVotersOutgoing())) {
			return false
		}
	}

	return true
}

// crashLeader crashes the leader if a majority remains, and requires a new leader to be elected.
func (b *failoverSim) crashLeader() {
	const ticksMax = 300 // enough for more than ten elections
	id := b.leader()
	if id == noReplica || !b.hasQuorumWithout(id) {
		return
	}

	b.leaderCrashes++
	b.tracef("%d dies", id)
	b.crashReplica(id)
	b.lastVerifiedAppliedIndex[id] = min(b.lastVerifiedAppliedIndex[id], b.nodes[id].appliedIndex)
	b.queuedMessages = slices.DeleteFunc(b.queuedMessages, func(m *raftpb.Message) bool {
		return m.GetFrom() == uint64(id)
	})
	clear(b.isolatedReplicas)

	for ticks := 0; b.leader() == noReplica; ticks++ {
		if ticks > ticksMax {
			b.t.Fatalf("no leader was elected within %d ticks after leader %d crashed\n%s",
				ticksMax, id, b.trace.String())
		}
		b.runOneTick(func() int { return -1 })
	}

	b.startReplica(id)
}

func (b *failoverSim) leader() (leaderID ReplicaID) {
	for _, id := range b.replicaIDs() {
		c := b.core(id)
		if c != nil && c.Status().Role == Leader &&
			(leaderID == noReplica || c.Status().Term > b.core(leaderID).Status().Term) {
			leaderID = id
		}
	}
	return leaderID
}

// replicasDisagreeOnMembership reports whether the running replicas have applied different
// memberships.
func (b *failoverSim) replicasDisagreeOnMembership() bool {
	var confs []*raftpb.ConfState
	for _, id := range b.replicaIDs() {
		if c := b.core(id); c != nil {
			confs = append(confs, c.ConfState())
		}
	}
	return slices.ContainsFunc(confs, func(c *raftpb.ConfState) bool { return c.Equivalent(confs[0]) != nil })
}

// changeTargetMembership sets a new desired membership that removes a voter, adds a voter, or does
// both.
func (b *failoverSim) changeTargetMembership(source *mathrand.Rand) {
	want := TargetMembership{ID: b.targetMembership.ID + 1, Voters: maps.Clone(b.targetMembership.Voters)}
	voters := b.targetMembership.replicaIDs()
	if len(voters) > 3 || source.IntN(2) == 0 {
		delete(want.Voters, voters[source.IntN(len(voters))])
	}

	if len(want.Voters) < 3 || source.IntN(2) == 0 {
		b.lastReplicaID++
		want.Voters[b.lastReplicaID] = NodeID(b.lastReplicaID)
		b.startEmptyReplica(b.lastReplicaID)
	}

	b.targetMembership = want
	b.tracef("target %d: %v", want.ID, want.replicaIDs())
}

// runUntilJointConfig runs the Raft group until the leader enters a joint configuration, for at
// most 60 ticks.
func (b *failoverSim) runUntilJointConfig() {
	for range 60 {
		if l := b.leader(); l != noReplica && isJoint(b.core(l).ConfState()) {
			return
		}
		b.propagateTargetMembership(func() int { return 0 })
		b.runOneTick(func() int { return -1 })
		b.finishReconfigIfDone()
	}
}

// runRandomEvent performs one random action, such as a tick, a proposal or the delivery of one
// replica's messages. The replicas therefore progress unevenly.
func (b *failoverSim) runRandomEvent(source *mathrand.Rand) {
	ids := b.replicaIDs()
	who := ids[source.IntN(len(ids))]
	toWho := func(m *raftpb.Message) bool { return m.GetTo() == uint64(who) }
	switch n := source.IntN(100); {
	case n < 5:
		for _, id := range ids {
			b.core(id).Tick()
		}
		b.propagateTargetMembership(func() int { return 0 })
		b.finishReconfigIfDone()
	case n < 15:
		b.proposeNextMembershipChanges()
	case n < 25:
		if l := b.leader(); l != noReplica && b.core(l).Propose([][]byte{[]byte("x")}) != nil {
			b.tracef("%d takes no proposal", l)
		}
	case n < 60:
		b.processCoreEffects(who)
		b.completeLogWrites(who)
	case n < 62:
		b.queuedMessages = slices.DeleteFunc(b.queuedMessages, toWho)
	default:
		b.deliverMatchingMessages(toWho)
	}
	b.checkInvariants()
}

func TestElectionSucceedsDuringConfChange(t *testing.T) {
	real := rand.Reader
	t.Cleanup(func() { rand.Reader = real })
	deaths := 0
	changes := 0
	learned := uint64(0)
	rapid.Check(t, func(t *rapid.T) {
		seed := [32]byte{}
		seed[0] = rapid.Byte().Draw(t, "elections")
		rand.Reader = mathrand.NewChaCha8(seed)
		b := &failoverSim{reconfigSim: newReconfigSim(t)}
		configure := b.adjustConfig
		b.adjustConfig = func(c *Config) {
			configure(c)
			c.Counters = &b.counters
		}
		for _, id := range b.replicaIDs() {
			b.crashReplica(id)
			b.startReplica(id)
		}

		source := mathrand.New(mathrand.NewPCG(rapid.Uint64().Draw(t, "luck"), 0))
		for range 20 {
			b.changeTargetMembership(source)
			b.runUntilJointConfig()
			for range 1 + source.IntN(200) {
				b.runRandomEvent(source)
				if b.replicasDisagreeOnMembership() && source.IntN(20) == 0 {
					break
				}
			}
			b.crashLeader()
		}

		deaths = deaths + b.leaderCrashes
		changes = changes + len(b.membershipHistory) - 1
		learned = learned + b.counters.CommitsLearned.Load()
	})

	t.Logf("%d leaders died, %d memberships, %d commits were learned from votes", deaths, changes, learned)
	if deaths < 100 {
		t.Errorf("simulation crashed %d leaders, want at least 100", deaths)
	}
}
