package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// consumerGroup simulates one consumer group and checks its coordinator's responses. The members
// share a fictitious topic, because only assignments and committed offsets matter, not records.
type consumerGroup struct {
	sim *simulation
	rnd *rand.Rand
	// The Raft group of this consumer group's coordinator; 0 until it is created.
	coordinatorRaftGroup raftcore.GroupID
	members              []*consumerMember
	createdMemberCount   int
	stopped              bool
	// serverSideAssignment is true if the coordinator assigns the partitions (KIP-848), and false
	// if the consumer group's leader does. partitionsAddedAt is the time at which the topic gains
	// partitions.
	serverSideAssignment bool
	partitionsAddedAt    time.Duration
	partitionOwners      [consumedPartitionCount]partitionOwner

	leaderByGeneration map[int32]string // member ID of the consumer group's leader
	// assignmentsByGeneration holds the group leader's assignment, by generation and member ID.
	assignmentsByGeneration map[int32]map[string]string
	// onAssignmentComputed, if not nil, runs before the group leader sends its SyncGroup request.
	onAssignmentComputed func()
	// latestGeneration is the highest generation in which a member got its assignment.
	latestGeneration          int32
	latestGenerationStartedAt time.Duration
	offsetCommits             [consumedPartitionCount]offsetCommitHistory
}

const (
	consumedPartitionCount = 4
	consumedTopicID        = 1 << 60 // larger than any real topic ID
	consumersMax           = 4
)

// newConsumerGroup returns a consumer group for two thirds of the seeds, and nil for the others.
func newConsumerGroup(sim *simulation, seed uint64) *consumerGroup {
	rnd := rand.New(rand.NewPCG(seed, 13))
	kind := rnd.IntN(3)
	if kind > 1 {
		return nil
	}

	c := newEmptyConsumerGroup(sim, rnd)
	c.serverSideAssignment = kind == 1
	if c.serverSideAssignment {
		c.partitionsAddedAt = time.Duration(rnd.Int64N(int64(40 * electionTimeout)))
	}
	return c
}

func newEmptyConsumerGroup(sim *simulation, rnd *rand.Rand) *consumerGroup {
	return &consumerGroup{
		sim:                     sim,
		rnd:                     rnd,
		leaderByGeneration:      map[int32]string{},
		assignmentsByGeneration: map[int32]map[string]string{},
	}
}

// start creates the coordinator's Raft group, and then starts the members of the consumer group.
func (c *consumerGroup) start() {
	if c == nil || c.coordinatorRaftGroup != 0 || c.sim.violation != nil {
		return
	}

	sim := c.sim
	sim.proposeMetadata(nil,
		&metav1.Command{
			Command: &metav1.Command_CreateCoordinators{CreateCoordinators: &metav1.CreateCoordinators{Groups: 1}},
		}, func(res actors.ProposeResult) {
			if t, ok := res.Outcome.Value.(*metav1.Topic); ok && res.Err == nil && c.coordinatorRaftGroup == 0 {
				c.coordinatorRaftGroup = raftcore.GroupID(t.GetPartitions()[0].GetGroupId())
				sim.logf("group %d coordinates consumers", c.coordinatorRaftGroup)
				for range 2 + c.rnd.IntN(consumersMax-1) {
					c.addMember()
				}
				c.fetchOffsetsLoop()
			}
		})
	sim.eventLoop.scheduleAfter(electionTimeout/2, c.start)
}

// newMember adds a member without starting it.
func (c *consumerGroup) newMember() *consumerMember {
	c.createdMemberCount++
	m := &consumerMember{group: c, consumerNumber: c.createdMemberCount}
	c.members = append(c.members, m)
	return m
}

// addMember starts a member, which may die and be replaced during the fault phase.
func (c *consumerGroup) addMember() {
	if c.stopped {
		return
	}

	m := c.newMember()
	m.start()
	c.sim.eventLoop.scheduleAfter(time.Duration(c.rnd.Int64N(int64(20*electionTimeout))), func() {
		if c.sim.faultInjector.enabled {
			c.sim.recordFault(consumerDied, "consumer %d dies", m.consumerNumber)
			m.exited = true
			c.members = slices.DeleteFunc(c.members, func(o *consumerMember) bool { return o == m })
			c.sim.eventLoop.scheduleAfter(time.Duration(c.rnd.Int64N(int64(electionTimeout))), c.addMember)
		}
	})
}

// fetchOffsetsLoop periodically fetches the committed offsets without joining the consumer group,
// as an admin tool does. It asks any node that claims to lead the coordinator's Raft group, even a
// deposed leader.
func (c *consumerGroup) fetchOffsetsLoop() {
	sim := c.sim
	if c.stopped || sim.faultPhaseOver {
		return
	}

	sim.eventLoop.scheduleAfter(time.Duration(c.rnd.Int64N(int64(electionTimeout/4))), c.fetchOffsetsLoop)
	n := sim.nodes[c.rnd.IntN(len(sim.nodes))]
	if s := n.status(c.coordinatorRaftGroup); s == nil || s.Role != raftcore.Leader {
		return
	}

	m := &consumerMember{group: c, coordinatorNode: n}
	m.fetchOffsets([]int{0, 1, 2, 3}, func(error) {})
}

// maybeCrashCoordinator sometimes crashes the coordinator's node right after it has sent an
// assignment to a consumer. The next coordinator must still know that assignment.
func (c *consumerGroup) maybeCrashCoordinator() {
	if l := c.sim.leaderOf(c.coordinatorRaftGroup); c.sim.faultInjector.enabled && l != nil && c.rnd.IntN(6) == 0 {
		c.sim.recordFault(nodeCrashed, "node %d loses power just after sending a consumer its assignment", l.id)
		l.crash()
		l.restartLater(2 * electionTimeout)
	}
}

// checkJoinResponse checks that all members of a generation receive the same group leader.
func (c *consumerGroup) checkJoinResponse(m *consumerMember, generation int32, leader string) {
	if before, known := c.leaderByGeneration[generation]; known && before != leader && leader != "" {
		c.sim.failf("a generation has two leaders", "generation %d: the leader was %q, but consumer %d received %q",
			generation, before, m.consumerNumber, leader)
	}
	c.leaderByGeneration[generation] = leader
}

// checkSyncResponse checks that a member receives exactly the assignment that the consumer group's
// leader computed for it in this generation.
func (c *consumerGroup) checkSyncResponse(m *consumerMember, assignment string) {
	if want := c.assignmentsByGeneration[m.generation][m.memberID]; want != assignment {
		c.sim.failf("a consumer reads what it was not assigned",
			"generation %d: consumer %d reads %q, but its leader assigned %q",
			m.generation, m.consumerNumber, assignment, want)
	}

	if m.generation > c.latestGeneration {
		c.latestGeneration = m.generation
		c.latestGenerationStartedAt = c.sim.eventLoop.now
		c.sim.recordFault(consumersRebalanced, "consumers agree on generation %d", m.generation)
		c.maybeCrashCoordinator()
	}
}

// leaveAfterAssignmentSettles runs after all faults have ended. It waits until every partition has
// exactly one consumer, and then makes all consumers leave the group.
func (c *consumerGroup) leaveAfterAssignmentSettles() {
	if c == nil || c.sim.violation != nil {
		return
	}

	sim := c.sim
	if !sim.eventLoop.await(convergeTimeout, func() bool { return c.describeAssignmentProblem() == "" }) &&
		sim.violation == nil {
		sim.failf("liveness", "consumers have not converged %v after all faults healed: %s",
			convergeTimeout, c.describeAssignmentProblem())
	}

	c.stopped = true
	for _, m := range c.members {
		m.leaveGroup()
	}

	if !sim.eventLoop.await(convergeTimeout, func() bool {
		return c.allMembersLeft() && sim.livenessChecker.hasNoPendingWork() &&
			sim.livenessChecker.describeUnconvergedReplica() == ""
	}) && sim.violation == nil {
		sim.failf("liveness", "not over %v after the consumers have left: %s%s", convergeTimeout,
			sim.livenessChecker.describePendingWork(), sim.livenessChecker.describeUnconvergedReplica())
	}
}

func (c *consumerGroup) allMembersLeft() bool {
	return !slices.ContainsFunc(c.members, func(m *consumerMember) bool { return !m.exited })
}

// describeAssignmentProblem describes a member without a current assignment, or a partition without
// exactly one consumer. It returns "" if there is neither.
func (c *consumerGroup) describeAssignmentProblem() string {
	if c.coordinatorRaftGroup == 0 {
		return "there is no coordinator"
	}

	readers := [consumedPartitionCount]int{}
	for _, m := range c.members {
		if c.serverSideAssignment {
			for p := range consumedPartitionCount {
				if m.isReading(p) {
					readers[p]++
				}
			}
			continue
		}

		if !m.hasCurrentAssignment || m.generation != c.latestGeneration {
			return fmt.Sprintf("consumer %d is in generation %d of %d, stable: %v",
				m.consumerNumber, m.generation, c.latestGeneration, m.hasCurrentAssignment)
		}

		for _, p := range m.assignment {
			readers[p]++
		}
	}

	for p, n := range readers {
		if n != 1 {
			return fmt.Sprintf("%d consumers read partition %d", n, p)
		}
	}
	return ""
}

// offsetCommitHistory records the offset commits of one partition. Each commit is identified by a
// unique string in its metadata field.
type offsetCommitHistory struct{ commits []*offsetCommit }

type offsetCommit struct {
	uniqueMetadata  string
	generation      int32
	sentAt, endedAt time.Duration
	acked           bool
	rejected        bool
}

// checkFetchedCommit checks that an OffsetFetch request did not return a stale offset commit. It
// returns a description of the violation, or "".
//
// The request was sent at sentAt, and tag is the metadata string of the commit that it returned.
// That commit must be the latest one acknowledged before sentAt, or be concurrent with it.
func (r *offsetCommitHistory) checkFetchedCommit(tag string, sentAt time.Duration) (problem string) {
	i := slices.IndexFunc(r.commits, func(c *offsetCommit) bool { return c.uniqueMetadata == tag })
	switch {
	case i < 0 && tag != "":
		return fmt.Sprintf("%q, which was never committed", tag)
	case i >= 0 && r.commits[i].rejected:
		return fmt.Sprintf("%q, which was refused", tag)
	}

	for _, c := range r.commits {
		if c.acked && c.endedAt < sentAt &&
			(i < 0 || r.commits[i].ackedBefore(c) || r.commits[i].generation < c.generation) {
			return fmt.Sprintf("%q, though %q was acknowledged after that", tag, c.uniqueMetadata)
		}
	}

	return ""
}

// ackedBefore reports whether c was acknowledged before later was sent.
func (c *offsetCommit) ackedBefore(later *offsetCommit) bool {
	return c.acked && c.endedAt < later.sentAt
}

// coordinatorRaftGroups returns the IDs of the Raft groups that coordinate the consumer group.
func (c *consumerGroup) coordinatorRaftGroups() []raftcore.GroupID {
	if c == nil || c.coordinatorRaftGroup == 0 {
		return nil
	}
	return []raftcore.GroupID{c.coordinatorRaftGroup}
}
