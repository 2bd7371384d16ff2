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

// consuming is a consumer group of a world: its coordinator, its members, and what they were told. They share partitions of a topic
// that there is for them alone: what they read does not matter, only who reads what, and from where on.
type consuming struct {
	w       *world
	rnd     *rand.Rand
	group   raftcore.GroupID // of the coordinator; 0 = there is none yet
	members []*member
	born    int
	stopped bool
	// balanced says that the coordinator assigns (sharer.go); else a member does. grown is when the topic gets the last of its partitions.
	balanced bool
	grown    time.Duration
	readers  [sharedPartitions]readership

	leaders  map[int32]string            // of each generation
	assigned map[int32]map[string]string // by the leader of each generation
	latest   int32                       // generation of which a member has heard what it reads
	since    time.Duration
	offsets  [sharedPartitions]register
}

const (
	sharedPartitions = 4
	sharedTopic      = 1 << 60 // no topic has ever had an id as large
	consumersMax     = 4
)

// drawConsuming draws from a sequence of its own, as drawParting does. Coordinators take a cluster of this build's version.
func drawConsuming(w *world, seed uint64) *consuming {
	rnd := rand.New(rand.NewPCG(seed, 13))
	kind := rnd.IntN(3)
	if kind > 1 || w.builds.first != raftcore.VersionKnown {
		return nil
	}
	c := &consuming{w: w, rnd: rnd, leaders: map[int32]string{}, assigned: map[int32]map[string]string{}}
	if c.balanced = kind == 1; c.balanced {
		c.grown = time.Duration(rnd.Int64N(int64(40 * electionTimeout)))
	}
	return c
}

// begin makes the coordinator, and then the members.
func (c *consuming) begin() {
	if c == nil || c.group != 0 || c.w.broken != nil {
		return
	}
	w := c.w
	w.command(nil, &metav1.Command{Command: &metav1.Command_CreateCoordinators{CreateCoordinators: &metav1.CreateCoordinators{Groups: 1}}}, func(res actors.ProposeResult) {
		if t, ok := res.Outcome.Value.(*metav1.Topic); ok && res.Err == nil && c.group == 0 {
			c.group = raftcore.GroupID(t.GetPartitions()[0].GetGroupId())
			w.tell("group %d coordinates consumers", c.group)
			for range 2 + c.rnd.IntN(consumersMax-1) {
				c.add()
			}
			c.look()
		}
	})
	w.loop.after(electionTimeout/2, c.begin)
}

// add begins the life of a member, which ends some time while there are faults.
func (c *consuming) add() {
	if c.stopped {
		return
	}
	c.born++
	m := &member{c: c, id: c.born}
	c.members = append(c.members, m)
	m.begin()
	c.w.loop.after(time.Duration(c.rnd.Int64N(int64(20*electionTimeout))), func() {
		if c.w.faults.faulty {
			c.w.fire(consumerDied, "consumer %d dies", m.id)
			m.dead = true
			c.members = slices.DeleteFunc(c.members, func(o *member) bool { return o == m })
			c.w.loop.after(time.Duration(c.rnd.Int64N(int64(electionTimeout))), c.add)
		}
	})
}

// look has somebody ask how far the group has come who is no member of it, as tools do: of any node that thinks it leads the
// coordinator. A leader that has just told somebody something may lose power right then.
func (c *consuming) look() {
	w := c.w
	if c.stopped || w.still {
		return
	}
	w.loop.after(time.Duration(c.rnd.Int64N(int64(electionTimeout/4))), c.look)
	n := w.nodes[c.rnd.IntN(len(w.nodes))]
	if s := n.status(c.group); s == nil || s.Role != raftcore.Leader {
		return
	}
	m := &member{c: c, at: n}
	m.read([]int{0, 1, 2, 3}, func(error) {})
}

// strike takes power from the node that leads the coordinator, now and then, when it has just told somebody something: whoever leads
// next has to know it as well.
func (c *consuming) strike() {
	if l := c.w.leaderOf(c.group); c.w.faults.faulty && l != nil && c.rnd.IntN(6) == 0 {
		c.w.fire(crash, "node %d loses power, which has just told what a consumer reads", l.id)
		l.crash()
		l.restartLater(2 * electionTimeout)
	}
}

// joined is told to a member: of one generation all have the same leader.
func (c *consuming) joined(m *member, generation int32, leader string) {
	if before, known := c.leaders[generation]; known && before != leader && leader != "" {
		c.w.violate("a generation has two leaders", "generation %d: %q, and consumer %d is told %q", generation, before, m.id, leader)
	}
	c.leaders[generation] = leader
}

// synced is told to a member: what the generation's leader has assigned to it, and nothing else.
func (c *consuming) synced(m *member, assignment string) {
	if want := c.assigned[m.generation][m.name]; want != assignment {
		c.w.violate("a consumer reads what it was not assigned", "generation %d: consumer %d reads %q, its leader has said %q", m.generation, m.id, assignment, want)
	}
	if m.generation > c.latest {
		c.latest, c.since = m.generation, c.w.loop.now
		c.w.fire(agreed, "consumers agree on generation %d", m.generation)
		c.strike()
	}
}

// agree wants the members that live to share all partitions, when all is well. Then they leave.
func (c *consuming) agree() {
	if c == nil || c.w.broken != nil {
		return
	}
	w := c.w
	if !w.loop.await(healingMax, func() bool { return c.disagree() == "" }) && w.broken == nil {
		w.violate("liveness", "consumers do not agree %v after everybody has healed: %s", healingMax, c.disagree())
	}
	c.stopped = true
	for _, m := range c.members {
		m.leave()
	}
	if !w.loop.await(healingMax, func() bool { return c.left() && w.liveness.idle() && w.liveness.unlike() == "" }) && w.broken == nil {
		w.violate("liveness", "not over %v after the consumers have left: %s%s", healingMax, w.liveness.pending(), w.liveness.unlike())
	}
}

func (c *consuming) left() bool {
	return !slices.ContainsFunc(c.members, func(m *member) bool { return !m.dead })
}

// disagree says which partition nobody reads, or who reads nothing.
func (c *consuming) disagree() string {
	if c.group == 0 {
		return "there is no coordinator"
	}
	readers := [sharedPartitions]int{}
	for _, m := range c.members {
		if c.balanced {
			for p := range sharedPartitions {
				if m.reads(p) {
					readers[p]++
				}
			}
			continue
		}
		if !m.stable || m.generation != c.latest {
			return fmt.Sprintf("consumer %d is in generation %d of %d, stable: %v", m.id, m.generation, c.latest, m.stable)
		}
		for _, p := range m.owns {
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

// register is what was committed for a partition. Each commit has a note of its own, by which it is found again.
type register struct{ commits []*committed }

type committed struct {
	note         string
	generation   int32
	begun, ended time.Duration
	acked        bool
	refused      bool
}

// read holds what a group hears of its offset against what it has committed: it is the latest, or one that was under way.
func (r *register) read(note string, begun time.Duration) (wrong string) {
	i := slices.IndexFunc(r.commits, func(c *committed) bool { return c.note == note })
	switch {
	case i < 0 && note != "":
		return fmt.Sprintf("%q, which nobody has committed", note)
	case i >= 0 && r.commits[i].refused:
		return fmt.Sprintf("%q, which was refused", note)
	}
	for _, c := range r.commits {
		if c.acked && c.ended < begun && (i < 0 || r.commits[i].over(c) || r.commits[i].generation < c.generation) {
			return fmt.Sprintf("%q, though %q was acknowledged after that", note, c.note)
		}
	}
	return ""
}

// over says that c had ended when the later one began.
func (c *committed) over(later *committed) bool { return c.acked && c.ended < later.begun }

// coordinators are the groups that coordinate consumers in this world.
func (c *consuming) coordinators() []raftcore.GroupID {
	if c == nil || c.group == 0 {
		return nil
	}
	return []raftcore.GroupID{c.group}
}
