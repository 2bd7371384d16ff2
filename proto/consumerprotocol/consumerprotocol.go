package consumerprotocol

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Type is the protocol type of groups whose members speak this. Others, as those of Connect's workers, have bytes of their own.
const Type = "consumer"

// Partitions are some partitions of a topic.
type Partitions struct {
	Topic      string
	Partitions []uint32
}

// Subscription is what a member says when it joins.
type Subscription struct {
	Topics []string
	// Owned is what it reads while the group is rebalanced; only cooperative members say so.
	Owned []Partitions
}

// ParseSubscription reads the metadata of a member.
func ParseSubscription(metadata []byte) (Subscription, error) {
	m := kmsg.NewConsumerMemberMetadata()
	if err := m.ReadFrom(metadata); err != nil {
		return Subscription{}, fmt.Errorf("decode consumer group subscription: %w", err)
	}
	s := Subscription{Topics: m.Topics}
	for _, o := range m.OwnedPartitions {
		partitions, err := numbers(o.Partitions)
		if err != nil {
			return Subscription{}, fmt.Errorf("decode consumer group subscription: %w", err)
		}
		s.Owned = append(s.Owned, Partitions{o.Topic, partitions})
	}
	return s, nil
}

// AppendSubscription is the way back.
func AppendSubscription(dst []byte, s Subscription) []byte {
	m := kmsg.NewConsumerMemberMetadata()
	m.Version, m.Topics = 1, s.Topics // the first one that has what a member owns
	for _, o := range s.Owned {
		owned := kmsg.NewConsumerMemberMetadataOwnedPartition()
		owned.Topic = o.Topic
		for _, p := range o.Partitions {
			owned.Partitions = append(owned.Partitions, int32(p))
		}
		m.OwnedPartitions = append(m.OwnedPartitions, owned)
	}
	return m.AppendTo(dst)
}

// ParseAssignment reads what a member was given. No bytes are nothing.
func ParseAssignment(assignment []byte) (all []Partitions, err error) {
	if len(assignment) == 0 {
		return nil, nil
	}
	a := kmsg.NewConsumerMemberAssignment()
	if err := a.ReadFrom(assignment); err != nil {
		return nil, fmt.Errorf("decode consumer group assignment: %w", err)
	}
	for _, t := range a.Topics {
		partitions, err := numbers(t.Partitions)
		if err != nil {
			return nil, fmt.Errorf("decode consumer group assignment: %w", err)
		}
		all = append(all, Partitions{t.Topic, partitions})
	}
	return all, nil
}

// AppendAssignment is the way back.
func AppendAssignment(dst []byte, all []Partitions) []byte {
	a := kmsg.NewConsumerMemberAssignment()
	for _, t := range all {
		topic := kmsg.NewConsumerMemberAssignmentTopic()
		topic.Topic = t.Topic
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, int32(p))
		}
		a.Topics = append(a.Topics, topic)
	}
	return a.AppendTo(dst)
}

func numbers(partitions []int32) ([]uint32, error) {
	if i := slices.IndexFunc(partitions, func(p int32) bool { return p < 0 }); i >= 0 {
		return nil, fmt.Errorf("partition number %d is negative", partitions[i])
	}
	all := make([]uint32, 0, len(partitions))
	for _, p := range partitions {
		all = append(all, uint32(p))
	}
	return all, nil
}
