package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/mirror/safety"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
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
// mirror, or exists only here, keeps its own offsets. All others follow the source.
func (r *resync) planOffsets(ctx context.Context) error {
	here, err := r.describeLocalGroups(ctx, func(string) bool { return true })
	if err != nil {
		return err
	}

	usesTopic := func(p *multiraftv1.ConsumerPosition) bool { return p.GetTopicId() == r.described.GetTopicId() }
	here = slices.DeleteFunc(here, func(g *multiraftv1.DescribeConsumerGroupResponse) bool {
		return !slices.ContainsFunc(g.GetPositions(), usesTopic)
	})

	// Every commit in a topic that did not follow is from before it begins to follow.
	topic := proto.CloneOf(r.mirrored)
	if !r.isFollowing() {
		topic.StartMs = math.MaxInt64
	}

	atSource, err := r.readSourceGroups(ctx, here)
	if err != nil {
		return err
	}

	r.plan.Offsets = []ResyncedOffset{}
	for _, g := range pairGroups([]*multiraftv1.MirroredTopic{topic}, atSource, here)[topic.GetTopicId()] {
		for i, o := range g.Offsets {
			if o.Local != safety.NoOffset {
				r.plan.Offsets = append(r.plan.Offsets, r.planOffset(g, i))
			}
		}
	}
	return r.checkConsumersStopped(here)
}

func (r *resync) readSourceGroups(ctx context.Context, here localGroups) ([]sourceGroup, error) {
	exists := map[string]bool{}
	for _, g := range here {
		exists[g.GetGroup()] = true
	}

	groups, err := r.source.consumerGroups(ctx, func(name string) bool { return exists[name] },
		here.withCopiedOffsets([]*multiraftv1.MirroredTopic{{TopicId: r.described.GetTopicId()}})...)
	for _, g := range groups {
		if g.err != nil {
			err = cmp.Or(err, fmt.Errorf("consumer group %q: %w", g.name, g.err))
		}
	}
	return groups, err
}

func (r *resync) planOffset(g *groupPair, index int) ResyncedOffset {
	o := g.Offsets[index]
	planned := ResyncedOffset{Group: g.Name, Partition: o.Partition, Before: o.Local}
	switch {
	case o.Partition >= min(len(r.sourceTopic.leaders), len(r.scans)):
	case o.Origin == safety.Moved || o.Origin == safety.Earlier && o.Source == safety.NoOffset:
		planned.After = new(o.Local)
		if r.plan.CopiesAgain {
			planned.After = new(r.scans[o.Partition].resumeOffset(o.Local))
		}
		planned.metadata = g.metadata[index].local
		planned.isLocal = r.plan.CopiesAgain || o.Origin == safety.Earlier
	case o.Source != safety.NoOffset:
		planned.After, planned.FollowsSource = new(o.Source), true
	}
	return planned
}

// checkConsumersStopped protects running consumers, which would keep their positions in the old log.
func (r *resync) checkConsumersStopped(here localGroups) error {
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
			summarizeNames(running))
	}
	return nil
}

// storeOffsets commits the offsets that consumer groups keep. The copier stores the others once their
// records are here.
func (r *resync) storeOffsets(ctx context.Context, topicID uint64) error {
	kept := offsetsByName{}
	for _, o := range r.plan.Offsets {
		if o.isLocal {
			kept.add(o.Group, topicID, o.Partition, *o.After, o.metadata)
		}
	}

	names := slices.Sorted(maps.Keys(kept))
	err := errors.Join(forEach(ctx, names, func(ctx context.Context, _ int, name string) error {
		return r.local.CommitOffsets(ctx, name, kept[name]...)
	})...)
	if err != nil {
		return fmt.Errorf("the topic follows the source, but offsets were not kept; "+
			"set them as listed with mrctl consumer reset: %w", err)
	}
	return nil
}
