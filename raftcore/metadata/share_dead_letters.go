package metadata

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// DeadLetterTopic returns the topic that g's settings name for dead letters, or the reason why they
// cannot be written there.
func (s *State) DeadLetterTopic(g *ShareGroup) (*metav1.Topic, error) {
	name := g.Config.DeadLetterTopic
	t, ok := s.TopicByName(name)
	if !ok {
		return nil, fmt.Errorf("the dead-letter topic %s does not exist", name)
	}
	if g.Reads(t.GetTopicId()) {
		return nil, fmt.Errorf("the queue reads its own dead-letter topic %s", name)
	}
	if !AcceptsDeadLetters(t) {
		return nil, fmt.Errorf("the dead-letter topic %s lacks the setting %s=true",
			name, topicsetting.DeadLetterEnable)
	}
	return t, s.CheckDeadLetterPath(g)
}

// AcceptsDeadLetters reports whether t has topicsetting.DeadLetterEnable.
func AcceptsDeadLetters(t *metav1.Topic) bool {
	value, _ := LookupSetting(t.GetConfig(), topicsetting.DeadLetterEnable)
	return value == "true"
}

// CheckDeadLetterPath returns an error if g's dead-letter topic would lose dead letters, or other
// queues would pass them back to g. g need not be stored yet.
func (s *State) CheckDeadLetterPath(g *ShareGroup) error {
	first, ok := s.TopicByName(g.Config.DeadLetterTopic)
	if !ok {
		return nil
	}
	if first.GetConfig().GetCompacting() {
		return fmt.Errorf("the dead-letter topic %s is compacted, so it would keep one dead letter per key",
			first.GetName())
	}

	reached := []*metav1.Topic{first}
	for i := 0; i < len(reached); i++ {
		for _, other := range s.ShareGroups() {
			if other.GetName() == g.GetName() || !other.Reads(reached[i].GetTopicId()) {
				continue
			}

			next, ok := s.TopicByName(other.Config.DeadLetterTopic)
			if ok && g.Reads(next.GetTopicId()) {
				return fmt.Errorf("dead letters would circulate forever, because another queue passes them from "+
					"topic %s back to a topic of this queue", first.GetName())
			}
			if ok && !slices.Contains(reached, next) {
				reached = append(reached, next)
			}
		}
	}
	return nil
}
