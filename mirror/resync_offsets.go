package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
)

// ResyncedOffset describes what Resync does with one committed offset.
type ResyncedOffset struct {
	Group     string `json:"group"`
	Partition int    `json:"partition"`
	Before    int64  `json:"before"`
	After     *int64 `json:"after"` // nil if the offset is deleted
	// FollowsSource is true if After is the source's offset, which the copier keeps current.
	FollowsSource bool `json:"follows_source"`

	metadata string
	isLocal  bool // After must be committed, so that the copier leaves it alone
}

// planOffsets decides each committed offset of the topic. A consumer group that has moved to the
// mirror, or exists only here, keeps its own offsets, unless Back has taken them to the source. All
// others follow the source.
func (r *resync) planOffsets(ctx context.Context) error {
	here, err := r.DescribeLocalGroups(ctx, func(string) bool { return true })
	if err != nil {
		return err
	}

	usesTopic := func(p *multiraftv1.ConsumerPosition) bool { return p.GetTopicId() == r.described.GetTopicId() }
	here = slices.DeleteFunc(here, func(g *multiraftv1.DescribeConsumerGroupResponse) bool {
		return !slices.ContainsFunc(g.GetPositions(), usesTopic)
	})

	for _, name := range r.cfg.KeepGroups {
		isNamed := func(g *multiraftv1.DescribeConsumerGroupResponse) bool { return g.GetGroup() == name }
		if !slices.ContainsFunc(here, isNamed) {
			return fmt.Errorf("--keep-group: consumer group %q has no offset in the topic here", name)
		}
	}

	atSource, err := r.readSourceGroups(ctx, here)
	if err != nil {
		return err
	}

	isAtSource := map[string]bool{}
	for _, g := range atSource {
		isAtSource[g.Name] = len(g.Offsets) > 0
	}

	moved := r.movedGroups(here)
	r.plan.Offsets = []ResyncedOffset{}
	pairs := clusters.PairGroups([]*multiraftv1.MirroredTopic{r.mirrored}, atSource, here)
	for _, g := range pairs[r.mirrored.GetTopicId()] {
		for i, o := range g.Offsets {
			// In a topic that has not been following, a group may have gone back to the source.
			hasMoved := moved[groupPartition{g.Name, o.Partition}] && (r.isFollowing() || o.Local >= o.Source)
			isKept := (hasMoved || !isAtSource[g.Name]) && !r.mirrored.GetReturned()
			if r.pending != nil { // the interrupted attempt has replaced the facts of its decision
				isKept = hasMoved && r.isFollowing() || r.pending.keeps(g.Name, o.Partition)
			}

			isKept = o.Origin != safety.Copied && (isKept || slices.Contains(r.cfg.KeepGroups, g.Name))
			if o.Local != safety.NoOffset {
				r.plan.Offsets = append(r.plan.Offsets, r.planOffset(g, i, isKept))
			}
		}
	}
	return r.checkConsumersStopped(here)
}

type groupPartition struct {
	group     string
	partition int
}

// movedGroups returns the offsets that were committed here while the topic followed. A later commit may
// be from a rehearsal, and keeping it would skip records.
func (r *resync) movedGroups(here clusters.LocalGroups) map[groupPartition]bool {
	from, to := r.mirrored.GetStartMs(), r.mirrored.GetPromotedMs()
	if r.isFollowing() {
		to = math.MaxInt64
	}

	moved := map[groupPartition]bool{}
	for _, g := range here {
		for _, p := range g.GetPositions() {
			if at := p.GetCommittedTimeMs(); p.GetTopicId() == r.mirrored.GetTopicId() && at >= from && at < to {
				moved[groupPartition{g.GetGroup(), int(p.GetPartition())}] = true
			}
		}
	}
	return moved
}

func (r *resync) readSourceGroups(ctx context.Context, here clusters.LocalGroups) ([]source.Group, error) {
	exists := map[string]bool{}
	for _, g := range here {
		exists[g.GetGroup()] = true
	}

	groups, err := r.Source.ConsumerGroups(ctx, func(name string) bool { return exists[name] },
		here.WithCopiedOffsets([]*multiraftv1.MirroredTopic{{TopicId: r.described.GetTopicId()}})...)
	for _, g := range groups {
		if g.Err != nil {
			err = cmp.Or(err, fmt.Errorf("consumer group %q: %w", g.Name, g.Err))
		}
	}
	return groups, err
}

func (r *resync) planOffset(g *clusters.GroupPair, index int, isKept bool) ResyncedOffset {
	o := g.Offsets[index]
	planned := ResyncedOffset{Group: g.Name, Partition: o.Partition, Before: o.Local}
	switch {
	case o.Partition >= min(len(r.sourceTopic.Leaders), len(r.scans)):
	case isKept:
		planned.After = new(o.Local)
		if r.plan.CopiesAgain {
			planned.After = new(r.scans[o.Partition].ResumeOffset(o.Local))
		}
		planned.metadata = g.Metadata[index].Local
		planned.isLocal = r.plan.CopiesAgain || !r.isFollowing() || o.Origin == safety.Earlier
	case o.Source != safety.NoOffset:
		planned.After, planned.FollowsSource = new(o.Source), true
	}
	return planned
}

// checkConsumersStopped protects running consumers, which would keep their positions in the old log.
func (r *resync) checkConsumersStopped(here clusters.LocalGroups) error {
	var running []string
	for _, g := range here {
		needsCommit := slices.ContainsFunc(r.plan.Offsets, func(o ResyncedOffset) bool {
			return o.Group == g.GetGroup() && o.isLocal
		})
		if len(g.GetMembers()) > 0 && (r.plan.CopiesAgain || needsCommit) {
			running = append(running, g.GetGroup())
		}
	}

	if len(running) > 0 {
		return fmt.Errorf("the consumer groups %s have members in this cluster; stop them, and run the command again",
			clusters.SummarizeNames(running))
	}
	return nil
}

// storeOffsets commits the offsets that consumer groups keep. The copier stores the others once their
// records are here.
func (r *resync) storeOffsets(ctx context.Context, topicID uint64) error {
	kept, deleted := clusters.OffsetsByName{}, clusters.OffsetsByName{}
	for _, o := range r.plan.Offsets {
		switch {
		case o.isLocal:
			kept.Add(o.Group, topicID, o.Partition, *o.After, o.metadata)
		case o.After == nil && !r.plan.CopiesAgain:
			deleted.Add(o.Group, topicID, o.Partition, coordinator.NoSourceOffset, "")
		}
	}

	errByGroup := r.CommitOffsets(ctx, kept)
	maps.Copy(errByGroup, r.CopyOffsets(ctx, deleted))
	if err := errors.Join(slices.Collect(maps.Values(errByGroup))...); err != nil {
		return fmt.Errorf("the topic follows the source, but offsets were not stored: %w; run the command again", err)
	}
	return nil
}
