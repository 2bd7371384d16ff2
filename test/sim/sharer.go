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

// shares is what a member knows that speaks the consumer protocol (KIP-848): it says what it reads, and is told what to read. Before it
// begins with a partition it asks how far the group has come there, and it stops when it has heard nothing for half of its session.
type shares struct {
	classic  bool          // speaks the classic protocol all the same
	given    []int         // what it is to read
	reading  map[int]int   // what it reads: which reader of the partition it is, counted from the first one
	since    time.Duration // when it sent what was answered last
	whole    bool          // says everything next time, as after an answer that has not come
	fetching bool
	settled  bool // was told so: it waits for nobody, and nobody for it
	// ledByMember says that a member of the classic protocol assigns, and not the coordinator.
	ledByMember bool
}

const (
	topicGrowsBy  = 2    // of sharedPartitions
	settledMillis = 1000 // a member that waits is told to speak sooner
)

// sharedTopics is the topic of all consumers, as one node knows it.
type sharedTopics struct{ partitions int }

func (t sharedTopics) topic() coordinator.Topic {
	return coordinator.Topic{ID: sharedTopic, Name: "shared", Partitions: t.partitions}
}

func (t sharedTopics) ByName(name string) (coordinator.Topic, bool) {
	return t.topic(), name == t.topic().Name
}
func (t sharedTopics) ByID(id uint64) (coordinator.Topic, bool) { return t.topic(), id == sharedTopic }
func (t sharedTopics) All() iter.Seq[coordinator.Topic] {
	return slices.Values([]coordinator.Topic{t.topic()})
}

// topics is what a node tells its coordinators. The topic grows once, and each node hears of it at a time of its own.
func (c *consuming) topics(n *node) func() coordinator.Topics {
	return func() coordinator.Topics {
		if c == nil || c.w.loop.now < c.grown+time.Duration(n.id)*electionTimeout {
			return sharedTopics{sharedPartitions - topicGrowsBy}
		}
		return sharedTopics{sharedPartitions}
	}
}

// reads says whether m reads a partition now.
func (m *member) reads(p int) bool {
	_, ok := m.reading[p]
	return ok && !m.dead && m.c.w.loop.now-m.since < consumerSession/2
}

// share speaks to the coordinator until the end of m.
func (m *member) share() {
	w := m.c.w
	if m.c.stopped {
		m.leave()
		return
	}
	if m.classic {
		m.shareClassic()
		return
	}
	if m.name == "" || w.loop.now-m.since >= consumerSession/2 {
		m.giveUp()
	}
	r := m.heartbeat()
	if w.faults.faulty && m.c.rnd.IntN(6) == 0 {
		m.repeat(*r)
	}
	sent := w.loop.now
	var got coordinator.Assigned
	m.ask(2*electionTimeout, func(reply func(error)) coordinator.Request {
		r.Reply = func(a coordinator.Assigned, err error) { got = a; reply(err) }
		return r
	}, func(err error) {
		pause := time.Duration(got.IntervalMillis) * time.Millisecond
		if m.heed(got, sent, err); err != nil {
			pause = w.between(10*time.Millisecond, 200*time.Millisecond)
		}
		w.loop.after(pause, m.goOn)
	})
}

// repeat delivers a request once more, when the member may have said other things since: by a connection that it has given up.
func (m *member) repeat(r coordinator.ConsumerHeartbeat) {
	r.Reply = func(coordinator.Assigned, error) {}
	to := m.coordinator()
	life := to.life
	m.c.w.loop.after(m.c.w.between(clientDelayMax, consumerLate), func() {
		if to.alive(life) {
			to.core.Dispatch(dispatch.Routed{Group: m.c.group, Msg: &actors.Coordinate{Request: &r}})
		}
	})
}

// giveUp reads nothing any more, and joins anew.
func (m *member) giveUp() {
	if m.name == "" {
		m.name = fmt.Sprintf("c%d-%d", m.id, m.c.w.loop.now)
	}
	m.given, m.reading, m.generation, m.since, m.settled = nil, map[int]int{}, coordinator.EpochJoins, m.c.w.loop.now, false
}

func (m *member) heartbeat() *coordinator.ConsumerHeartbeat {
	r := &coordinator.ConsumerHeartbeat{Group: "readers", Member: m.name, Epoch: m.generation}
	if m.generation == coordinator.EpochJoins || m.whole || m.c.rnd.IntN(4) == 0 {
		r.Topics, r.RebalanceMillis, r.Owned = []string{"shared"}, consumerRebalance.Milliseconds(), m.owned()
	}
	return r
}

// owned is what m reads, and what it is about to: it has been told to.
func (m *member) owned() []coordinator.Partition {
	all := []coordinator.Partition{}
	for p := range sharedPartitions {
		if _, ok := m.reading[p]; ok || m.generation != coordinator.EpochJoins && slices.Contains(m.given, p) {
			all = append(all, coordinator.Partition{Topic: sharedTopic, Number: uint32(p)})
		}
	}
	return all
}

// heed takes what the coordinator says.
func (m *member) heed(a coordinator.Assigned, sent time.Duration, err error) {
	var elsewhere *actors.NotLeaderError
	m.whole = err != nil
	gone := errors.Is(err, coordinator.ErrUnknownMember) || errors.Is(err, coordinator.ErrFencedEpoch)
	if silent := m.c.w.loop.now - m.since; gone && m.settled && silent < consumerSession/2 && !m.c.stopped { // stopped: it has left since
		m.c.w.violate("a consumer is dropped that was heard of", "consumer %d of epoch %d, %v after it was told that all is well: %v", m.id, m.generation, silent, err)
	}
	switch {
	case err == nil:
		m.since, m.generation, m.settled = sent, a.Epoch, a.IntervalMillis >= settledMillis
		if a.Reads != nil {
			m.follow(a.Reads)
		}
		m.start()
	case errors.Is(err, coordinator.ErrUnknownMember):
		m.name = ""
	case errors.Is(err, coordinator.ErrFencedEpoch):
		m.giveUp()
	case errors.As(err, &elsewhere):
		m.at = m.c.w.node(elsewhere.Leader)
	default:
		m.at = nil
	}
}

// follow lets go of what m is not to read any more, after a last commit.
func (m *member) follow(reads []coordinator.Partition) {
	m.given = nil
	for _, p := range reads {
		m.given = append(m.given, int(p.Number))
	}
	name := m.name
	for p := range sharedPartitions {
		if _, ok := m.reading[p]; ok && !slices.Contains(m.given, p) {
			m.store(func(error) {
				m.c.w.loop.after(m.c.w.between(0, electionTimeout/2), func() {
					if m.name == name && !slices.Contains(m.given, p) {
						delete(m.reading, p)
						m.whole = true
					}
				})
			})
		}
	}
}

// start begins with what m was told to read and does not yet, if it is still a member: who leads now says so.
func (m *member) start() {
	var fresh []int
	for _, p := range m.given {
		if _, ok := m.reading[p]; !ok {
			fresh = append(fresh, p)
		}
	}
	if len(fresh) == 0 || m.fetching {
		return
	}
	m.fetching = true
	name, generation := m.name, m.generation
	m.read(fresh, func(err error) {
		m.fetching = false
		if err != nil || m.name != name || m.generation != generation {
			return // the next heartbeat leads here again
		}
		for _, p := range fresh {
			m.c.begins(m, p)
		}
		m.c.w.fire(agreed, "consumer %d begins with %v in epoch %d, classic: %v", m.id, fresh, generation, m.classic)
		m.c.strike()
		m.storeAgain(name)
	})
}

// begins has m read a partition, which nobody else may do.
func (c *consuming) begins(m *member, p int) {
	for _, other := range c.members {
		if other != m && other.reads(p) {
			c.w.violate("two consumers read a partition", "partition %d: consumer %d of epoch %d, and consumer %d of epoch %d", p, other.id, other.generation, m.id, m.generation)
		}
	}
	m.reading[p] = c.readers[p].next(m)
}

// readership is who reads a partition, and as which of its readers: what an earlier one commits never undoes what a later one does.
type readership struct {
	number     int
	name       string
	generation int32
}

// next has m read. Where members assign, who joins again without a reason to assign anew is told the same generation, as by Kafka: nobody
// can tell then what it commits from what it had committed before, and so it is the same reader.
func (r *readership) next(m *member) int {
	if !m.ledByMember || r.name != m.name || r.generation != m.generation {
		r.number++
	}
	r.name, r.generation = m.name, m.generation
	return r.number
}

// storeAgain commits now and then, as long as there are faults.
func (m *member) storeAgain(name string) {
	w := m.c.w
	w.clients.busy(w.between(100*time.Millisecond, time.Second), func() {
		if !m.dead && m.name == name && !w.still && len(m.reading) > 0 {
			m.store(func(error) { m.storeAgain(name) })
		}
	})
}

// store commits how far m has come in all that it reads.
func (m *member) store(then func(error)) {
	m.commits++
	var all []*committed
	r := &coordinator.Commit{Group: "readers", Generation: m.generation, Member: m.name}
	for p := range sharedPartitions {
		if reader, ok := m.reading[p]; ok && m.reads(p) {
			one := &committed{generation: int32(reader), note: fmt.Sprintf("%d/%d/%d", reader, m.id, m.commits), begun: m.c.w.loop.now}
			m.c.offsets[p].commits, all = append(m.c.offsets[p].commits, one), append(all, one)
			r.Offsets = append(r.Offsets, &coordinatorv1.Committed{TopicId: sharedTopic, Partition: uint32(p), Offset: int64(m.commits), Metadata: one.note})
		}
	}
	m.ask(2*electionTimeout, func(reply func(error)) coordinator.Request {
		r.Reply = reply
		return r
	}, func(err error) {
		refused := errors.Is(err, coordinator.ErrStaleEpoch) || errors.Is(err, coordinator.ErrUnknownMember) ||
			errors.Is(err, coordinator.ErrOldGeneration) || errors.Is(err, coordinator.ErrRebalancing)
		for _, c := range all {
			c.ended, c.acked, c.refused = m.c.w.loop.now, err == nil, refused
		}
		then(err)
	})
}

// Some members of a group to which the coordinator assigns speak the classic protocol, as while programs are replaced. They read nothing
// from when they hear of a rebalance until they know what they are to read. When only such ones are left one of them assigns.

// shareClassic is share for these.
func (m *member) shareClassic() {
	if m.generation < 0 || m.c.w.loop.now-m.since >= consumerSession/2 {
		m.rejoin()
		return
	}
	generation := m.generation
	sent := m.c.w.loop.now
	m.ask(2*electionTimeout, func(reply func(error)) coordinator.Request {
		return &coordinator.Heartbeat{Group: "readers", Generation: generation, Member: m.name, Reply: reply}
	}, func(err error) {
		if err == nil {
			m.since = sent
			m.start()
		} else {
			m.stop(err)
		}
		m.c.w.loop.after(consumerBeat/2, m.goOn)
	})
}

func (m *member) goOn() {
	if !m.dead {
		m.share()
	}
}

// stop reads nothing any more, if the coordinator has said so.
func (m *member) stop(err error) {
	switch {
	case errors.Is(err, coordinator.ErrUnknownMember):
		m.name = ""
	case errors.Is(err, coordinator.ErrRebalancing), errors.Is(err, coordinator.ErrOldGeneration):
	default:
		m.at = nil
		return
	}
	m.given, m.reading, m.generation = nil, map[int]int{}, -1
}

func (m *member) rejoin() {
	m.given, m.reading, m.generation = nil, map[int]int{}, -1
	wants := consumerprotocol.AppendSubscription(nil, consumerprotocol.Subscription{Topics: []string{"shared"}})
	var got coordinator.Joined
	m.ask(consumerPatience, func(reply func(error)) coordinator.Request {
		return &coordinator.Join{Group: "readers", Member: m.name, NewID: fmt.Sprintf("c%d-%d", m.id, m.c.w.loop.now), AsksTwice: true,
			SessionMillis: consumerSession.Milliseconds(), RebalanceMillis: consumerRebalance.Milliseconds(), ProtocolType: consumerprotocol.Type,
			Protocols: []*coordinatorv1.Protocol{{Name: "range", Metadata: wants}},
			Reply:     func(j coordinator.Joined, err error) { got = j; reply(err) }}
	}, func(err error) {
		if got.Member != "" {
			m.name = got.Member
		}
		if err != nil {
			if !errors.Is(err, coordinator.ErrMemberIDRequired) {
				m.stop(err)
			}
			m.soon(m.share)
			return
		}
		m.learn(got)
	})
}

// learn asks what m is to read. The leader brings what it has assigned to all.
func (m *member) learn(j coordinator.Joined) {
	shares := map[string][]uint32{}
	for p := range sharedPartitions * min(1, len(j.Members)) {
		id := j.Members[p%len(j.Members)].GetId()
		shares[id] = append(shares[id], uint32(p))
	}
	r := &coordinator.Sync{Group: "readers", Generation: j.Generation, Member: m.name, Assignments: map[string][]byte{}}
	for id, share := range shares { // into a map again: the order does not matter
		r.Assignments[id] = consumerprotocol.AppendAssignment(nil, []consumerprotocol.Partitions{{Topic: "shared", Partitions: share}})
	}
	var got coordinator.Synced
	m.ask(consumerPatience, func(reply func(error)) coordinator.Request {
		r.Reply = func(s coordinator.Synced, err error) { got = s; reply(err) }
		return r
	}, func(err error) {
		all, unread := consumerprotocol.ParseAssignment(got.Assignment)
		if err = errors.Join(err, unread); err != nil {
			m.stop(err)
			m.soon(m.share)
			return
		}
		m.generation, m.since, m.ledByMember = j.Generation, m.c.w.loop.now, j.Leader != ""
		for _, of := range all {
			for _, p := range of.Partitions {
				m.given = append(m.given, int(p))
			}
		}
		m.start()
		m.c.w.loop.after(consumerBeat/2, m.goOn)
	})
}
