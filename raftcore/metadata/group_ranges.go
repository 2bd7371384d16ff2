package metadata

import (
	"cmp"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// raftGroupRange maps consecutive Raft group IDs to consecutive partitions of a topic. It is used
// to find a Raft group's topic. A topic starts with one range and can gain one each time partitions
// are added.
type raftGroupRange struct {
	firstGroup     raftcore.GroupID
	groupCount     int
	topicID        uint64 // topic ID; 0 for the consumer group coordinators
	firstPartition uint32 // partition number of firstGroup
}

func (r raftGroupRange) end() raftcore.GroupID { return r.firstGroup + raftcore.GroupID(r.groupCount) }

// raftGroupRangesOf returns the Raft group ID ranges of a topic in ascending order.
func raftGroupRangesOf(t *metav1.Topic) (ranges []raftGroupRange) {
	for i, p := range t.GetPartitions() {
		g := raftcore.GroupID(p.GetGroupId())
		if n := len(ranges); n > 0 && ranges[n-1].end() == g {
			ranges[n-1].groupCount++
			continue
		}
		ranges = append(ranges, raftGroupRange{g, 1, t.GetTopicId(), uint32(i)})
	}
	return ranges
}

func (s *State) topicOf(r raftGroupRange) *metav1.Topic {
	if r.topicID == 0 {
		return s.coordinatorTopic
	}
	t, _ := s.Topic(r.topicID)
	return t
}

// loadRaftGroupRanges computes the Raft group ID ranges of all topics and checks that they do not
// overlap.
func (m *stateLoader) loadRaftGroupRanges() error {
	ranges := raftGroupRangesOf(m.state.coordinatorTopic)
	for t := range m.state.Topics() {
		ranges = append(ranges, raftGroupRangesOf(t)...)
	}

	slices.SortFunc(ranges, func(a, b raftGroupRange) int { return cmp.Compare(a.firstGroup, b.firstGroup) })
	for i, r := range ranges {
		if i > 0 && r.firstGroup < ranges[i-1].end() {
			return corruptErrorf("Raft group %d belongs to both topic %d and topic %d",
				r.firstGroup, ranges[i-1].topicID, r.topicID)
		}
		if r.end() > m.state.idAllocators.Group {
			return corruptErrorf("topic %d uses Raft group ID %d, which was never allocated", r.topicID, r.end()-1)
		}

		m.state.raftGroupIDRanges = m.state.raftGroupIDRanges.With(r.firstGroup, r)
	}
	return nil
}

// NextGroupID returns the ID that the next Raft group gets. A lower ID that is not in use was deleted.
func (s *State) NextGroupID() raftcore.GroupID { return s.idAllocators.Group }
