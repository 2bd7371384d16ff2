package metadata

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/capacity"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// retainForUndelete retains a just-deleted topic so that it can be undeleted. It purges deleted topics
// early if DeletedTopicsMax or DeletedPartitionsMax would be exceeded.
func (m *topicCommandHandler) retainForUndelete(
	t *metav1.Topic, c *metav1.DeleteTopic, entryVersion raftcore.Version, b *store.Batch,
) {
	d := &metav1.DeletedTopic{
		Topic:       t,
		TimeMs:      c.GetTimeMs(),
		RecordBytes: c.GetRecordBytes(),
		NextRuleId:  m.state.accessControl.settings.GetNextId(),
		IsEmpty:     c.GetIsEmpty() && entryVersion.Has(raftcore.FeatureIdleExpiry),
	}

	m.state = withDeletedTopic(m.state, d)
	putProtoMessage(b, m.storeKeyForIDs(deletedTopicKeySpace, t.GetTopicId()), d)
	for m.state.deletedPartitionCount() > DeletedPartitionsMax || len(m.state.deletedTopics) > DeletedTopicsMax {
		m.purgeDeletedTopic(slices.MinFunc(m.state.deletedTopics, purgeOrder(d, entryVersion)), b)
	}
}

// smallTopicBytesMax separates the topics of test suites from most others.
const smallTopicBytesMax = 1 << 20

// purgeOrder sorts the deleted topics that are purged first to the front: empty ones, then small ones, and
// the oldest of each kind first. The newest topic, which may be nil, comes last if it has records, because
// its deletion is the most likely one to be undone.
func purgeOrder(newest *metav1.DeletedTopic, v raftcore.Version) func(a, b *metav1.DeletedTopic) int {
	if !v.Has(raftcore.FeatureIdleExpiry) {
		return CompareDeletionTime
	}

	rank := func(d *metav1.DeletedTopic) int {
		switch {
		case d.GetIsEmpty():
			return 0
		case d == newest:
			return 3
		case d.GetRecordBytes() > 0 && d.GetRecordBytes() < smallTopicBytesMax &&
			!d.GetTopic().GetConfig().GetWasTiered():
			return 1
		}
		return 2
	}
	return func(a, b *metav1.DeletedTopic) int { return cmp.Or(rank(a)-rank(b), CompareDeletionTime(a, b)) }
}

func (s *State) deletedPartitionCount() (n int) {
	for _, d := range s.deletedTopics {
		n += len(d.GetTopic().GetPartitions())
	}
	return n
}

// deletedTopicUsage leaves out the empty topics, because they make room for the others.
func (s *State) deletedTopicUsage() []capacity.Usage {
	topics := slices.DeleteFunc(slices.Clone(s.deletedTopics), (*metav1.DeletedTopic).GetIsEmpty)
	partitions := int64(0)
	for _, d := range topics {
		partitions += int64(len(d.GetTopic().GetPartitions()))
	}

	rank := func(r *capacity.Ranking) {
		for _, d := range topics {
			r.Add(d.GetTopic().GetName(), 1)
		}
	}
	all := []capacity.Usage{
		capacity.DeletedTopicCount.Measure(int64(len(topics)), DeletedTopicsMax, rank),
		capacity.DeletedPartitionCount.Measure(partitions, DeletedPartitionsMax, rank),
	}

	for i, u := range all {
		if u.IsNearlyReached() {
			first := slices.MinFunc(topics, purgeOrder(nil, s.Version()))
			all[i].Cause += fmt.Sprintf(", and topic %s would be purged first", first.GetTopic().GetName())
		}
	}
	return all
}
