package coordinator

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// serverAssignedGroup is a consumer group whose partitions the coordinator assigns (KIP-848). It
// holds the stored state plus the changes that are not committed through Raft yet. No member learns
// of a change before it is committed. Requests that arrive during a Raft write are queued and then
// served as one batch.
type serverAssignedGroup struct {
	coordinator *Coordinator
	id          string
	epoch       int32 // the group epoch; at least as high as every member epoch
	members     map[string]*serverAssignedMember
	// partitionOwners maps each partition to the member that reads it or has not released it yet.
	partitionOwners        map[Partition]*serverAssignedMember
	topicsAtLastAssignment Topics // the cluster's topics when the target assignments were last computed
	memberMetadataBytes    int    // total size of the members' metadata
	// assignmentsStale is true if a member or subscription has changed since the target assignments
	// were computed.
	assignmentsStale bool

	dirtyMemberIDs map[string]bool // IDs of the members whose records must be written or deleted
	writeInFlight  bool
	queuedRequests []serverAssignedGroupRequest
}

// consumerProtocolType is Kafka's protocol type for ordinary consumer groups.
const consumerProtocolType = "consumer"

// serverAssignedGroupRequest is a request to a serverAssignedGroup. Queued requests are served
// together, in three steps:
//
//   - updateMembers is called for each request.
//   - The target assignments are recomputed.
//   - prepareReply is called for each request.
type serverAssignedGroupRequest interface {
	Refuse(error)
	// updateMembers applies the request's membership change and returns the member that sent it, or
	// nil if the member is leaving.
	updateMembers(*serverAssignedGroup) (*serverAssignedMember, error)
	// prepareReply moves the member toward its target assignment and returns a function that sends
	// the reply.
	prepareReply(*serverAssignedGroup, *serverAssignedMember) func()
}

// loadServerAssignedGroup loads a server-assigned group from the StateMachine, or creates an empty
// one.
func (c *Coordinator) loadServerAssignedGroup(id string) *serverAssignedGroup {
	g := &serverAssignedGroup{coordinator: c, id: id}
	c.serverAssignedGroups[id] = g
	g.restoreFromStoredState(nil)
	return g
}

// restoreFromStoredState resets g to its last stored state. previousMembers holds the members
// before the reset. A member that is still in the consumer group keeps its session deadline and
// topic filter.
func (g *serverAssignedGroup) restoreFromStoredState(previousMembers map[string]*serverAssignedMember) {
	g.members = map[string]*serverAssignedMember{}
	g.partitionOwners = map[Partition]*serverAssignedMember{}
	g.dirtyMemberIDs = map[string]bool{}
	g.assignmentsStale = true
	g.topicsAtLastAssignment = nil
	g.memberMetadataBytes = 0

	s := g.coordinator.stateMachine.groups[g.id]
	if s == nil {
		return
	}

	g.epoch = s.generation.GetNumber()
	for _, id := range slices.Sorted(maps.Keys(s.consumers)) {
		m := newServerAssignedMember(s.consumers[id])
		g.addMember(m)

		// Keep the member's session deadline, but leave it at least writeRetryBackoffMillis. The
		// reset may follow a failed write that evicted this member. Without the minimum, the
		// eviction would be retried immediately.
		if same := previousMembers[id]; same != nil {
			m.sessionDeadlineMillis = max(same.sessionDeadlineMillis, g.coordinator.nowMillis+writeRetryBackoffMillis)
			m.topicFilter = same.topicFilter
		}
	}
}

// enqueue queues a request and serves it immediately unless a write is in flight.
func (g *serverAssignedGroup) enqueue(r serverAssignedGroupRequest) {
	g.queuedRequests = append(g.queuedRequests, r)
	g.serveQueuedRequests()
}

// serveQueuedRequests serves all queued requests, stores the resulting changes and then replies.
func (g *serverAssignedGroup) serveQueuedRequests() {
	if g.writeInFlight {
		return
	}

	requests := g.queuedRequests
	g.queuedRequests = nil
	members := make([]*serverAssignedMember, len(requests))
	errs := make([]error, len(requests))
	for i, r := range requests {
		members[i], errs[i] = r.updateMembers(g)
	}

	g.recomputeTargetAssignments()
	replies := make([]func(), len(requests))
	for i, r := range requests {
		err := errs[i]
		if m := members[i]; m != nil && m.removedFromGroup { // removed by a later request in this batch
			err = ErrUnknownMember
		}
		replies[i] = func() { r.Refuse(err) }
		if err == nil {
			replies[i] = r.prepareReply(g, members[i])
		}
	}

	g.storeMemberChanges(func(err error) {
		for i, r := range requests {
			if err != nil {
				r.Refuse(err)
			} else {
				replies[i]()
			}
		}
	})
}

// recomputeTargetAssignments recomputes the members' target assignments if the members or the
// topics have changed.
func (g *serverAssignedGroup) recomputeTargetAssignments() {
	now := g.coordinator.currentTopics()
	if !g.assignmentsStale && now == g.topicsAtLastAssignment {
		return
	}

	g.assignmentsStale = false
	g.topicsAtLastAssignment = now
	ids := slices.Sorted(maps.Keys(g.members))
	w := newSubscriptionResolver(now, g.members)
	subscriptions := make([][]Topic, len(ids))
	current := make([]partitionSet, len(ids))

	for i, id := range ids {
		m := g.members[id]
		subscriptions[i] = w.resolve(m)
		current[i] = m.targetAssignment
	}

	p := newPartitionAssignment(subscriptions, current)
	assignors[g.selectAssignor()].assign(p)
	changed := false
	for i, target := range p.targetAssignments() {
		if m := g.members[ids[i]]; !slices.Equal(m.targetAssignment, target) {
			changed = true
			m.targetAssignment = target
			g.dirtyMemberIDs[m.GetId()] = true
		}
	}

	if changed {
		g.epoch++
		g.coordinator.rebalanceCount++
	}
}

// selectAssignor returns the index in assignors of the assignor that most members request.
func (g *serverAssignedGroup) selectAssignor() int {
	votes := make([]int, len(assignors))
	for _, m := range g.members { // only counts, so order does not matter
		if i := assignorIndex(m.GetAssignor()); i >= 0 {
			votes[i]++
		}
	}
	return slices.Index(votes, slices.Max(votes))
}

// storeMemberChanges replicates the pending changes and passes the result to the callback. On
// failure, g is rolled back to its stored state.
func (g *serverAssignedGroup) storeMemberChanges(onDone func(error)) {
	if len(g.dirtyMemberIDs) == 0 {
		onDone(nil)
		g.handleWriteResult(nil)
		return
	}

	command := g.buildMemberChangesCommand()
	if proto.Size(command) > g.coordinator.limits.GenerationBytes {
		g.rollBackUncommittedChanges()
		onDone(ErrLimitReached)
		g.handleWriteResult(ErrLimitReached)
		return
	}

	clear(g.dirtyMemberIDs)
	g.propose(command, onDone)
}

func (g *serverAssignedGroup) propose(command *coordinatorv1.Consumers, onDone func(error)) {
	g.writeInFlight = true
	g.coordinator.proposeCommand(&coordinatorv1.Command{Command: &coordinatorv1.Command_Consumers{Consumers: command}},
		func(err error) {
			g.writeInFlight = false
			if err != nil && g.isStillActive() {
				g.rollBackUncommittedChanges()
			}
			onDone(err)
			g.handleWriteResult(err)
		})
}

// isStillActive reports whether g is still in use. It is false after the Raft term has
// ended or the consumer group has returned to the classic protocol.
func (g *serverAssignedGroup) isStillActive() bool {
	return g.coordinator.serverAssignedGroups[g.id] == g
}

// handleWriteResult runs after a write has succeeded or failed. It does the first of these that
// applies:
//
//   - Serve the queued requests.
//   - Drop g from memory if it has no members.
//   - After a successful write, convert g back to the classic protocol if possible.
func (g *serverAssignedGroup) handleWriteResult(err error) {
	switch {
	case !g.isStillActive() || g.writeInFlight:
	case len(g.queuedRequests) > 0:
		g.serveQueuedRequests()
	case len(g.members) == 0:
		// g can be dropped from memory, because the StateMachine holds all state of a consumer
		// group without members.
		delete(g.coordinator.serverAssignedGroups, g.id)
	case err == nil:
		g.maybeConvertToClassicGroup()
	}
}

// buildMemberChangesCommand returns the command that stores the changed members.
func (g *serverAssignedGroup) buildMemberChangesCommand() *coordinatorv1.Consumers {
	c := &coordinatorv1.Consumers{
		Generation: &coordinatorv1.Generation{
			Group:        g.id,
			Number:       g.epoch,
			ProtocolType: consumerProtocolType,
			Protocol:     assignors[g.selectAssignor()].name,
			Balanced:     true,
		},
		Follows: g.coordinator.stateMachine.membershipRevision(g.id),
	}

	for _, id := range slices.Sorted(maps.Keys(g.dirtyMemberIDs)) {
		if m := g.members[id]; m != nil {
			m.Consumer = m.toProto()
			c.Changed = append(c.Changed, m.Consumer)
		} else {
			c.Gone = append(c.Gone, id)
		}
	}

	return c
}

// rollBackUncommittedChanges resets g to its state in the StateMachine, discarding the membership
// changes that were not committed through Raft.
func (g *serverAssignedGroup) rollBackUncommittedChanges() {
	before := g.members
	g.discardMembers()
	if s := g.coordinator.stateMachine.groups[g.id]; s != nil && len(s.generation.GetMembers()) > 0 {
		g.reloadAsClassicGroup()
		return
	}
	g.restoreFromStoredState(before)
}

func (g *serverAssignedGroup) discardMembers() {
	for _, m := range g.members { // members are independent, so order does not matter
		m.removedFromGroup = true
	}
	g.coordinator.memberCount -= len(g.members)
	g.members = nil
}

// failQueuedRequests fails all queued requests. Requests that are already part of an in-flight
// write get that write's result instead.
func (g *serverAssignedGroup) failQueuedRequests(err error) {
	waiting := g.queuedRequests
	g.queuedRequests = nil
	for _, r := range waiting {
		r.Refuse(err)
	}
}
