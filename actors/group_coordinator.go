package actors

import (
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
)

// ConsumerGroupRequest carries a client's consumer group request to the leader of its coordinator
// group. The request's Reply runs on the replica's goroutine, or on another one if no replica
// receives it.
type ConsumerGroupRequest struct{ Request coordinator.Request }

// isStatusPoll reports whether the request is a periodic internal poll, which must not wake a
// quiesced group.
func (c *ConsumerGroupRequest) isStatusPoll() bool {
	_, ok := c.Request.(*coordinator.GroupOffsetsRequest)
	return ok
}

// groupCoordinator serves consumer groups if the replica's state machine is a coordinator. It is
// active on the leader, once all entries of earlier terms are applied.
type groupCoordinator struct {
	*sharedState
	proposer *proposer
	reads    *readIndexQueue

	activeCoordinator *coordinator.Coordinator // nil unless this replica is serving as leader
	heldRequests      []*ConsumerGroupRequest  // requests held until the coordinator is active
	commandResults    []commandResult          // command results waiting for deliverResults
	// Ticks until the next check for expired consumer group state.
	ticksToExpiry int
	// Rebalances in this term that were already added to Counters.
	rebalancesCounted int

	clock            SteadyClock
	lastActiveMillis int64 // when the coordinator last ran
	// When the process resumed from a long pause; 0 once leadership is confirmed again.
	pauseEndMillis int64
}

// coordinatorLogLimits bounds a coordinator's Raft log, which no command truncates.
var coordinatorLogLimits = Keep{Entries: 4096, Bytes: 8 << 20}

const offsetExpiryCheckMinutes = 10

// commandResult is the result of a proposed command and the callback that receives it.
type commandResult struct {
	callback func(error)
	err      error
}

// serve handles a request on arrival, without waiting for the loop iteration. A consumer's
// heartbeat that waited in the mailbox must count before the ticks that would expire its session.
func (c *groupCoordinator) serve(m *ConsumerGroupRequest) {
	r := m.Request
	if _, ok := c.machine.(*coordinator.Machine); !ok || c.leaderTerm == 0 || c.failure != nil {
		r.Refuse(c.notLeaderError())
		return
	}
	if c.activeCoordinator == nil {
		c.heldRequests = append(c.heldRequests, m)
		return
	}
	c.detectPause()
	// An offset fetch confirms leadership first, because a stale offset would make the consumer
	// read records twice.
	_, fetches := r.(*coordinator.OffsetFetchRequest)
	if fetches || c.pauseEndMillis != 0 && !m.isStatusPoll() {
		c.reads.pendingReads = append(c.reads.pendingReads, leaderCheckedRequest{c, r, c.pauseEndMillis})
		return
	}
	c.activeCoordinator.Serve(r)
}

// detectPause records that the coordinator is running. If the process was paused for an election
// timeout, another replica may be leader although no tick or message has revealed it yet. A
// majority must then confirm this leader before it responds to group members.
func (c *groupCoordinator) detectPause() {
	now := c.clock.SteadyMillis()
	if now-c.lastActiveMillis > int64(c.cfg.ElectionTicks)*60_000/int64(c.cfg.MinuteTicks) {
		c.pauseEndMillis = now
	}
	c.lastActiveMillis = now
}

// leaderCheckedRequest is a request that waits for a ReadIndex round to confirm leadership.
type leaderCheckedRequest struct {
	coordinator    *groupCoordinator
	request        coordinator.Request
	pauseEndMillis int64 // groupCoordinator.pauseEndMillis when the request arrived
}

// ReadEnd implements ReadEndReply.
func (w leaderCheckedRequest) ReadEnd(_, _ raftcore.Offset, _ uint64, err error) {
	if err == nil && w.coordinator.activeCoordinator == nil {
		err = w.coordinator.notLeaderError()
	}
	if err != nil {
		w.request.Refuse(err)
		return
	}
	if w.coordinator.pauseEndMillis == w.pauseEndMillis {
		w.coordinator.pauseEndMillis = 0
	}
	w.coordinator.activeCoordinator.Serve(w.request)
}

// activate starts serving consumer groups if this replica is leader and has applied an entry of its
// term.
func (c *groupCoordinator) activate() {
	machine, ok := c.machine.(*coordinator.Machine)
	if !ok || c.activeCoordinator != nil || c.leaderTerm == 0 || c.state.AppliedTerm != c.leaderTerm {
		return
	}
	c.rebalancesCounted, c.lastActiveMillis, c.pauseEndMillis = 0, c.clock.SteadyMillis(), 0
	c.activeCoordinator = coordinator.NewCoordinator(machine, c.leaderTerm, c.cfg.Coordinator, c.cfg.Topics, c.propose)
	waiting := c.heldRequests
	c.heldRequests = nil
	for _, m := range waiting {
		c.serve(m)
	}
}

// blocksTransfer reports whether the leadership transfer m must be rejected. Transfers for leader
// balancing are rejected while a consumer group is rebalancing, because the next leader would not
// know the joining members and they would see an error. The Controller retries later.
func (c *groupCoordinator) blocksTransfer(m *Transfer) bool {
	return m.Term != 0 && m.Replica != 0 && c.activeCoordinator != nil && c.activeCoordinator.IsRebalancing()
}

func (c *groupCoordinator) propose(command []byte, callback func(error)) {
	c.proposer.proposals = append(c.proposer.proposals, &Propose{Payload: command, Term: c.leaderTerm, Reply: commandReply{c, callback}})
}

// commandReply queues the result of a command for deliverResults.
type commandReply struct {
	coordinator *groupCoordinator
	callback    func(error)
}

// Proposed implements ProposeReply.
func (r commandReply) Proposed(res ProposeResult) {
	err := res.Err
	if err == nil && res.Outcome.Verdict != raftcore.Accepted {
		err = coordinator.ErrNotStored
	}
	r.coordinator.commandResults = append(r.coordinator.commandResults, commandResult{r.callback, err})
}

// deliverResults runs the callbacks of finished commands. Call it only while no other component is
// running. Commands that the callbacks queue are proposed in the next loop iteration.
func (c *groupCoordinator) deliverResults() {
	before := len(c.proposer.proposals)
	for len(c.commandResults) > 0 {
		ends := c.commandResults
		c.commandResults = nil
		for _, e := range ends {
			e.callback(e.err)
		}
	}
	if len(c.proposer.proposals) > before {
		c.scheduleIteration()
	}
}

// deactivate stops serving at the end of a term, and fails waiting requests with err.
func (c *groupCoordinator) deactivate(err error) {
	c.deliverResults()
	if c.activeCoordinator != nil {
		c.activeCoordinator.End(err)
		c.activeCoordinator = nil
	}
	for _, m := range c.heldRequests {
		m.Request.Refuse(err)
	}
	c.heldRequests = nil
}

func (c *groupCoordinator) advance(ticks int) {
	if c.activeCoordinator == nil {
		return
	}
	c.detectPause()
	c.activeCoordinator.AdvanceClock(int64(ticks) * 60_000 / int64(c.cfg.MinuteTicks))
	if c.ticksToExpiry -= ticks; c.ticksToExpiry > 0 {
		return
	}
	c.ticksToExpiry = offsetExpiryCheckMinutes * c.cfg.MinuteTicks
	if t := c.voterTime(); t.Agreed && c.cfg.TopicDeleted != nil {
		c.activeCoordinator.Expire(t.Millis, c.cfg.TopicDeleted, c.cfg.TopicMissedTo)
	}
}

// fillStatus adds the group and member counts to s, and counts the rebalances since the last call.
func (c *groupCoordinator) fillStatus(s *Status) {
	if c.activeCoordinator == nil {
		return
	}
	groups, members, rebalances := c.activeCoordinator.Counts()
	s.ConsumerGroups, s.Consumers = groups, members
	c.cfg.Counters.Rebalances.Add(uint64(rebalances - c.rebalancesCounted))
	c.rebalancesCounted = rebalances
}

// busy keeps a coordinator with group members from quiescing, because their sessions need ticks.
func (c *groupCoordinator) busy() bool {
	return c.activeCoordinator != nil && c.activeCoordinator.HasActiveGroups() || len(c.heldRequests) > 0 || len(c.commandResults) > 0
}

func (c *groupCoordinator) shutdown() { c.deactivate(ErrStopped) }
