package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/mirror/convert"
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
		if diverged, ok := errors.AsType[*convert.DivergedError](err); ok {
			fault := &multiraftv1.MirrorFault{
				Diverged:   true,
				FromOffset: diverged.Offset,
				ToOffset:   diverged.Offset + 1,
			}
			recordErr := p.recordFault(ctx, fault)
			if recordErr == nil {
				p.tracker.setDiverged()
				return
			}
			err = fmt.Errorf("%w; %w", err, recordErr)
		}

		pause := retryPauseMax
		if errors.Is(err, client.OffsetInUse) {
			p.tracker.setResult(nil)
		} else {
			pause = min(pause, retryPauseMin+p.tracker.setResult(err)/2)
		}

		if !sleep(ctx, pause) {
			return
		}
	}
}

// copyAttempt is the state between two errors, during which the source has one leader epoch.
type copyAttempt struct {
	from         sourcePartition
	localLeader  uint64
	cursor       *convert.Cursor
	sequencer    *convert.Sequencer
	subscription *subscription
}

func (p *partitionCopier) copyUntilError(ctx context.Context) error {
	a, err := p.startAttempt(ctx)
	if err != nil {
		return err
	}
	defer a.subscription.close()

	for err == nil {
		select {
		case r := <-a.subscription.results:
			err = p.handleResult(ctx, a, &r)
			p.fetcher.release(&r)
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

func (p *partitionCopier) startAttempt(ctx context.Context) (*copyAttempt, error) {
	from, err := p.findSource(ctx)
	if err != nil {
		return nil, err
	}

	starts := p.currentSlots().starts
	if err := starts.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer starts.Release(1)

	local, err := p.readLocalPartition(ctx, from.topicPartition, p.topic.GetTopicId())
	if err != nil {
		return nil, err
	}
	p.tracker.restart(local)

	a := &copyAttempt{
		from:        from,
		localLeader: local.info.GetLeader(),
		cursor:      convert.NewCursor(local.tail, p.batchBytesMax),
		sequencer:   convert.NewSequencer(rand.Uint64()),
	}
	a.subscription = p.fetcher.subscribe(fetchPosition{from, a.cursor.FetchOffset()})
	return a, nil
}

func (p *partitionCopier) findSource(ctx context.Context) (none sourcePartition, err error) {
	meta, err := p.source.metadata(ctx, time.Second)
	if err != nil {
		return none, err
	}

	t, err := meta.sourceOf(p.topic)
	switch {
	case err != nil:
		return none, err
	case p.index >= len(t.leaders):
		return none, errExtraPartitions
	case t.leaders[p.index].broker < 0:
		return none, errors.New("the partition has no leader at the source")
	}
	return t.partition(p.index), nil
}

func (p *partitionCopier) handleResult(ctx context.Context, a *copyAttempt, r *fetchResult) error {
	appends := p.currentSlots().appends
	if err := appends.Acquire(ctx, 1); err != nil {
		return err
	}
	defer appends.Release(1)

	if errors.Is(r.err, kerr.OffsetOutOfRange) {
		return p.skipDeletedRecords(ctx, a)
	}
	if r.err != nil {
		return r.err
	}

	p.tracker.setSourceEnd(r.HighWatermark)
	items, convertErr := p.convert(ctx, a.cursor, r.Fetched)
	if convertErr == nil {
		a.subscription.request(a.cursor.FetchOffset()) // the next fetch overlaps with the append
	}
	if len(items) > 0 {
		p.tracker.setVerifiedEnd(items[0].Expected) // holds even if another copier stores the items first
	}
	if a.cursor.SawCompaction() {
		p.tracker.checkTombstoneRetention()
	}

	if err := cmp.Or(p.store(ctx, a, items), convertErr); err != nil {
		return err
	}

	if a.cursor.IsVerified() {
		p.tracker.setVerifiedEnd(a.cursor.End())
		if len(items) > 0 || a.cursor.End() >= r.lastStableOffset {
			p.tracker.setResult(nil)
		}
	}
	return nil
}

// skipDeletedRecords continues at the source's log start offset.
func (p *partitionCopier) skipDeletedRecords(ctx context.Context, a *copyAttempt) error {
	items, err := p.source.handleOutOfRange(ctx, a.from, a.cursor)
	if err != nil {
		return err
	}

	for _, skip := range items {
		// Another copier may have stored the records in time.
		local, err := p.readLocalPartition(ctx, a.from.topicPartition, p.topic.GetTopicId())
		if err != nil {
			return err
		}
		if local.tail.End != skip.Expected {
			return client.OffsetInUse
		}

		missed := &multiraftv1.MirrorFault{FromOffset: skip.Expected, ToOffset: skip.End}
		if err := p.recordFault(ctx, missed); err != nil {
			return err
		}
	}

	a.subscription.request(a.cursor.FetchOffset())
	return p.store(ctx, a, items)
}

func (p *partitionCopier) recordFault(ctx context.Context, fault *multiraftv1.MirrorFault) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	fault.Partition = uint32(p.index)
	return p.local.Mirrors().RecordFault(ctx, p.topic.GetTopicId(), fault)
}
