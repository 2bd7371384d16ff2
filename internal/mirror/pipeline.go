package mirror

import (
	"context"

	"golang.org/x/sync/semaphore"

	"github.com/multiraftd/multiraftd/internal/mirror/convert"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// concurrentAppendsMax limits the partitions that hold converted records.
const concurrentAppendsMax = 32

// pipeline holds what the copiers of all partitions share.
type pipeline struct {
	*Clusters
	fetcher *fetcher
	// slotsAfterTimeout keeps the partitions that are unavailable here from delaying the others.
	slots, slotsAfterTimeout slots
	batchBytesMax            int
}

func newPipeline(ctx context.Context, clusters *Clusters, bytesPerSecond, batchBytesMax int) *pipeline {
	return &pipeline{
		Clusters:          clusters,
		fetcher:           newFetcher(ctx, clusters.source, bytesPerSecond),
		slots:             newSlots(concurrentAppendsMax),
		slotsAfterTimeout: newSlots(concurrentRequestsMax),
		batchBytesMax:     batchBytesMax,
	}
}

// wait returns when the goroutines of p have ended. The context of newPipeline must have ended.
func (p *pipeline) wait() { p.fetcher.goroutines.Wait() }

// slots limits how many partitions start an attempt, and how many append.
type slots struct{ starts, appends *semaphore.Weighted }

func newSlots(appends int64) slots {
	return slots{semaphore.NewWeighted(concurrentRequestsMax), semaphore.NewWeighted(appends)}
}

func (p *partitionCopier) store(ctx context.Context, a *copyAttempt, items []convert.Item) error {
	for len(items) > 0 {
		together, rest := a.sequencer.Take(items)
		if err := p.send(ctx, a, together); err != nil {
			return err
		}
		items = rest
	}
	return nil
}

func (p *partitionCopier) send(ctx context.Context, a *copyAttempt, items []convert.Item) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	appends := make([]*multiraftv1.AppendItem, len(items))
	for i, it := range items {
		appends[i] = &multiraftv1.AppendItem{
			TopicId:        p.topic.GetTopicId(),
			Partition:      uint32(p.index),
			Content:        &multiraftv1.AppendItem_Batch{Batch: it.Batch},
			ExpectedOffset: &items[i].Expected,
			KeepOffsets:    true,
			KeepTimestamps: true,
		}
		if it.Batch == nil {
			appends[i].Content = &multiraftv1.AppendItem_SkipTo{SkipTo: it.End}
		}
	}
	return p.local.Mirrors().Append(ctx, a.localLeader, appends)
}
