package main

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/proto/consumerprotocol"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// assignmentState is a member's state under the KIP-848 consumer protocol, in which it reports the
// partitions that it owns and the coordinator assigns. The member fetches the committed offset
// before it reads a partition, and stops reading after half a session timeout without a response.
type assignmentState struct {
	classic       bool          // uses the classic protocol in a KIP-848 group
	assigned      []int         // partitions from the latest assignment
	reading       map[int]int   // owned partitions, each with its partitionOwner.sequence
	lastAckedSend time.Duration // send time of the last successful request
	sendFullState bool          // the next heartbeat includes all fields, as after a lost response
	fetching      bool
	reconciled    bool // the coordinator has no partition handoff pending for this member
	// memberAssigns is set if a classic member, not the coordinator, computed the assignment.
	memberAssigns bool
}

const (
	topicGrowsBy         = 2    // partitions added later, out of consumedPartitions
	stableIntervalMillis = 1000 // a reconciling member gets a shorter heartbeat interval
)

// consumedTopics is one node's view of the consumers' topic. It implements coordinator.Topics.
type consumedTopics struct{ partitions int }

func (t consumedTopics) topic() coordinator.Topic {
	return coordinator.Topic{ID: consumedTopicID, Name: "shared", Partitions: t.partitions}
}

func (t consumedTopics) ByName(name string) (coordinator.Topic, bool) {
	return t.topic(), name == t.topic().Name
}
func (t consumedTopics) ByID(id uint64) (coordinator.Topic, bool) {
	return t.topic(), id == consumedTopicID
}
func (t consumedTopics) All() iter.Seq[coordinator.Topic] {
	return slices.Values([]coordinator.Topic{t.topic()})
}

// topics returns the topic lookup for a node's coordinators. The topic grows once, and each node
// sees that at a different time.
func (c *consumerGroup) topics(n *node) func() coordinator.Topics {
	return func() coordinator.Topics {
		if c == nil || c.sim.loop.now < c.topicGrowsAt+time.Duration(n.id)*electionTimeout {
			return consumedTopics{consumedPartitions - topicGrowsBy}
		}
		return consumedTopics{consumedPartitions}
	}
}

// isReading reports whether m currently consumes partition p.
func (m *member) isReading(p int) bool {
	_, ok := m.reading[p]
	return ok && !m.dead && m.c.sim.loop.now-m.lastAckedSend < sessionTimeout/2
}

// heartbeatStep sends one heartbeat and schedules the next, until m dies or leaves.
func (m *member) heartbeatStep() {
	sim := m.c.sim
	if m.c.stopped {
		m.leave()
		return
	}
	if m.classic {
		m.classicHeartbeatStep()
		return
	}
	if m.memberID == "" || sim.loop.now-m.lastAckedSend >= sessionTimeout/2 {
		m.resetMembership()
	}
	r := m.newHeartbeat()
	if sim.faults.enabled && m.c.rnd.IntN(6) == 0 {
		m.sendDuplicate(*r)
	}
	sent := sim.loop.now
	var got coordinator.Assigned
	m.call(2*electionTimeout, func(reply func(error)) coordinator.Request {
		r.Reply = func(a coordinator.Assigned, err error) { got = a; reply(err) }
		return r
	}, func(err error) {
		pause := time.Duration(got.IntervalMillis) * time.Millisecond
		if m.handleHeartbeat(got, sent, err); err != nil {
			pause = sim.randomDuration(10*time.Millisecond, 200*time.Millisecond)
		}
		sim.loop.after(pause, m.nextHeartbeat)
	})
}

// sendDuplicate delivers a late copy of a heartbeat, as from an abandoned connection. It may arrive
// after newer ones.
func (m *member) sendDuplicate(r coordinator.ConsumerHeartbeat) {
	r.Reply = func(coordinator.Assigned, error) {}
	to := m.coordinator()
	incarnation := to.incarnation
	m.c.sim.loop.after(m.c.sim.randomDuration(clientDelayMax, requestDelayMax), func() {
		if to.alive(incarnation) {
			to.core.Dispatch(dispatch.Routed{Group: m.c.group, Msg: &actors.Coordinate{Request: &r}})
		}
	})
}

// resetMembership drops all partitions, so that the next heartbeat rejoins the group.
func (m *member) resetMembership() {
	if m.memberID == "" {
		m.memberID = fmt.Sprintf("c%d-%d", m.id, m.c.sim.loop.now)
	}
	m.assigned, m.reading, m.generation, m.lastAckedSend, m.reconciled = nil, map[int]int{}, coordinator.EpochJoins, m.c.sim.loop.now, false
}

func (m *member) newHeartbeat() *coordinator.ConsumerHeartbeat {
	r := &coordinator.ConsumerHeartbeat{Group: "readers", Member: m.memberID, Epoch: m.generation}
	if m.generation == coordinator.EpochJoins || m.sendFullState || m.c.rnd.IntN(4) == 0 {
		r.Topics, r.RebalanceMillis, r.Owned = []string{"shared"}, rebalanceTimeout.Milliseconds(), m.owned()
	}
	return r
}

// owned returns the partitions that m reads or has been assigned.
func (m *member) owned() []coordinator.Partition {
	all := []coordinator.Partition{}
	for p := range consumedPartitions {
		if _, ok := m.reading[p]; ok || m.generation != coordinator.EpochJoins && slices.Contains(m.assigned, p) {
			all = append(all, coordinator.Partition{Topic: consumedTopicID, Number: uint32(p)})
		}
	}
	return all
}

// handleHeartbeat applies a heartbeat response.
func (m *member) handleHeartbeat(a coordinator.Assigned, sent time.Duration, err error) {
	var notLeader *actors.NotLeaderError
	m.sendFullState = err != nil
	evicted := errors.Is(err, coordinator.ErrUnknownMember) || errors.Is(err, coordinator.ErrFencedEpoch)
	// Once the group is stopped, the member may have left on its own.
	if sinceAck := m.c.sim.loop.now - m.lastAckedSend; evicted && m.reconciled && sinceAck < sessionTimeout/2 && !m.c.stopped {
		m.c.sim.failf("a live consumer is evicted", "consumer %d of epoch %d, %v after its last acknowledged heartbeat: %v", m.id, m.generation, sinceAck, err)
	}
	switch {
	case err == nil:
		m.lastAckedSend, m.generation, m.reconciled = sent, a.Epoch, a.IntervalMillis >= stableIntervalMillis
		if a.Reads != nil {
			m.applyAssignment(a.Reads)
		}
		m.startNewPartitions()
	case errors.Is(err, coordinator.ErrUnknownMember):
		m.memberID = ""
	case errors.Is(err, coordinator.ErrFencedEpoch):
		m.resetMembership()
	case errors.As(err, &notLeader):
		m.coordinatorNode = m.c.sim.node(notLeader.Leader)
	default:
		m.coordinatorNode = nil
	}
}

// applyAssignment records a new assignment, and releases revoked partitions after a final commit.
func (m *member) applyAssignment(reads []coordinator.Partition) {
	m.assigned = nil
	for _, p := range reads {
		m.assigned = append(m.assigned, int(p.Number))
	}
	name := m.memberID
	for p := range consumedPartitions {
		if _, ok := m.reading[p]; ok && !slices.Contains(m.assigned, p) {
			m.commitReading(func(error) {
				m.c.sim.loop.after(m.c.sim.randomDuration(0, electionTimeout/2), func() {
					if m.memberID == name && !slices.Contains(m.assigned, p) {
						delete(m.reading, p)
						m.sendFullState = true
					}
				})
			})
		}
	}
}

// startNewPartitions starts reading newly assigned partitions after fetching their offsets. The
// fetch also confirms with the current coordinator that m is still a member.
func (m *member) startNewPartitions() {
	var fresh []int
	for _, p := range m.assigned {
		if _, ok := m.reading[p]; !ok {
			fresh = append(fresh, p)
		}
	}
	if len(fresh) == 0 || m.fetching {
		return
	}
	m.fetching = true
	name, generation := m.memberID, m.generation
	m.fetchOffsets(fresh, func(err error) {
		m.fetching = false
		if err != nil || m.memberID != name || m.generation != generation {
			return // the next heartbeat retries
		}
		for _, p := range fresh {
			m.c.startReading(m, p)
		}
		m.c.sim.recordFault(consumersRebalanced, "consumer %d begins with %v in epoch %d, classic: %v", m.id, fresh, generation, m.classic)
		m.c.maybeCrashCoordinator()
		m.commitReadingLoop(name)
	})
}

// startReading makes m the consumer of partition p, and checks that no other member reads it.
func (c *consumerGroup) startReading(m *member, p int) {
	for _, other := range c.members {
		if other != m && other.isReading(p) {
			c.sim.failf("two consumers read a partition", "partition %d: consumer %d of epoch %d, and consumer %d of epoch %d", p, other.id, other.generation, m.id, m.generation)
		}
	}
	m.reading[p] = c.readers[p].acquire(m)
}

// partitionOwner numbers the successive consumers of a partition. A commit by an earlier owner must
// never overwrite one by a later owner.
type partitionOwner struct {
	sequence   int
	memberID   string
	generation int32
}

// acquire makes m the owner and returns its sequence number. With client-side assignment, a member
// that rejoins without causing a rebalance keeps its generation, as in Kafka. Its old and new
// commits are then indistinguishable, so it keeps its number too.
func (r *partitionOwner) acquire(m *member) int {
	if !m.memberAssigns || r.memberID != m.memberID || r.generation != m.generation {
		r.sequence++
	}
	r.memberID, r.generation = m.memberID, m.generation
	return r.sequence
}

// commitReadingLoop commits offsets at random intervals until the fault phase ends.
func (m *member) commitReadingLoop(name string) {
	sim := m.c.sim
	sim.clients.afterThinkTime(sim.randomDuration(100*time.Millisecond, time.Second), func() {
		if !m.dead && m.memberID == name && !sim.faultPhaseOver && len(m.reading) > 0 {
			m.commitReading(func(error) { m.commitReadingLoop(name) })
		}
	})
}

// commitReading commits an offset for each partition that m reads.
func (m *member) commitReading(then func(error)) {
	m.commits++
	var all []*offsetCommit
	r := &coordinator.Commit{Group: "readers", Generation: m.generation, Member: m.memberID}
	for p := range consumedPartitions {
		if reader, ok := m.reading[p]; ok && m.isReading(p) {
			one := &offsetCommit{generation: int32(reader), tag: fmt.Sprintf("%d/%d/%d", reader, m.id, m.commits), sentAt: m.c.sim.loop.now}
			m.c.offsets[p].commits, all = append(m.c.offsets[p].commits, one), append(all, one)
			r.Offsets = append(r.Offsets, &coordinatorv1.Committed{TopicId: consumedTopicID, Partition: uint32(p), Offset: int64(m.commits), Metadata: one.tag})
		}
	}
	m.call(2*electionTimeout, func(reply func(error)) coordinator.Request {
		r.Reply = reply
		return r
	}, func(err error) {
		rejected := errors.Is(err, coordinator.ErrStaleEpoch) || errors.Is(err, coordinator.ErrUnknownMember) ||
			errors.Is(err, coordinator.ErrOldGeneration) || errors.Is(err, coordinator.ErrRebalancing)
		for _, c := range all {
			c.endedAt, c.acked, c.rejected = m.c.sim.loop.now, err == nil, rejected
		}
		then(err)
	})
}

// Some members of a KIP-848 group use the classic protocol, as during a client migration. They stop
// reading from the start of a rebalance until they have their new assignment. If only classic
// members remain, one of them assigns.

// classicHeartbeatStep is heartbeatStep for a classic member.
func (m *member) classicHeartbeatStep() {
	if m.generation < 0 || m.c.sim.loop.now-m.lastAckedSend >= sessionTimeout/2 {
		m.joinClassic()
		return
	}
	generation := m.generation
	sent := m.c.sim.loop.now
	m.call(2*electionTimeout, func(reply func(error)) coordinator.Request {
		return &coordinator.Heartbeat{Group: "readers", Generation: generation, Member: m.memberID, Reply: reply}
	}, func(err error) {
		if err == nil {
			m.lastAckedSend = sent
			m.startNewPartitions()
		} else {
			m.handleClassicError(err)
		}
		m.c.sim.loop.after(heartbeatInterval/2, m.nextHeartbeat)
	})
}

func (m *member) nextHeartbeat() {
	if !m.dead {
		m.heartbeatStep()
	}
}

// handleClassicError drops all partitions after a rebalance or eviction. Other errors only clear
// the cached coordinator.
func (m *member) handleClassicError(err error) {
	switch {
	case errors.Is(err, coordinator.ErrUnknownMember):
		m.memberID = ""
	case errors.Is(err, coordinator.ErrRebalancing), errors.Is(err, coordinator.ErrOldGeneration):
	default:
		m.coordinatorNode = nil
		return
	}
	m.assigned, m.reading, m.generation = nil, map[int]int{}, -1
}

func (m *member) joinClassic() {
	m.assigned, m.reading, m.generation = nil, map[int]int{}, -1
	subscription := consumerprotocol.AppendSubscription(nil, consumerprotocol.Subscription{Topics: []string{"shared"}})
	var got coordinator.Joined
	m.call(joinTimeout, func(reply func(error)) coordinator.Request {
		return &coordinator.Join{Group: "readers", Member: m.memberID, NewID: fmt.Sprintf("c%d-%d", m.id, m.c.sim.loop.now), AsksTwice: true,
			SessionMillis: sessionTimeout.Milliseconds(), RebalanceMillis: rebalanceTimeout.Milliseconds(), ProtocolType: consumerprotocol.Type,
			Protocols: []*coordinatorv1.Protocol{{Name: "range", Metadata: subscription}},
			Reply:     func(j coordinator.Joined, err error) { got = j; reply(err) }}
	}, func(err error) {
		if got.Member != "" {
			m.memberID = got.Member
		}
		if err != nil {
			if !errors.Is(err, coordinator.ErrMemberIDRequired) {
				m.handleClassicError(err)
			}
			m.afterBackoff(m.heartbeatStep)
			return
		}
		m.syncClassic(got)
	})
}

// syncClassic sends SyncGroup to get m's assignment. The group leader includes the assignment of
// all members.
func (m *member) syncClassic(j coordinator.Joined) {
	shares := map[string][]uint32{}
	for p := range consumedPartitions * min(1, len(j.Members)) {
		id := j.Members[p%len(j.Members)].GetId()
		shares[id] = append(shares[id], uint32(p))
	}
	r := &coordinator.Sync{Group: "readers", Generation: j.Generation, Member: m.memberID, Assignments: map[string][]byte{}}
	for id, share := range shares { // fills another map: the order does not matter
		r.Assignments[id] = consumerprotocol.AppendAssignment(nil, []consumerprotocol.Partitions{{Topic: "shared", Partitions: share}})
	}
	var got coordinator.Synced
	m.call(joinTimeout, func(reply func(error)) coordinator.Request {
		r.Reply = func(s coordinator.Synced, err error) { got = s; reply(err) }
		return r
	}, func(err error) {
		all, parseErr := consumerprotocol.ParseAssignment(got.Assignment)
		if err = errors.Join(err, parseErr); err != nil {
			m.handleClassicError(err)
			m.afterBackoff(m.heartbeatStep)
			return
		}
		m.generation, m.lastAckedSend, m.memberAssigns = j.Generation, m.c.sim.loop.now, j.Leader != ""
		for _, topic := range all {
			for _, p := range topic.Partitions {
				m.assigned = append(m.assigned, int(p))
			}
		}
		m.startNewPartitions()
		m.c.sim.loop.after(heartbeatInterval/2, m.nextHeartbeat)
	})
}
