package clusters

import (
	"context"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// PlanTopic returns an empty copy of a source topic.
func (c *Pair) PlanTopic(
	ctx context.Context, cluster *multiraftv1.ListMirrorsResponse, from *source.Topic,
) (t client.NewTopic, err error) {
	settings, err := c.WantedSettings(ctx, from.Name, cluster)
	if err != nil {
		return t, err
	}

	partitions := source.PartitionsOf(from)
	starts, err := c.Source.ListOffsets(ctx, source.LogStart, partitions...)
	if err != nil {
		return t, err
	}

	t = client.NewTopic{
		Name:       from.Name,
		Partitions: uint32(len(partitions)),
		Replicas:   cluster.GetDefaultReplicas(),
		Settings:   settings.Values,
		Compacting: &settings.IsCompacting,
	}
	for _, p := range partitions {
		t.FirstOffsets = append(t.FirstOffsets, starts[p.TopicPartition])
	}
	return t, nil
}

// Following returns the topics that have not been promoted.
func Following(topics []*multiraftv1.MirroredTopic) []*multiraftv1.MirroredTopic {
	return slices.DeleteFunc(slices.Clone(topics), (*multiraftv1.MirroredTopic).GetPromoted)
}

// AppendMillis returns the append time for the copy of an item, or 0 for the current time. A record
// then never counts as older here than at the source.
func (c *Pair) AppendMillis(it convert.Item, sourceRetainsByTimestamp bool) int64 {
	storedAt, hasAppendTime := client.StoredAt(it.Source.LeaderEpoch)
	switch {
	case !c.storesAppendTimes.Load():
		return 0
	case it.Batch == nil:
		return 1 // append times never decrease, so a gap takes that of the batch before it
	case sourceRetainsByTimestamp:
		return max(0, it.Source.MaxTimestampMillis)
	case hasAppendTime:
		return storedAt.UnixMilli() + 999 // the source has rounded it down to the second
	}
	return 0
}

// AppendGap advances the end of a partition without storing records.
func (c *Pair) AppendGap(ctx context.Context, topicID uint64, partition uint32, from, to int64) error {
	return c.Local.Mirrors().Append(ctx, 0, []*multiraftv1.AppendItem{{
		TopicId:        topicID,
		Partition:      partition,
		Content:        &multiraftv1.AppendItem_SkipTo{SkipTo: to},
		ExpectedOffset: &from,
		KeepOffsets:    true,
		AppendTimeMs:   c.AppendMillis(convert.Item{}, false),
	}})
}
