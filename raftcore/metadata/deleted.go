package metadata

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A deleted topic is retained for a period, during which it can be undeleted:
//
//	topic --DeleteTopic--> retained --UndeleteTopic--> same topic ID, Raft groups and replicas
//	                          |
//	                          +--DropDeleted--> replicas are scheduled for removal
//
// A topic is retained only if the Waits field of its DeleteTopic command is true. A retained topic
// is invisible: its name can be reused, its Raft groups belong to no topic, and its replicas do not
// run. Its records and committed offsets stay on disk. The controller decides when the period has
// ended.

// The undelete period is how long a deleted topic can be restored. The default is one day, so that
// a mistake can still be undone the next morning. The maximum is one year.
const (
	UndeletePeriodMillisDefault = 24 * 60 * 60_000
	UndeletePeriodMillisMax     = 366 * 24 * 60 * 60_000
)

// KeepDeletedMillis returns for how long after its deletion a topic can be undeleted. Zero disables
// undelete.
func (s *State) KeepDeletedMillis() int64 {
	if s.clusterSettings == nil || s.clusterSettings.KeepDeletedMs == nil {
		return UndeletePeriodMillisDefault
	}
	return s.clusterSettings.GetKeepDeletedMs()
}

// Deleted returns the deleted topics that can be undeleted, sorted by ID.
func (s *State) Deleted() []*metav1.DeletedTopic { return s.deletedTopics }

// DeletedTopic looks up a deleted topic that can be undeleted.
func (s *State) DeletedTopic(id uint64) (*metav1.DeletedTopic, bool) {
	i, ok := slices.BinarySearchFunc(s.deletedTopics, id, compareDeletedTopic)
	if !ok {
		return nil, false
	}
	return s.deletedTopics[i], true
}

// Known returns the topic with the given ID. Unlike Topic, it also finds a deleted topic that can
// still be undeleted.
func (s *State) Known(id uint64) (*metav1.Topic, bool) {
	if t, ok := s.Topic(id); ok {
		return t, true
	}
	d, ok := s.DeletedTopic(id)
	return d.GetTopic(), ok
}

// DeletedNamed returns the deleted topics with the given name, most recently deleted first.
func (s *State) DeletedNamed(name string) (found []*metav1.DeletedTopic) {
	for _, d := range s.deletedTopics {
		if d.GetTopic().GetName() == name {
			found = append(found, d)
		}
	}
	slices.SortStableFunc(found, func(a, b *metav1.DeletedTopic) int { return CompareDeletionTime(b, a) })
	return found
}

// CompareDeletionTime compares deleted topics by deletion time, oldest first. Topics with an
// unknown deletion time sort last.
func CompareDeletionTime(a, b *metav1.DeletedTopic) int {
	at := func(d *metav1.DeletedTopic) int64 {
		if d.GetTimeMs() == 0 {
			return math.MaxInt64
		}
		return d.GetTimeMs()
	}
	return cmp.Or(cmp.Compare(at(a), at(b)), cmp.Compare(a.GetTopic().GetTopicId(), b.GetTopic().GetTopicId()))
}

// Waits reports whether a Raft group belongs to a deleted topic that can still be undeleted.
func (s *State) Waits(g raftcore.GroupID) bool {
	return slices.ContainsFunc(s.deletedTopics, func(d *metav1.DeletedTopic) bool {
		_, ok := slices.BinarySearchFunc(d.GetTopic().GetPartitions(), uint64(g),
			func(p *metav1.Partition, g uint64) int { return cmp.Compare(p.GetGroupId(), g) })
		return ok
	})
}

// purgeDeletedTopic permanently deletes a topic that was kept for undelete, and schedules its
// replicas for removal.
func (m *topicCommandHandler) purgeDeletedTopic(d *metav1.DeletedTopic, b *store.Batch) {
	for _, p := range d.GetTopic().GetPartitions() {
		m.placementHandler.scheduleReplicaRemovals(p, nil, b)
	}
	m.state = withoutDeletedTopic(m.state, d)
	b.Delete(m.storeKeyForIDs(deletedTopicKeySpace, d.GetTopic().GetTopicId()))
	m.dropShareSubscriptions(d.GetTopic(), b)
	m.dropTopicUse(d.GetTopic(), b)
	m.scheduleObjectDeletion(d.GetTopic(), b)
}

func (m *topicCommandHandler) applyPurgeCommand(c *metav1.DropDeleted, b *store.Batch) raftcore.Outcome {
	d, ok := m.state.DeletedTopic(c.GetTopicId())
	if !ok || c.TimeMs != nil && c.GetTimeMs() != d.GetTimeMs() {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}
	m.purgeDeletedTopic(d, b)
	return raftcore.Outcome{}
}

func (m *topicCommandHandler) setDeletionTime(c *metav1.DateDeletion, b *store.Batch) raftcore.Outcome {
	d, ok := m.state.DeletedTopic(c.GetTopicId())
	if !ok || d.GetTimeMs() != 0 {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}

	dated := &metav1.DeletedTopic{
		Topic:       d.GetTopic(),
		TimeMs:      c.GetTimeMs(),
		RecordBytes: d.GetRecordBytes(),
		NextRuleId:  d.GetNextRuleId(),
		IsEmpty:     d.GetIsEmpty(),
	}

	m.state = withoutDeletedTopic(m.state, d)
	m.state = withDeletedTopic(m.state, dated)
	putProtoMessage(b, m.storeKeyForIDs(deletedTopicKeySpace, c.GetTopicId()), dated)
	return raftcore.Outcome{}
}

// undeleteTopic restores a deleted topic with its original ID, Raft groups and replicas.
func (m *topicCommandHandler) undeleteTopic(
	c *metav1.UndeleteTopic, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	d, ok := m.state.DeletedTopic(c.GetTopicId())
	if !ok {
		return m.undeleteMissingTopicOutcome(c)
	}

	t := shallowCopyTopic(d.GetTopic())
	t.Name = cmp.Or(c.GetName(), t.GetName())
	t.UndeletedMs = c.GetTimeMs()
	if t.GetName() != d.GetTopic().GetName() && IsFollowing(t) && t.GetMirror().GetSelection() != nil {
		// The source has no topic of the new name. Only cluster version 10 stores a selection.
		t.Mirror = nil
	}

	t.RequestId = m.unusedCreateRequestID(t.GetRequestId())
	if err := m.validateUndelete(t); err != nil {
		return refusedOutcome(err)
	}

	if t.GetName() != d.GetTopic().GetName() {
		rules := m.accessHandler.aclsForNewName(c, d, entryVersion)
		if err := m.accessHandler.copyTopicACLs(rules, t.GetName(), b); err != nil {
			return refusedOutcome(err)
		}
	}

	m.state = withoutDeletedTopic(m.state, d)
	m.state = withUndeletedTopic(m.state, t)
	m.topicIDByCreateRequest[string(t.GetRequestId())] = t.GetTopicId()
	m.removeAutoCreateBlock(t.GetName(), b)
	b.Delete(m.storeKeyForIDs(deletedTopicKeySpace, t.GetTopicId()))
	putProtoMessage(b, m.storeKeyForIDs(topicKeySpace, t.GetTopicId()), t)

	for _, p := range t.GetPartitions() {
		m.nodeLoads.adjustLoadForPartition(p, 1)
		if p.GetTargetId() > 0 {
			putProtoMessage(b, m.storeKeyForIDs(partitionKeySpace, p.GetGroupId()), p)
		}
	}

	return raftcore.Outcome{Value: t}
}

// undeleteMissingTopicOutcome returns the outcome of an undelete command for a topic that is not
// among the deleted topics. If the topic already exists under the requested name, the command is a
// retry and the outcome is raftcore.Duplicate. Otherwise the command is refused with
// ErrUnknownDeletedTopic.
func (m *topicCommandHandler) undeleteMissingTopicOutcome(c *metav1.UndeleteTopic) raftcore.Outcome {
	t, ok := m.state.Topic(c.GetTopicId())
	if ok && (c.GetName() == "" || c.GetName() == t.GetName()) {
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: t}
	}
	return refusedOutcome(fmt.Errorf("%w: %d", ErrUnknownDeletedTopic, c.GetTopicId()))
}

func (m *topicCommandHandler) validateUndelete(t *metav1.Topic) error {
	if err := ValidateTopicName(t.GetName()); err != nil {
		return err
	}
	if _, ok := m.state.TopicByName(t.GetName()); ok {
		return fmt.Errorf("%w: %s", ErrTopicExists, t.GetName())
	}
	if m.state.partitionCount+len(t.GetPartitions()) > ClusterPartitionsMax {
		return &LimitError{"partitions in all topics", ClusterPartitionsMax}
	}
	return nil
}

// unusedCreateRequestID returns the CreateTopic request ID to store with an undeleted topic. Each
// topic stores such an ID to detect retries, and no two topics may share one.
//
// The result is normally id, the topic's original request ID. But while the topic was deleted, a
// retry of that request may have created another topic with the same request ID. The result is then
// the next unused ID.
func (m *topicCommandHandler) unusedCreateRequestID(id []byte) []byte {
	for m.topicIDByCreateRequest[string(id)] != 0 {
		id = slices.Clone(id)
		for i := len(id) - 1; i >= 0; i-- {
			id[i]++
			if id[i] != 0 {
				break
			}
		}
	}
	return id
}

// aclsForNewName returns the ACLs that follow a topic that is undeleted under a new name. It skips the allow ACLs
// that were created after the deletion, because they were meant for a different topic that reuses the old name.
//
// Since FeatureCompleteCopies, the deny ACLs follow even if the caller may not create ACLs, and so do those for a
// prefix that does not match the new name.
func (m *accessCommandHandler) aclsForNewName(
	c *metav1.UndeleteTopic, d *metav1.DeletedTopic, entryVersion raftcore.Version,
) []acl.Rule {
	oldName, newName := topicPattern(d.GetTopic().GetName()), topicPattern(c.GetName())
	keepsAllDenies := entryVersion.Has(raftcore.FeatureCompleteCopies)

	return slices.DeleteFunc(m.state.accessControl.rules.List(), func(r acl.Rule) bool {
		if r.Deny && keepsAllDenies {
			return !r.Pattern.IsSupersetOf(oldName) || r.Pattern.IsSupersetOf(newName)
		}
		return !c.GetRules() || r.Pattern != oldName || !r.Deny && m.idByACL[r] >= d.GetNextRuleId()
	})
}

func topicPattern(name string) acl.Pattern {
	return acl.Pattern{Resource: acl.Resource{Kind: acl.Topic, Name: name}}
}

// copyTopicACLs adds a copy of each ACL for exactly the topic of the given name.
func (m *accessCommandHandler) copyTopicACLs(all []acl.Rule, name string, b *store.Batch) error {
	before := m.state.accessControl
	if len(all) == 0 {
		return nil
	}
	if before.rules.Len()+len(all) > RulesMax {
		return &LimitError{"rules", RulesMax}
	}

	var copies []*metav1.Rule
	for _, r := range all {
		r.Pattern = topicPattern(name)
		copies = append(copies, RuleToProto(r))
	}

	next := before.copyWithNextRevision()
	m.putACLs(next, copies, b)
	m.putAccessSettings(next, b)
	return nil
}

// RulesOn returns the ACLs on exactly this topic name, excluding prefix and wildcard ACLs.
func (a *Access) RulesOn(topic string) []acl.Rule {
	only := topicPattern(topic)
	return slices.DeleteFunc(a.rules.List(), func(r acl.Rule) bool { return r.Pattern != only })
}

// alterClusterSettings changes cluster-wide settings.
func (m *topicCommandHandler) alterClusterSettings(
	c *metav1.AlterCluster, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	if keep := c.GetKeepDeletedMs(); keep < 0 || keep > UndeletePeriodMillisMax {
		return refusedOutcome(invalidFieldErrorf("keep_ms",
			"the undelete period for deleted topics is %d ms, but must be 0 to %d ms",
			keep, int64(UndeletePeriodMillisMax)))
	}

	setsSealing := c.SealingPaused != nil && entryVersion.Has(raftcore.FeatureSealedFiles)
	setsDefaults := len(c.GetDefaults()) > 0 && entryVersion.Has(raftcore.FeatureClusterDefaults)
	if c.KeepDeletedMs == nil && !setsSealing && !setsDefaults {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}

	defaults := m.state.ClusterDefaults()
	if setsDefaults {
		defaults = MergeClusterDefaults(defaults, c.GetDefaults())
		if err := m.switchOffsetsTopic(defaults, c.GetAway(), entryVersion, b); err != nil {
			return refusedOutcome(err)
		}
	}

	unchanged := (c.KeepDeletedMs == nil || m.state.KeepDeletedMillis() == c.GetKeepDeletedMs()) &&
		(!setsSealing || m.state.IsSealingPaused() == c.GetSealingPaused()) &&
		maps.Equal(defaults, m.state.ClusterDefaults())
	m.updateClusterSettings(b, func(s *metav1.ClusterSettings) {
		s.KeepDeletedMs = cmp.Or(c.KeepDeletedMs, s.KeepDeletedMs)
		s.Defaults = defaults
		if setsSealing {
			s.SealingPaused = c.GetSealingPaused()
		}
	})
	return raftcore.Outcome{Unchanged: unchanged}
}

// IsSealingPaused reports whether an operator has stopped the nodes from sealing old records.
func (s *State) IsSealingPaused() bool { return s.clusterSettings.GetSealingPaused() }

// updateClusterSettings applies change to a copy of the cluster settings and stores the result.
func (t *machineState) updateClusterSettings(b *store.Batch, change func(*metav1.ClusterSettings)) {
	next := new(metav1.ClusterSettings)
	proto.Merge(next, t.state.clusterSettings)
	change(next)
	t.state = withClusterSettings(t.state, next)
	putProtoMessage(b, t.storeKey(settingsKeySpace, nil), next)
}

// LoadDeletedTopicGroups returns the Raft groups of the deleted topics that can still be undeleted.
// It reads them directly from the store, without loading the whole state machine.
func LoadDeletedTopicGroups(v store.View, prefix []byte) (map[raftcore.GroupID]bool, error) {
	waiting := map[raftcore.GroupID]bool{}
	err := newMachine(prefix).loadKeySpace(v, deletedTopicKeySpace, func(_ []uint64, value []byte) error {
		d := new(metav1.DeletedTopic)
		err := decodeStoredMessage(value, d)
		for _, p := range d.GetTopic().GetPartitions() {
			waiting[raftcore.GroupID(p.GetGroupId())] = true
		}
		return err
	})
	return waiting, err
}

func (m *stateLoader) loadDeletedTopic(ids []uint64, value []byte) error {
	d := new(metav1.DeletedTopic)
	if err := decodeStoredMessage(value, d); err != nil {
		return err
	}

	t := d.GetTopic()
	if _, there := m.state.Topic(t.GetTopicId()); there || !slices.Equal(ids, []uint64{t.GetTopicId()}) ||
		t.GetTopicId() >= m.state.idAllocators.Topic {
		return corruptErrorf("the record of deleted topic %d, stored under database key %d, is invalid",
			t.GetTopicId(), ids)
	}

	for _, p := range t.GetPartitions() {
		if err := checkReplicas(p); err != nil {
			return err
		}
		if _, _, there := m.state.Partition(raftcore.GroupID(p.GetGroupId())); there {
			return corruptErrorf("Raft group %d belongs to both a deleted topic and another topic", p.GetGroupId())
		}
	}

	m.state.deletedTopics = append(m.state.deletedTopics, d)
	return nil
}

func (m *stateLoader) loadClusterSettings(ids []uint64, value []byte) error {
	m.state.clusterSettings = new(metav1.ClusterSettings)
	if len(ids) > 0 {
		return corruptErrorf("the database key of the cluster settings has the unexpected suffix %d", ids)
	}
	return decodeStoredMessage(value, m.state.clusterSettings)
}

func compareDeletedTopic(d *metav1.DeletedTopic, id uint64) int {
	return cmp.Compare(d.GetTopic().GetTopicId(), id)
}
