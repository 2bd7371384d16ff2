package metadata

import (
	"cmp"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// groupRange maps consecutive Raft group IDs to consecutive partitions of a topic. It is used to
// find a group's topic. A topic starts with one range and can gain one each time partitions are
// added.
type groupRange struct {
	first     raftcore.GroupID
	count     int
	topic     uint64 // topic ID; 0 for the consumer group coordinators
	partition uint32 // partition index of the first group
}

func (r groupRange) end() raftcore.GroupID { return r.first + raftcore.GroupID(r.count) }

// groupRangesOf returns the group ID ranges of a topic in ascending order.
func groupRangesOf(t *metav1.Topic) (ranges []groupRange) {
	for i, p := range t.GetPartitions() {
		g := raftcore.GroupID(p.GetGroupId())
		if n := len(ranges); n > 0 && ranges[n-1].end() == g {
			ranges[n-1].count++
			continue
		}
		ranges = append(ranges, groupRange{g, 1, t.GetTopicId(), uint32(i)})
	}
	return ranges
}

func (s *State) topicOf(r groupRange) *metav1.Topic {
	if r.topic == 0 {
		return s.coordinators
	}
	t, _ := s.Topic(r.topic)
	return t
}

// loadGroupRanges computes the group ID ranges of all topics and checks that they do not overlap.
func (m *loader) loadGroupRanges() error {
	ranges := groupRangesOf(m.state.coordinators)
	for _, t := range m.state.topics {
		ranges = append(ranges, groupRangesOf(t)...)
	}
	slices.SortFunc(ranges, func(a, b groupRange) int { return cmp.Compare(a.first, b.first) })
	for i, r := range ranges {
		if i > 0 && r.first < ranges[i-1].end() {
			return corrupt("Raft group %d belongs to both topic %d and topic %d", r.first, ranges[i-1].topic, r.topic)
		}
		if r.end() > m.state.allocators.Group {
			return corrupt("topic %d uses Raft group ID %d, which was never allocated", r.topic, r.end()-1)
		}
	}
	m.state.groupRanges = ranges
	return nil
}
