package copier

import (
	"context"

	"golang.org/x/sync/semaphore"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// concurrentAppendsMax limits the partitions that convert records or hold many of them.
	concurrentAppendsMax = 32
	// A partition with few records needs only a part of an append slot, one for each slotPartBytes.
	// Otherwise the duration of an append would limit the rate of small appends.
	partsPerSlot  = 32
	slotPartBytes = 4 << 10
)

// pipeline holds what the copiers of all partitions share.
type pipeline struct {
	*clusters.Pair
	fetcher    *source.Fetcher
	streams    client.AppendStreams
	keepsTimes bool // records get their append times from the source
	// slotsAfterTimeout keeps the partitions that are unavailable here from delaying the others.
	slots, slotsAfterTimeout slots
}

func newPipeline(ctx context.Context, pair *clusters.Pair, cfg Config) *pipeline {
	return &pipeline{
		Pair:              pair,
		fetcher:           source.NewFetcher(ctx, pair.Source, cfg.BytesPerSecond),
		keepsTimes:        !cfg.Omissions.NoRecordTimes,
		slots:             newSlots(concurrentAppendsMax),
		slotsAfterTimeout: newSlots(bounded.ConcurrentRequestsMax),
	}
}

// wait returns when the goroutines of p have ended. The context of newPipeline must have ended,
// and so must the partitions' goroutines.
func (p *pipeline) wait() {
	p.fetcher.Wait()
	p.streams.Close()
}

// slots limits how many partitions start an attempt, and how many append.
type slots struct{ starts, appends *semaphore.Weighted }

func newSlots(appends int64) slots {
	return slots{semaphore.NewWeighted(bounded.ConcurrentRequestsMax), semaphore.NewWeighted(appends * partsPerSlot)}
}

// appendSlot is a partition's share of the memory for converted records.
type appendSlot struct {
	appends *semaphore.Weighted
	parts   int64
}

// acquireAppend waits for a whole slot, because the size of the records is known only after their
// conversion. The caller must release the slot.
func (s slots) acquireAppend(ctx context.Context) (*appendSlot, error) {
	if err := s.appends.Acquire(ctx, partsPerSlot); err != nil {
		return nil, err
	}
	return &appendSlot{s.appends, partsPerSlot}, nil
}

// shrinkTo releases the parts of the slot that the items do not need.
func (s *appendSlot) shrinkTo(items []convert.Item) {
	bytes := 0
	for _, it := range items {
		bytes += len(it.Batch)
	}

	needed := min(s.parts, int64(1+bytes/slotPartBytes))
	s.appends.Release(s.parts - needed)
	s.parts = needed
}

func (s *appendSlot) release() { s.appends.Release(s.parts) }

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
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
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
		if p.keepsTimes {
			appends[i].AppendTimeMs = p.AppendMillis(it, a.sourceRetainsByTimestamp)
		}
		if it.Batch == nil {
			appends[i].Content = &multiraftv1.AppendItem_SkipTo{SkipTo: it.End}
		}
	}
	return p.Local.Mirrors().AppendShared(ctx, &p.streams, a.localLeader, appends)
}
