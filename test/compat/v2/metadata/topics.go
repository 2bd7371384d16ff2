package metadata

import (
	"fmt"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func (m *Machine) createTopic(c *metav1.CreateTopic, b *store.Batch) raftcore.Outcome {
	if len(c.GetRequestId()) != RequestIDBytes {
		return refusedOutcome(invalidFieldError("request_id", "%d bytes, must be %d", len(c.GetRequestId()), RequestIDBytes))
	}
	if t, ok := m.topicByRequestID[string(c.GetRequestId())]; ok {
		t, _ := m.state.Topic(t)
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: t}
	}
	if err := m.validateCreateTopic(c); err != nil {
		return refusedOutcome(err)
	}
	a := m.state.nextIDs
	t := &metav1.Topic{TopicId: a.Topic, Name: c.GetName(), Replicas: c.GetReplicas(), RequestId: c.GetRequestId(), Config: c.GetConfig(),
		Partitions: m.nodeLoads.placePartitions(a.Group, int(c.GetPartitions()), int(c.GetReplicas()), c.GetAway())}
	a.Topic++
	a.Group += raftcore.GroupID(c.GetPartitions())
	m.state = m.state.withTopic(t).withNextIDs(a)
	m.topicByRequestID[string(t.GetRequestId())] = t.GetTopicId()
	putProtoInBatch(b, m.storeKeyForIDs(topicKeySpace, t.GetTopicId()), t)
	return raftcore.Outcome{Value: t}
}

func (m *Machine) validateCreateTopic(c *metav1.CreateTopic) error {
	if err := ValidateTopic(c.GetName(), c.GetPartitions(), c.GetReplicas()); err != nil {
		return err
	}
	if err := validateTopicConfig(c.GetConfig()); err != nil {
		return err
	}
	if _, ok := m.state.TopicByName(c.GetName()); ok {
		return fmt.Errorf("%w: %s", ErrTopicExists, c.GetName())
	}
	if have, want := m.nodeLoads.countNonDrainingNodes(), int(c.GetReplicas()); have < want {
		return &NotEnoughNodesError{have, want}
	}
	if m.state.partitionCount+int(c.GetPartitions()) > GroupsMax {
		return &LimitError{"partitions in all topics", GroupsMax}
	}
	return nil
}

func (m *Machine) alterTopic(c *metav1.AlterTopic, b *store.Batch) raftcore.Outcome {
	t, ok := m.state.Topic(c.GetTopicId())
	if !ok {
		return refusedOutcome(fmt.Errorf("%w: %d", ErrUnknownTopic, c.GetTopicId()))
	}
	cfg := &metav1.TopicConfig{RetentionMs: t.GetConfig().GetRetentionMs(), RetentionBytes: t.GetConfig().GetRetentionBytes()}
	if c.RetentionMs != nil {
		cfg.RetentionMs = c.GetRetentionMs()
	}
	if c.RetentionBytes != nil {
		cfg.RetentionBytes = c.GetRetentionBytes()
	}
	if err := validateTopicConfig(cfg); err != nil {
		return refusedOutcome(err)
	}
	next := &metav1.Topic{TopicId: t.GetTopicId(), Name: t.GetName(), Partitions: t.GetPartitions(),
		Replicas: t.GetReplicas(), RequestId: t.GetRequestId(), Config: cfg}
	m.state = m.state.withTopicReplaced(next)
	putProtoInBatch(b, m.storeKeyForIDs(topicKeySpace, t.GetTopicId()), next)
	return raftcore.Outcome{Value: next}
}

// deleteTopic deletes a topic, frees its name and schedules all its replicas for removal. The ID of
// the request that created it is freed too, so resending that request creates a new topic.
func (m *Machine) deleteTopic(id uint64, b *store.Batch) raftcore.Outcome {
	t, ok := m.state.Topic(id)
	switch {
	case !ok && id > 0 && id < m.state.nextIDs.Topic:
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	case !ok:
		return refusedOutcome(fmt.Errorf("%w: %d", ErrUnknownTopic, id))
	}
	for _, p := range t.GetPartitions() {
		m.nodeLoads.adjustReplicaCounts(p, -1)
		m.scheduleReplicaRemovals(p, nil, b)
		if p.GetTargetId() > 0 {
			b.Delete(m.storeKeyForIDs(partitionKeySpace, p.GetGroupId()))
		}
	}
	m.state = m.state.withoutTopic(t)
	delete(m.topicByRequestID, string(t.GetRequestId()))
	b.Delete(m.storeKeyForIDs(topicKeySpace, id))
	return raftcore.Outcome{Value: t}
}
