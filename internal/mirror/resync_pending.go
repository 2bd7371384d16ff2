package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// PendingOffsets holds the offsets that consumer groups keep while Resync replaces their topic.
// Deleting a topic deletes its committed offsets, so the caller must store them meanwhile.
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

func (r *resync) storePending(replicas uint32) error {
	pending := &PendingOffsets{
		ClusterID:       r.mirrors.GetClusterId(),
		ReplacedTopicID: r.described.GetTopicId(),
		Replicas:        replicas,
	}
	for _, o := range r.plan.Offsets {
		if o.isLocal {
			pending.Offsets = append(pending.Offsets, PendingOffset{o.Group, o.Partition, *o.After, o.metadata})
		}
	}

	return r.cfg.Pending.Store(pending)
}

// finishEarlierAttempt completes a Resync that was interrupted after it had deleted the topic.
func (r *resync) finishEarlierAttempt(ctx context.Context) error {
	pending, err := r.cfg.Pending.Load()
	if err != nil || pending == nil {
		return err
	}
	if pending.ClusterID != r.mirrors.GetClusterId() {
		return fmt.Errorf("an interrupted resync in cluster %q has left offsets in this directory; "+
			"finish it first, or choose another directory with --save", pending.ClusterID)
	}

	current, err := r.describeLocal(ctx)
	if errors.Is(err, client.UnknownTopic) {
		current, err = r.createAfterInterruption(ctx, pending.Replicas)
	}
	if err == nil && current.GetTopicId() != pending.ReplacedTopicID {
		err = r.commitPending(ctx, pending, current.GetTopicId())
	}
	if err != nil {
		return fmt.Errorf("finish the interrupted resync: %w", err)
	}

	if r.mirrors, err = r.listMirrors(ctx); err != nil {
		return err
	}
	return r.cfg.Pending.Clear()
}

func (r *resync) createAfterInterruption(ctx context.Context, replicas uint32) (*multiraftv1.DescribeResponse, error) {
	next, err := r.planTopic(ctx, r.mirrors, r.sourceTopic)
	if err != nil {
		return nil, err
	}

	next.Replicas = replicas
	if _, err := r.createTopic(ctx, next); err != nil {
		return nil, err
	}
	return r.describeLocal(ctx)
}

// commitPending leaves alone the offsets that a consumer group has committed in the new topic.
func (r *resync) commitPending(ctx context.Context, pending *PendingOffsets, topicID uint64) error {
	here, err := r.describeLocalGroups(ctx, func(string) bool { return true })
	if err != nil {
		return err
	}

	hasOwn := map[groupPartition]bool{}
	for _, g := range here {
		for _, p := range g.GetPositions() {
			if p.GetTopicId() == topicID && p.Committed != nil && !p.GetCopied() {
				hasOwn[groupPartition{g.GetGroup(), int(p.GetPartition())}] = true
			}
		}
	}

	kept := offsetsByName{}
	for _, o := range pending.Offsets {
		if !hasOwn[groupPartition{o.Group, o.Partition}] {
			kept.add(o.Group, topicID, o.Partition, o.Offset, o.Metadata)
		}
	}
	return errors.Join(slices.Collect(maps.Values(r.commitOffsets(ctx, kept)))...)
}
