package raftcore

import (
	"crypto/rand"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"
)

// reconfigSim simulates a Raft group whose desired membership keeps changing. Meanwhile replicas
// crash, messages are lost or delayed, and some nodes have stale metadata. Replica i is on node i.
// When the Raft group reaches the desired membership, the removed replicas are deleted, as the
// cluster controller would do.
type reconfigSim struct {
	*testNetwork
	targetMembership         TargetMembership
	targetMembershipByNode   map[ReplicaID]TargetMembership // desired membership as each node sees it; may be stale
	membersAfterLastReconfig []ReplicaID                    // members when the last membership change completed
	deletedReplicas          map[ReplicaID]bool             // permanently deleted replicas
	lastReplicaID            ReplicaID                      // highest replica ID assigned so far
	delayedMessages          []*raftpb.Message
	nodesWithStaleMetadata   map[ReplicaID]bool   // nodes whose metadata is not advancing
	leaderByTerm             map[uint64]ReplicaID // the leader of each term
	// The entry that was applied at each index; all replicas must agree on it.
	appliedEntries           map[Index]string
	lastVerifiedAppliedIndex map[ReplicaID]Index
	reconfigsCompleted       int
}

func newReconfigSim(t rapid.TB) *reconfigSim {
	m := &reconfigSim{
		testNetwork:              newTestNetwork(t, 3),
		targetMembershipByNode:   map[ReplicaID]TargetMembership{},
		membersAfterLastReconfig: []ReplicaID{1, 2, 3},
		deletedReplicas:          map[ReplicaID]bool{},
		lastReplicaID:            3,
		leaderByTerm:             map[uint64]ReplicaID{},
		appliedEntries:           map[Index]string{},
		nodesWithStaleMetadata:   map[ReplicaID]bool{},
		lastVerifiedAppliedIndex: map[ReplicaID]Index{},
	}

	m.adjustConfig = func(c *Config) {
		c.IsSnapshotReceived = func(Position) bool { return true }
		c.IsReplicaInMetadata = func(r ReplicaID, n NodeID) bool {
			return !m.deletedReplicas[r] && NodeID(r) == n && r <= m.lastReplicaID
		}
	}

	m.startAndElectLeader(1)
	m.targetMembership = TargetMembership{ID: 1, Voters: membersWithIDs([]uint64{1, 2, 3})}
	return m
}

// pickRandomTargetMembership picks a new desired membership at random from existing and new
// replicas.
func (m *reconfigSim) pickRandomTargetMembership(t *rapid.T) {
	if m.lastReplicaID > 40 {
		return
	}

	pool := slices.Clone(m.membersAfterLastReconfig)
	for _, r := range m.targetMembership.replicaIDs() {
		if !slices.Contains(pool, r) {
			pool = append(pool, r)
		}
	}

	want := TargetMembership{
		ID:       m.targetMembership.ID + 1,
		Voters:   map[ReplicaID]NodeID{},
		Learners: map[ReplicaID]NodeID{},
	}

	for range rapid.IntRange(0, 2).Draw(t, "new") {
		m.lastReplicaID++
		pool = append(pool, m.lastReplicaID)
	}

	for _, r := range pool {
		switch rapid.IntRange(0, 4).Draw(t, "as") {
		case 0:
			want.Learners[r] = NodeID(r)
		case 1, 2, 3:
			want.Voters[r] = NodeID(r)
		}
	}

	if len(want.Voters) == 0 {
		want.Voters[pool[0]] = NodeID(pool[0])
		delete(want.Learners, pool[0])
	}

	m.targetMembership = want
	for _, r := range want.replicaIDs() {
		if m.nodes[r] == nil {
			m.startEmptyReplica(r)
		}
	}

	m.tracef("target %d: %v and %v",
		want.ID, slices.Sorted(maps.Keys(want.Voters)), slices.Sorted(maps.Keys(want.Learners)))
}

// proposeNextMembershipChanges makes every leader take one step towards its desired membership. A
// leader uses the desired membership known to its own node, which may be stale.
func (m *reconfigSim) proposeNextMembershipChanges() {
	for _, id := range m.replicaIDs() {
		c := m.core(id)
		if c == nil || c.Status().Role != Leader {
			continue
		}

		before := c.Progress()
		step, err := c.StepTowardTargetMembership(m.targetMembershipByNode[id])
		if err != nil && err != ErrProposalDropped {
			m.t.Fatalf("leader %d: StepTowardTargetMembership() = %v, want nil or ErrProposalDropped\n%s",
				id, err, m.trace.String())
		}
		if step.TransferLeaderTo != 0 && c.TransferLeader(step.TransferLeaderTo) != nil {
			m.t.Fatalf("leader %d cannot transfer leadership to %d as the step requires\n%s",
				id, step.TransferLeaderTo, m.trace.String())
		}
		if step.Change != nil && err == nil {
			m.tracef("%d: proposes to %s", id, describeChange(m.t, step.Change))
			m.checkPromotedLearnersCaughtUp(c, before, step.Change)
		}
	}
}

// checkPromotedLearnersCaughtUp checks that change promotes only caught-up replicas.
func (m *reconfigSim) checkPromotedLearnersCaughtUp(c *Core, members []Progress, change *raftpb.ConfChangeV2) {
	for _, one := range change.GetChanges() {
		if one.GetType() != raftpb.ConfChangeAddNode {
			continue
		}
		i := slices.IndexFunc(members, func(p Progress) bool { return p.Replica == ReplicaID(one.GetNodeId()) })
		if i < 0 || members[i].Match == 0 || members[i].Match+caughtUpLagEntriesMax < c.Status().Commit {
			m.t.Fatalf("replica %d was promoted to voter with progress %+v, want it caught up first\n%s",
				one.GetNodeId(), members, m.trace.String())
		}
	}
}

// finishReconfigIfDone acts as the cluster controller. If the leader has reached the newest desired
// membership, it deletes the replicas that are no longer members.
func (m *reconfigSim) finishReconfigIfDone() {
	for _, id := range m.replicaIDs() {
		c := m.core(id)
		if c == nil || c.Status().Role != Leader || c.MembershipTargetID() != m.targetMembership.ID ||
			!m.targetMembership.MatchesConfState(c.ConfState()) || !c.MajorityKnowsConfChangeCommitted() {
			continue
		}

		m.membersAfterLastReconfig = m.targetMembership.replicaIDs()
		for _, r := range m.replicaIDs() {
			if !m.targetMembership.hasReplica(r) {
				m.deletedReplicas[r] = true
				delete(m.nodes, r)
				m.tracef("%d is deleted", r)
			}
		}

		m.reconfigsCompleted++
		return
	}
}

// runOneTick ticks every running replica and processes the results. It calls draw for each message:
// 0 drops the message, 1 delays it, and any other value delivers it.
func (m *reconfigSim) runOneTick(draw func() int) {
	for _, id := range m.replicaIDs() {
		if c := m.core(id); c != nil {
			c.Tick()
		}
	}

	m.proposeNextMembershipChanges()
	for range 4 {
		for _, id := range m.replicaIDs() {
			m.processCoreEffects(id)
			m.completeLogWrites(id)
		}

		m.queuedMessages = slices.DeleteFunc(m.queuedMessages, func(msg *raftpb.Message) bool {
			switch draw() {
			case 0:
				m.reportSnapshot(msg, false)
				return true
			case 1:
				if msg.GetType() != raftpb.MsgSnap {
					m.delayedMessages = append(m.delayedMessages, msg)
					return true
				}
			}
			return false
		})

		m.deliverMatchingMessages(func(*raftpb.Message) bool { return true })
		m.checkInvariants()
	}
}

// checkInvariants verifies that all replicas applied the same entries and that each term has at
// most one leader.
func (m *reconfigSim) checkInvariants() {
	for _, id := range m.replicaIDs() {
		node := m.nodes[id]
		if node.core == nil {
			continue
		}

		if st := node.core.Status(); st.Role == Leader {
			if other, ok := m.leaderByTerm[st.Term]; ok && other != id {
				m.t.Fatalf("replicas %d and %d are both leader in term %d, want at most one\n%s",
					other, id, st.Term, m.trace.String())
			}
			m.leaderByTerm[st.Term] = id
		}

		for i := max(m.lastVerifiedAppliedIndex[id], node.log.lastCompacted.Index) + 1; i <= node.appliedIndex; i++ {
			e := node.log.entries[i-node.log.lastCompacted.Index-1]
			content := fmt.Sprintf("%d %v %x", e.GetTerm(), e.GetType(), e.GetData())
			if other, ok := m.appliedEntries[i]; ok && other != content {
				m.t.Fatalf("replica %d applied an entry at %d that differs from the one applied earlier\n%s",
					id, i, m.trace.String())
			}
			m.appliedEntries[i] = content
		}

		m.lastVerifiedAppliedIndex[id] = node.appliedIndex
	}
	m.checkMembershipHistory()
}

// checkMembershipHistory checks all memberships applied so far:
//
//   - Voters change only through a joint configuration.
//   - A joint configuration never directly follows another.
//   - A deleted replica never becomes a member again.
func (m *reconfigSim) checkMembershipHistory() {
	for i := 1; i < len(m.membershipHistory); i++ {
		before := m.membershipHistory[i-1].conf
		now := m.membershipHistory[i].conf
		if isJoint(before) && isJoint(now) {
			m.t.Fatalf("joint configuration %v was followed by %v, want a non-joint one", before, now)
		}

		if !isJoint(before) && !isJoint(now) &&
			!slices.Equal(slices.Sorted(slices.Values(before.GetVoters())),
				slices.Sorted(slices.Values(now.GetVoters()))) {
			m.t.Fatalf("voters changed without a joint configuration: %v, then %v", before, now)
		}
	}

	now := m.membershipHistory[len(m.membershipHistory)-1]
	for r := range now.members {
		if m.deletedReplicas[r] {
			m.t.Fatalf("membership %v contains deleted replica %d, want it absent\n%s", now.conf, r, m.trace.String())
		}
	}
}

// propagateTargetMembership simulates metadata replication. It calls draw for each node that is not
// in nodesWithStaleMetadata. If draw returns 0, the node learns the newest desired membership.
func (m *reconfigSim) propagateTargetMembership(draw func() int) {
	for _, id := range m.replicaIDs() {
		if m.targetMembershipByNode[id].ID < m.targetMembership.ID && !m.nodesWithStaleMetadata[id] && draw() == 0 {
			m.targetMembershipByNode[id] = m.targetMembership
		}
	}
}

func (m *reconfigSim) propertyTestActions() map[string]func(*rapid.T) {
	anyReplica := func(t *rapid.T) ReplicaID { return rapid.SampledFrom(m.replicaIDs()).Draw(t, "who") }
	return map[string]func(*rapid.T){
		"retarget": m.pickRandomTargetMembership,
		"time passes": func(t *rapid.T) {
			source := mathrand.New(mathrand.NewPCG(rapid.Uint64().Draw(t, "luck"), 0))
			loss := rapid.SampledFrom([]int{5, 30, 1 << 30}).Draw(t, "loss")
			for range rapid.IntRange(1, 30).Draw(t, "ticks") {
				m.propagateTargetMembership(func() int { return source.IntN(10) })
				m.runOneTick(func() int { return source.IntN(loss) })
				if source.IntN(4) == 0 {
					m.finishReconfigIfDone()
				}
			}
		},
		"crash": func(t *rapid.T) {
			if id := anyReplica(t); m.core(id) != nil {
				m.crashReplica(id)
				m.lastVerifiedAppliedIndex[id] = min(m.lastVerifiedAppliedIndex[id], m.nodes[id].appliedIndex)
			}
		},
		"restart": func(t *rapid.T) {
			if id := anyReplica(t); m.core(id) == nil {
				m.startReplica(id)
			}
		},
		"cut":  func(t *rapid.T) { m.isolatedReplicas[anyReplica(t)] = true },
		"heal": func(*rapid.T) { clear(m.isolatedReplicas) },
		"old messages come": func(*rapid.T) {
			m.queuedMessages = append(m.queuedMessages, m.delayedMessages...)
			m.delayedMessages = nil
		},
		"propose": func(t *rapid.T) {
			entries := make([][]byte, rapid.SampledFrom([]int{1, 3, 2 * caughtUpLagEntriesMax}).Draw(t, "entries"))
			for i := range entries {
				entries[i] = []byte("x")
			}

			for _, id := range m.replicaIDs() {
				if c := m.core(id); c != nil && c.Propose(entries) == nil {
					return
				}
			}
		},
		"metadata lag":    func(t *rapid.T) { m.nodesWithStaleMetadata[anyReplica(t)] = true },
		"metadata get on": func(t *rapid.T) { delete(m.nodesWithStaleMetadata, anyReplica(t)) },
		"hand over": func(t *rapid.T) {
			to := anyReplica(t)
			for _, id := range m.replicaIDs() {
				if c := m.core(id); c != nil && c.TransferLeader(to) == nil {
					m.tracef("%d hands over to %d", id, to)
				}
			}
		},
	}
}

// endFaultsAndAwaitMembership ends all injected faults. It fails the test if the Raft group does
// not then reach the newest desired membership within ticksMax ticks.
func (m *reconfigSim) endFaultsAndAwaitMembership() {
	const ticksMax = 600
	clear(m.isolatedReplicas)
	clear(m.nodesWithStaleMetadata)
	m.queuedMessages = append(m.queuedMessages, m.delayedMessages...)
	m.delayedMessages = nil

	for _, id := range m.replicaIDs() {
		if m.core(id) == nil {
			m.startReplica(id)
		}
	}

	for range ticksMax {
		m.propagateTargetMembership(func() int { return 0 })
		m.runOneTick(func() int { return -1 })
		moves := m.reconfigsCompleted
		m.finishReconfigIfDone()
		if m.reconfigsCompleted > moves {
			return
		}
	}

	m.t.Fatalf("membership after %d fault-free ticks = %v, want %+v\n%s",
		ticksMax, m.membershipHistory[len(m.membershipHistory)-1].conf, m.targetMembership, m.trace.String())
}

func TestMembershipConvergesDespiteFaults(t *testing.T) {
	real := rand.Reader
	t.Cleanup(func() { rand.Reader = real })
	moves, changes := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		seed := [32]byte{}
		seed[0] = rapid.Byte().Draw(t, "elections")
		rand.Reader = mathrand.NewChaCha8(seed)
		m := newReconfigSim(t)
		t.Repeat(m.propertyTestActions())
		m.endFaultsAndAwaitMembership()
		m.checkInvariants()
		moves = moves + m.reconfigsCompleted
		changes = changes + len(m.membershipHistory) - 1
	})

	t.Logf("%d targets settled, %d membership changes applied", moves, changes)
	if moves < 10 || changes < 10 {
		t.Errorf("simulation completed %d reconfigurations and %d membership changes, want at least 10 of each",
			moves, changes)
	}
}

// changeMembershipTo changes the Raft group's membership to want, without injecting faults.
func (m *reconfigSim) changeMembershipTo(t *testing.T, want TargetMembership) {
	t.Helper()
	for _, r := range want.replicaIDs() {
		m.lastReplicaID = max(m.lastReplicaID, r)
		if m.nodes[r] == nil {
			m.startEmptyReplica(r)
		}
	}

	m.targetMembership = want
	m.endFaultsAndAwaitMembership()
}

func TestLeaderIgnoresStaleTargetMembership(t *testing.T) {
	useFixedElectionTimeouts(t)
	m := newReconfigSim(t)
	first := TargetMembership{ID: 2, Voters: membersWithIDs([]uint64{1, 2, 4})}
	m.changeMembershipTo(t, TargetMembership{ID: 3, Voters: membersWithIDs([]uint64{2, 3, 5})})

	asked := 0
	// Every replica must still know the ID of the newest desired membership after a restart. That
	// includes replica 5, which received the ID in a snapshot.
	for _, r := range []ReplicaID{5, 3, 2} {
		m.crashReplica(r)
		m.startReplica(r)
		if err := m.core(r).Campaign(); err != nil {
			t.Fatal(err)
		}

		m.runUntilIdle()
		for range 15 { // wait out an election timeout, so that any deposed leader steps down
			m.runOneTick(func() int { return -1 })
		}

		for _, id := range m.replicaIDs() {
			c := m.core(id)
			if c.MembershipTargetID() != 3 {
				t.Errorf("replica %d: MembershipTargetID() = %d, want 3", id, c.MembershipTargetID())
			}
			if c.Status().Role != Leader {
				continue
			}

			asked++
			step, err := c.StepTowardTargetMembership(first)
			if err != nil || step.WaitReason != WaitForNewerMetadata || step.Change != nil {
				t.Errorf("leader %d: StepTowardTargetMembership(stale target) = %+v, %v, "+
					"want WaitForNewerMetadata and no change", id, step, err)
			}
		}
	}

	if asked == 0 {
		t.Error("no leader was elected after any restart, want at least one")
	}
}
