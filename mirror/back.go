package mirror

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// backQuietPeriod is how long Back watches for producers, and waits for new settings to spread.
	backQuietPeriod = 2 * time.Second
	// concurrentReturnsMax limits the memory of Back. A partition holds one response from each
	// cluster and one batch.
	concurrentReturnsMax = 4
)

// BackResult describes a call of Back. Its problems are expired tombstones, and consumer groups
// that need another call.
type BackResult struct {
	Topics []BackTopic `json:"topics"`
	Groups []string    `json:"groups"` // the consumer groups that can resume at the source
	Findings
}

// BackTopic counts the records after a topic's cut.
type BackTopic struct {
	Topic    string `json:"topic"`
	Copied   int64  `json:"copied"`
	Verified int64  `json:"verified"` // records that an earlier call had copied
}

// rollback holds the state of one call of Back.
type rollback struct {
	*clusters.Pair
	topics []*backTopic
	result BackResult
}

type backTopic struct {
	*multiraftv1.MirroredTopic
	described     *multiraftv1.DescribeResponse
	batchBytesMax int // the source's limit
	partitions    []*backPartition
}

// Back copies the records after the cut to the source, and then the committed offsets. Without
// names, it selects all topics mirrored from the source. It can be interrupted and repeated.
//
// The result is never nil. After an error, its notes list the settings that were changed.
func Back(ctx context.Context, c *clusters.Pair, names []string) (*BackResult, error) {
	r := &rollback{Pair: c, result: BackResult{[]BackTopic{}, []string{}, newFindings()}}
	if err := r.selectTopics(ctx, names); err != nil {
		return &r.result, err
	}
	return &r.result, r.run(ctx)
}

func (r *rollback) run(ctx context.Context) error {
	// Neither cluster changes until all partitions have passed these checks.
	open, err := r.listLocalTransactions(ctx)
	if err != nil {
		return err
	}
	if err := r.requireQuiet(ctx, backQuietPeriod); err != nil {
		return err
	}
	if err := r.checkNoPendingOffsets(ctx, open); err != nil {
		return err
	}
	if err := r.forEachPartition(ctx, (*backPartition).verify); err != nil {
		return err
	}

	for _, t := range r.topics {
		if err := r.prepare(ctx, t); err != nil {
			return fmt.Errorf("prepare topic %s: %w", t.GetName(), err)
		}
	}

	groups, err := r.readLocalGroups(ctx)
	if err != nil {
		return err
	}
	if err := r.requireQuiet(ctx, backQuietPeriod); err != nil {
		return err
	}
	if err := r.forEachPartition(ctx, (*backPartition).copyRecords); err != nil {
		return err
	}
	if err := r.requireQuiet(ctx, 0); err != nil {
		return err
	}

	r.summarize()
	if err := r.commitGroups(ctx, groups); err != nil {
		return err
	}
	if err := r.recordReturn(ctx); err != nil {
		return fmt.Errorf("record the return in this cluster: %w", err)
	}
	return nil
}

func (r *rollback) selectTopics(ctx context.Context, names []string) error {
	meta, mirrors, err := r.DescribeBoth(ctx)
	if err != nil {
		return err
	}

	selected, err := selectMirrors(mirrors, names, meta.ClusterID)
	if err != nil {
		return err
	}

	for _, m := range selected {
		if !m.GetPromoted() {
			r.result.addNote("topic "+m.GetName(), "the topic was not promoted, so only offsets go back", "")
		}
		if err := r.addTopic(ctx, meta, m); err != nil {
			return fmt.Errorf("topic %s: %w", m.GetName(), err)
		}
	}

	if err := r.noteQueues(ctx); err != nil {
		return err
	}
	return r.noteUnmirroredTopics(ctx, mirrors)
}

func (r *rollback) addTopic(ctx context.Context, meta *source.Metadata, m *multiraftv1.MirroredTopic) error {
	from, err := meta.SourceOf(m)
	if err != nil {
		return err
	}
	if m.GetPromoted() && len(from.Leaders) > int(m.GetPartitions()) {
		return fmt.Errorf("the source has %d partitions; add the missing ones here first", len(from.Leaders))
	}
	if slices.ContainsFunc(m.GetFaults(), (*multiraftv1.MirrorFault).GetDiverged) {
		return fmt.Errorf("the copy has diverged from cluster %s; name the other topics", meta.ClusterID)
	}

	t := &backTopic{MirroredTopic: m}
	if err := r.refresh(ctx, t); err != nil {
		return err
	}

	for i := range t.described.GetPartitions() {
		t.partitions = append(t.partitions, newBackPartition(r.Pair, t, i, i >= len(from.Leaders)))
	}
	r.topics = append(r.topics, t)
	return nil
}

func (r *rollback) noteUnmirroredTopics(ctx context.Context, mirrors *multiraftv1.ListMirrorsResponse) error {
	isMirrored := map[string]bool{}
	for _, t := range mirrors.GetTopics() {
		isMirrored[t.GetName()] = true
	}

	local, err := listLocalTopics(ctx, r.Pair)
	for _, t := range local {
		if !isMirrored[t.GetName()] {
			r.result.addNote("topic "+t.GetName(), "the topic was created in this cluster, and stays here",
				"if the source needs it, copy it with MirrorMaker 2")
		}
	}
	return err
}

// refresh describes t again. It returns an error if a producer has written since the last call.
func (r *rollback) refresh(ctx context.Context, t *backTopic) error {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	now, err := r.Local.Describe(ctx, t.GetName(), true)
	if err != nil {
		return err
	}

	isOpen := func(p *multiraftv1.PartitionInfo) bool { return p.GetLastStableOffset() < p.GetHighWatermark() }
	hasSameEnd := func(a, b *multiraftv1.PartitionInfo) bool { return a.GetHighWatermark() == b.GetHighWatermark() }
	switch {
	case now.GetTopicId() != t.GetTopicId():
		return clusters.ErrLocalTopicReplaced
	case slices.ContainsFunc(now.GetPartitions(), isOpen):
		return fmt.Errorf("%w; %s", clusters.ErrOpenTransaction, clusters.Diagnose(clusters.ErrOpenTransaction).Advice)
	case t.described == nil, now.GetFollowing():
	case !slices.EqualFunc(t.described.GetPartitions(), now.GetPartitions(), hasSameEnd):
		return errStillWriting
	}

	t.described = now
	return nil
}

func (r *rollback) requireQuiet(ctx context.Context, period time.Duration) error {
	if !async.Sleep(ctx, period) {
		return ctx.Err()
	}

	for _, t := range r.topics {
		if err := r.refresh(ctx, t); err != nil {
			return fmt.Errorf("topic %s: %w", t.GetName(), err)
		}
	}
	return nil
}

// forEachPartition calls f for the partitions of the promoted topics, until a call fails.
func (r *rollback) forEachPartition(ctx context.Context, f func(*backPartition, context.Context) error) error {
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(concurrentReturnsMax)
	for _, t := range r.topics {
		if !t.GetPromoted() {
			continue
		}

		for _, p := range t.partitions {
			calls.Go(func() error {
				if err := f(p, ctx); err != nil {
					return fmt.Errorf("copy %v back: %w", p.TopicPartition, err)
				}
				return nil
			})
		}
	}
	return calls.Wait()
}

func (r *rollback) summarize() {
	for _, t := range r.topics {
		total := BackTopic{Topic: t.GetName()}
		for _, p := range t.partitions {
			total.Copied += p.copied
			total.Verified += p.verified
			if p.start() > p.cut {
				r.result.addNote(p.String(),
					fmt.Sprintf("offsets %d to %d were deleted here, and did not go back", p.cut, p.start()-1),
					"if you need these records, restore them from a backup")
			}
			if p.hasExpiredTombstones {
				r.result.addProblem(p.String(),
					"tombstones after the cut have expired here, so the source may keep keys that were deleted",
					"after the last mrctl mirror back, which reports this every time, compare the keys of the "+
						"two topics, and produce a tombstone at the source for each extra key")
			}
			if p.hasLaterRecords {
				r.result.addNote(p.String(), "the source also has later records from other producers", "")
			}
		}
		r.result.Topics = append(r.result.Topics, total)
	}
}
