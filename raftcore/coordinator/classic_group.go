package coordinator

import (
	"container/list"
	"math"
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// GroupState is the rebalance state of a consumer group.
type GroupState uint8

// These are the states of a consumer group. String returns Kafka's names for them.
const (
	Empty               GroupState = iota
	PreparingRebalance             // waiting for all members to join
	CompletingRebalance            // waiting for the consumer group leader's assignment
	Stable
	Dead        // the group does not exist
	Reconciling // KIP-848 groups only: some members do not have their final assignment yet
)

func (s GroupState) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Reconciling"}[s]
}

// classicGroup is a consumer group that uses the classic protocol and has members or pending joins.
type classicGroup struct {
	coordinator       *Coordinator
	id                string
	state             GroupState
	generation        int32
	generationsToSkip int64 // generation numbers to skip once, after a Raft leader change
	protocolType      string
	protocol          string
	leaderID          string
	members           []*classicMember // in join order
	// pendingMemberIDs holds the member IDs that clients have received (with ErrMemberIDRequired)
	// but have not joined with yet.
	pendingMemberIDs map[string]*list.Element // of Coordinator.pendingJoins

	stateTimers []*timer // the next state transition cancels them
	// stateTransitionCount counts the consumer group's state transitions. Write callbacks use it to
	// detect that they are stale: they do nothing if the count has changed since they were created.
	stateTransitionCount    int
	delayingFirstRebalance  bool  // the initial rebalance is delayed so that more members can join
	lastJoinMillis          int64 // time at which the last new member joined
	assignmentWriteInFlight bool  // this generation's assignment is being written
	// emptyStateWriteInFlight is true while a Raft write that records the consumer group as empty
	// is in flight.
	emptyStateWriteInFlight bool
}

// restoreFromGeneration resets g to its last stored generation.
func (g *classicGroup) restoreFromGeneration(stored *coordinatorv1.Generation) {
	g.generation = stored.GetNumber()
	g.protocolType = stored.GetProtocolType()
	g.generationsToSkip = int64((g.coordinator.term-stored.GetTerm())%generationSkipTermsModulus) *
		generationsSkippedPerTerm
	if len(stored.GetMembers()) == 0 {
		return
	}

	g.state = Stable
	g.protocol = stored.GetProtocol()
	g.leaderID = stored.GetLeader()
	for _, s := range stored.GetMembers() {
		m := &classicMember{Member: s}
		g.addMember(m)
	}

	if stored.GetProvisional() {
		g.rebalance()
	}
}

// A new Raft leader skips some generation numbers of each consumer group. The previous leader may
// have started generations that it never stored. Reusing their numbers would let stale requests
// pass the generation check.
//
// The leader skips generationsSkippedPerTerm numbers for each Raft term that has begun since the
// consumer group was last stored. It counts those terms modulo generationSkipTermsModulus.
const (
	generationsSkippedPerTerm  = 1000
	generationSkipTermsModulus = 1_000_000
)

// nextGeneration returns the next generation number. The first call after a Raft leader change
// skips the numbers that the previous leader may have used.
func (g *classicGroup) nextGeneration() int32 {
	n := (int64(g.generation)+g.generationsToSkip)%math.MaxInt32 + 1
	g.generationsToSkip = 0
	return int32(n)
}

// addMember adds m to the group and starts its session timer.
func (g *classicGroup) addMember(m *classicMember) {
	g.members = append(g.members, m)
	g.coordinator.memberCount++
	g.renewSession(m)
	g.scheduleSessionExpiry(m)
}

// removeMember removes m from the group and fails its pending requests.
func (g *classicGroup) removeMember(m *classicMember) {
	g.members = slices.DeleteFunc(g.members, func(o *classicMember) bool { return o == m })
	g.coordinator.memberCount--
	g.coordinator.cancel(m.sessionTimer)
	m.removedFromGroup = true
	m.failPendingRequests(ErrUnknownMember)
}

// rebalance starts a rebalance, unless one is already waiting for members to join. If all members
// have joined, it completes the join phase.
func (g *classicGroup) rebalance() {
	if g.state != PreparingRebalance {
		g.coordinator.rebalanceCount++
		first := g.state == Empty
		g.transitionTo(PreparingRebalance)
		g.failPendingSyncGroups(ErrRebalancing)

		if first && g.coordinator.limits.GatherMillis > 0 {
			g.delayInitialRebalance(g.coordinator.nowMillis + g.coordinator.limits.GatherMillisMax)
		} else {
			g.startJoinTimeout()
		}
	}
	g.maybeCompleteJoin()
}

func (g *classicGroup) transitionTo(to GroupState) {
	g.state = to
	g.stateTransitionCount++
	g.coordinator.cancel(g.stateTimers...)
	g.stateTimers = nil
	// Clear the flag even if a write is still in flight: its result is ignored after a state
	// transition.
	g.assignmentWriteInFlight = false
}

// scheduleUnlessStateChanges runs fire after millis milliseconds, unless g has made a state
// transition by then.
func (g *classicGroup) scheduleUnlessStateChanges(millis int64, fire func()) {
	g.stateTimers = append(g.stateTimers, g.coordinator.scheduleAfter(millis, fire))
}

// delayInitialRebalance waits for more members to join a new consumer group. Each new member
// extends the wait, up to deadline.
func (g *classicGroup) delayInitialRebalance(deadline int64) {
	g.delayingFirstRebalance = true
	until := min(deadline, g.lastJoinMillis+g.coordinator.limits.GatherMillis)
	g.scheduleUnlessStateChanges(until-g.coordinator.nowMillis, func() {
		if until < deadline && g.lastJoinMillis+g.coordinator.limits.GatherMillis > until {
			g.delayInitialRebalance(deadline)
			return
		}
		g.delayingFirstRebalance = false
		g.startJoinTimeout()
		g.maybeCompleteJoin()
	})
}

// startJoinTimeout schedules the end of the join phase for when the rebalance timeout expires. The
// group then continues without the members that have not rejoined.
func (g *classicGroup) startJoinTimeout() {
	g.scheduleUnlessStateChanges(g.rebalanceTimeoutMillis(), g.completeJoin)
}

// rebalanceTimeoutMillis returns the longest rebalance timeout of any member.
func (g *classicGroup) rebalanceTimeoutMillis() (millis int64) {
	for _, m := range g.members {
		millis = max(millis, m.GetRebalanceMs())
	}
	return millis
}

// maybeCompleteJoin completes the join phase if all members have joined.
func (g *classicGroup) maybeCompleteJoin() {
	absent := func(m *classicMember) bool { return m.joinGroupCallback == nil }
	if g.state == PreparingRebalance && !g.delayingFirstRebalance && len(g.pendingMemberIDs) == 0 &&
		!slices.ContainsFunc(g.members, absent) {
		g.completeJoin()
	}
}

// completeJoin ends the join phase of a rebalance. It first removes the members that have not
// rejoined; static members are kept. It then starts a new generation. But if only absent static
// members are left, it waits for another rebalance timeout instead.
func (g *classicGroup) completeJoin() {
	for _, m := range slices.Clone(g.members) {
		if m.joinGroupCallback == nil && m.GetInstance() == "" {
			g.removeMember(m)
		}
	}

	joined := slices.IndexFunc(g.members, func(m *classicMember) bool { return m.joinGroupCallback != nil })
	switch {
	case len(g.members) == 0:
		g.becomeEmpty()
		return
	case joined < 0:
		g.transitionTo(PreparingRebalance)
		g.startJoinTimeout()
		return
	}

	if leader := g.memberByID(g.leaderID); leader == nil || leader.joinGroupCallback == nil {
		g.leaderID = g.members[joined].GetId()
	}

	g.generation, g.protocol = g.nextGeneration(), g.selectProtocol()
	g.transitionTo(CompletingRebalance)
	for _, m := range g.members {
		m.awaitingSyncGroup = m.joinGroupCallback != nil
		g.renewSession(m)
		m.replyToJoinGroup(g.joinResponse(m), nil)
	}
	g.scheduleUnlessStateChanges(g.rebalanceTimeoutMillis(), g.evictUnsyncedMembers)
}

// evictUnsyncedMembers removes the members that joined but did not send SyncGroup in time,
// and starts a new rebalance.
func (g *classicGroup) evictUnsyncedMembers() {
	if g.state != CompletingRebalance {
		return
	}

	for _, m := range slices.Clone(g.members) {
		if m.awaitingSyncGroup {
			g.removeMember(m)
		}
	}
	g.rebalance()
}

// becomeEmpty handles the departure of the last member. It stores a new generation without members.
// The retention period of the consumer group's offsets starts at that time.
func (g *classicGroup) becomeEmpty() {
	g.transitionTo(Empty)
	g.generation = g.nextGeneration()
	g.protocol = ""
	g.leaderID = ""
	g.storeEmptyGeneration()
}

const writeRetryBackoffMillis = 1000

func (g *classicGroup) storeEmptyGeneration() {
	g.emptyStateWriteInFlight = true
	g.coordinator.proposeCommand(newStoreGenerationCommand(g.toGenerationProto()), func(err error) {
		g.emptyStateWriteInFlight = false
		switch {
		case g.state != Empty:
		case err != nil:
			g.scheduleUnlessStateChanges(writeRetryBackoffMillis, g.storeEmptyGeneration)
		default:
			g.dropFromMemoryIfEmpty()
		}
	})
}

// dropFromMemoryIfEmpty drops g from the Coordinator's memory if it has no members or pending
// joins. The replicated StateMachine holds all state of an empty consumer group, so g can be loaded
// again later.
func (g *classicGroup) dropFromMemoryIfEmpty() {
	if g.state == Empty && len(g.pendingMemberIDs) == 0 && !g.emptyStateWriteInFlight {
		delete(g.coordinator.classicGroups, g.id)
	}
}

// toGenerationProto converts g to the protobuf message that is replicated through Raft.
func (g *classicGroup) toGenerationProto() *coordinatorv1.Generation {
	r := &coordinatorv1.Generation{
		Group:        g.id,
		Number:       g.generation,
		ProtocolType: g.protocolType,
		Protocol:     g.protocol,
		Leader:       g.leaderID,
	}

	for _, m := range g.members {
		r.Members = append(r.Members, m.Member)
	}
	return r
}

func newStoreGenerationCommand(g *coordinatorv1.Generation) *coordinatorv1.Command {
	return &coordinatorv1.Command{Command: &coordinatorv1.Command_Generation{Generation: g}}
}
