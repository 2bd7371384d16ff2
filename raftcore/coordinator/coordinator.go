package coordinator

import (
	"container/list"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// Coordinator serves consumer group requests on the leader of a coordinator Raft group, for one
// Raft term. It holds the live members, the pending requests and their timers. None of this is
// replicated: the next leader rebuilds it from the StateMachine.
type Coordinator struct {
	timerQueue
	stateMachine  *StateMachine
	term          uint64
	limits        Limits
	propose       ProposeFunc
	currentTopics func() Topics
	// lastSeenTopics holds the cluster's topics as of the last call of AdvanceClock.
	lastSeenTopics Topics
	classicGroups  map[string]*classicGroup // consumer groups with members or pending joins
	// serverAssignedGroups holds the active groups that use server-side assignment (KIP-848).
	serverAssignedGroups map[string]*serverAssignedGroup
	memberCount          int // number of members in all groups
	// rebalanceCount counts the consumer group rebalances in this Raft term.
	rebalanceCount int

	pendingJoins     list.List // of *pendingJoin, oldest first
	pendingJoinBytes int64
	// commitsInFlight counts, by consumer group, the offset commits that are proposed and not yet
	// applied. growthInFlight is what they will add.
	commitsInFlight map[string]int
	growthInFlight  offsetGrowth
	// resetsInFlight holds the consumer groups whose reset is proposed and not yet applied.
	resetsInFlight map[string]bool

	offsetMemory, memberMemory memoryLimit
	// expectedOffsets holds, for each new consumer group that has members, the number of partitions to which
	// it subscribed. expectedBytes is the memory of those that had no offset at the last count.
	expectedOffsets map[string]int
	expectedBytes   int64
	// memberBytes is the result of countMemberBytes at membersCountedAtMillis, plus the members that
	// have joined since.
	memberBytes, membersCountedAtMillis int64

	// uptime is the stored uptime with the periods of this term, or nil until RecordUptime is called.
	uptime               []*uptimePeriod
	uptimeStoredAtMillis int64
}

// ProposeFunc replicates a command through Raft. The command can be committed only in the Raft term
// in which the Coordinator was created. The callback receives nil once the command is applied. If
// it receives an error, the command may still be applied later.
type ProposeFunc func(command []byte, then func(error))

// NewCoordinator returns the Coordinator for a new leader's Raft term. Consumer groups continue
// from their stored state, and every member starts with a full session timeout. The topics function
// returns the cluster's current topics. If it is nil, there are no topics.
func NewCoordinator(m *StateMachine, term uint64, l Limits, topics func() Topics, propose ProposeFunc) *Coordinator {
	if topics == nil {
		topics = func() Topics { return noTopics{} }
	}

	c := &Coordinator{
		stateMachine:         m,
		term:                 term,
		limits:               l.withDefaults(),
		propose:              propose,
		currentTopics:        topics,
		classicGroups:        map[string]*classicGroup{},
		serverAssignedGroups: map[string]*serverAssignedGroup{},
		commitsInFlight:      map[string]int{},
		resetsInFlight:       map[string]bool{},
		expectedOffsets:      map[string]int{},
	}

	for _, id := range slices.Sorted(maps.Keys(m.groups)) {
		if s := m.groups[id]; len(s.consumers) > 0 {
			c.loadServerAssignedGroup(id)
		} else if len(s.generation.GetMembers()) > 0 {
			c.loadClassicGroup(id)
		}
	}

	return c
}

// Serve handles a request. The reply may be sent after Serve returns.
func (c *Coordinator) Serve(r Request) {
	if c.resetsInFlight[groupChangedBy(r)] {
		r.Refuse(ErrWriteNotConfirmed)
		return
	}
	r.serveOnCoordinator(c)
}

// AdvanceClock advances the coordinator's clock, runs the timers that are due, and reassigns
// partitions if the topics have changed.
func (c *Coordinator) AdvanceClock(millis int64) {
	c.timerQueue.advanceAndFireTimers(millis)
	if now := c.currentTopics(); now != c.lastSeenTopics {
		c.lastSeenTopics = now
		for _, id := range slices.Sorted(maps.Keys(c.serverAssignedGroups)) {
			c.serverAssignedGroups[id].serveQueuedRequests()
		}
	}
}

// HasActiveGroups reports whether any consumer group is active, in which case AdvanceClock must be
// called to expire sessions.
func (c *Coordinator) HasActiveGroups() bool {
	return len(c.classicGroups)+len(c.serverAssignedGroups)+len(c.resetsInFlight) > 0
}

// IsRebalancing reports whether any consumer group that uses the classic protocol is rebalancing.
// Such a consumer group may have new members that exist only in memory, and would be lost in a Raft
// leader change.
func (c *Coordinator) IsRebalancing() bool {
	for _, g := range c.classicGroups { // any match is enough, so order does not matter
		if g.state == PreparingRebalance || g.state == CompletingRebalance {
			return true
		}
	}
	return false
}

// GroupStats returns the number of active consumer groups, their total number of members, and the
// number of rebalances in this Raft term.
func (c *Coordinator) GroupStats() (groups, members, rebalances int) {
	return len(c.classicGroups) + len(c.serverAssignedGroups), c.memberCount, c.rebalanceCount
}

// Shutdown stops the Coordinator when its Raft term ends, and fails all waiting requests with
// err. Afterwards, only the callbacks of pending proposals may run.
func (c *Coordinator) Shutdown(err error) {
	c.stateMachine.changes = nil

	for _, id := range slices.Sorted(maps.Keys(c.classicGroups)) {
		g := c.classicGroups[id]
		g.transitionTo(Dead)
		for _, m := range g.members {
			m.failPendingRequests(err)
		}
	}

	clear(c.classicGroups)
	for _, id := range slices.Sorted(maps.Keys(c.serverAssignedGroups)) {
		g := c.serverAssignedGroups[id]
		delete(c.serverAssignedGroups, id)
		g.failQueuedRequests(err)
	}
}

// loadClassicGroup loads a classic group from the StateMachine, or creates an empty one.
func (c *Coordinator) loadClassicGroup(id string) *classicGroup {
	g := &classicGroup{coordinator: c, id: id, pendingMemberIDs: map[string]*list.Element{}}
	c.classicGroups[id] = g
	var before *coordinatorv1.Generation
	if s := c.stateMachine.groups[id]; s != nil {
		before = s.generation
	}
	g.restoreFromGeneration(before)
	return g
}

// proposeCommand encodes and proposes a command.
func (c *Coordinator) proposeCommand(command *coordinatorv1.Command, onDone func(error)) {
	command.TopicStarts = c.findTopicStarts(command)
	payload, err := proto.Marshal(command)
	if err != nil { // Marshal fails only for a string that is not valid UTF-8.
		onDone(ErrInvalidGroupID)
		return
	}
	c.propose(payload, onDone)
}
