package copier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	retryPauseMin = 250 * time.Millisecond
	// retryPauseMax is also the pause after a conflict, which leaves the partition to another
	// copier.
	retryPauseMax = 5 * time.Second
)

// partitionCopier copies the records of one partition.
type partitionCopier struct {
	*pipeline
	topic   *multiraftv1.MirroredTopic
	index   int
	limits  clusters.SizeLimits
	tracker partitionTracker
}

func (p *partitionCopier) currentSlots() slots {
	if errors.Is(p.tracker.status().failure.err, context.DeadlineExceeded) {
		return p.slotsAfterTimeout
	}
	return p.slots
}

// run copies records until ctx ends or the partition has diverged.
func (p *partitionCopier) run(ctx context.Context) {
	for {
		err := p.copyUntilError(ctx)
		if clusters.IsDiverged(err) {
			err = p.recordDivergence(ctx, err)
			if err == nil {
				p.tracker.setDiverged()
				return
			}
		}

		pause := retryPauseMax
		if errors.Is(err, client.OffsetInUse) {
			p.tracker.setResult(nil)
		} else {
			pause = min(pause, retryPauseMin+p.tracker.setResult(err)/2)
		}

		if !async.Sleep(ctx, pause) {
			return
		}
	}
}

// recordDivergence stores the first offset at which the logs differ. It returns client.OffsetInUse if
// an operator has skipped records since this copier started, which explains the difference.
func (p *partitionCopier) recordDivergence(ctx context.Context, cause error) error {
	ctx, cancel := context.WithTimeout(ctx, clusters.ComparisonTimeout)
	defer cancel()

	mirrors, listErr := p.ListMirrors(ctx)
	_, from, findErr := p.findSource(ctx)
	if err := cmp.Or(listErr, findErr); err != nil {
		return fmt.Errorf("%w; %w", cause, err)
	}

	c := clusters.NewComparison(p.topic, from, p.limits)
	for _, t := range mirrors.GetTopics() {
		if t.GetTopicId() == c.TopicID &&
			clusters.SkippedRange(t, uint32(p.index)).GetToOffset() != c.Skipped.GetToOffset() {
			return client.OffsetInUse
		}
	}

	cause = p.FindFirstDifference(ctx, c, cause)
	first, _ := errors.AsType[*convert.DivergedError](cause)
	fault := &multiraftv1.MirrorFault{Diverged: true, FromOffset: first.Offset, ToOffset: first.Offset + 1}
	if err := p.recordFault(ctx, fault); err != nil {
		return fmt.Errorf("%w; %w", cause, err)
	}
	return nil
}

// copyAttempt is the state between two errors, during which the source has one leader epoch.
type copyAttempt struct {
	from         source.LedPartition
	localLeader  uint64
	cursor       *convert.Cursor
	sequencer    *convert.Sequencer
	subscription *source.Subscription
	// backlogEnd is the source's first high watermark, if the partition had records. No copier may have
	// watched the source's settings while the records below it arrived.
	backlogEnd int64

	sourceRetainsByTimestamp bool
}

// unknownBacklogEnd stands for copyAttempt.backlogEnd until the first response.
const unknownBacklogEnd = -1

func (p *partitionCopier) copyUntilError(ctx context.Context) error {
	a, err := p.startAttempt(ctx)
	if err != nil {
		return err
	}
	defer a.subscription.Close()

	for err == nil {
		select {
		case r := <-a.subscription.Results:
			err = p.handleResult(ctx, a, &r)
			p.fetcher.Release(&r)
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

func (p *partitionCopier) startAttempt(ctx context.Context) (*copyAttempt, error) {
	meta, from, err := p.findSource(ctx)
	if err != nil {
		return nil, err
	}

	starts := p.currentSlots().starts
	if err := starts.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer starts.Release(1)

	local, err := p.ReadLocalPartition(ctx, clusters.NewComparison(p.topic, from, p.limits))
	if err != nil {
		return nil, err
	}
	p.tracker.restart(local)

	a := &copyAttempt{
		from:        from,
		localLeader: local.Info.GetLeader(),
		cursor:      p.limits.NewCursor(local.Tail),
		sequencer:   convert.NewSequencer(rand.Uint64()),

		sourceRetainsByTimestamp: meta.RetainsByTimestamp(),
	}
	if local.Tail.End > local.Info.GetLogStart() {
		a.backlogEnd = unknownBacklogEnd
	}

	a.subscription = p.fetcher.Subscribe(source.FetchPosition{LedPartition: from, Offset: a.cursor.FetchOffset()})
	return a, nil
}

func (p *partitionCopier) findSource(
	ctx context.Context,
) (meta *source.Metadata, none source.LedPartition, err error) {
	meta, err = p.Source.Metadata(ctx, time.Second)
	if err != nil {
		return nil, none, err
	}

	t, err := meta.SourceOf(p.topic)
	switch {
	case err != nil:
		return nil, none, err
	case p.index >= len(t.Leaders):
		return nil, none, clusters.ErrExtraPartitions
	case t.Leaders[p.index].Broker < 0:
		return nil, none, source.ErrNoLeader
	}
	return meta, t.Partition(p.index), nil
}

func (p *partitionCopier) handleResult(ctx context.Context, a *copyAttempt, r *source.FetchResult) error {
	slot, err := p.currentSlots().acquireAppend(ctx)
	if err != nil {
		return err
	}
	defer slot.release()

	if errors.Is(r.Err, kerr.OffsetOutOfRange) {
		return p.skipDeletedRecords(ctx, a)
	}
	if r.Err != nil {
		return r.Err
	}

	p.tracker.setSourceEnd(r.HighWatermark)
	if a.backlogEnd == unknownBacklogEnd {
		a.backlogEnd = r.HighWatermark
	}

	items, convertErr := p.Convert(ctx, a.cursor, r.Fetched)
	slot.shrinkTo(items)
	if convertErr == nil {
		a.subscription.Request(a.cursor.FetchOffset()) // the next fetch overlaps with the append
	}
	if len(items) > 0 {
		p.tracker.setVerifiedEnd(items[0].Expected) // holds even if another copier stores the items first
	}
	if a.cursor.SawCompaction() && len(items) > 0 {
		if err := p.recordCompactedGap(ctx, items, items[0].Expected < a.backlogEnd); err != nil {
			return err
		}
	}

	if err := cmp.Or(p.store(ctx, a, items), convertErr); err != nil {
		return err
	}

	if a.cursor.IsVerified() {
		p.tracker.setVerifiedEnd(a.cursor.End())
		p.tracker.setAwaitsTransaction(r.AwaitsTransactionAt(a.cursor.End()))
		if len(items) > 0 || a.cursor.End() >= r.LastStableOffset {
			p.tracker.setResult(nil)
		}
	}
	return nil
}

// recordCompactedGap is called before the copy passes records that the source has compacted. The fault
// outlives the copier, which could not find the gap again.
func (p *partitionCopier) recordCompactedGap(ctx context.Context, items []convert.Item, isInBacklog bool) error {
	status := p.tracker.status()
	isRecorded := time.Since(status.compactedGapAt) < RoundInterval
	if isRecorded || !status.exceededTombstoneRetention() && !isInBacklog {
		return nil
	}

	err := p.recordFault(ctx, &multiraftv1.MirrorFault{
		Cause:      multiraftv1.MirrorGapCause_MIRROR_GAP_CAUSE_UNVERIFIED,
		FromOffset: items[0].Expected,
		ToOffset:   items[len(items)-1].End,
	})
	if err == nil {
		p.tracker.setCompactedGap()
	}
	return err
}

// skipDeletedRecords continues at the source's log start offset.
func (p *partitionCopier) skipDeletedRecords(ctx context.Context, a *copyAttempt) error {
	items, err := p.Source.HandleOutOfRange(ctx, a.from, a.cursor)
	if err != nil {
		return err
	}

	for _, skip := range items {
		// Another copier may have stored the records in time.
		local, err := p.ReadLocalPartition(ctx, clusters.NewComparison(p.topic, a.from, p.limits))
		if err != nil {
			return err
		}
		if local.Tail.End != skip.Expected {
			return client.OffsetInUse
		}

		missed := &multiraftv1.MirrorFault{FromOffset: skip.Expected, ToOffset: skip.End}
		if err := p.recordFault(ctx, missed); err != nil {
			return err
		}
	}

	a.subscription.Request(a.cursor.FetchOffset())
	return p.store(ctx, a, items)
}

func (p *partitionCopier) recordFault(ctx context.Context, fault *multiraftv1.MirrorFault) error {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	fault.Partition = uint32(p.index)
	return p.Local.Mirrors().RecordFault(ctx, p.topic.GetTopicId(), fault)
}
