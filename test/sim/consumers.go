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
	sim            *simulation
	rnd            *rand.Rand
	raftGroup      raftcore.GroupID // the coordinator's Raft group; 0 until it is created
	members        []*consumerMember
	membersCreated int
	stopped        bool
	// serverAssigns is set if the coordinator assigns the partitions (KIP-848) rather than the
	// consumer group's leader. topicGrowsAt is when partitions are added to the topic.
	serverAssigns   bool
	topicGrowsAt    time.Duration
	partitionOwners [consumedPartitions]partitionOwner

	leaderByGeneration map[int32]string // group leader by generation
	// assignments holds the group leader's assignment, by generation and member ID.
	assignments map[int32]map[string]string
	// latestGeneration is the highest generation in which a member got its assignment.
	latestGeneration   int32
	latestGenerationAt time.Duration
	offsets            [consumedPartitions]offsetCommitHistory
}

const (
	consumedPartitions = 4
	consumedTopicID    = 1 << 60 // larger than any real topic ID
	consumersMax       = 4
)

// newConsumerGroup enables a consumer group for two thirds of the seeds, if the cluster starts at
// the current version. Otherwise it returns nil.
func newConsumerGroup(sim *simulation, seed uint64) *consumerGroup {
	rnd := rand.New(rand.NewPCG(seed, 13))
	kind := rnd.IntN(3)
	if kind > 1 || sim.upgrade.initialVersion != raftcore.VersionKnown {
		return nil
	}
	c := &consumerGroup{sim: sim, rnd: rnd, leaderByGeneration: map[int32]string{}, assignments: map[int32]map[string]string{}}
	if c.serverAssigns = kind == 1; c.serverAssigns {
		c.topicGrowsAt = time.Duration(rnd.Int64N(int64(40 * electionTimeout)))
	}
	return c
}

// start creates the coordinator and then the members.
func (c *consumerGroup) start() {
	if c == nil || c.raftGroup != 0 || c.sim.violation != nil {
		return
	}
	sim := c.sim
	sim.proposeMetadata(nil, &metav1.Command{Command: &metav1.Command_CreateCoordinators{CreateCoordinators: &metav1.CreateCoordinators{Groups: 1}}}, func(res actors.ProposeResult) {
		if t, ok := res.Outcome.Value.(*metav1.Topic); ok && res.Err == nil && c.raftGroup == 0 {
			c.raftGroup = raftcore.GroupID(t.GetPartitions()[0].GetGroupId())
			sim.logf("group %d coordinates consumers", c.raftGroup)
			for range 2 + c.rnd.IntN(consumersMax-1) {
				c.addMember()
			}
			c.fetchOffsetsLoop()
		}
	})
	sim.loop.after(electionTimeout/2, c.start)
}

// addMember starts a member, which may die and be replaced during the fault phase.
func (c *consumerGroup) addMember() {
	if c.stopped {
		return
	}
	c.membersCreated++
	m := &consumerMember{group: c, id: c.membersCreated}
	c.members = append(c.members, m)
	m.start()
	c.sim.loop.after(time.Duration(c.rnd.Int64N(int64(20*electionTimeout))), func() {
		if c.sim.faults.enabled {
			c.sim.recordFault(consumerDied, "consumer %d dies", m.id)
			m.dead = true
			c.members = slices.DeleteFunc(c.members, func(o *consumerMember) bool { return o == m })
			c.sim.loop.after(time.Duration(c.rnd.Int64N(int64(electionTimeout))), c.addMember)
		}
	})
}

// fetchOffsetsLoop fetches the committed offsets as a non-member, like an admin tool, from any node
// that considers itself the coordinator's leader.
func (c *consumerGroup) fetchOffsetsLoop() {
	sim := c.sim
	if c.stopped || sim.faultPhaseOver {
		return
	}
	sim.loop.after(time.Duration(c.rnd.Int64N(int64(electionTimeout/4))), c.fetchOffsetsLoop)
	n := sim.nodes[c.rnd.IntN(len(sim.nodes))]
	if s := n.status(c.raftGroup); s == nil || s.Role != raftcore.Leader {
		return
	}
	m := &consumerMember{group: c, coordinatorNode: n}
	m.fetchOffsets([]int{0, 1, 2, 3}, func(error) {})
}

// maybeCrashCoordinator sometimes cuts the coordinator's power right after it has sent an
// assignment. The next leader must know that assignment too.
func (c *consumerGroup) maybeCrashCoordinator() {
	if l := c.sim.leaderOf(c.raftGroup); c.sim.faults.enabled && l != nil && c.rnd.IntN(6) == 0 {
		c.sim.recordFault(nodeCrashed, "node %d loses power just after sending a consumer its assignment", l.id)
		l.crash()
		l.restartLater(2 * electionTimeout)
	}
}

// checkJoin checks that all members of a generation receive the same group leader.
func (c *consumerGroup) checkJoin(m *consumerMember, generation int32, leader string) {
	if before, known := c.leaderByGeneration[generation]; known && before != leader && leader != "" {
		c.sim.failf("a generation has two leaders", "generation %d: the leader was %q, but consumer %d received %q", generation, before, m.id, leader)
	}
	c.leaderByGeneration[generation] = leader
}

// checkSync checks that a member receives exactly what the generation's leader assigned to it.
func (c *consumerGroup) checkSync(m *consumerMember, assignment string) {
	if want := c.assignments[m.generation][m.memberID]; want != assignment {
		c.sim.failf("a consumer reads what it was not assigned", "generation %d: consumer %d reads %q, but its leader assigned %q", m.generation, m.id, assignment, want)
	}
	if m.generation > c.latestGeneration {
		c.latestGeneration, c.latestGenerationAt = m.generation, c.sim.loop.now
		c.sim.recordFault(consumersRebalanced, "consumers agree on generation %d", m.generation)
		c.maybeCrashCoordinator()
	}
}

// awaitStableThenLeave checks that the live members of a healed cluster cover all partitions, and
// then makes them leave.
func (c *consumerGroup) awaitStableThenLeave() {
	if c == nil || c.sim.violation != nil {
		return
	}
	sim := c.sim
	if !sim.loop.await(convergeTimeout, func() bool { return c.assignmentProblem() == "" }) && sim.violation == nil {
		sim.failf("liveness", "consumers have not converged %v after all faults healed: %s", convergeTimeout, c.assignmentProblem())
	}
	c.stopped = true
	for _, m := range c.members {
		m.leaveGroup()
	}
	if !sim.loop.await(convergeTimeout, func() bool { return c.allLeft() && sim.liveness.idle() && sim.liveness.describeDivergence() == "" }) && sim.violation == nil {
		sim.failf("liveness", "not over %v after the consumers have left: %s%s", convergeTimeout, sim.liveness.pendingWork(), sim.liveness.describeDivergence())
	}
}

func (c *consumerGroup) allLeft() bool {
	return !slices.ContainsFunc(c.members, func(m *consumerMember) bool { return !m.dead })
}

// assignmentProblem describes an unstable member or a partition without exactly one consumer, or
// returns "".
func (c *consumerGroup) assignmentProblem() string {
	if c.raftGroup == 0 {
		return "there is no coordinator"
	}
	readers := [consumedPartitions]int{}
	for _, m := range c.members {
		if c.serverAssigns {
			for p := range consumedPartitions {
				if m.isReading(p) {
					readers[p]++
				}
			}
			continue
		}
		if !m.stable || m.generation != c.latestGeneration {
			return fmt.Sprintf("consumer %d is in generation %d of %d, stable: %v", m.id, m.generation, c.latestGeneration, m.stable)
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

// offsetCommitHistory records the offset commits of one partition. Each commit has a unique tag,
// sent as its metadata.
type offsetCommitHistory struct{ commits []*offsetCommit }

type offsetCommit struct {
	tag             string
	generation      int32
	sentAt, endedAt time.Duration
	acked           bool
	rejected        bool
}

// checkFetched checks that a fetch returned the latest acknowledged commit or a concurrent one. It
// describes the violation, or returns "".
func (r *offsetCommitHistory) checkFetched(tag string, sentAt time.Duration) (problem string) {
	i := slices.IndexFunc(r.commits, func(c *offsetCommit) bool { return c.tag == tag })
	switch {
	case i < 0 && tag != "":
		return fmt.Sprintf("%q, which was never committed", tag)
	case i >= 0 && r.commits[i].rejected:
		return fmt.Sprintf("%q, which was refused", tag)
	}
	for _, c := range r.commits {
		if c.acked && c.endedAt < sentAt && (i < 0 || r.commits[i].ackedBefore(c) || r.commits[i].generation < c.generation) {
			return fmt.Sprintf("%q, though %q was acknowledged after that", tag, c.tag)
		}
	}
	return ""
}

// ackedBefore reports whether c was acknowledged before later was sent.
func (c *offsetCommit) ackedBefore(later *offsetCommit) bool {
	return c.acked && c.endedAt < later.sentAt
}

// coordinatorGroups returns the IDs of the Raft groups that coordinate the consumer group.
func (c *consumerGroup) coordinatorGroups() []raftcore.GroupID {
	if c == nil || c.raftGroup == 0 {
		return nil
	}
	return []raftcore.GroupID{c.raftGroup}
}
