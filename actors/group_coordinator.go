package actors

import (
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
)

// Coordinate carries a client's consumer group request to the leader of its coordinator group. The
// request's Reply runs on the replica's goroutine, or on another one if no replica receives it.
type Coordinate struct{ Request coordinator.Request }

// isStatusPoll reports whether the request is a periodic internal poll, which must not wake a
// quiesced group.
func (c *Coordinate) isStatusPoll() bool {
	_, ok := c.Request.(*coordinator.Survey)
	return ok
}

// groupCoordinator serves consumer groups if the replica's state machine is a coordinator. It is
// active on the leader, once all entries of earlier terms are applied.
type groupCoordinator struct {
	*sharedState
	proposer *proposer
	reads    *readIndexQueue

	active            *coordinator.Coordinator // nil unless this replica is serving as leader
	waiting           []*Coordinate            // requests held until active is set
	results           []commandResult          // command results waiting for deliverResults
	ticksToExpiry     int                      // until the next check for expired state
	rebalancesCounted int                      // rebalances of active that were added to Counters

	clock            SteadyClock
	lastActiveMillis int64 // when the coordinator last ran
	pauseEndMillis   int64 // end of a process pause after which leadership is unconfirmed, or 0
}

// coordinatorKeep bounds a coordinator's Raft log, which no command truncates.
var coordinatorKeep = Keep{Entries: 4096, Bytes: 8 << 20}

const expiryIntervalMinutes = 10

// commandResult is the result of a proposed command and the callback that receives it.
type commandResult struct {
	callback func(error)
	err      error
}

// serve handles a request on arrival, without waiting for the loop iteration. A consumer's
// heartbeat that waited in the mailbox must count before the ticks that would expire its session.
func (c *groupCoordinator) serve(m *Coordinate) {
	r := m.Request
	if _, ok := c.machine.(*coordinator.Machine); !ok || c.leaderTerm == 0 || c.failure != nil {
		r.Refuse(c.notLeaderError())
		return
	}
	if c.active == nil {
		c.waiting = append(c.waiting, m)
		return
	}
	c.detectPause()
	// An offset fetch confirms leadership first, because a stale offset would make the consumer
	// read records twice.
	_, fetches := r.(*coordinator.Fetch)
	if fetches || c.pauseEndMillis != 0 && !m.isStatusPoll() {
		c.reads.pending = append(c.reads.pending, leaderCheckedRequest{c, r, c.pauseEndMillis})
		return
	}
	c.active.Serve(r)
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
	c              *groupCoordinator
	r              coordinator.Request
	pauseEndMillis int64 // the coordinator's value when the request arrived
}

// ReadEnd implements ReadEndReply.
func (w leaderCheckedRequest) ReadEnd(_, _ raftcore.Offset, _ uint64, err error) {
	if err == nil && w.c.active == nil {
		err = w.c.notLeaderError()
	}
	if err != nil {
		w.r.Refuse(err)
		return
	}
	if w.c.pauseEndMillis == w.pauseEndMillis {
		w.c.pauseEndMillis = 0
	}
	w.c.active.Serve(w.r)
}

// activate starts serving consumer groups if this replica is leader and has applied an entry of its
// term.
func (c *groupCoordinator) activate() {
	machine, ok := c.machine.(*coordinator.Machine)
	if !ok || c.active != nil || c.leaderTerm == 0 || c.state.AppliedTerm != c.leaderTerm {
		return
	}
	c.rebalancesCounted, c.lastActiveMillis, c.pauseEndMillis = 0, c.clock.SteadyMillis(), 0
	c.active = coordinator.Lead(machine, c.leaderTerm, c.cfg.Coordinator, c.cfg.Topics, c.propose)
	waiting := c.waiting
	c.waiting = nil
	for _, m := range waiting {
		c.serve(m)
	}
}

// blocksTransfer reports whether m only balances leaders and must be rejected because a consumer
// group is rebalancing. The next leader would not know the joining members, and their applications
// would see an error. The Controller retries later.
func (c *groupCoordinator) blocksTransfer(m *Transfer) bool {
	return m.Term != 0 && m.Replica != 0 && c.active != nil && c.active.Agreeing()
}

func (c *groupCoordinator) propose(command []byte, callback func(error)) {
	c.proposer.proposals = append(c.proposer.proposals, &Propose{Payload: command, Term: c.leaderTerm, Reply: commandReply{c, callback}})
}

// commandReply queues the result of a command for deliverResults.
type commandReply struct {
	c        *groupCoordinator
	callback func(error)
}

// Proposed implements ProposeReply.
func (r commandReply) Proposed(res ProposeResult) {
	err := res.Err
	if err == nil && res.Outcome.Verdict != raftcore.Accepted {
		err = coordinator.ErrNotStored
	}
	r.c.results = append(r.c.results, commandResult{r.callback, err})
}

// deliverResults runs the callbacks of finished commands, at a point where no other component is
// running. Commands that they propose go out in the next iteration.
func (c *groupCoordinator) deliverResults() {
	before := len(c.proposer.proposals)
	for len(c.results) > 0 {
		ends := c.results
		c.results = nil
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
	if c.active != nil {
		c.active.End(err)
		c.active = nil
	}
	for _, m := range c.waiting {
		m.Request.Refuse(err)
	}
	c.waiting = nil
}

func (c *groupCoordinator) advance(ticks int) {
	if c.active == nil {
		return
	}
	c.detectPause()
	c.active.Pass(int64(ticks) * 60_000 / int64(c.cfg.MinuteTicks))
	if c.ticksToExpiry -= ticks; c.ticksToExpiry > 0 {
		return
	}
	c.ticksToExpiry = expiryIntervalMinutes * c.cfg.MinuteTicks
	if t := c.voterTime(); t.Agreed && c.cfg.TopicDeleted != nil {
		c.active.Expire(t.Millis, c.cfg.TopicDeleted, c.cfg.TopicMissedTo)
	}
}

// fillStatus adds the group and member counts to s, and counts the rebalances since the last call.
func (c *groupCoordinator) fillStatus(s *Status) {
	if c.active == nil {
		return
	}
	groups, members, rebalances := c.active.Counts()
	s.ConsumerGroups, s.Consumers = groups, members
	c.cfg.Counters.Rebalances.Add(uint64(rebalances - c.rebalancesCounted))
	c.rebalancesCounted = rebalances
}

// busy keeps a coordinator with group members from quiescing, because their sessions need ticks.
func (c *groupCoordinator) busy() bool {
	return c.active != nil && c.active.Busy() || len(c.waiting) > 0 || len(c.results) > 0
}

func (c *groupCoordinator) shutdown() { c.deactivate(ErrStopped) }
