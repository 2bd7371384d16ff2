package coordinator

import (
	"cmp"
	"slices"
)

// assignors lists the server-side assignors by the names that clients use. The first is the
// default.
var assignors = []struct {
	name   string
	assign func(*partitionAssignment)
}{{"uniform", (*partitionAssignment).assignUniform}, {"range", (*partitionAssignment).assignRange}}

func assignorIndex(name string) int {
	for i, a := range assignors {
		if a.name == name {
			return i
		}
	}
	return -1
}

// partitionAssignment is an assignor's working state: which member gets which partition. It
// identifies each member by its index in the sorted list of member IDs.
type partitionAssignment struct {
	topics              []topicAssignment
	partitionsPerMember []int // number of partitions per member
}

// topicAssignment records which members subscribe to one topic, and which member gets each of its
// partitions. The topic has at least one subscriber.
type topicAssignment struct {
	Topic
	subscriberIndexes []int // member indexes, ascending
	partitionOwners   []int // for each partition, the owner's member index or noOwner
}

const noOwner = -1

// newPartitionAssignment returns an assignment that starts from the members' current assignments,
// keeping only partitions of topics that they still subscribe to.
func newPartitionAssignment(subscriptions [][]Topic, current []partitionSet) *partitionAssignment {
	p := &partitionAssignment{partitionsPerMember: make([]int, len(subscriptions))}
	at := map[uint64]int{}
	for m, topics := range subscriptions {
		for _, t := range topics {
			if _, ok := at[t.ID]; !ok {
				at[t.ID] = len(p.topics)
				p.topics = append(p.topics, topicAssignment{
					Topic:           t,
					partitionOwners: slices.Repeat([]int{noOwner}, t.Partitions),
				})
			}

			of := &p.topics[at[t.ID]]
			of.subscriberIndexes = append(of.subscriberIndexes, m)
		}
	}

	for m, partitions := range current {
		for _, one := range partitions {
			i, ok := at[one.TopicID]
			if ok && int(one.PartitionIndex) < p.topics[i].Partitions && isSubscriber(p.topics[i], m) {
				p.assign(i, int(one.PartitionIndex), m)
			}
		}
	}

	slices.SortFunc(p.topics, func(a, b topicAssignment) int { return cmp.Compare(a.ID, b.ID) })
	return p
}

func (p *partitionAssignment) assign(topic, partition, member int) {
	from := &p.topics[topic].partitionOwners[partition]
	if *from != noOwner {
		p.partitionsPerMember[*from]--
	}
	p.partitionsPerMember[member]++
	*from = member
}

// targetAssignments returns each member's target assignment.
func (p *partitionAssignment) targetAssignments() []partitionSet {
	all := make([]partitionSet, len(p.partitionsPerMember))
	for _, t := range p.topics {
		for n, m := range t.partitionOwners {
			all[m] = append(all[m], Partition{t.ID, uint32(n)})
		}
	}
	return all
}

// assignRange implements the range assignor: each subscriber gets a contiguous range of each
// topic's partitions.
func (p *partitionAssignment) assignRange() {
	for i, t := range p.topics {
		for n := range t.partitionOwners {
			p.assign(i, n, t.subscriberIndexes[n*len(t.subscriberIndexes)/t.Partitions])
		}
	}
}

// assignUniform implements Kafka's uniform assignor. It balances the members' partition counts to
// within one, as far as their subscriptions allow. It moves as few partitions as possible.
func (p *partitionAssignment) assignUniform() {
	for i, t := range p.topics {
		for n, m := range t.partitionOwners {
			if m == noOwner {
				p.assign(i, n, p.leastLoadedMember(t.subscriberIndexes))
			}
		}
	}

	for moved := true; moved; {
		moved = false
		for i := range p.topics {
			for p.movePartitionToLeastLoaded(i) {
				moved = true
			}
		}
	}
}

// movePartitionToLeastLoaded moves one partition of a topic from its most loaded owner to its least
// loaded subscriber, and reports whether it did. It moves a partition only if that improves the
// balance, so repeated calls terminate.
func (p *partitionAssignment) movePartitionToLeastLoaded(topic int) bool {
	t := p.topics[topic]
	heaviest := 0
	for n, m := range t.partitionOwners {
		if p.partitionsPerMember[m] >= p.partitionsPerMember[t.partitionOwners[heaviest]] {
			heaviest = n
		}
	}

	to := p.leastLoadedMember(t.subscriberIndexes)
	if len(t.partitionOwners) == 0 || p.partitionsPerMember[t.partitionOwners[heaviest]]-p.partitionsPerMember[to] < 2 {
		return false
	}

	p.assign(topic, heaviest, to)
	return true
}

func (p *partitionAssignment) leastLoadedMember(members []int) int {
	return slices.MinFunc(members, func(a, b int) int {
		return cmp.Compare(p.partitionsPerMember[a], p.partitionsPerMember[b])
	})
}

func isSubscriber(t topicAssignment, m int) bool {
	_, ok := slices.BinarySearch(t.subscriberIndexes, m)
	return ok
}
