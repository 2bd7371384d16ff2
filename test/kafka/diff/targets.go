package main

import (
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// dataTopicPartitionCounts holds the initial partition counts of the two topics that random
// requests write records to.
var dataTopicPartitionCounts = map[string]int32{"a": 4, "b": 1}

var unknownTopicID = [16]byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}

// ensureDataTopics creates the script's topics "a" and "b" on first use. If one has been deleted,
// it sometimes recreates it.
func ensureDataTopics(s *script) {
	var specs []kmsg.CreateTopicsRequestTopic
	for _, label := range []string{"a", "b"} {
		name := s.name(label)
		if s.topics.liveByName[name] == nil && (!s.topics.deletedNames[name] || s.usualValuesOnly || chance(s, 30)) {
			specs = append(specs, kmsg.CreateTopicsRequestTopic{
				Topic:             name,
				NumPartitions:     dataTopicPartitionCounts[label],
				ReplicationFactor: 3,
			})
		}
	}

	if len(specs) > 0 {
		s.topics.createAll(specs...)
		// Discard the fetch session if it identifies topics by name instead of by ID. After a topic
		// is recreated, such a session would still hold the deleted topic's leader epochs, and the
		// broker would check them against the new topic.
		if s.session.version < fetchByTopicIDVersionMin {
			s.session = fetchSession{}
		}
	}
}

// ensureRecords calls ensureDataTopics, and writes some records to the topic "a" if it has none.
func ensureRecords(s *script) {
	ensureDataTopics(s)
	if a := s.topics.liveByName[s.name("a")]; a != nil && a.partitions[0].end == 0 {
		produce(s, a, 0, newBatch(10, 30, 20))
		produce(s, a, 0, newBatch(25, 40))
		produce(s, a, 1, newBatch(50))
	}
}

// pickTopicName usually returns the name of topic "a" or "b", which hold the test's records.
// Sometimes it returns an unknown or invalid name.
func pickTopicName(s *script) string {
	return pickUsualOrUnusual(s, s.name(pick(s, "a", "a", "b")), s.name("missing"), s.name("missing"),
		s.name("bad name"), "")
}

// topicRef holds the name and ID by which a request refers to a topic. The topic may not exist.
type topicRef struct {
	name  string
	id    [16]byte
	topic *topic // nil if the request names no existing topic
}

// pickTopic chooses a topic for a request. Set byID if the request names topics only by their IDs.
func pickTopic(s *script, byID bool) topicRef {
	ref := topicRef{name: pickTopicName(s), id: unknownTopicID}
	formerID, hasFormer := s.topics.deletedIDByName[ref.name]
	ref.topic = s.topics.liveByName[ref.name]
	if hasFormer && (ref.topic == nil || byID && chance(s, 30)) {
		ref.id = formerID
		ref.topic = nil
	} else if ref.topic != nil {
		ref.id = ref.topic.id
	} else if ref.name == "" {
		ref.id = [16]byte{}
	}

	if byID {
		ref.name = ""
	}
	return ref
}

// partitionRef is one partition in a request.
type partitionRef struct {
	topicRef
	number int32
}

// state returns the partition's leader and offsets as the test has recorded them, or nil if the
// partition does not exist.
func (t partitionRef) state() *partition {
	if t.topic == nil || t.number < 0 || int(t.number) >= len(t.topic.partitions) {
		return nil
	}
	return t.topic.partitions[t.number]
}

// isLedBy reports whether the partition exists and the broker is its leader.
func (t partitionRef) isLedBy(broker int32) bool {
	return t.state() != nil && t.state().Leader == broker
}

// pickPartitions chooses random partitions for a request, grouped by topic. Most of them exist and
// are led by s.primaryBroker. A topic may appear in more than one inner list.
func pickPartitions(s *script, byID bool) (byTopic [][]partitionRef) {
	targets := randomDistinctList(s, func() partitionRef {
		t := partitionRef{topicRef: pickTopic(s, byID)}
		count := int32(1)
		if t.topic != nil {
			count = int32(len(t.topic.partitions))
		}
		t.number = pickUsualOrUnusual(s, pick[int32](s, 0, 0, 1, 3)%count, secondaryBrokerPartition,
			secondaryBrokerPartition, count, -1, math.MaxInt32)
		return t
	}, func(t partitionRef) partitionRef { return t })

	repeatTopics := chance(s, 5)
	for _, t := range targets {
		i := slices.IndexFunc(byTopic, func(others []partitionRef) bool { return others[0].topicRef == t.topicRef })
		if i >= 0 && !repeatTopics {
			byTopic[i] = append(byTopic[i], t)
			continue
		}
		if i >= 0 {
			s.annotateNextRequest("repeated topic")
		}
		byTopic = append(byTopic, []partitionRef{t})
	}

	return byTopic
}

func partitionNumbers(targets []partitionRef) (numbers []int32) {
	for _, t := range targets {
		numbers = append(numbers, t.number)
	}
	return numbers
}

// pickLeaderRoute usually returns the route to s.primaryBroker, which leads most of the test
// script's partitions. Sometimes it returns the route to a broker that leads none of them.
func pickLeaderRoute(s *script) route {
	if chance(s, 5) {
		return route{broker: nextBroker(s.secondaryBroker), role: "non-leader"}
	}
	return s.routeToLeader()
}

// olderEpoch returns a leader epoch before the current one.
func (p *partition) olderEpoch() int32 {
	if p.PreviousEpoch >= 0 {
		return p.PreviousEpoch
	}
	return p.Epoch - 1
}

// pickCurrentEpoch returns a value for the field CurrentLeaderEpoch.
func pickCurrentEpoch(s *script, t partitionRef) int32 {
	p := t.state()
	if p == nil {
		return -1
	}
	return pickUsualOrUnusual(s, pick(s, -1, p.Epoch), p.olderEpoch(), p.Epoch+1)
}

// pickOffset returns an offset in the partition, or sometimes one outside it.
func pickOffset(s *script, t partitionRef) int64 {
	p := t.state()
	if p == nil {
		return 0
	}
	return pickUsualOrUnusual(s, pick(s, p.start, p.end, p.start+s.rand.Int64N(p.end-p.start+1)), p.start-1, p.end+1,
		-2, math.MaxInt64)
}
