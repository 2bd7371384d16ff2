package metadata

import (
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// The offsets topic is a compacted topic to which the nodes publish the coordinators' state, for
// programs that read Kafka's __consumer_offsets. It shares only its name with the coordinators. The
// command that changes OffsetsTopicSetting also creates or deletes it, so the two always agree.

const (
	// OffsetsTopicSetting is the cluster-wide default that turns the offsets topic on.
	OffsetsTopicSetting = "offsets.topic.enable"

	// offsetsTopicBatchBytesMax keeps a lower message.max.bytes from rejecting the nodes' batches.
	offsetsTopicBatchBytesMax = "1048576"
	// offsetsTopicRequestID has RequestIDBytes bytes.
	offsetsTopicRequestID = "consumer_offsets"
)

// OffsetsTopic returns the offsets topic, or nil while it is turned off.
func (s *State) OffsetsTopic() *metav1.Topic {
	if t, _ := s.TopicByName(CoordinatorTopicName); t.GetIsOffsetsTopic() {
		return t
	}
	return nil
}

// ReplicationFactorOf returns the replication factor of t. That of the offsets topic changes with
// the coordinators'.
func (s *State) ReplicationFactorOf(t *metav1.Topic) uint32 {
	if t.GetIsOffsetsTopic() {
		return uint32(s.CoordinatorReplicationFactor())
	}
	return t.GetReplicas()
}

// CheckNotOffsetsTopic returns an InvalidError if t is the offsets topic, which clients cannot change.
// operation is a verb, such as "delete". t may be nil.
func CheckNotOffsetsTopic(t *metav1.Topic, operation string) error {
	if !t.GetIsOffsetsTopic() {
		return nil
	}
	return invalidFieldErrorf("topic", "cannot %s topic %s: only the nodes change this internal topic; "+
		"to remove it, run mrctl cluster defaults %s=false", operation, t.GetName(), OffsetsTopicSetting)
}

// switchOffsetsTopic creates or permanently deletes the offsets topic, as the new defaults require.
// After an error, nothing has changed.
func (m *topicCommandHandler) switchOffsetsTopic(
	defaults map[string]string, away []uint64, entryVersion raftcore.Version, b *store.Batch,
) error {
	isOn := defaults[OffsetsTopicSetting] == "true" && entryVersion.Has(raftcore.FeatureOffsetsTopic)
	switch t := m.state.OffsetsTopic(); {
	case isOn && t == nil:
		return m.createOffsetsTopic(away, entryVersion, b)
	case !isOn && t != nil:
		m.removeTopic(t, &metav1.DeleteTopic{}, entryVersion, b)
	}
	return nil
}

func (m *topicCommandHandler) createOffsetsTopic(away []uint64, entryVersion raftcore.Version, b *store.Batch) error {
	if _, exists := m.state.TopicByName(CoordinatorTopicName); exists {
		return invalidFieldErrorf("changes", "cannot set %s to true: a user's topic has the name %s; "+
			"delete that topic first", OffsetsTopicSetting, CoordinatorTopicName)
	}
	if m.state.coordinatorTopic == nil {
		return invalidFieldErrorf("changes", "cannot set %s to true: the cluster has not created its "+
			"coordinators yet; try again shortly", OffsetsTopicSetting)
	}

	c := &metav1.CreateTopic{
		Name:       CoordinatorTopicName,
		Partitions: uint32(len(m.state.coordinatorTopic.GetPartitions())),
		Replicas:   uint32(m.state.CoordinatorReplicationFactor()),
		RequestId:  m.unusedCreateRequestID([]byte(offsetsTopicRequestID)),
		Away:       away,
		Config: &metav1.TopicConfig{Compacting: true, Settings: []*metav1.TopicSetting{
			{Name: topicsetting.CleanupPolicy, Value: new(CompactPolicy)},
			{Name: topicsetting.MaxMessageBytes, Value: new(offsetsTopicBatchBytesMax)},
		}},
	}
	if err := m.validateCreateTopic(c, entryVersion); err != nil {
		return err
	}

	t := m.newTopic(c)
	t.IsOffsetsTopic = true
	m.addTopic(t, c, entryVersion, b)
	return nil
}
