package metadata

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A deleted topic can be taken back for a time:
//
//	a topic --DeleteTopic, it waits--> deleted --UndeleteTopic--> the same topic: its id, its groups, their replicas
//	                                     |
//	                                     +--DropDeleted--> its replicas are ordered deleted, and nothing is left of it
//
// While it waits it is no topic: its name is free, its groups are nobody's, and no replica of theirs runs. What belongs to its id stays:
// records on the nodes that had them, and positions of consumers at their coordinators. When the time is over is the Controller's affair.

// KeepDeletedMillisDefault is for how long deleted topics can be taken back where nobody has said it: a day, so that who comes back in
// the morning can. KeepDeletedMillisMax is a year.
const (
	KeepDeletedMillisDefault = 24 * 60 * 60_000
	KeepDeletedMillisMax     = 366 * 24 * 60 * 60_000
)

// KeepDeletedMillis returns for how long deleted topics can be taken back; 0 = not at all.
func (s *State) KeepDeletedMillis() int64 {
	if s.settings == nil || s.settings.KeepDeletedMs == nil {
		return KeepDeletedMillisDefault
	}
	return s.settings.GetKeepDeletedMs()
}

// Deleted returns the deleted topics that can be taken back, by id.
func (s *State) Deleted() []*metav1.DeletedTopic { return s.deleted }

// DeletedTopic returns a deleted topic that can be taken back.
func (s *State) DeletedTopic(id uint64) (*metav1.DeletedTopic, bool) {
	i, ok := slices.BinarySearchFunc(s.deleted, id, compareDeleted)
	if !ok {
		return nil, false
	}
	return s.deleted[i], true
}

// Known returns a topic, or a deleted one that can be taken back.
func (s *State) Known(id uint64) (*metav1.Topic, bool) {
	if t, ok := s.Topic(id); ok {
		return t, true
	}
	d, ok := s.DeletedTopic(id)
	return d.GetTopic(), ok
}

// DeletedNamed returns the deleted topics that had a name, the latest first.
func (s *State) DeletedNamed(name string) (found []*metav1.DeletedTopic) {
	for _, d := range s.deleted {
		if d.GetTopic().GetName() == name {
			found = append(found, d)
		}
	}
	slices.SortStableFunc(found, func(a, b *metav1.DeletedTopic) int { return EarlierDeleted(b, a) })
	return found
}

// EarlierDeleted orders deleted topics from the oldest to the latest. One of which it is not known when it was deleted is a late one.
func EarlierDeleted(a, b *metav1.DeletedTopic) int {
	at := func(d *metav1.DeletedTopic) int64 {
		if d.GetTimeMs() == 0 {
			return math.MaxInt64
		}
		return d.GetTimeMs()
	}
	return cmp.Or(cmp.Compare(at(a), at(b)), cmp.Compare(a.GetTopic().GetTopicId(), b.GetTopic().GetTopicId()))
}

// Waits says whether a group is a deleted topic's that can be taken back.
func (s *State) Waits(g raftcore.GroupID) bool {
	return slices.ContainsFunc(s.deleted, func(d *metav1.DeletedTopic) bool {
		_, ok := slices.BinarySearchFunc(d.GetTopic().GetPartitions(), uint64(g), func(p *metav1.Partition, g uint64) int { return cmp.Compare(p.GetGroupId(), g) })
		return ok
	})
}

// needs returns the name of a deleted topic that could not be taken back without a node: some partition would have no majority.
func (s *State) needs(node uint64) (topic string, ok bool) {
	for _, d := range s.deleted {
		for _, p := range d.GetTopic().GetPartitions() {
			left, here := 0, false
			for _, r := range current(p) {
				_, member := s.Node(raftcore.NodeID(r.GetNodeId()))
				if here = here || r.GetNodeId() == node; member && r.GetNodeId() != node {
					left++
				}
			}
			if here && left <= len(current(p))/2 {
				return d.GetTopic().GetName(), true
			}
		}
	}
	return "", false
}

// letWait keeps a topic that was deleted just now. Where too many wait, the oldest make room.
func (m *topicCommands) letWait(t *metav1.Topic, c *metav1.DeleteTopic, b *store.Batch) {
	d := &metav1.DeletedTopic{Topic: t, TimeMs: c.GetTimeMs(), RecordBytes: c.GetRecordBytes(), NextRuleId: m.state.access.settings.GetNextId()}
	m.state = withDeleted(m.state, d)
	set(b, m.idKey(deletedSpace, t.GetTopicId()), d)
	for m.state.deletedGroups() > DeletedGroupsMax || len(m.state.deleted) > DeletedTopicsMax {
		m.drop(slices.MinFunc(m.state.deleted, EarlierDeleted), b)
	}
}

func (s *State) deletedGroups() (n int) {
	for _, d := range s.deleted {
		n += len(d.GetTopic().GetPartitions())
	}
	return n
}

// drop orders the replicas of a deleted topic deleted.
func (m *topicCommands) drop(d *metav1.DeletedTopic, b *store.Batch) {
	for _, p := range d.GetTopic().GetPartitions() {
		m.placementCommands.orderDeleted(p, nil, b)
	}
	m.state = withoutDeleted(m.state, d)
	b.Delete(m.idKey(deletedSpace, d.GetTopic().GetTopicId()))
}

func (m *topicCommands) dropDeleted(c *metav1.DropDeleted, b *store.Batch) raftcore.Outcome {
	d, ok := m.state.DeletedTopic(c.GetTopicId())
	if !ok || c.TimeMs != nil && c.GetTimeMs() != d.GetTimeMs() {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}
	m.drop(d, b)
	return raftcore.Outcome{}
}

func (m *topicCommands) dateDeletion(c *metav1.DateDeletion, b *store.Batch) raftcore.Outcome {
	d, ok := m.state.DeletedTopic(c.GetTopicId())
	if !ok || d.GetTimeMs() != 0 {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}
	dated := &metav1.DeletedTopic{Topic: d.GetTopic(), TimeMs: c.GetTimeMs(), RecordBytes: d.GetRecordBytes(), NextRuleId: d.GetNextRuleId()}
	m.state = withoutDeleted(m.state, d)
	m.state = withDeleted(m.state, dated)
	set(b, m.idKey(deletedSpace, c.GetTopicId()), dated)
	return raftcore.Outcome{}
}

// undeleteTopic takes a deleted topic back, as it was.
func (m *topicCommands) undeleteTopic(c *metav1.UndeleteTopic, b *store.Batch) raftcore.Outcome {
	d, ok := m.state.DeletedTopic(c.GetTopicId())
	if !ok {
		return m.notDeleted(c)
	}
	t := successorOf(d.GetTopic())
	t.Name, t.UndeletedMs = cmp.Or(c.GetName(), t.GetName()), c.GetTimeMs()
	t.RequestId = m.freeRequest(t.GetRequestId())
	if err := m.mayReturn(t); err != nil {
		return refused(err)
	}
	if c.GetRules() && t.GetName() != d.GetTopic().GetName() {
		if err := m.accessCommands.bring(d, t.GetName(), b); err != nil {
			return refused(err)
		}
	}
	m.state = withoutDeleted(m.state, d)
	m.state = withTopicAgain(m.state, t)
	m.requests[string(t.GetRequestId())] = t.GetTopicId()
	b.Delete(m.idKey(deletedSpace, t.GetTopicId()))
	set(b, m.idKey(topicSpace, t.GetTopicId()), t)
	for _, p := range t.GetPartitions() {
		if m.hosts.count(p, 1); p.GetTargetId() > 0 {
			set(b, m.idKey(partitionSpace, p.GetGroupId()), p)
		}
	}
	return raftcore.Outcome{Value: t}
}

// notDeleted answers for a topic that there is, or that nobody has any more.
func (m *topicCommands) notDeleted(c *metav1.UndeleteTopic) raftcore.Outcome {
	t, ok := m.state.Topic(c.GetTopicId())
	if ok && (c.GetName() == "" || c.GetName() == t.GetName()) {
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: t}
	}
	return refused(fmt.Errorf("%w: %d", ErrNotDeleted, c.GetTopicId()))
}

func (m *topicCommands) mayReturn(t *metav1.Topic) error {
	if err := validateName(t.GetName()); err != nil {
		return err
	}
	if _, ok := m.state.TopicByName(t.GetName()); ok {
		return fmt.Errorf("%w: %s", ErrTopicExists, t.GetName())
	}
	if m.state.groups+len(t.GetPartitions()) > GroupsMax {
		return &LimitError{"partitions in all topics", GroupsMax}
	}
	return nil
}

// freeRequest returns the id of a request that created a topic, or, when that has been sent again meanwhile and created another one, the
// next that is free.
func (m *topicCommands) freeRequest(id []byte) []byte {
	for m.requests[string(id)] != 0 {
		id = slices.Clone(id)
		for i := len(id) - 1; i >= 0; i-- {
			if id[i]++; id[i] != 0 {
				break
			}
		}
	}
	return id
}

// bring has the rules that name a deleted topic hold under its new name too. Those that were made when it was gone are about another
// topic of its old name; but what was denied since is denied.
func (m *accessCommands) bring(d *metav1.DeletedTopic, name string, b *store.Batch) error {
	before := m.state.access
	var all []acl.Rule
	for _, r := range before.RulesOn(d.GetTopic().GetName()) {
		if r.Deny || m.ruleIDs[r] < d.GetNextRuleId() {
			all = append(all, r)
		}
	}
	if len(all) == 0 {
		return nil
	}
	if before.rules.Len()+len(all) > RulesMax {
		return &LimitError{"rules", RulesMax}
	}
	next := before.successor()
	for _, r := range all {
		r.Pattern.Resource.Name = name
		m.putRule(next, RuleProto(r), b)
	}
	m.putAccess(next, b)
	return nil
}

// RulesOn returns the rules that name a topic, and no others with it.
func (a *Access) RulesOn(topic string) []acl.Rule {
	only := acl.Pattern{Resource: acl.Resource{Kind: acl.Topic, Name: topic}}
	return slices.DeleteFunc(a.rules.List(), func(r acl.Rule) bool { return r.Pattern != only })
}

// alterCluster changes settings of the whole cluster.
func (m *topicCommands) alterCluster(c *metav1.AlterCluster, b *store.Batch) raftcore.Outcome {
	if keep := c.GetKeepDeletedMs(); keep < 0 || keep > KeepDeletedMillisMax {
		return refused(invalid("keep_ms", "the undelete period for deleted topics is %d ms, but must be 0 to %d ms", keep, int64(KeepDeletedMillisMax)))
	}
	if c.KeepDeletedMs == nil {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}
	next := &metav1.ClusterSettings{KeepDeletedMs: c.KeepDeletedMs}
	m.state = withSettings(m.state, next)
	set(b, m.key(settingsSpace, nil), next)
	return raftcore.Outcome{}
}

// LoadWaiting returns the groups for which State.Waits, by what is stored under a machine's prefix, without opening the machine.
func LoadWaiting(v store.View, prefix []byte) (map[raftcore.GroupID]bool, error) {
	waiting := map[raftcore.GroupID]bool{}
	err := newMachine(prefix).load(v, deletedSpace, func(_ []uint64, value []byte) error {
		d := new(metav1.DeletedTopic)
		err := decode(value, d)
		for _, p := range d.GetTopic().GetPartitions() {
			waiting[raftcore.GroupID(p.GetGroupId())] = true
		}
		return err
	})
	return waiting, err
}

func (m *loader) loadDeleted(ids []uint64, value []byte) error {
	d := new(metav1.DeletedTopic)
	if err := decode(value, d); err != nil {
		return err
	}
	t := d.GetTopic()
	if _, there := m.state.Topic(t.GetTopicId()); there || !slices.Equal(ids, []uint64{t.GetTopicId()}) || t.GetTopicId() >= m.state.allocators.Topic {
		return corrupt("the record of deleted topic %d, stored under database key %d, is invalid", t.GetTopicId(), ids)
	}
	for _, p := range t.GetPartitions() {
		if err := checkReplicas(p); err != nil {
			return err
		}
		if _, _, there := m.state.Partition(raftcore.GroupID(p.GetGroupId())); there {
			return corrupt("Raft group %d belongs to both a deleted topic and another topic", p.GetGroupId())
		}
	}
	m.state.deleted = append(m.state.deleted, d)
	return nil
}

func (m *loader) loadSettings(ids []uint64, value []byte) error {
	m.state.settings = new(metav1.ClusterSettings)
	if len(ids) > 0 {
		return corrupt("the database key of the cluster settings has the unexpected suffix %d", ids)
	}
	return decode(value, m.state.settings)
}

func compareDeleted(d *metav1.DeletedTopic, id uint64) int { return compareTopic(d.GetTopic(), id) }
