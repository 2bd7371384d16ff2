package consumerprotocol

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Type is the JoinGroup protocol type of consumer groups. Other protocol types, such as Kafka
// Connect's, use their own encodings.
const Type = "consumer"

// Partitions lists partitions of one topic.
type Partitions struct {
	Topic      string
	Partitions []uint32
}

// Subscription is the metadata that a member sends in its JoinGroup request.
type Subscription struct {
	Topics []string
	// Owned lists the partitions that the member keeps consuming during the rebalance. Only members
	// that use cooperative rebalancing set it.
	Owned []Partitions
}

// ParseSubscription decodes a member's JoinGroup metadata.
func ParseSubscription(metadata []byte) (Subscription, error) {
	m := kmsg.NewConsumerMemberMetadata()
	if err := m.ReadFrom(metadata); err != nil {
		return Subscription{}, fmt.Errorf("decode consumer group subscription: %w", err)
	}

	s := Subscription{Topics: m.Topics}
	for _, o := range m.OwnedPartitions {
		partitions, err := toUnsigned(o.Partitions)
		if err != nil {
			return Subscription{}, fmt.Errorf("decode consumer group subscription: %w", err)
		}
		s.Owned = append(s.Owned, Partitions{o.Topic, partitions})
	}

	return s, nil
}

// AppendSubscription appends the encoding of s to dst. It is the inverse of ParseSubscription.
func AppendSubscription(dst []byte, s Subscription) []byte {
	m := kmsg.NewConsumerMemberMetadata()
	// version 1 is the first with owned partitions
	m.Version = 1
	m.Topics = s.Topics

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

// ParseAssignment decodes a member's SyncGroup assignment. Empty input is an empty assignment.
func ParseAssignment(assignment []byte) (all []Partitions, err error) {
	if len(assignment) == 0 {
		return nil, nil
	}

	a := kmsg.NewConsumerMemberAssignment()
	if err := a.ReadFrom(assignment); err != nil {
		return nil, fmt.Errorf("decode consumer group assignment: %w", err)
	}

	for _, t := range a.Topics {
		partitions, err := toUnsigned(t.Partitions)
		if err != nil {
			return nil, fmt.Errorf("decode consumer group assignment: %w", err)
		}
		all = append(all, Partitions{t.Topic, partitions})
	}

	return all, nil
}

// HasUserData reports whether a valid assignment has data of the client's own assignor, besides the
// partitions.
func HasUserData(assignment []byte) bool {
	a := kmsg.NewConsumerMemberAssignment()
	return a.ReadFrom(assignment) == nil && len(a.UserData) > 0
}

// AppendAssignment appends the encoding of an assignment to dst. It is the inverse of
// ParseAssignment.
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

func toUnsigned(partitions []int32) ([]uint32, error) {
	if i := slices.IndexFunc(partitions, func(p int32) bool { return p < 0 }); i >= 0 {
		return nil, fmt.Errorf("partition number %d is negative", partitions[i])
	}
	all := make([]uint32, 0, len(partitions))
	for _, p := range partitions {
		all = append(all, uint32(p))
	}
	return all, nil
}
