package metadata

import (
	"cmp"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// run is a row of groups with consecutive ids, which are consecutive partitions of a topic. A topic has one run, and another one
// each time that it is given more partitions: that is how a group's topic is found.
type run struct {
	first     raftcore.GroupID
	groups    int
	topic     uint64 // 0 = the coordinators
	partition uint32 // that first is
}

func (r run) end() raftcore.GroupID { return r.first + raftcore.GroupID(r.groups) }

// runsOf returns the runs of a topic, ascending.
func runsOf(t *metav1.Topic) (runs []run) {
	for i, p := range t.GetPartitions() {
		g := raftcore.GroupID(p.GetGroupId())
		if n := len(runs); n > 0 && runs[n-1].end() == g {
			runs[n-1].groups++
			continue
		}
		runs = append(runs, run{g, 1, t.GetTopicId(), uint32(i)})
	}
	return runs
}

func (s *State) topicOf(r run) *metav1.Topic {
	if r.topic == 0 {
		return s.coordinators
	}
	t, _ := s.Topic(r.topic)
	return t
}

// loadRuns finds the runs of all topics, none of which may share a group with another one.
func (m *loader) loadRuns() error {
	runs := runsOf(m.state.coordinators)
	for _, t := range m.state.topics {
		runs = append(runs, runsOf(t)...)
	}
	slices.SortFunc(runs, func(a, b run) int { return cmp.Compare(a.first, b.first) })
	for i, r := range runs {
		if i > 0 && r.first < runs[i-1].end() {
			return corrupt("Raft group %d belongs to both topic %d and topic %d", r.first, runs[i-1].topic, r.topic)
		}
		if r.end() > m.state.allocators.Group {
			return corrupt("topic %d uses Raft group ID %d, which was never allocated", r.topic, r.end()-1)
		}
	}
	m.state.runs = runs
	return nil
}
