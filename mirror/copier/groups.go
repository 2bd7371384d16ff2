package copier

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// offsetsByGroup converts the source's offsets in the topics that topicIDs lists. It omits the
// consumer groups that have none there.
func offsetsByGroup(groups []source.Group, topicIDs map[string]uint64) map[string][]*multiraftv1.OffsetToCommit {
	byGroup := map[string][]*multiraftv1.OffsetToCommit{}
	for _, g := range groups {
		for _, o := range g.Offsets {
			if id, ok := topicIDs[o.Topic]; ok {
				byGroup[g.Name] = append(byGroup[g.Name], &multiraftv1.OffsetToCommit{
					TopicId:   id,
					Partition: uint32(o.Partition),
					Offset:    o.Offset,
					Metadata:  o.Metadata,
				})
			}
		}
	}
	return byGroup
}

// storedGroup is the result of storing a consumer group's offsets.
type storedGroup struct {
	offsets  []*multiraftv1.OffsetToCommit // as read from the source; nil unless all were stored
	hasMoved bool
	err      error
}

// storeOffsets stores the offsets of a checkpoint that has been reached.
func storeOffsets(
	ctx context.Context, local *client.Client, c *convert.Checkpoint,
	progressOf func(convert.Partition) convert.Progress,
) map[string]storedGroup {
	names := slices.Collect(maps.Keys(c.Offsets))
	results := make([]storedGroup, len(names))
	errs := bounded.ForEach(ctx, names, func(ctx context.Context, i int, name string) (err error) {
		offsets := c.OffsetsToStore(name, progressOf)
		results[i].hasMoved, err = clusters.CopyGroupOffsets(ctx, local, name, offsets)
		if err == nil && len(offsets) == len(c.Offsets[name]) {
			results[i].offsets = c.Offsets[name]
		}
		return err
	})

	stored := map[string]storedGroup{}
	for i, name := range names {
		results[i].err = errs[i]
		stored[name] = results[i]
	}
	return stored
}

// groupTracker derives the state of each consumer group.
type groupTracker struct {
	stored       map[string]storedGroup // as of the last checkpoint that was reached
	failures     map[string]failure
	waitingSince map[string]time.Time
}

// buildReports compares the source's current offsets with the stored ones.
func (t *groupTracker) buildReports(
	groups []source.Group, current map[string][]*multiraftv1.OffsetToCommit, explainWait func(*source.Group) string,
) (reports []*multiraftv1.MirrorGroupReport) {
	failures := map[string]failure{}
	waitingSince := map[string]time.Time{}
	for _, g := range groups {
		if g.Err == nil && len(current[g.Name]) == 0 {
			continue
		}

		stored := t.stored[g.Name]
		r := &multiraftv1.MirrorGroupReport{
			Group: clusters.ReportText(g.Name),
			State: stored.state(&g, current[g.Name]),
		}
		f := t.failures[g.Name].after(cmp.Or(g.Err, stored.err))
		if f.isDue() {
			r.Error = clusters.ReportText(f.err.Error())
		}

		if r.State == multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_WAITING {
			waitingSince[g.Name] = cmp.Or(t.waitingSince[g.Name], time.Now())
			r.WaitingMs = time.Since(waitingSince[g.Name]).Milliseconds()
			r.WaitingReason = clusters.ReportText(explainWait(&g))
			if f.err != nil {
				r.WaitingReason = clusters.ReportText(f.err.Error())
			}
		}

		failures[g.Name] = f
		reports = append(reports, r)
	}

	t.failures = failures
	t.waitingSince = waitingSince
	return reports
}

func (s *storedGroup) state(
	atSource *source.Group, current []*multiraftv1.OffsetToCommit,
) multiraftv1.MirrorGroupState {
	isEqual := func(a, b *multiraftv1.OffsetToCommit) bool { return proto.Equal(a, b) }
	switch {
	case s.hasMoved && atSource.HasMembers:
		return multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_ON_BOTH_SIDES
	case s.hasMoved:
		return multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_MOVED
	case atSource.HasMembers:
		return multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_AT_SOURCE
	case atSource.Err == nil && slices.EqualFunc(s.offsets, current, isEqual):
		return multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_READY
	}
	return multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_WAITING
}
