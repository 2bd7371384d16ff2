package coordinator

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// serverAssignedGroup is a consumer group whose partitions the coordinator assigns (KIP-848). It
// holds the group's stored state plus the changes that are about to be stored. No member learns of
// a change before it is stored. Requests that arrive during a write are queued and then served as
// one batch.
type serverAssignedGroup struct {
	c       *Coordinator
	id      string
	epoch   int32 // no member has a greater epoch
	members map[string]*consumer
	// The member that reads each partition or has not released it yet.
	holders       map[Partition]*consumer
	topics        Topics // the topic snapshot from which the targets were computed
	metadataBytes int    // total size of the members' metadata
	// A member or a subscription changed, so the targets are outdated.
	targetsStale bool

	changed map[string]bool // IDs of the members whose records must be written or deleted
	storing bool
	queue   []groupRequest
}

// consumerType is Kafka's protocol type for groups whose members consume topics.
const consumerType = "consumer"

// groupRequest is a request to a serverAssignedGroup. A batch is served in three steps: every
// request updates the membership, the targets are recomputed, and every request prepares its reply.
type groupRequest interface {
	Refuse(error)
	// updateMembers applies the request's membership change and returns the member that sent it, or
	// nil if the member is leaving.
	updateMembers(*serverAssignedGroup) (*consumer, error)
	// prepareReply moves the member toward its target assignment and returns a function that sends
	// the reply.
	prepareReply(*serverAssignedGroup, *consumer) func()
}

// openServerAssigned loads a server-assigned group from the Machine, or creates an empty one.
func (c *Coordinator) openServerAssigned(id string) *serverAssignedGroup {
	g := &serverAssignedGroup{c: c, id: id}
	c.serverAssigned[id] = g
	g.restore(nil)
	return g
}

// restore resets g to its last stored state. Members that are also in before keep their session
// deadlines.
func (g *serverAssignedGroup) restore(before map[string]*consumer) {
	g.members, g.holders, g.changed = map[string]*consumer{}, map[Partition]*consumer{}, map[string]bool{}
	g.targetsStale, g.topics, g.metadataBytes = true, nil, 0
	s := g.c.machine.groups[g.id]
	if s == nil {
		return
	}
	g.epoch = s.generation.GetNumber()
	for _, id := range slices.Sorted(maps.Keys(s.consumers)) {
		m := newConsumer(s.consumers[id])
		g.add(m)
		if same := before[id]; same != nil { // an expired member is evicted again after a delay
			m.sessionDeadline = max(same.sessionDeadline, g.c.now+storeRetryMillis)
		}
	}
}

// enqueue queues a request and serves it immediately unless a write is in flight.
func (g *serverAssignedGroup) enqueue(r groupRequest) {
	g.queue = append(g.queue, r)
	g.serveQueued()
}

// serveQueued serves all queued requests, stores the resulting changes and then replies.
func (g *serverAssignedGroup) serveQueued() {
	if g.storing {
		return
	}
	requests := g.queue
	g.queue = nil
	members, errs := make([]*consumer, len(requests)), make([]error, len(requests))
	for i, r := range requests {
		members[i], errs[i] = r.updateMembers(g)
	}
	g.assign()
	replies := make([]func(), len(requests))
	for i, r := range requests {
		err := errs[i]
		if m := members[i]; m != nil && m.removed { // removed by a later request in this batch
			err = ErrUnknownMember
		}
		if replies[i] = func() { r.Refuse(err) }; err == nil {
			replies[i] = r.prepareReply(g, members[i])
		}
	}
	g.store(func(err error) {
		for i, r := range requests {
			if err != nil {
				r.Refuse(err)
			} else {
				replies[i]()
			}
		}
	})
}

// assign recomputes the members' target assignments if the members or the topics have changed.
func (g *serverAssignedGroup) assign() {
	now := g.c.topics()
	if !g.targetsStale && now == g.topics {
		return
	}
	g.targetsStale, g.topics = false, now
	ids := slices.Sorted(maps.Keys(g.members))
	w := subscriptionResolver{now, map[string][]Topic{}}
	subscriptions, current := make([][]Topic, len(ids)), make([]partitionSet, len(ids))
	for i, id := range ids {
		m := g.members[id]
		subscriptions[i], current[i] = w.resolve(m.GetTopics(), m.GetPattern()), m.target
	}
	p := newAssignmentPlan(subscriptions, current)
	assignors[g.assignor()].assign(p)
	changed := false
	for i, target := range p.targets() {
		if m := g.members[ids[i]]; !slices.Equal(m.target, target) {
			changed = true
			m.target = target
			g.changed[m.GetId()] = true
		}
	}
	if changed {
		g.epoch++
		g.c.rebalances++
	}
}

// assignor returns the index in assignors of the assignor that most members request.
func (g *serverAssignedGroup) assignor() int {
	votes := make([]int, len(assignors))
	for _, m := range g.members { // only counts, so order does not matter
		if i := assignorIndex(m.GetAssignor()); i >= 0 {
			votes[i]++
		}
	}
	return slices.Index(votes, slices.Max(votes))
}

// store replicates the pending changes and then calls then. On failure, g is rolled back to its
// stored state.
func (g *serverAssignedGroup) store(then func(error)) {
	if len(g.changed) == 0 {
		then(nil)
		g.afterStore(nil)
		return
	}
	command := g.command()
	if proto.Size(command) > g.c.limits.GenerationBytes {
		g.rollBack()
		then(ErrFull)
		g.afterStore(ErrFull)
		return
	}
	clear(g.changed)
	g.propose(command, then)
}

func (g *serverAssignedGroup) propose(command *coordinatorv1.Consumers, then func(error)) {
	g.storing = true
	g.c.replicate(&coordinatorv1.Command{Command: &coordinatorv1.Command_Consumers{Consumers: command}}, func(err error) {
		if g.storing = false; err != nil && g.isActive() {
			g.rollBack()
		}
		then(err)
		g.afterStore(err)
	})
}

// isActive reports whether g is still in use. It is false after the term has ended or the group has
// returned to the classic protocol.
func (g *serverAssignedGroup) isActive() bool { return g.c.serverAssigned[g.id] == g }

// afterStore continues with the work that waited for a write, whether or not the write succeeded.
func (g *serverAssignedGroup) afterStore(err error) {
	switch {
	case !g.isActive() || g.storing:
	case len(g.queue) > 0:
		g.serveQueued()
	case len(g.members) == 0: // the Machine holds all state of an empty group
		delete(g.c.serverAssigned, g.id)
	case err == nil:
		g.maybeConvertToClassic()
	}
}

// command returns the command that stores the changed members.
func (g *serverAssignedGroup) command() *coordinatorv1.Consumers {
	c := &coordinatorv1.Consumers{
		Generation: &coordinatorv1.Generation{Group: g.id, Number: g.epoch, ProtocolType: consumerType, Protocol: assignors[g.assignor()].name, Balanced: true},
		Follows:    g.c.machine.revision(g.id),
	}
	for _, id := range slices.Sorted(maps.Keys(g.changed)) {
		if m := g.members[id]; m != nil {
			m.Consumer = m.record()
			c.Changed = append(c.Changed, m.Consumer)
		} else {
			c.Gone = append(c.Gone, id)
		}
	}
	return c
}

// rollBack discards the changes that were not stored.
func (g *serverAssignedGroup) rollBack() {
	before := g.members
	g.discardMembers()
	if s := g.c.machine.groups[g.id]; s != nil && len(s.generation.GetMembers()) > 0 {
		g.reopenAsClassic()
		return
	}
	g.restore(before)
}

func (g *serverAssignedGroup) discardMembers() {
	for _, m := range g.members { // members are independent, so order does not matter
		m.removed = true
	}
	g.c.members -= len(g.members)
	g.members = nil
}

// failQueued fails all queued requests. Requests that are already part of an in-flight write get
// that write's result instead.
func (g *serverAssignedGroup) failQueued(err error) {
	waiting := g.queue
	g.queue = nil
	for _, r := range waiting {
		r.Refuse(err)
	}
}
