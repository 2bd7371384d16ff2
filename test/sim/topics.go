package main

import (
	"encoding/binary"
	"math/rand/v2"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// topicAdmin creates, alters and deletes topics, and checks the nodes' metadata against the responses.
type topicAdmin struct {
	w        *world
	requests []*topicRequest
}

// topicRequest is a client that wants a topic and asks until it has it.
type topicRequest struct {
	w       *world
	number  int
	create  *metav1.CreateTopic
	topic   uint64
	ledgers []*ledger
	then    func() // when it is there
	// promises are what may hold for its records: what a client was told last, and what was asked for since.
	promises []*promise

	deleting, deleted bool
	// away: it was deleted by mistake, and is to be taken back. strayed: that has happened once; changed is when it last ended.
	away, strayed bool
	changed       time.Duration
	shown         map[shownBy]bool // false again: it was there, and is not any more
}

func (ta *topicAdmin) requestTopic(partitions, replicas int) *topicRequest {
	return ta.requestNamed("topic-"+string(rune('a'+len(ta.requests))), partitions, replicas, nil)
}

func (ta *topicAdmin) requestNamed(name string, partitions, replicas int, then func()) *topicRequest {
	r := &topicRequest{w: ta.w, number: len(ta.requests) + 1, then: then, shown: map[shownBy]bool{}}
	id := binary.BigEndian.AppendUint64(make([]byte, metadata.RequestIDBytes-8), uint64(r.number))
	r.create = &metav1.CreateTopic{Name: name, Partitions: uint32(partitions), Replicas: uint32(replicas), RequestId: id,
		Config: ta.retention(), FirstOffsets: ta.w.beginnings.offsets(partitions)}
	r.promises = []*promise{{Retention: retentionOf(r.create.GetConfig()), at: 1}}
	ta.requests = append(ta.requests, r)
	r.ask()
	return r
}

func (r *topicRequest) ask() {
	if r.topic != 0 {
		return
	}
	r.w.command(nil, &metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: r.create}}, func(res actors.ProposeResult) {
		if t, ok := res.Outcome.Value.(*metav1.Topic); ok && res.Err == nil {
			r.w.loop.after(r.w.between(0, clientDelayMax), func() { r.created(t) })
		}
	})
	r.w.loop.after(r.w.between(100*time.Millisecond, electionTimeout), r.ask)
}

// created is the answer: each time for the same topic.
func (r *topicRequest) created(t *metav1.Topic) {
	w := r.w
	if r.topic != 0 {
		if r.topic != t.GetTopicId() {
			w.violate("a topic is created twice", "request %d: topics %d and %d", r.number, r.topic, t.GetTopicId())
		}
		return
	}
	r.topic = t.GetTopicId()
	w.tell("topic %d is there: %s, %d partitions", r.topic, t.GetName(), len(t.GetPartitions()))
	for i, p := range t.GetPartitions() {
		g := raftcore.GroupID(p.GetGroupId())
		if w.records.logs[g] != nil {
			w.violate("a group id is used twice", "group %d", g)
			return
		}
		l := &ledger{group: g, topic: r.topic, number: uint32(i), copies: int(r.create.GetReplicas()), values: map[raftcore.Offset]uint64{}, first: r.firstOffset(uint32(i))}
		if l.ages.start = l.first; l.first > 0 {
			w.fire(begunLater, "group %d begins at offset %d", g, l.first)
		}
		w.records.logs[g] = l
		r.ledgers = append(r.ledgers, l)
	}
	if r.then != nil {
		r.then()
	}
}

// watchTopics holds the metadata that a node shows against what clients were told: what is created stays,
// and what is deleted stays so.
func (ta *topicAdmin) watchTopics(n *node) {
	meta := n.core.Table().Meta
	if n.meta == any(meta) {
		return
	}
	n.meta = meta
	seen := map[string]uint64{}
	for _, t := range meta.TopicsAfter(0) {
		if other, twice := seen[string(t.GetRequestId())]; twice {
			ta.w.violate("a topic is created twice", "node %d: topics %d and %d from one request", n.id, other, t.GetTopicId())
		}
		seen[string(t.GetRequestId())] = t.GetTopicId()
	}
	for _, r := range ta.requests {
		r.watchDeletion(n, seen[string(r.create.GetRequestId())] != 0)
		if id, ok := seen[string(r.create.GetRequestId())]; ok && r.topic != 0 && id != r.topic {
			ta.w.violate("a topic changes", "node %d: request %d has topic %d, its client was told %d", n.id, r.number, id, r.topic)
		}
	}
}

// beginnings give partitions another first offset than 0, as a restore does. What a client has asked for is what counts: what nodes
// make of it, in their metadata and at the birth of a replica, is held against it.
type beginnings struct {
	rnd *rand.Rand // nil = not in this world
}

// drawBeginnings draws from a sequence of its own, as drawParting does. They take a cluster of this build's version.
func drawBeginnings(seed uint64, b *builds) beginnings {
	if rnd := rand.New(rand.NewPCG(seed, 14)); rnd.IntN(4) > 0 && b.first == raftcore.VersionKnown {
		return beginnings{rnd}
	}
	return beginnings{}
}

// offsets are those of a new topic: some partitions begin at 0 all the same.
func (b *beginnings) offsets(partitions int) (all []int64) {
	if b.rnd == nil {
		return nil
	}
	for range partitions {
		all = append(all, min(b.rnd.Int64N(4), 1)*b.rnd.Int64N(metadata.FirstOffsetMax+1))
	}
	return all
}

// firstOffset is what a client has asked for, for a partition of the topic that its request has created.
func (ta *topicAdmin) firstOffset(request []byte, partition uint32) raftcore.Offset {
	for _, r := range ta.requests {
		if string(r.create.GetRequestId()) == string(request) {
			return r.firstOffset(partition)
		}
	}
	return 0
}

func (r *topicRequest) firstOffset(partition uint32) raftcore.Offset {
	if offsets := r.create.GetFirstOffsets(); int(partition) < len(offsets) {
		return raftcore.Offset(offsets[partition])
	}
	return 0
}
