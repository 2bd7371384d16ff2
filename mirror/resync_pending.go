package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// PendingOffsets holds the offsets that consumer groups keep in a Resync. Its steps remove the
// offsets, or the evidence that they are to be kept, so the caller must store them meanwhile.
type PendingOffsets struct {
	ClusterID       string          `json:"cluster_id"`
	ReplacedTopicID uint64          `json:"replaced_topic_id"`
	Replicas        uint32          `json:"replicas"`
	Offsets         []PendingOffset `json:"offsets"`
}

// PendingOffset is one offset to commit in the new topic.
type PendingOffset struct {
	Group     string `json:"group"`
	Partition int    `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata"`
}

// PendingStore keeps PendingOffsets across a crash.
type PendingStore interface {
	// Load returns nil if nothing is stored.
	Load() (*PendingOffsets, error)
	Store(*PendingOffsets) error
	// Clear succeeds if nothing is stored.
	Clear() error
}

func (p *PendingOffsets) keeps(group string, partition int) bool {
	_, found := slices.BinarySearchFunc(p.Offsets, PendingOffset{Group: group, Partition: partition}, comparePending)
	return found
}

func comparePending(a, b PendingOffset) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Partition, b.Partition))
}

func (r *resync) storePending(context.Context) error {
	pending := &PendingOffsets{
		ClusterID:       r.mirrors.GetClusterId(),
		ReplacedTopicID: r.described.GetTopicId(),
		Replicas:        r.replicas,
	}
	for _, o := range r.plan.Offsets {
		if o.After != nil && !o.FollowsSource {
			pending.Offsets = append(pending.Offsets, PendingOffset{o.Group, o.Partition, *o.After, o.metadata})
		}
	}

	slices.SortFunc(pending.Offsets, comparePending)
	return r.cfg.Pending.Store(pending)
}

// loadPending finds out how far an earlier attempt has come. It leaves r.described nil if the topic
// does not exist.
func (r *resync) loadPending(ctx context.Context) (err error) {
	r.pending, err = r.cfg.Pending.Load()
	if err != nil || r.pending == nil {
		return err
	}
	if r.pending.ClusterID != r.mirrors.GetClusterId() {
		return fmt.Errorf("an interrupted resync in cluster %q has left offsets in this directory; "+
			"finish it first, or choose another directory with --save", r.pending.ClusterID)
	}

	r.described, err = r.describeLocal(ctx)
	if err != nil && !errors.Is(err, client.UnknownTopic) {
		return err
	}

	r.plan.Finishes = r.described.GetTopicId() != r.pending.ReplacedTopicID
	following := clusters.Following(r.mirrors.GetTopics())
	isFollowing := slices.ContainsFunc(following, func(t *multiraftv1.MirroredTopic) bool {
		return t.GetTopicId() == r.pending.ReplacedTopicID
	})
	if !r.plan.Finishes && !isFollowing {
		r.pending = nil // the attempt changed nothing, or the topic has been promoted since
	}
	return nil
}

// planFinish leaves alone the offsets that a consumer group has committed in the new topic.
func (r *resync) planFinish(ctx context.Context) error {
	here, err := r.DescribeLocalGroups(ctx, func(string) bool { return true })
	if err != nil {
		return err
	}

	current := map[groupPartition]*multiraftv1.ConsumerPosition{}
	for _, g := range here {
		for _, p := range g.GetPositions() {
			if p.GetTopicId() == r.described.GetTopicId() && p.Committed != nil {
				current[groupPartition{g.GetGroup(), int(p.GetPartition())}] = p
			}
		}
	}

	r.plan.CopiesAgain, r.plan.Offsets = true, []ResyncedOffset{}
	for _, o := range r.pending.Offsets {
		if p := current[groupPartition{o.Group, o.Partition}]; p == nil || p.GetCopied() {
			r.plan.Offsets = append(r.plan.Offsets, ResyncedOffset{
				Group: o.Group, Partition: o.Partition, Before: o.Offset, After: &o.Offset,
				metadata: o.Metadata, isLocal: true,
			})
		}
	}
	return r.checkConsumersStopped(here)
}

func (r *resync) finishEarlierAttempt(ctx context.Context) error {
	topicID := r.described.GetTopicId()
	if r.described == nil {
		next, err := r.PlanTopic(ctx, r.mirrors, r.sourceTopic)
		if err != nil {
			return err
		}

		next.Replicas = cmp.Or(r.pending.Replicas, next.Replicas)
		created, err := r.createTopic(ctx, next)
		if err != nil {
			return err
		}
		topicID = created.GetTopicId()
	}

	if err := r.storeOffsets(ctx, topicID); err != nil {
		return err
	}
	return r.cfg.Pending.Clear()
}
