package clusters

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
)

const offsetsPerRequest = 1000

// LocalGroups holds consumer groups of this cluster, sorted by name.
type LocalGroups []*multiraftv1.DescribeConsumerGroupResponse

// DescribeLocalGroups returns the selected consumer groups of this cluster, with their offsets.
func (c *Pair) DescribeLocalGroups(ctx context.Context, selects func(string) bool) (LocalGroups, error) {
	listCtx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	listed, err := c.Local.ListConsumerGroups(listCtx)
	if err != nil {
		return nil, err
	}

	listed = slices.DeleteFunc(listed, func(g *multiraftv1.ConsumerGroupSummary) bool { return !selects(g.GetGroup()) })
	groups := make(LocalGroups, len(listed))
	errs := bounded.ForEach(ctx, listed, func(
		ctx context.Context, i int, g *multiraftv1.ConsumerGroupSummary,
	) (err error) {
		groups[i], err = c.Local.Mirrors().DescribeOffsets(ctx, g.GetGroup())
		if errors.Is(err, client.UnknownConsumerGroup) {
			return nil // deleted since the listing
		}
		return err
	})
	return groups, cmp.Or(errs...)
}

// WithCopiedOffsets returns the idle consumer groups that have a copied offset in a following topic.
func (all LocalGroups) WithCopiedOffsets(topics []*multiraftv1.MirroredTopic) (names []string) {
	isFollowing := map[uint64]bool{}
	for _, t := range Following(topics) {
		isFollowing[t.GetTopicId()] = true
	}

	isCopied := func(p *multiraftv1.ConsumerPosition) bool { return p.GetCopied() && isFollowing[p.GetTopicId()] }
	for _, g := range all {
		if len(g.GetMembers()) == 0 && slices.ContainsFunc(g.GetPositions(), isCopied) {
			names = append(names, g.GetGroup())
		}
	}
	return names
}

// GroupPair holds the committed offsets of one consumer group in one topic, in both clusters.
type GroupPair struct {
	safety.Group
	Metadata []OffsetMetadata // of each element of Offsets
}

// OffsetMetadata holds the metadata of a committed offset in both clusters.
type OffsetMetadata struct{ Source, Local string }

// GroupPairs holds the consumer groups of topics by topic ID, sorted by name.
type GroupPairs map[uint64][]*GroupPair

// PairGroups omits the consumer groups whose offsets could not be read at the source.
func PairGroups(topics []*multiraftv1.MirroredTopic, atSource []source.Group, here LocalGroups) GroupPairs {
	byName := map[string]*multiraftv1.MirroredTopic{}
	for _, t := range topics {
		byName[t.GetName()] = t
	}

	type sides struct {
		source source.Group
		local  *multiraftv1.DescribeConsumerGroupResponse
	}
	groups := map[string]sides{}
	for _, g := range atSource {
		groups[g.Name] = sides{source: g}
	}
	for _, g := range here {
		groups[g.GetGroup()] = sides{groups[g.GetGroup()].source, g}
	}

	all := GroupPairs{}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if g := groups[name]; g.source.Err == nil {
			all.add(name, byName, &g.source, g.local)
		}
	}
	return all
}

func (all GroupPairs) add(
	name string, topics map[string]*multiraftv1.MirroredTopic, atSource *source.Group,
	local *multiraftv1.DescribeConsumerGroupResponse,
) {
	group := safety.Group{Name: name, HasMembers: len(local.GetMembers()) > 0, HasSourceMembers: atSource.HasMembers}
	indexes := map[source.TopicPartition]int{}
	find := func(t *multiraftv1.MirroredTopic, partition int32) (*safety.Offset, *OffsetMetadata) {
		id := t.GetTopicId()
		if len(all[id]) == 0 || all[id][len(all[id])-1].Name != name {
			all[id] = append(all[id], &GroupPair{Group: group})
		}

		g, at := all[id][len(all[id])-1], source.TopicPartition{Topic: t.GetName(), Partition: partition}
		if _, ok := indexes[at]; !ok {
			indexes[at] = len(g.Offsets)
			g.Offsets = append(g.Offsets,
				safety.Offset{Partition: int(partition), Source: safety.NoOffset, Local: safety.NoOffset})
			g.Metadata = append(g.Metadata, OffsetMetadata{})
		}
		return &g.Offsets[indexes[at]], &g.Metadata[indexes[at]]
	}

	for _, committed := range atSource.Offsets {
		if t := topics[committed.Topic]; t != nil && committed.Partition >= 0 {
			o, metadata := find(t, committed.Partition)
			o.Source, metadata.Source = committed.Offset, committed.Metadata
		}
	}

	for _, p := range local.GetPositions() {
		if t := topics[p.GetTopic()]; t.GetTopicId() == p.GetTopicId() && p.Committed != nil {
			o, metadata := find(t, int32(p.GetPartition()))
			o.Local, o.Origin, metadata.Local = p.GetCommitted(), originOf(p, t), p.GetMetadata()
			o.HasOtherMetadata = metadata.Local != metadata.Source
		}
	}
}

func originOf(p *multiraftv1.ConsumerPosition, t *multiraftv1.MirroredTopic) safety.Origin {
	switch {
	case p.Copied == nil:
		return safety.UnknownOrigin
	case p.GetCopied():
		return safety.Copied
	case p.GetCommittedTimeMs() < t.GetStartMs():
		return safety.Earlier
	}
	return safety.Moved
}

// GroupsOf returns the input of safety.Assess for a topic.
func (all GroupPairs) GroupsOf(topicID uint64) (groups []safety.Group) {
	for _, g := range all[topicID] {
		groups = append(groups, g.Group)
	}
	return groups
}

// OffsetsByName collects offsets to commit, by consumer group.
type OffsetsByName map[string][]*multiraftv1.OffsetToCommit

// Add appends an offset to those of a consumer group.
func (all OffsetsByName) Add(group string, topicID uint64, partition int, offset int64, metadata string) {
	all[group] = append(all[group],
		&multiraftv1.OffsetToCommit{TopicId: topicID, Partition: uint32(partition), Offset: offset, Metadata: metadata})
}

// DeletedAtSource returns the requests that delete the copied offsets that the source no longer has.
// Deleting a consumer group is a usual way to read a topic again.
func (all GroupPairs) DeletedAtSource() OffsetsByName {
	deleted := OffsetsByName{}
	for id, groups := range all {
		for _, g := range groups {
			for _, o := range g.Offsets {
				if o.Source == safety.NoOffset && o.Origin == safety.Copied && !g.HasMembers {
					deleted.Add(g.Name, id, o.Partition, coordinator.NoSourceOffset, "")
				}
			}
		}
	}
	return deleted
}

// CopyOffsets stores offsets as copied ones, and returns the errors by consumer group.
func (c *Pair) CopyOffsets(ctx context.Context, offsets OffsetsByName) map[string]error {
	return offsets.forEachGroup(ctx, func(ctx context.Context, name string) error {
		_, err := CopyGroupOffsets(ctx, c.Local, name, offsets[name])
		return err
	})
}

// CommitOffsets is like CopyOffsets, but stores them as the consumer groups' own.
func (c *Pair) CommitOffsets(ctx context.Context, offsets OffsetsByName) map[string]error {
	return offsets.forEachGroup(ctx, func(ctx context.Context, name string) error {
		return c.Local.CommitOffsets(ctx, name, offsets[name]...)
	})
}

func (all OffsetsByName) forEachGroup(ctx context.Context, f func(context.Context, string) error) map[string]error {
	names := slices.Collect(maps.Keys(all))
	failed := map[string]error{}
	errs := bounded.ForEach(ctx, names, func(ctx context.Context, _ int, name string) error { return f(ctx, name) })
	for i, err := range errs {
		if err != nil {
			failed[names[i]] = err
		}
	}
	return failed
}

// CopyGroupOffsets stores one consumer group's offsets as copied ones. It reports whether the group
// has moved to this cluster.
func CopyGroupOffsets(
	ctx context.Context, local *client.Client, group string, offsets []*multiraftv1.OffsetToCommit,
) (hasMoved bool, err error) {
	for chunk := range slices.Chunk(offsets, offsetsPerRequest) {
		moved, err := local.Mirrors().CopyOffsets(ctx, group, chunk)
		if err != nil {
			return hasMoved, err
		}
		hasMoved = hasMoved || moved
	}
	return hasMoved, nil
}
