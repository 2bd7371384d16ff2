package coordinator

import (
	"cmp"
	"slices"
)

// assignors lists the server-side assignors by the names that clients use. The first is the
// default.
var assignors = []struct {
	name   string
	assign func(*assignmentPlan)
}{{"uniform", (*assignmentPlan).assignUniform}, {"range", (*assignmentPlan).assignRange}}

func assignorIndex(name string) int {
	for i, a := range assignors {
		if a.name == name {
			return i
		}
	}
	return -1
}

// assignmentPlan is a partition assignment being computed. Members are represented by their index
// in member ID order.
type assignmentPlan struct {
	topics          []plannedTopic
	partitionCounts []int // number of partitions per member
}

// plannedTopic is a topic in an assignmentPlan that at least one member subscribes to.
type plannedTopic struct {
	Topic
	subscribers     []int // member indexes, ascending
	partitionOwners []int // member index per partition, or unassigned
}

const unassigned = -1

// newAssignmentPlan returns a plan that starts from the members' current assignments, keeping only
// partitions of topics that they still subscribe to.
func newAssignmentPlan(subscriptions [][]Topic, current []partitionSet) *assignmentPlan {
	p := &assignmentPlan{partitionCounts: make([]int, len(subscriptions))}
	at := map[uint64]int{}
	for m, topics := range subscriptions {
		for _, t := range topics {
			if _, ok := at[t.ID]; !ok {
				at[t.ID] = len(p.topics)
				p.topics = append(p.topics, plannedTopic{Topic: t, partitionOwners: slices.Repeat([]int{unassigned}, t.Partitions)})
			}
			of := &p.topics[at[t.ID]]
			of.subscribers = append(of.subscribers, m)
		}
	}
	for m, partitions := range current {
		for _, one := range partitions {
			i, ok := at[one.TopicID]
			if ok && int(one.Number) < p.topics[i].Partitions && isSubscriber(p.topics[i], m) {
				p.assign(i, int(one.Number), m)
			}
		}
	}
	slices.SortFunc(p.topics, func(a, b plannedTopic) int { return cmp.Compare(a.ID, b.ID) })
	return p
}

func (p *assignmentPlan) assign(topic, partition, to int) {
	from := &p.topics[topic].partitionOwners[partition]
	if *from != unassigned {
		p.partitionCounts[*from]--
	}
	p.partitionCounts[to]++
	*from = to
}

// targets returns each member's target assignment.
func (p *assignmentPlan) targets() []partitionSet {
	all := make([]partitionSet, len(p.partitionCounts))
	for _, t := range p.topics {
		for n, m := range t.partitionOwners {
			all[m] = append(all[m], Partition{t.ID, uint32(n)})
		}
	}
	return all
}

// assignRange implements the range assignor: each subscriber gets a contiguous range of each
// topic's partitions.
func (p *assignmentPlan) assignRange() {
	for i, t := range p.topics {
		for n := range t.partitionOwners {
			p.assign(i, n, t.subscribers[n*len(t.subscribers)/t.Partitions])
		}
	}
}

// assignUniform implements the uniform assignor. The members' partition counts differ by at most
// one, as far as their subscriptions allow, and it moves no more partitions than that requires.
func (p *assignmentPlan) assignUniform() {
	for i, t := range p.topics {
		for n, m := range t.partitionOwners {
			if m == unassigned {
				p.assign(i, n, p.leastLoaded(t.subscribers))
			}
		}
	}
	for moved := true; moved; {
		moved = false
		for i := range p.topics {
			for p.moveToLeastLoaded(i) {
				moved = true
			}
		}
	}
}

// moveToLeastLoaded moves one partition of a topic from its most loaded owner to its least loaded
// subscriber, and reports whether it did. It moves a partition only if that improves the balance,
// so repeated calls terminate.
func (p *assignmentPlan) moveToLeastLoaded(topic int) bool {
	t := p.topics[topic]
	heaviest := 0
	for n, m := range t.partitionOwners {
		if p.partitionCounts[m] >= p.partitionCounts[t.partitionOwners[heaviest]] {
			heaviest = n
		}
	}
	to := p.leastLoaded(t.subscribers)
	if len(t.partitionOwners) == 0 || p.partitionCounts[t.partitionOwners[heaviest]]-p.partitionCounts[to] < 2 {
		return false
	}
	p.assign(topic, heaviest, to)
	return true
}

func (p *assignmentPlan) leastLoaded(of []int) int {
	return slices.MinFunc(of, func(a, b int) int { return cmp.Compare(p.partitionCounts[a], p.partitionCounts[b]) })
}

func isSubscriber(t plannedTopic, m int) bool {
	_, ok := slices.BinarySearch(t.subscribers, m)
	return ok
}
