package metadata

import (
	"iter"
	"slices"

	"github.com/multiraftd/multiraftd/internal/sortedmap"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// changeLogLengthMin keeps a cluster with few topics from starting a new change log all the time.
const changeLogLengthMin = 64

// topicTable is an immutable set of topics. Neither a change nor finding the changed topics takes
// longer with more topics, apart from a logarithm.
type topicTable struct {
	byID   sortedmap.Map[uint64, *metav1.Topic]
	byName sortedmap.Map[string, *metav1.Topic]
	// changeLog lists the IDs of the topics that were last added or replaced. Successive tables share
	// its backing array until that is full.
	changeLog []uint64
}

// with returns a table in which topic is added, or replaces the topic with the same ID and name.
func (t topicTable) with(topic *metav1.Topic) topicTable {
	t.byID, t.byName = t.byID.With(topic.GetTopicId(), topic), t.byName.With(topic.GetName(), topic)
	if len(t.changeLog) == cap(t.changeLog) {
		// A new log costs one comparison of all topics, so it has room for as many changes.
		t.changeLog = make([]uint64, 0, max(changeLogLengthMin, t.byID.Len()))
	}

	t.changeLog = append(t.changeLog, topic.GetTopicId())
	return t
}

func (t topicTable) without(topic *metav1.Topic) topicTable {
	t.byID, t.byName = t.byID.Without(topic.GetTopicId()), t.byName.Without(topic.GetName())
	return t
}

// candidatesChangedSince yields, by ID, at least the topics that differ from those of an earlier table.
func (t topicTable) candidatesChangedSince(before topicTable) iter.Seq[*metav1.Topic] {
	seen := len(before.changeLog)
	if seen == 0 || seen > len(t.changeLog) || &before.changeLog[0] != &t.changeLog[0] {
		return t.byID.Values()
	}

	return func(yield func(*metav1.Topic) bool) {
		for _, id := range slices.Compact(slices.Sorted(slices.Values(t.changeLog[seen:]))) {
			if topic, ok := t.byID.Get(id); ok && !yield(topic) {
				return
			}
		}
	}
}

// Topics yields all topics, sorted by ID.
func (s *State) Topics() iter.Seq[*metav1.Topic] { return s.topics.byID.Values() }

// TopicsByName yields all topics, sorted by name.
func (s *State) TopicsByName() iter.Seq[*metav1.Topic] { return s.topics.byName.Values() }

// TopicCount returns the number of topics.
func (s *State) TopicCount() int { return s.topics.byID.Len() }

// HasNoTopics reports whether there is no topic, including those that can be undeleted.
func (s *State) HasNoTopics() bool { return s.TopicCount()+len(s.deletedTopics) == 0 }

// HasTopic reports whether any topic matches.
func (s *State) HasTopic(matches func(*metav1.Topic) bool) bool {
	for t := range s.Topics() {
		if matches(t) {
			return true
		}
	}
	return false
}

// Topic looks up a topic by ID.
func (s *State) Topic(id uint64) (*metav1.Topic, bool) { return s.topics.byID.Get(id) }

// TopicByName looks up a topic by name.
func (s *State) TopicByName(name string) (*metav1.Topic, bool) { return s.topics.byName.Get(name) }

// ChangedTopics yields the earlier and the current version of each topic that was added or changed since
// another state, sorted by ID. The earlier version of an added topic is nil.
func (s *State) ChangedTopics(before *State) iter.Seq2[*metav1.Topic, *metav1.Topic] {
	return func(yield func(was, now *metav1.Topic) bool) {
		for now := range s.topics.candidatesChangedSince(before.topics) {
			if was, _ := before.Topic(now.GetTopicId()); was != now && !yield(was, now) {
				return
			}
		}
	}
}
