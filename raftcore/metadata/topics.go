package metadata

import (
	"cmp"
	"fmt"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func (m *topicCommands) createTopic(c *metav1.CreateTopic, by raftcore.Version, b *store.Batch) raftcore.Outcome {
	if len(c.GetRequestId()) != RequestIDBytes {
		return refused(invalid("request_id", "the request ID is %d bytes long, but must be %d bytes", len(c.GetRequestId()), RequestIDBytes))
	}
	if t, ok := m.requests[string(c.GetRequestId())]; ok {
		t, _ := m.state.Topic(t)
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: t}
	}
	if err := cmp.Or(maySet(c.GetConfig().GetSettings(), by), m.mayCreate(c), mayBegin(c, by)); err != nil {
		return refused(err)
	}
	t := &metav1.Topic{TopicId: m.state.allocators.Topic, Name: c.GetName(), Replicas: c.GetReplicas(), RequestId: c.GetRequestId(), Config: c.GetConfig(),
		FirstOffsets: c.GetFirstOffsets()}
	m.extend(t, c.GetPartitions(), c.GetAway())
	a := m.state.allocators
	a.Topic++
	m.state = withTopic(m.state, t)
	m.state = withAllocators(m.state, a)
	m.requests[string(t.GetRequestId())] = t.GetTopicId()
	set(b, m.idKey(topicSpace, t.GetTopicId()), t)
	return raftcore.Outcome{Value: t}
}

func (m *topicCommands) mayCreate(c *metav1.CreateTopic) error {
	if err := ValidateTopic(c.GetName(), c.GetPartitions(), c.GetReplicas()); err != nil {
		return err
	}
	if err := validateConfig(c.GetConfig()); err != nil {
		return err
	}
	if _, ok := m.state.TopicByName(c.GetName()); ok {
		return fmt.Errorf("%w: %s", ErrTopicExists, c.GetName())
	}
	if have, want := m.hosts.open(), int(c.GetReplicas()); have < want {
		return &NotEnoughNodesError{have, want}
	}
	if m.state.groups+int(c.GetPartitions()) > GroupsMax {
		return &LimitError{"partitions in all topics", GroupsMax}
	}
	return nil
}

func (m *topicCommands) alterTopic(c *metav1.AlterTopic, by raftcore.Version, b *store.Batch) raftcore.Outcome {
	t, ok := m.state.Topic(c.GetTopicId())
	if !ok {
		return refused(fmt.Errorf("%w: %d", ErrUnknownTopic, c.GetTopicId()))
	}
	if err := maySet(c.GetSettings(), by); err != nil {
		return refused(err)
	}
	next := successorOf(t)
	next.Config = &metav1.TopicConfig{RetentionMs: t.GetConfig().GetRetentionMs(), RetentionBytes: t.GetConfig().GetRetentionBytes(),
		Settings: WithSettings(t.GetConfig().GetSettings(), c.GetSettings())}
	if c.RetentionMs != nil {
		next.Config.RetentionMs = c.GetRetentionMs()
	}
	if c.RetentionBytes != nil {
		next.Config.RetentionBytes = c.GetRetentionBytes()
	}
	followRetention(next.Config)
	if err := validateConfig(next.Config); err != nil {
		return refused(err)
	}
	if c.Replicas != nil {
		if err := m.mayHave(t, c.GetReplicas(), by); err != nil {
			return refused(err)
		}
		next.Replicas, next.ReplicasWish = c.GetReplicas(), t.GetReplicasWish()+1
	}
	m.state = withTopicReplaced(m.state, next)
	set(b, m.idKey(topicSpace, t.GetTopicId()), next)
	return raftcore.Outcome{Value: next}
}

// addPartitions gives a topic more partitions. As many as it has are a repeated request.
func (m *topicCommands) addPartitions(c *metav1.AddPartitions, by raftcore.Version, b *store.Batch) raftcore.Outcome {
	t, ok := m.state.Topic(c.GetTopicId())
	if !ok {
		return refused(fmt.Errorf("%w: %d", ErrUnknownTopic, c.GetTopicId()))
	}
	if len(t.GetPartitions()) == int(c.GetPartitions()) {
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: t}
	}
	if err := m.mayExtend(t, c.GetPartitions(), by); err != nil {
		return refused(err)
	}
	next := successorOf(t)
	more := m.extend(next, c.GetPartitions()-uint32(len(t.GetPartitions())), c.GetAway())
	m.state = withTopicReplaced(m.state, next)
	m.state = withRun(m.state, run{raftcore.GroupID(more[0].GetGroupId()), len(more), t.GetTopicId(), uint32(len(t.GetPartitions()))})
	m.state.groups += len(more) // nobody else has this state yet
	set(b, m.idKey(topicSpace, t.GetTopicId()), next)
	return raftcore.Outcome{Value: next}
}

func (m *topicCommands) mayExtend(t *metav1.Topic, partitions uint32, by raftcore.Version) error {
	if !by.Has(raftcore.FeatureAddPartitions) {
		return invalid("partitions", "cluster version %d does not support adding partitions; upgrade all nodes, then run mrctl cluster finalize", by)
	}
	have := len(t.GetPartitions())
	if int(partitions) < have {
		return invalid("partitions", "cannot reduce the partition count to %d: the topic already has %d partitions", partitions, have)
	}
	if err := ValidateTopic(t.GetName(), partitions, t.GetReplicas()); err != nil {
		return err
	}
	if open, want := m.hosts.open(), int(t.GetReplicas()); open < want {
		return &NotEnoughNodesError{open, want}
	}
	if m.state.groups+int(partitions)-have > GroupsMax {
		return &LimitError{"partitions in all topics", GroupsMax}
	}
	return nil
}

// deleteTopic frees the name and orders every replica deleted that was ever placed and is not gone, unless the topic waits. The request
// that created it is forgotten too: sent again, it creates another topic.
func (m *topicCommands) deleteTopic(c *metav1.DeleteTopic, by raftcore.Version, b *store.Batch) raftcore.Outcome {
	id := c.GetTopicId()
	t, ok := m.state.Topic(id)
	switch {
	case !ok && id > 0 && id < m.state.allocators.Topic:
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	case !ok:
		return refused(fmt.Errorf("%w: %d", ErrUnknownTopic, id))
	}
	waits := c.GetWaits() && by.Has(raftcore.FeatureUndelete) && m.state.KeepDeletedMillis() > 0
	for _, p := range t.GetPartitions() {
		if m.hosts.count(p, -1); !waits {
			m.placementCommands.orderDeleted(p, nil, b)
		}
		if p.GetTargetId() > 0 {
			b.Delete(m.idKey(partitionSpace, p.GetGroupId()))
		}
	}
	m.state = withoutTopic(m.state, t)
	delete(m.requests, string(t.GetRequestId()))
	b.Delete(m.idKey(topicSpace, id))
	if waits {
		m.letWait(t, c, b)
	}
	return raftcore.Outcome{Value: t}
}
