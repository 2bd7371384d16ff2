package metadata

import (
	"cmp"
	"fmt"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func (m *topicCommandHandler) createTopic(
	c *metav1.CreateTopic, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	if len(c.GetRequestId()) != RequestIDBytes {
		return refusedOutcome(invalidFieldErrorf("request_id", "the request ID is %d bytes long, but must be %d bytes",
			len(c.GetRequestId()), RequestIDBytes))
	}
	if t, ok := m.topicIDByCreateRequest[string(c.GetRequestId())]; ok {
		t, _ := m.state.Topic(t)
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: t}
	}

	t, err := m.validatedNewTopic(c, entryVersion)
	if err != nil {
		return refusedOutcome(err)
	}

	m.addTopic(t, c, entryVersion, b)
	return raftcore.Outcome{Value: t}
}

// CheckCreateTopic returns the error with which the state machine would reject c in this state.
func (s *State) CheckCreateTopic(c *metav1.CreateTopic) error {
	m := topicCommandHandler{machineState: &machineState{state: s}}
	for _, n := range s.nodes {
		m.nodeLoads.upsertNode(n)
	}

	_, err := m.validatedNewTopic(c, s.Version())
	return err
}

func (m *topicCommandHandler) validatedNewTopic(
	c *metav1.CreateTopic, entryVersion raftcore.Version,
) (*metav1.Topic, error) {
	err := cmp.Or(checkSettingsSupported(c.GetConfig().GetSettings(), entryVersion),
		m.validateCreateTopic(c, entryVersion), validateCreateFirstOffsets(c, entryVersion),
		validateCreateMirror(c, entryVersion), checkRestoreSupported(c.GetRestore(), entryVersion))
	if err != nil {
		return nil, err
	}

	t := m.newTopic(c)
	t.AwaitsNodes = c.GetAwaitsNodes() && entryVersion.Has(raftcore.FeatureFollowingDefaults)
	return t, m.applyTieringRules(nil, t, entryVersion)
}

// newTopic returns the topic that c creates, still without partitions.
func (m *topicCommandHandler) newTopic(c *metav1.CreateTopic) *metav1.Topic {
	return &metav1.Topic{
		TopicId:      m.state.idAllocators.Topic,
		Name:         c.GetName(),
		Replicas:     c.GetReplicas(),
		RequestId:    c.GetRequestId(),
		Config:       c.GetConfig(),
		FirstOffsets: c.GetFirstOffsets(),
		Mirror:       c.GetMirror(),
		Restore:      c.GetRestore(),
	}
}

// addTopic places the partitions of a validated new topic, and stores it.
func (m *topicCommandHandler) addTopic(
	t *metav1.Topic, c *metav1.CreateTopic, entryVersion raftcore.Version, b *store.Batch,
) {
	m.createPartitions(t, c, entryVersion, b)
	a := m.state.idAllocators
	a.Topic++
	m.state = withTopic(m.state, t)
	m.state = withIDAllocators(m.state, a)
	m.topicIDByCreateRequest[string(t.GetRequestId())] = t.GetTopicId()
	m.removeAutoCreateBlock(t.GetName(), b)
	putProtoMessage(b, m.storeKeyForIDs(topicKeySpace, t.GetTopicId()), t)
}

func (m *topicCommandHandler) validateCreateTopic(c *metav1.CreateTopic, entryVersion raftcore.Version) error {
	if err := ValidateTopic(c.GetName(), c.GetPartitions(), c.GetReplicas()); err != nil {
		return err
	}
	if err := validateTopicConfig(c.GetConfig(), entryVersion); err != nil {
		return err
	}
	if _, ok := m.state.TopicByName(c.GetName()); ok {
		return fmt.Errorf("%w: %s", ErrTopicExists, c.GetName())
	}

	// Older builds do not make this check, but they cannot diverge: names can be blocked only from
	// cluster version 8 on.
	if c.GetAutoCreate() && m.state.autoCreateBlocks.Blocks(c.GetName()) {
		return invalidFieldErrorf("auto_create",
			"auto-creation of topic %s is blocked; for the cause, run mrctl topic list --blocked", c.GetName())
	}
	if err := m.validatePlacement(&metav1.Topic{Replicas: c.GetReplicas()}, c, entryVersion); err != nil {
		return err
	}
	if m.state.partitionCount+int(c.GetPartitions()) > ClusterPartitionsMax {
		return &LimitError{"partitions in all topics", ClusterPartitionsMax}
	}
	return cmp.Or(m.state.checkReplicaMemory(int64(c.GetPartitions()*c.GetReplicas()), entryVersion),
		m.checkNodeLimits(&metav1.Topic{Replicas: c.GetReplicas(), Config: c.GetConfig()}, c, entryVersion))
}

func (m *topicCommandHandler) alterTopic(
	c *metav1.AlterTopic, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	t, ok := m.state.Topic(c.GetTopicId())
	if !ok {
		return refusedOutcome(fmt.Errorf("%w: %d", ErrUnknownTopic, c.GetTopicId()))
	}
	err := cmp.Or(CheckNotOffsetsTopic(t, "alter"), checkSettingsSupported(c.GetSettings(), entryVersion))
	if err != nil {
		return refusedOutcome(err)
	}
	if c.GetRestore() != nil {
		return m.updateRestore(t, c.GetRestore(), entryVersion, b)
	}

	next := shallowCopyTopic(t)
	next.Config = &metav1.TopicConfig{
		RetentionMs:    t.GetConfig().GetRetentionMs(),
		RetentionBytes: t.GetConfig().GetRetentionBytes(),
		Settings:       MergeSettings(t.GetConfig().GetSettings(), c.GetSettings()),

		RetentionDefaults: t.GetConfig().GetRetentionDefaults(),
	}

	if c.RetentionMs != nil {
		next.Config.RetentionMs = c.GetRetentionMs()
	}
	if c.RetentionBytes != nil {
		next.Config.RetentionBytes = c.GetRetentionBytes()
	}

	copyRetentionToKafkaSettings(next.Config, entryVersion)
	preserveInactiveRetention(next.Config, entryVersion)
	next.Config.Compacting = isCompactedAfterAlter(t.GetConfig(), next.Config, c, entryVersion)
	if err := validateTopicConfig(next.Config, entryVersion); err != nil {
		return refusedOutcome(err)
	}
	if err := m.applyTieringRules(t, next, entryVersion); err != nil {
		return refusedOutcome(err)
	}

	next.Mirror = mirrorAfterAlter(t, next.Config)
	if c.Replicas != nil {
		if err := m.validateReplicationFactorChange(t, c.GetReplicas(), entryVersion); err != nil {
			return refusedOutcome(err)
		}
		next.Replicas = c.GetReplicas()
		next.ReplicasWish = t.GetReplicasWish() + 1
		next.AwaitsNodes = false
	}

	m.state = withTopicReplaced(m.state, next)
	putProtoMessage(b, m.storeKeyForIDs(topicKeySpace, t.GetTopicId()), next)
	return raftcore.Outcome{
		Value:     next,
		Unchanged: hasSameConfig(t, next) && (c.Replicas == nil || hasReplicationFactor(t, c.GetReplicas())),
	}
}

func hasSameConfig(a, b *metav1.Topic) bool {
	x := a.GetConfig()
	y := b.GetConfig()
	return x.GetRetentionMs() == y.GetRetentionMs() && x.GetRetentionBytes() == y.GetRetentionBytes() &&
		slices.EqualFunc(x.GetSettings(), y.GetSettings(), func(s, t *metav1.TopicSetting) bool {
			return s.GetName() == t.GetName() && s.GetValue() == t.GetValue()
		})
}

// hasReplicationFactor reports whether the topic and each of its partitions have the given
// replication factor. A manual move can give a partition a different one.
func hasReplicationFactor(t *metav1.Topic, replicas uint32) bool {
	return t.GetReplicas() == replicas &&
		!slices.ContainsFunc(t.GetPartitions(), func(p *metav1.Partition) bool {
			return len(desiredReplicas(p)) != int(replicas)
		})
}

// addPartitions raises a topic's partition count. If the topic already has the requested count,
// nothing changes and the outcome is raftcore.Duplicate.
func (m *topicCommandHandler) addPartitions(
	c *metav1.AddPartitions, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	t, ok := m.state.Topic(c.GetTopicId())
	if !ok {
		return refusedOutcome(fmt.Errorf("%w: %d", ErrUnknownTopic, c.GetTopicId()))
	}
	if len(t.GetPartitions()) == int(c.GetPartitions()) {
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: t}
	}
	if err := m.validateAddPartitions(t, c, entryVersion); err != nil {
		return refusedOutcome(err)
	}

	next := shallowCopyTopic(t)
	// A mirror copies the source's offsets for the new partitions too.
	if entryVersion.Has(raftcore.FeatureAddedPartitionStart) && !IsFollowing(t) {
		next.OriginalPartitions = cmp.Or(t.GetOriginalPartitions(), uint32(len(t.GetPartitions())))
	}

	more := m.createPartitions(next, c, entryVersion, b)
	m.state = withTopicReplaced(m.state, next)
	m.state = withRaftGroupRange(m.state, raftGroupRange{
		raftcore.GroupID(more[0].GetGroupId()), len(more), t.GetTopicId(), uint32(len(t.GetPartitions())),
	})
	m.state.partitionCount += len(more) // safe to modify: the new state is not shared yet
	putProtoMessage(b, m.storeKeyForIDs(topicKeySpace, t.GetTopicId()), next)
	return raftcore.Outcome{Value: next}
}

func (m *topicCommandHandler) validateAddPartitions(
	t *metav1.Topic, c *metav1.AddPartitions, entryVersion raftcore.Version,
) error {
	if !entryVersion.Has(raftcore.FeatureAddPartitions) {
		return invalidFieldErrorf("partitions",
			"cluster version %d does not support adding partitions; "+
				"upgrade all nodes, then run mrctl cluster finalize", entryVersion)
	}

	if err := CheckNotOffsetsTopic(t, "add partitions to"); err != nil {
		return err
	}

	have := len(t.GetPartitions())
	partitions := c.GetPartitions()
	if int(partitions) < have {
		return invalidFieldErrorf("partitions",
			"cannot reduce the partition count to %d: the topic already has %d partitions", partitions, have)
	}
	if err := ValidateTopic(t.GetName(), partitions, t.GetReplicas()); err != nil {
		return err
	}
	if err := m.validatePlacement(t, c, entryVersion); err != nil {
		return err
	}
	if m.state.partitionCount+int(partitions)-have > ClusterPartitionsMax {
		return &LimitError{"partitions in all topics", ClusterPartitionsMax}
	}
	return cmp.Or(m.state.checkReplicaMemory((int64(partitions)-int64(have))*int64(t.GetReplicas()), entryVersion),
		m.checkNodeLimits(t, c, entryVersion))
}

// deleteTopic deletes a topic and frees its name. If the topic is not retained for undelete, all
// its replicas are scheduled for removal. The ID of the request that created the topic is freed
// too, so a retry of that CreateTopic request creates a new topic.
func (m *topicCommandHandler) deleteTopic(
	c *metav1.DeleteTopic, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	id := c.GetTopicId()
	t, ok := m.state.Topic(id)
	switch {
	case !ok && id > 0 && id < m.state.idAllocators.Topic:
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	case !ok:
		return refusedOutcome(fmt.Errorf("%w: %d", ErrUnknownTopic, id))
	}
	if err := CheckNotOffsetsTopic(t, "delete"); err != nil {
		return refusedOutcome(err)
	}

	m.removeTopic(t, c, entryVersion, b)
	return raftcore.Outcome{Value: t}
}

func (m *topicCommandHandler) removeTopic(
	t *metav1.Topic, c *metav1.DeleteTopic, entryVersion raftcore.Version, b *store.Batch,
) {
	retain := c.GetWaits() && entryVersion.Has(raftcore.FeatureUndeleteTopic) && m.state.KeepDeletedMillis() > 0
	for _, p := range t.GetPartitions() {
		m.nodeLoads.adjustLoadForPartition(p, -1)
		if !retain {
			m.placementHandler.scheduleReplicaRemovals(p, nil, b)
		}
		if p.GetTargetId() > 0 {
			b.Delete(m.storeKeyForIDs(partitionKeySpace, p.GetGroupId()))
		}
	}

	m.state = withoutTopic(m.state, t)
	delete(m.topicIDByCreateRequest, string(t.GetRequestId()))
	b.Delete(m.storeKeyForIDs(topicKeySpace, t.GetTopicId()))
	if retain {
		m.retainForUndelete(t, c, entryVersion, b)
	} else {
		m.dropShareSubscriptions(t, b)
		m.dropTopicUse(t, b)
		m.scheduleObjectDeletion(t, b)
	}

	m.reserveMirrorName(t, entryVersion, b)
}
