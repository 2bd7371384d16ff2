package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// member is a consumer that follows the rules of Kafka's classic client: it joins, hears what it is to read and how far its group has
// come there, commits, and says that it is alive. When it hears of a rebalance it joins anew.
type member struct {
	c          *consuming
	id         int
	name       string // as the coordinator calls it
	generation int32
	owns       []int
	stable     bool
	dead       bool
	heard      time.Duration // when it was last told that all is well
	commits    int
	at         *node // that leads the coordinator, as far as it knows
	slow       bool  // what it sends next arrives late

	shares // where the coordinator assigns
}

// begin has m join, by the protocol of its group.
func (m *member) begin() {
	if m.c.balanced {
		m.generation, m.classic = -1, m.c.rnd.IntN(3) == 0
		m.share()
		return
	}
	m.join()
}

const (
	consumerSession   = 6 * time.Second
	consumerRebalance = 8 * time.Second
	consumerBeat      = time.Second
	consumerPatience  = 30 * time.Second // for others who join
	consumerLate      = 3 * time.Second  // the latest that a request arrives
)

// errGone: there was no answer.
var errGone = errors.New("no answer")

// ask sends a request, and calls then once.
func (m *member) ask(patience time.Duration, request func(reply func(error)) coordinator.Request, then func(error)) {
	w, done := m.c.w, false
	end := func(err error) {
		if !done && !m.dead {
			done = true
			then(err)
		}
	}
	to := m.coordinator()
	life := to.life
	var hold func()
	hold = func() { // the connection
		if patience -= electionTimeout; patience <= 0 || !to.alive(life) {
			end(errGone)
		} else if !done {
			w.loop.after(electionTimeout, hold)
		}
	}
	w.loop.after(electionTimeout, hold)
	if w.faults.faulty && w.chance(clientLossMille) {
		w.fire(requestLost, "")
		return
	}
	delay := w.between(time.Millisecond/10, clientDelayMax)
	if m.slow || w.faults.faulty && w.chance(clientSlowMille) { // others may agree on a generation meanwhile
		delay, m.slow = w.between(clientDelayMax, consumerLate), false
	}
	w.loop.after(delay, func() {
		if !to.alive(life) {
			return
		}
		r := request(func(err error) {
			if !to.alive(life) {
				return
			}
			if w.faults.faulty && w.chance(clientLossMille) {
				w.fire(answerLost, "")
				return
			}
			w.loop.after(w.between(time.Millisecond/10, clientDelayMax), func() { end(err) })
		})
		to.core.Dispatch(dispatch.Routed{Group: m.c.group, Msg: &actors.Coordinate{Request: r}})
	})
}

// coordinator is who leads, as any node says.
func (m *member) coordinator() *node {
	w := m.c.w
	if m.at != nil && m.at.up {
		return m.at
	}
	n := w.nodes[m.c.rnd.IntN(len(w.nodes))]
	if s := n.status(m.c.group); s != nil && w.node(s.Leader) != nil {
		n = w.node(s.Leader)
	}
	m.at = n
	return n
}

// soon does something after a short while.
func (m *member) soon(f func()) {
	m.c.w.loop.after(m.c.w.between(10*time.Millisecond, 200*time.Millisecond), func() {
		if !m.dead {
			f()
		}
	})
}

func (m *member) join() {
	if m.c.stopped {
		m.leave()
		return
	}
	m.stable = false
	var got coordinator.Joined
	m.ask(consumerPatience, func(reply func(error)) coordinator.Request {
		return &coordinator.Join{Group: "readers", Member: m.name, NewID: fmt.Sprintf("c%d-%d", m.id, m.c.w.loop.now), AsksTwice: m.id%2 == 0,
			SessionMillis: consumerSession.Milliseconds(), RebalanceMillis: consumerRebalance.Milliseconds(), ProtocolType: "consumer",
			Protocols: []*coordinatorv1.Protocol{{Name: "range", Metadata: []byte(fmt.Sprint(m.id))}},
			Reply:     func(j coordinator.Joined, err error) { got = j; reply(err) }}
	}, func(err error) {
		switch {
		case err == nil:
			m.name, m.generation = got.Member, got.Generation
			m.c.joined(m, got.Generation, got.Leader)
			m.sync(got)
		case errors.Is(err, coordinator.ErrMemberIDRequired):
			m.name = got.Member
			m.join()
		default:
			m.again(err)
		}
	})
}

// again joins anew, after what it was told. A last commit may be on its way.
func (m *member) again(err error) {
	if m.stable && m.c.w.faults.faulty && m.c.rnd.IntN(2) == 0 {
		m.slow = true
		m.send(m.generation, func(error) {})
	}
	m.stable = false
	switch {
	case errors.Is(err, coordinator.ErrUnknownMember):
		m.name = ""
	case !errors.Is(err, coordinator.ErrRebalancing) && !errors.Is(err, coordinator.ErrOldGeneration):
		m.at = nil
	}
	m.soon(m.join)
}

func (m *member) sync(j coordinator.Joined) {
	assignments := map[string][]byte{}
	if j.Leader == j.Member {
		assignments = m.assign(j)
	}
	var got coordinator.Synced
	m.ask(consumerPatience, func(reply func(error)) coordinator.Request {
		return &coordinator.Sync{Group: "readers", Generation: m.generation, Member: m.name, Assignments: assignments,
			Reply: func(s coordinator.Synced, err error) { got = s; reply(err) }}
	}, func(err error) {
		if err != nil {
			m.again(err)
			return
		}
		m.c.synced(m, string(got.Assignment))
		m.owns, m.heard = nil, m.c.w.loop.now
		for p := range sharedPartitions {
			if strings.Contains(string(got.Assignment), fmt.Sprint(p)) {
				m.owns = append(m.owns, p)
			}
		}
		m.fetch()
	})
}

// assign spreads the partitions over all members.
func (m *member) assign(j coordinator.Joined) map[string][]byte {
	all, said := map[string][]byte{}, map[string]string{}
	for p := range sharedPartitions {
		id := j.Members[p%len(j.Members)].GetId()
		all[id] = fmt.Append(all[id], p)
		said[id] = string(all[id])
	}
	m.c.assigned[j.Generation] = said
	return all
}

// fetch asks how far the group has come in what it is to read, and begins there. Who is no member is told that as well: it is no sign that
// all is well.
func (m *member) fetch() {
	m.read(m.owns, func(err error) {
		if err != nil {
			m.at = nil
			m.soon(m.fetch)
			return
		}
		m.stable = true
		m.beat(m.generation)
		m.commit(m.generation)
	})
}

// read asks how far the group has come, and holds the answer against what it has committed.
func (m *member) read(partitions []int, then func(error)) {
	begun := m.c.w.loop.now
	var got []*coordinatorv1.Committed
	r := &coordinator.Fetch{Group: "readers"}
	if m.c.balanced {
		r.Member, r.Epoch = m.name, m.generation
	}
	for _, p := range partitions {
		r.Partitions = append(r.Partitions, coordinator.Partition{Topic: sharedTopic, Number: uint32(p)})
	}
	m.ask(2*electionTimeout, func(reply func(error)) coordinator.Request {
		r.Reply = func(all []*coordinatorv1.Committed, err error) { got = all; reply(err) }
		return r
	}, func(err error) {
		for _, p := range partitions {
			note := ""
			if i := slices.IndexFunc(got, func(o *coordinatorv1.Committed) bool { return int(o.GetPartition()) == p }); i >= 0 {
				note = got[i].GetMetadata()
			}
			if wrong := m.c.offsets[p].read(note, begun); err == nil && wrong != "" {
				m.c.w.violate("a commit is lost", "partition %d: consumer %d is told %s", p, m.id, wrong)
			}
		}
		then(err)
	})
}

// beat says that it is alive, for as long as it belongs to a generation.
func (m *member) beat(generation int32) {
	m.c.w.loop.after(consumerBeat, func() {
		if m.dead || !m.stable || m.generation != generation {
			return
		}
		m.ask(2*electionTimeout, func(reply func(error)) coordinator.Request {
			return &coordinator.Heartbeat{Group: "readers", Generation: generation, Member: m.name, Reply: reply}
		}, func(err error) { m.told(generation, err) })
		m.beat(generation)
	})
}

// told takes what the coordinator says to a member that reads. Who was heard of lately is not dropped, and there is no later generation
// without it.
func (m *member) told(generation int32, err error) {
	if !m.stable || m.generation != generation {
		return
	}
	w := m.c.w
	switch {
	case err == nil:
		m.heard = w.loop.now
	case (errors.Is(err, coordinator.ErrUnknownMember) || errors.Is(err, coordinator.ErrOldGeneration)) && w.loop.now-m.heard < consumerSession/2:
		w.violate("a consumer is dropped that was heard of", "consumer %d of generation %d, %v after it was told that all is well: %v", m.id, generation, w.loop.now-m.heard, err)
	case errors.Is(err, coordinator.ErrRebalancing), errors.Is(err, coordinator.ErrOldGeneration), errors.Is(err, coordinator.ErrUnknownMember):
		m.again(err)
	default:
		var elsewhere *actors.NotLeaderError
		if m.at = nil; errors.As(err, &elsewhere) {
			m.at = w.node(elsewhere.Leader)
		}
	}
}

// commit says how far it has come, again and again, as long as there are faults.
func (m *member) commit(generation int32) {
	w := m.c.w
	w.clients.busy(w.between(10*time.Millisecond, 300*time.Millisecond), func() {
		if m.dead || !m.stable || m.generation != generation || w.still {
			return
		}
		m.send(generation, func(err error) {
			m.told(generation, err)
			m.commit(generation)
		})
	})
}

// send commits how far it has come.
func (m *member) send(generation int32, then func(error)) {
	w := m.c.w
	m.commits++
	var all []*committed
	r := &coordinator.Commit{Group: "readers", Generation: generation, Member: m.name}
	for _, p := range m.owns {
		one := &committed{generation: generation, note: fmt.Sprintf("%d/%d/%d", generation, m.id, m.commits), begun: w.loop.now}
		m.c.offsets[p].commits, all = append(m.c.offsets[p].commits, one), append(all, one)
		r.Offsets = append(r.Offsets, &coordinatorv1.Committed{TopicId: sharedTopic, Partition: uint32(p), Offset: int64(m.commits), Metadata: one.note})
	}
	late := generation < m.c.latest
	m.ask(2*electionTimeout, func(reply func(error)) coordinator.Request {
		r.Reply = reply
		return r
	}, func(err error) {
		m.committed(all, generation, late, err)
		then(err)
	})
}

func (m *member) committed(all []*committed, generation int32, late bool, err error) {
	refused := errors.Is(err, coordinator.ErrRebalancing) || errors.Is(err, coordinator.ErrOldGeneration) || errors.Is(err, coordinator.ErrUnknownMember)
	for _, c := range all {
		c.ended, c.acked, c.refused = m.c.w.loop.now, err == nil, refused
	}
	if late && err == nil {
		m.c.w.violate("an earlier generation commits", "consumer %d of generation %d, after others have heard what they read in generation %d", m.id, generation, m.c.latest)
	}
}

func (m *member) leave() {
	if m.dead {
		return
	}
	m.stable = false
	m.ask(2*electionTimeout, func(reply func(error)) coordinator.Request {
		if m.c.balanced && !m.classic {
			return &coordinator.ConsumerHeartbeat{Group: "readers", Member: m.name, Epoch: coordinator.EpochLeaves, Reply: func(_ coordinator.Assigned, err error) { reply(err) }}
		}
		return &coordinator.Leave{Group: "readers", Members: []coordinator.Identity{{Member: m.name}}, Reply: func(_ []error, err error) { reply(err) }}
	}, func(err error) {
		if err == nil || errors.Is(err, coordinator.ErrUnknownMember) {
			m.dead = true
			return
		}
		m.at = nil
		m.soon(m.leave)
	})
}
