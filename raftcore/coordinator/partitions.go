package coordinator

import (
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// partitionSet is a sorted set of partitions.
type partitionSet []Partition

func newPartitionSet(partitions []Partition) partitionSet {
	all := slices.Clone(partitions)
	slices.SortFunc(all, comparePartitions)
	return slices.Compact(all)
}

func (s partitionSet) has(p Partition) bool {
	_, ok := slices.BinarySearchFunc(s, p, comparePartitions)
	return ok
}

func (s partitionSet) filter(keep func(Partition) bool) (kept partitionSet) {
	for _, p := range s {
		if keep(p) {
			kept = append(kept, p)
		}
	}
	return kept
}

func (s partitionSet) intersect(other partitionSet) partitionSet { return s.filter(other.has) }

func (s partitionSet) without(other partitionSet) partitionSet {
	return s.filter(func(p Partition) bool { return !other.has(p) })
}

func (s partitionSet) union(other partitionSet) partitionSet {
	return newPartitionSet(append(slices.Clone(s), other...))
}

// toProto converts the set to its protobuf form, grouped by topic.
func (s partitionSet) toProto() (all []*coordinatorv1.Assigned) {
	for _, p := range s {
		if len(all) == 0 || all[len(all)-1].TopicId != p.TopicID {
			all = append(all, &coordinatorv1.Assigned{TopicId: p.TopicID})
		}
		of := all[len(all)-1]
		of.Partitions = append(of.Partitions, p.PartitionIndex)
	}
	return all
}

// partitionSetFromProto is the inverse of partitionSet.toProto.
func partitionSetFromProto(all []*coordinatorv1.Assigned) partitionSet {
	var s partitionSet
	for _, of := range all {
		for _, p := range of.GetPartitions() {
			s = append(s, Partition{of.GetTopicId(), p})
		}
	}
	return newPartitionSet(s)
}

// assignmentEpochs maps each of a member's partitions to the member epoch in which the member
// received it. The coordinator uses it to reject an offset commit that carries an earlier epoch.
// Such a commit is stale: it was sent before the member's current ownership of the partition began.
type assignmentEpochs map[Partition]int32

func (s assignmentEpochs) set(all partitionSet, epoch int32) {
	for _, p := range all {
		s[p] = epoch
	}
}

// toProto converts the given partitions to protobuf. It includes the member epoch in which each
// partition was assigned.
func (s assignmentEpochs) toProto(some partitionSet) []*coordinatorv1.Assigned {
	all := some.toProto()
	for _, of := range all {
		for _, p := range of.GetPartitions() {
			of.Since = append(of.Since, s[Partition{of.GetTopicId(), p}])
		}
	}
	return all
}

// loadFromProto adds each partition in the protobuf messages to s, with the member epoch in which
// it was assigned.
func (s assignmentEpochs) loadFromProto(all []*coordinatorv1.Assigned) {
	for _, of := range all {
		for i, epoch := range of.GetSince() {
			s[Partition{of.GetTopicId(), of.GetPartitions()[i]}] = epoch
		}
	}
}
