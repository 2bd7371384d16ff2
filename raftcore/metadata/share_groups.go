package metadata

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// FirstShareEpoch is the epoch of a subscription that was never reset.
const FirstShareEpoch = 1

// ShareGroup is the immutable definition of a queue.
type ShareGroup struct {
	*metav1.ShareGroup
	Config share.Config
}

func newShareGroup(stored *metav1.ShareGroup) *ShareGroup {
	// The proposer has validated the settings. If its build accepts more values than this one, the
	// defaults apply here. For the same reason, Apply must not depend on Config.
	config, _ := share.ParseConfig(stored.GetSettings())
	return &ShareGroup{stored, config}
}

// Subscription returns the group's subscription to a topic, as it applies to one partition.
func (g *ShareGroup) Subscription(topicID uint64, partition uint32) (share.Subscription, bool) {
	i, ok := findSubscription(g.ShareGroup, topicID)
	if !ok {
		return share.Subscription{}, false
	}

	stored := g.GetSubscriptions()[i]
	s := share.Subscription{
		ID:          stored.GetSubscriptionId(),
		Epoch:       stored.GetEpoch(),
		StartOffset: -1,
		Settings:    g.Config.Settings,
	}

	if i, ok := findStartOffset(stored, partition); ok {
		s.Epoch = stored.GetStartOffsets()[i].GetEpoch()
		s.StartOffset = raftcore.Offset(stored.GetStartOffsets()[i].GetOffset())
	} else if partition < stored.GetPartitions() {
		s.StartMillis = stored.GetStartMs()
		s.StartsAtTimestamp = s.Epoch == FirstShareEpoch && s.StartMillis > 0 && g.Config.StartsByDuration()
	}
	return s, true
}

// Reads reports whether the group has a subscription to a topic.
func (g *ShareGroup) Reads(topicID uint64) bool {
	_, ok := findSubscription(g.ShareGroup, topicID)
	return ok
}

// KeepsDelayedJobs reports whether every leader of t makes retention by age wait for delayed jobs.
func (s *State) KeepsDelayedJobs(t *metav1.Topic) bool {
	return s.Version().Has(raftcore.FeatureExpiredJobs) &&
		slices.ContainsFunc(s.ShareGroups(), func(g *ShareGroup) bool { return g.Reads(t.GetTopicId()) })
}

// StoredSubscription returns the group's subscription to a topic, or nil.
func (g *ShareGroup) StoredSubscription(topicID uint64) *metav1.ShareSubscription {
	if i, ok := findSubscription(g.ShareGroup, topicID); ok {
		return g.GetSubscriptions()[i]
	}
	return nil
}

// IsConsumersOnly reports whether only Kafka consumers receive the records of a subscribed topic.
func (g *ShareGroup) IsConsumersOnly(topicID uint64) bool {
	return g.StoredSubscription(topicID).GetConsumersOnly()
}

// AwaitsPromotion reports whether a mirror copies the queue's position in t. The jobs then belong to
// the source's workers, and each copy would discard the results of a worker in this cluster.
func (g *ShareGroup) AwaitsPromotion(t *metav1.Topic) bool {
	return IsFollowing(t) && g.StoredSubscription(t.GetTopicId()).GetIsFromRestore()
}

// MustCheckDeadLetterReaders reports whether the dead letters of a topic may be written only while all
// readers of the dead-letter topic may read that topic too.
func (g *ShareGroup) MustCheckDeadLetterReaders(topicID uint64) bool {
	return g.Config.DeadLetterTopic != "" && g.Config.DeadLetterHasContents &&
		g.StoredSubscription(topicID).GetDeadLettersUnapproved()
}

// ReceiptKey returns the secret that authenticates receipts for a topic, or nil if the group does
// not read the topic.
func (g *ShareGroup) ReceiptKey(topicID uint64) []byte {
	return g.StoredSubscription(topicID).GetReceiptKey()
}

func findSubscription(g *metav1.ShareGroup, topicID uint64) (int, bool) {
	return slices.BinarySearchFunc(g.GetSubscriptions(), topicID, func(s *metav1.ShareSubscription, id uint64) int {
		return cmp.Compare(s.GetTopicId(), id)
	})
}

func findStartOffset(s *metav1.ShareSubscription, partition uint32) (int, bool) {
	return slices.BinarySearchFunc(s.GetStartOffsets(), partition, func(o *metav1.ShareStartOffset, p uint32) int {
		return cmp.Compare(o.GetPartition(), p)
	})
}

// ShareGroup looks up a share group by name.
func (s *State) ShareGroup(name string) (*ShareGroup, bool) {
	i, ok := s.shareGroups.find(name)
	if !ok {
		return nil, false
	}
	return s.shareGroups.byName[i], true
}

// ShareGroups returns all share groups, sorted by name.
func (s *State) ShareGroups() []*ShareGroup { return s.shareGroups.byName }

// IsQueueName reports whether a share group keeps consumer groups from using a name. Settings alone
// do not, because Kafka clients can configure any group name.
func (s *State) IsQueueName(name string) bool {
	g, ok := s.ShareGroup(name)
	return ok && g.GetHasSubscribed()
}

// HasShareSubscription reports whether a subscription exists. A deleted topic keeps its
// subscriptions while it can be undeleted.
func (s *State) HasShareSubscription(id uint64) bool {
	_, ok := slices.BinarySearch(s.shareGroups.subscriptionIDs, id)
	return ok
}

// SubscribedTopics returns the topics that g reads, sorted by name, without the deleted ones.
func (s *State) SubscribedTopics(g *ShareGroup) []*metav1.Topic {
	var topics []*metav1.Topic
	for _, subscription := range g.GetSubscriptions() {
		if t, ok := s.Topic(subscription.GetTopicId()); ok {
			topics = append(topics, t)
		}
	}

	slices.SortFunc(topics, func(a, b *metav1.Topic) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return topics
}

// RecreatedTopics returns the sorted names of g's topics that were deleted and created again. A queue
// does not follow the name, because the new topic can have another owner and purpose.
//
// With forReceive, the result includes the new topics that only Kafka consumers have followed.
func (s *State) RecreatedTopics(g *ShareGroup, forReceive bool) []string {
	if queuecontrol.IsTrackingQueue(g.GetName()) {
		return nil // the next redrive follows the name
	}

	names := slices.Clone(g.GetPurgedTopics())
	for _, subscription := range g.GetSubscriptions() {
		if d, ok := s.DeletedTopic(subscription.GetTopicId()); ok {
			names = append(names, d.GetTopic().GetName())
		}
	}

	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		t, exists := s.TopicByName(name)
		return !exists || g.Reads(t.GetTopicId()) && !(forReceive && g.IsConsumersOnly(t.GetTopicId()))
	})
}

// shareGroupTable holds the share groups of a State. Only a table that is not shared yet may
// change.
type shareGroupTable struct {
	byName           []*ShareGroup
	subscriptionIDs  []uint64 // sorted
	startOffsetCount int
}

func (t *shareGroupTable) find(name string) (int, bool) {
	return slices.BinarySearchFunc(t.byName, name, func(g *ShareGroup, name string) int {
		return strings.Compare(g.GetName(), name)
	})
}

// add inserts a group whose name is not in the table.
func (t *shareGroupTable) add(g *ShareGroup) {
	i, _ := t.find(g.GetName())
	t.byName = slices.Insert(t.byName, i, g)

	for _, s := range g.GetSubscriptions() {
		i, _ := slices.BinarySearch(t.subscriptionIDs, s.GetSubscriptionId())
		t.subscriptionIDs = slices.Insert(t.subscriptionIDs, i, s.GetSubscriptionId())
		t.startOffsetCount += len(s.GetStartOffsets())
	}
}

func (t *shareGroupTable) remove(name string) {
	i, ok := t.find(name)
	if !ok {
		return
	}

	for _, s := range t.byName[i].GetSubscriptions() {
		j, _ := slices.BinarySearch(t.subscriptionIDs, s.GetSubscriptionId())
		t.subscriptionIDs = slices.Delete(t.subscriptionIDs, j, j+1)
		t.startOffsetCount -= len(s.GetStartOffsets())
	}
	t.byName = slices.Delete(t.byName, i, i+1)
}

// newShareGroupTable indexes groups, which must be sorted by name.
func newShareGroupTable(groups []*ShareGroup) shareGroupTable {
	t := shareGroupTable{byName: groups}
	for _, g := range groups {
		for _, s := range g.GetSubscriptions() {
			t.subscriptionIDs = append(t.subscriptionIDs, s.GetSubscriptionId())
			t.startOffsetCount += len(s.GetStartOffsets())
		}
	}

	slices.Sort(t.subscriptionIDs)
	return t
}

func (m *stateLoader) loadShareGroups(v store.View) error {
	var groups []*ShareGroup
	var bad error
	first := m.storeKey(shareGroupKeySpace, nil)
	err := v.Scan(first, m.storeKey(shareGroupKeySpace+1, nil), false, func(key, value []byte) bool {
		g := new(metav1.ShareGroup)
		bad = decodeStoredMessage(value, g)
		if bad == nil && g.GetName() != string(key[len(first):]) {
			bad = corruptErrorf("share group %.80q is stored under the wrong database key, %.80q", g.GetName(), key)
		}

		groups = append(groups, newShareGroup(g))
		return bad == nil
	})
	if err := cmp.Or(err, bad); err != nil {
		return fmt.Errorf("metadata: read the share groups: %w", err)
	}

	m.state.shareGroups = newShareGroupTable(groups)
	return nil
}
