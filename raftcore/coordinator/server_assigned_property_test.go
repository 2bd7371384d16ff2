package coordinator

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/proto/consumerprotocol"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// groupSim simulates a consumer group whose members use both protocols and join, leave and crash.
// The coordinator's leader changes, and the network drops requests and responses and redelivers
// some requests much later. It checks that no two members ever read the same partition, that a
// commit from an earlier owner never overwrites one from a later owner, and that all partitions are
// read once the faults stop.
type groupSim struct {
	*fixture
	rnd             *rand.Rand
	topics          *testTopics
	members         []*simMember
	idCount         int
	now             int64
	delayedRequests []func() // requests to deliver again later
	faultsDisabled  bool
	ownerCount      map[Partition]int64 // owners so far; a member that restarts counts again
	lastCommitter   map[Partition]int64 // latest owner, by number, with an acknowledged commit
}

// simMember is the client-side state of a simulated group member.
type simMember struct {
	sim              *groupSim
	id               string
	classic          bool
	epoch            int32
	assigned         partitionSet // the latest assignment that it received
	owned            partitionSet // partitions in use; revoked ones are released after a delay
	ownerNumber      map[Partition]int64
	startEpoch       int32 // epoch in which it last started reading
	releaseAt        int64
	nextRequestAt    int64
	lastSuccessAt    int64 // send time of the last request that succeeded
	awaitingSync     bool  // joined by the classic protocol and has not synced yet
	awaitingResponse bool
}

const (
	simSessionMillis   = 45_000
	simRebalanceMillis = 300_000
	simTickMillis      = 100
)

func newGroupSim(t *testing.T, seed uint64) *groupSim {
	c := &groupSim{fixture: newFixture(t), rnd: rand.New(rand.NewPCG(seed, 1)), topics: &testTopics{all: []Topic{{1, "t", 5}, {2, "u", 2}}}, ownerCount: map[Partition]int64{}, lastCommitter: map[Partition]int64{}}
	c.fixture.topics = func() Topics { return c.topics }
	c.fixture.startNewTerm()
	return c
}

func (c *groupSim) faultOneIn(one int) bool { return !c.faultsDisabled && c.rnd.IntN(one) == 0 }

func (c *groupSim) addMember() {
	c.idCount++
	s := &simMember{sim: c, classic: c.rnd.IntN(3) == 0, lastSuccessAt: c.now, ownerNumber: map[Partition]int64{}}
	s.resetIdentity()
	c.members = append(c.members, s)
}

func (s *simMember) resetIdentity() {
	s.sim.idCount++
	s.id, s.epoch = fmt.Sprintf("m%d", s.sim.idCount), 0
	if s.classic {
		s.epoch = -1
	}
}

// tick advances the simulation by one tick and injects random events.
func (c *groupSim) tick() {
	c.now += simTickMillis
	c.leader.AdvanceClock(simTickMillis)
	switch {
	case c.faultOneIn(100) && len(c.members) < 6:
		c.addMember()
	case c.faultOneIn(300) && len(c.members) > 1:
		c.members = c.members[1:] // the member crashes
	case c.faultOneIn(300) && len(c.members) > 1:
		c.members[0].leave()
		c.members = c.members[1:]
	case c.faultOneIn(400):
		next := slices.Clone(c.topics.all)
		next[c.rnd.IntN(2)].Partitions++
		c.topics = &testTopics{next}
	case c.faultOneIn(200):
		c.changeLeader()
	}
	if len(c.delayedRequests) > 0 && c.faultOneIn(50) {
		again := c.delayedRequests[0]
		c.delayedRequests = c.delayedRequests[1:]
		again()
	}
	for _, s := range c.members {
		s.step()
	}
	if !c.faultOneIn(3) {
		c.completeProposals(nil)
	}
	c.checkExclusiveOwnership()
}

// changeLeader elects a new leader. Some pending proposals are applied, but all are reported as
// failed.
func (c *groupSim) changeLeader() {
	for _, p := range c.pendingProposals[:c.rnd.IntN(len(c.pendingProposals)+1)] {
		c.apply(p.command)
	}
	ended := c.pendingProposals
	c.leader.End(ErrNotStored)
	for _, p := range ended {
		p.onDone(ErrNotStored)
	}
	if c.rnd.IntN(2) == 0 {
		c.reopen()
	}
	c.startNewTerm()
}

func (c *groupSim) checkExclusiveOwnership() {
	c.t.Helper()
	readers := map[Partition]*simMember{}
	for _, s := range c.members {
		for _, p := range s.owned {
			if other := readers[p]; other != nil {
				c.t.Fatalf("at %d both %s (epoch %d) and %s (epoch %d) read %v", c.now, other.id, other.epoch, s.id, s.epoch, p)
			}
			readers[p] = s
		}
	}
}

// checkCommits checks, after a commit is acknowledged, that no stored offset comes from an earlier
// owner.
func (c *groupSim) checkCommits() {
	c.t.Helper()
	for _, o := range c.machine.committedOffsets("g", nil) {
		if latest := c.lastCommitter[partitionOf(o)]; o.GetOffset() < latest {
			c.t.Fatalf("at %d reader %d of %v undoes what reader %d has committed", c.now, o.GetOffset(), partitionOf(o), latest)
		}
	}
}

// countOwned returns the number of partitions that are being read.
func (c *groupSim) countOwned() (n int) {
	for _, s := range c.members {
		n += len(s.owned)
	}
	return n
}

func (s *simMember) step() {
	if len(s.owned.without(s.assigned)) > 0 && s.sim.now >= s.releaseAt {
		s.owned = s.owned.intersect(s.assigned)
	}
	if s.sim.now-s.lastSuccessAt > s.requestTimeout() { // the coordinator may have evicted the member
		s.owned, s.assigned, s.awaitingResponse, s.awaitingSync, s.lastSuccessAt = nil, nil, false, false, s.sim.now
		s.resetIdentity()
	}
	if s.epoch > 0 && len(s.owned) > 0 && s.sim.faultOneIn(20) {
		s.commit()
	}
	if !s.awaitingResponse && s.sim.now >= s.nextRequestAt {
		s.nextRequestAt = s.sim.now + 1000
		s.sendRequest()
	}
}

// requestTimeout returns how long s waits for a response before it rejoins as a new member. A
// classic join is answered only once the others have joined, so it needs a longer timeout: giving
// up sooner would leave a stale member that the group waits for again.
func (s *simMember) requestTimeout() int64 {
	if s.classic && (s.epoch < 0 || s.awaitingSync) {
		return simRebalanceMillis + simSessionMillis
	}
	return simSessionMillis
}

// commit sends an offset commit immediately, much later, both or never.
func (s *simMember) commit() {
	c := s.sim
	r := &OffsetCommitRequest{Group: "g", Generation: s.epoch, Member: s.id}
	for _, p := range s.owned {
		r.Offsets = append(r.Offsets, &coordinatorv1.Committed{TopicId: p.TopicID, Partition: p.Number, Offset: s.ownerNumber[p]})
	}
	r.Reply = func(err error) {
		if err != nil {
			return
		}
		for _, o := range r.Offsets {
			c.lastCommitter[partitionOf(o)] = max(c.lastCommitter[partitionOf(o)], o.GetOffset())
		}
		c.checkCommits()
	}
	if !c.faultOneIn(4) {
		c.leader.Serve(r)
	}
	if c.faultOneIn(4) {
		c.delayedRequests = append(c.delayedRequests, func() { c.leader.Serve(r) })
	}
}

// send delivers a request, and may drop the request or its response. A response is ignored if the
// member has already timed out.
func (s *simMember) send(serve func(answer func(err error, then func()))) {
	s.awaitingResponse = true
	sent, name, answered := s.sim.now, s.id, false
	gone := func() { s.awaitingResponse = s.awaitingResponse && s.id != name }
	if s.sim.faultOneIn(12) {
		gone()
		return
	}
	lost := s.sim.faultOneIn(12)
	serve(func(err error, then func()) {
		if answered || s.id != name || lost {
			gone()
			return
		}
		answered, s.awaitingResponse = true, false
		if err == nil {
			s.lastSuccessAt = sent
		}
		then()
	})
}

func (s *simMember) sendRequest() {
	if s.classic {
		s.sendClassicRequest()
		return
	}
	r := ConsumerHeartbeat{Group: "g", Member: s.id, Epoch: s.epoch, RebalanceMillis: simRebalanceMillis}
	if s.epoch == 0 || s.sim.rnd.IntN(2) == 0 {
		r.Topics, r.OwnedPartitions = []string{"t", "u"}, append([]Partition{}, s.owned...)
	}
	if s.sim.faultOneIn(10) { // redeliver the request later and ignore its response
		again := r
		again.Reply = func(ConsumerHeartbeatResponse, error) {}
		s.sim.delayedRequests = append(s.sim.delayedRequests, func() { s.sim.leader.Serve(&again) })
	}
	s.send(func(answer func(error, func())) {
		r.Reply = func(a ConsumerHeartbeatResponse, err error) { answer(err, func() { s.handleAssignment(a, err) }) }
		s.sim.leader.Serve(&r)
	})
}

func (s *simMember) handleAssignment(a ConsumerHeartbeatResponse, err error) {
	switch {
	case errors.Is(err, ErrUnknownMember), errors.Is(err, ErrFencedEpoch):
		s.owned, s.assigned = nil, nil
		if s.epoch = 0; errors.Is(err, ErrUnknownMember) {
			s.resetIdentity()
		}
	case err == nil:
		if s.epoch = a.Epoch; a.Assignment != nil {
			s.assigned = a.Assignment
			s.releaseAt = s.sim.now + s.sim.rnd.Int64N(3000)
			s.startReading()
		}
	}
}

// startReading starts reading all assigned partitions. As in Kafka, a classic member that rejoins a
// stable group stays in its generation, so it does not count as a new owner.
func (s *simMember) startReading() {
	for _, p := range s.assigned.without(s.owned) {
		if !s.classic || s.epoch != s.startEpoch {
			s.sim.ownerCount[p]++
			s.ownerNumber[p] = s.sim.ownerCount[p]
		}
	}
	s.owned, s.startEpoch = s.owned.union(s.assigned), s.epoch
}

// sendClassicRequest sends the next request of an eager classic member, which stops reading before
// it rejoins.
func (s *simMember) sendClassicRequest() {
	switch {
	case s.epoch < 0:
		s.join()
	case s.awaitingSync:
		s.sync(nil)
	default:
		s.send(func(answer func(error, func())) {
			s.sim.leader.Serve(&HeartbeatRequest{Group: "g", Generation: s.epoch, Member: s.id, Reply: func(err error) {
				answer(err, func() {
					if err != nil && !errors.Is(err, ErrNotStored) {
						s.prepareRejoin(err)
					}
				})
			}})
		})
	}
}

func (s *simMember) prepareRejoin(err error) {
	s.owned, s.assigned, s.epoch, s.awaitingSync = nil, nil, -1, false
	if errors.Is(err, ErrUnknownMember) {
		s.resetIdentity()
	}
}

func (s *simMember) join() {
	wants := consumerprotocol.AppendSubscription(nil, consumerprotocol.Subscription{Topics: []string{"t", "u"}})
	s.send(func(answer func(error, func())) {
		r := &JoinRequest{Group: "g", NewMemberID: s.id, SessionMillis: simSessionMillis, RebalanceMillis: simRebalanceMillis, ProtocolType: "consumer",
			Protocols: []*coordinatorv1.Protocol{{Name: "range", Metadata: wants}}}
		r.Reply = func(j JoinResponse, err error) {
			answer(err, func() {
				if err != nil {
					return
				}
				s.epoch, s.awaitingSync = j.Generation, true
				if j.Leader == j.Member {
					s.sync(j.Members)
				}
			})
		}
		if s.sim.leader.hasMember(s.id) {
			r.Member = s.id
		}
		s.sim.leader.Serve(r)
	})
}

// hasMember reports whether group "g" has a member with this ID. A simulated classic member sends
// its ID in a join only in that case.
func (c *Coordinator) hasMember(id string) bool {
	g, b := c.classicGroups["g"], c.serverAssignedGroups["g"]
	return g != nil && g.memberByID(id) != nil || b != nil && b.members[id] != nil
}

func (s *simMember) sync(others []*coordinatorv1.Member) {
	r := &SyncRequest{Group: "g", Generation: s.epoch, Member: s.id, Assignments: map[string][]byte{}}
	for i, m := range others {
		var all []consumerprotocol.Partitions
		for _, t := range s.sim.topics.all {
			mine := consumerprotocol.Partitions{Topic: t.Name}
			for p := i; p < t.Partitions; p += len(others) {
				mine.Partitions = append(mine.Partitions, uint32(p))
			}
			all = append(all, mine)
		}
		r.Assignments[m.GetId()] = consumerprotocol.AppendAssignment(nil, all)
	}
	s.send(func(answer func(error, func())) {
		r.Reply = func(got SyncResponse, err error) {
			answer(err, func() {
				if err != nil {
					s.prepareRejoin(err)
					return
				}
				all, err := consumerprotocol.ParseAssignment(got.Assignment)
				if err != nil {
					s.sim.t.Fatal(err)
				}
				s.assigned, s.awaitingSync = s.sim.leader.resolvePartitions(all), false
				s.startReading()
			})
		}
		s.sim.leader.Serve(r)
	})
}

func (s *simMember) leave() {
	if s.classic {
		s.sim.leader.Serve(&LeaveRequest{Group: "g", Members: []MemberIdentity{{Member: s.id}}, Reply: func([]error, error) {}})
		return
	}
	s.sim.leader.Serve(&ConsumerHeartbeat{Group: "g", Member: s.id, Epoch: LeaveEpoch, Reply: func(ConsumerHeartbeatResponse, error) {}})
}

func TestAssignmentIsExclusiveAndConverges(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := newGroupSim(t, seed)
			c.addMember()
			for range 5000 {
				c.tick()
			}
			c.faultsDisabled = true
			all := func() (n int) {
				for _, topic := range c.topics.all {
					n += topic.Partitions
				}
				return n
			}
			for range 10_000 {
				if c.tick(); c.countOwned() == all() {
					return
				}
			}
			t.Errorf("%d of %d partitions are read", c.countOwned(), all())
		})
	}
}
