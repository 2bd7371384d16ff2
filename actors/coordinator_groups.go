package actors

import (
	"math"

	"github.com/multiraftd/multiraftd/internal/capacity"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
)

// ConsumerGroupRequest carries a client's consumer group request to the coordinator, which is the
// leader of a Raft group. The request's Reply callback normally runs on the replica's goroutine. It
// runs on another goroutine if the message cannot be delivered.
type ConsumerGroupRequest struct{ Request coordinator.Request }

var _ Request = (*ConsumerGroupRequest)(nil)

// Fail implements Request.
func (m *ConsumerGroupRequest) Fail(err error) { m.Request.Refuse(err) }

func (m *ConsumerGroupRequest) wakeMode() wakeMode {
	if m.isOffsetMonitoringRequest() {
		return staysQuiesced
	}
	return wakesUntilServed
}

func (m *ConsumerGroupRequest) deliver(r *Replica) {
	if r.coordinator == nil {
		m.Fail(r.notLeaderError())
		return
	}
	r.coordinator.groups.handleRequest(m)
}

// ConsumerGroupRequests carries the requests of one client call for the consumer groups of one
// coordinator. They arrive in the same loop iteration, so they share a ReadIndex request or a Raft entry.
type ConsumerGroupRequests []ConsumerGroupRequest

var _ Request = ConsumerGroupRequests(nil)

// Fail implements Request.
func (m ConsumerGroupRequests) Fail(err error) {
	for i := range m {
		m[i].Fail(err)
	}
}

func (ConsumerGroupRequests) wakeMode() wakeMode { return wakesUntilServed }

func (m ConsumerGroupRequests) deliver(r *Replica) {
	for i := range m {
		m[i].deliver(r)
	}
}

// isOffsetMonitoringRequest reports whether the request comes from the cluster's own monitoring,
// which periodically reads all committed offsets. Such a request must not wake a quiesced (idle)
// Raft group.
func (m *ConsumerGroupRequest) isOffsetMonitoringRequest() bool {
	switch r := m.Request.(type) {
	case *coordinator.GroupOffsetsRequest:
		return true
	case *coordinator.ChangesRequest:
		return r.Mode != coordinator.BeginTracking
	}
	return false
}

// needsReadIndex reports whether a deposed leader must not serve the request. A stale offset would
// make a consumer read records twice, or would replace a newer one in the offsets topic.
func (m *ConsumerGroupRequest) needsReadIndex() bool {
	switch r := m.Request.(type) {
	case *coordinator.OffsetFetchRequest:
		return true
	case *coordinator.ChangesRequest:
		return r.Mode == coordinator.BeginTracking
	}
	return false
}

// groupCoordinator serves consumer group requests. It serves only on the Raft leader, after all
// entries of earlier terms are applied.
type groupCoordinator struct {
	*coordinatorHost

	activeCoordinator          *coordinator.Coordinator // nil unless serving as leader
	requestsAwaitingActivation []*ConsumerGroupRequest
	expiryChecks               expirySchedule
	// rebalancesAlreadyCounted is the number of consumer group rebalances in this term that the
	// metrics already include.
	rebalancesAlreadyCounted int

	clock                SteadyClock
	lastPauseCheckMillis int64 // monotonic time of the last check for a process pause
	// processResumedAtMillis is the time at which the process resumed after a long pause, such as a
	// frozen VM. It is reset to 0 once a quorum has confirmed that this replica is still the
	// leader.
	processResumedAtMillis int64
}

// handleRequest handles a consumer group request as soon as it leaves the mailbox, without waiting
// for the end of the batch. Pending ticks are processed later, so they cannot expire a session
// whose heartbeat has already arrived.
func (c *groupCoordinator) handleRequest(m *ConsumerGroupRequest) {
	r := m.Request
	if c.termAsLeader() == 0 || c.hasFailed() {
		r.Refuse(c.notLeaderError())
		return
	}
	if c.activeCoordinator == nil {
		c.requestsAwaitingActivation = append(c.requestsAwaitingActivation, m)
		return
	}

	c.detectProcessPause()
	if m.needsReadIndex() || c.processResumedAtMillis != 0 && !m.isOffsetMonitoringRequest() {
		c.readIndex(requestAwaitingReadIndex{
			c, r, c.processResumedAtMillis,
		})
		return
	}

	c.activeCoordinator.Serve(r)
}

// detectProcessPause checks whether the process was paused for more than an election timeout since
// the last call. If so, this replica may have lost leadership without noticing. Consumer group
// requests then wait until a quorum has confirmed that it is still the leader.
func (c *groupCoordinator) detectProcessPause() {
	now := c.clock.SteadyMillis()
	if now-c.lastPauseCheckMillis > int64(c.cfg.ElectionTicks)*60_000/int64(c.cfg.MinuteTicks) {
		c.processResumedAtMillis = now
	}
	c.lastPauseCheckMillis = now
}

// mayHaveBeenDeposed reports whether this replica may have lost leadership without noticing. That
// is possible if the process has been paused since a quorum last confirmed this leader.
func (c *groupCoordinator) mayHaveBeenDeposed() bool {
	c.detectProcessPause()
	return c.processResumedAtMillis != 0
}

// onLeadershipConfirmed records that a quorum has confirmed this leader after a process pause. The
// argument is the value of c.processResumedAtMillis when the ReadIndex request began. If the
// process has paused again since then, the confirmation is ignored.
func (c *groupCoordinator) onLeadershipConfirmed(processResumedAtMillis int64) {
	if c.processResumedAtMillis == processResumedAtMillis {
		c.processResumedAtMillis = 0
	}
}

// requestAwaitingReadIndex is a request that waits for a ReadIndex round to confirm leadership.
type requestAwaitingReadIndex struct {
	coordinator *groupCoordinator
	request     coordinator.Request
	// processResumedAtMillis identifies the latest process pause before the request arrived, or is
	// 0. It is a copy of groupCoordinator.processResumedAtMillis.
	processResumedAtMillis int64
}

// OnEndOffset implements EndOffsetReply.
func (w requestAwaitingReadIndex) OnEndOffset(_, _ raftcore.Offset, _ uint64, err error) {
	if err == nil && w.coordinator.activeCoordinator == nil {
		err = w.coordinator.notLeaderError()
	}
	if err != nil {
		w.request.Refuse(err)
		return
	}

	w.coordinator.onLeadershipConfirmed(w.processResumedAtMillis)
	w.coordinator.activeCoordinator.Serve(w.request)
}

// activateIfLeader starts serving consumer groups if this replica is leader and has applied an
// entry of its term.
func (c *groupCoordinator) activateIfLeader() {
	if c.activeCoordinator != nil || !isCaughtUpLeader(c.host) {
		return
	}

	c.rebalancesAlreadyCounted, c.lastPauseCheckMillis, c.processResumedAtMillis = 0, c.clock.SteadyMillis(), 0
	c.activeCoordinator = coordinator.NewCoordinator(c.machine, c.termAsLeader(), c.cfg.Coordinator, c.cfg.Topics,
		c.proposeCommand)
	c.applyMemoryLimit()
	waiting := c.requestsAwaitingActivation
	c.requestsAwaitingActivation = nil
	for _, m := range waiting {
		c.handleRequest(m)
	}
}

// blocksLeaderTransfer reports whether the leadership transfer m must be rejected. A transfer for
// load balancing is rejected during a consumer group rebalance. The next leader would not know the
// joining members, and those members would get an error. The Controller retries the transfer later.
func (c *groupCoordinator) blocksLeaderTransfer(m *TransferLeadership) bool {
	return m.Term != 0 && m.ToReplica != 0 && c.activeCoordinator != nil && c.activeCoordinator.IsRebalancing()
}

func (c *groupCoordinator) proposeCommand(command []byte, callback func(error)) {
	c.propose(&Propose{
		Payload: command,
		Term:    c.termAsLeader(),
		Reply:   coordinatorCommandReply{c, callback},
	})
}

// coordinatorCommandReply receives the result of a proposed coordinator command, and queues it for
// runCommandCallbacks.
type coordinatorCommandReply struct {
	coordinator *groupCoordinator
	callback    func(error)
}

// OnProposalResult implements ProposeReply.
func (r coordinatorCommandReply) OnProposalResult(res ProposeResult) {
	err := res.Err
	if err == nil && res.Outcome.Verdict != raftcore.Accepted {
		err = coordinator.ErrWriteNotConfirmed
	}
	r.coordinator.queueCallback(r.callback, err)
}

// deactivate stops serving consumer groups when this replica's leadership ends, and fails the
// waiting requests with err.
func (c *groupCoordinator) deactivate(err error) {
	c.runCommandCallbacks()
	if c.activeCoordinator != nil {
		c.activeCoordinator.Shutdown(err)
		c.activeCoordinator = nil
	}

	for _, m := range c.requestsAwaitingActivation {
		m.Request.Refuse(err)
	}
	c.requestsAwaitingActivation = nil
}

func (c *groupCoordinator) advanceTicks(ticks int) {
	if c.activeCoordinator == nil {
		return
	}

	c.detectProcessPause()
	c.activeCoordinator.AdvanceClock(c.cfg.ticksToMillis(ticks))

	retention := c.offsetRetentionMillis()
	if !c.expiryChecks.isDue(c.cfg.ticksToMillis(ticks), retention, coordinator.ExpiryCheckMillisMax) {
		return
	}
	if t := c.timeFromVoterClocks(); t.Agreed && c.cfg.TopicDeleted != nil {
		if c.cfg.VersionGate.Version().Has(raftcore.FeatureOffsetLifetime) {
			c.activeCoordinator.RecordUptime(t.Millis, retention)
		}

		hasMore := c.activeCoordinator.ExpireOffsets(t.Millis, retention, c.cfg.TopicDeleted, c.cfg.TopicMissedTo)
		c.expiryChecks.isDone = !hasMore && retention != math.MaxInt64
	}
}

func (c *groupCoordinator) applyMemoryLimit() {
	c.activeCoordinator.SetMemory(c.memoryShare(capacity.Offsets), c.memoryShare(capacity.Members))
}

func (c *groupCoordinator) offsetRetentionMillis() int64 {
	if c.cfg.OffsetRetentionMillis == nil {
		return coordinator.OffsetRetentionMillis
	}
	return c.cfg.OffsetRetentionMillis()
}

// fillStatus sets the numbers of consumer groups and consumers in s. It also adds new rebalances to
// the metrics.
func (c *groupCoordinator) fillStatus(s *Status) {
	if c.activeCoordinator == nil {
		return
	}
	groups, members, rebalances := c.activeCoordinator.GroupStats()
	s.ConsumerGroups = groups
	s.Consumers = members
	c.cfg.Counters.Rebalances.Add(uint64(rebalances - c.rebalancesAlreadyCounted))
	c.rebalancesAlreadyCounted = rebalances
}

// hasPendingWork reports whether requests are waiting, or a consumer group has
// members. The members' session timeouts need ticks, so the Raft group must not quiesce.
func (c *groupCoordinator) hasPendingWork() bool {
	return c.activeCoordinator != nil && c.activeCoordinator.HasActiveGroups() ||
		len(c.requestsAwaitingActivation) > 0
}
