package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/sleep"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// logPair reads a partition and its source side by side, within their bounds at the opening.
type logPair struct {
	*Clusters
	comparison
	start, end             int64
	sourceStart, sourceEnd int64
	cleanEnd               int64 // compaction here may have removed records below this offset
}

// recordPair holds the committed records of one offset. One of them may be nil.
type recordPair struct {
	offset        int64
	local, source *client.Record
}

func (p recordPair) isMatch() bool {
	return p.local != nil && p.source != nil && isSameRecord(*p.local, *p.source)
}

func (c *Clusters) openLogPair(ctx context.Context, p comparison) (*logPair, error) {
	local, err := c.readLocalPartition(ctx, p)
	if err != nil {
		return nil, err
	}

	starts, startErr := c.Source.ListOffsets(ctx, source.LogStart, p.source)
	ends, endErr := c.Source.ListOffsets(ctx, source.HighWatermark, p.source)
	return &logPair{
		Clusters:    c,
		comparison:  p,
		start:       local.info.GetLogStart(),
		end:         local.tail.End,
		sourceStart: starts[p.source.TopicPartition],
		sourceEnd:   ends[p.source.TopicPartition],
		cleanEnd:    local.tail.CleanEnd,
	}, cmp.Or(startErr, endErr)
}

// mayLackRecord reports whether compaction here or an operator's skip explains a missing offset.
func (l *logPair) mayLackRecord(offset int64) bool {
	return offset < l.cleanEnd || offset >= l.skipped.GetFromOffset() && offset < l.skipped.GetToOffset()
}

// pairs yields the offsets in a range at which either log has a record. A pair is valid until the
// next one.
func (l *logPair) pairs(ctx context.Context, from, to int64) iter.Seq2[recordPair, error] {
	return func(yield func(recordPair, error) bool) {
		nextLocal, stopLocal := iter.Pull2(l.localRecords(ctx, max(from, l.start), min(to, l.end)))
		defer stopLocal()
		nextSource, stopSource := iter.Pull2(l.sourceRecords(ctx, max(from, l.sourceStart), min(to, l.sourceEnd)))
		defer stopSource()

		local, localErr, hasLocal := nextLocal()
		source, sourceErr, hasSource := nextSource()
		for hasLocal || hasSource {
			if err := cmp.Or(localErr, sourceErr); err != nil {
				yield(recordPair{}, err)
				return
			}

			var pair recordPair
			if hasLocal && (!hasSource || local.Offset <= source.Offset) {
				pair.offset, pair.local = local.Offset, &local
			}
			if hasSource && (!hasLocal || source.Offset <= local.Offset) {
				pair.offset, pair.source = source.Offset, &source
			}
			if !yield(pair, nil) {
				return
			}

			if pair.local != nil {
				local, localErr, hasLocal = nextLocal()
			}
			if pair.source != nil {
				source, sourceErr, hasSource = nextSource()
			}
		}
	}
}

func (l *logPair) localRecords(ctx context.Context, from, to int64) iter.Seq2[client.Record, error] {
	return func(yield func(client.Record, error) bool) {
		if from >= to {
			return
		}

		err := l.readLimiter.Wait(ctx)
		var r *client.Reader
		if err == nil {
			r, err = l.local.NewReader(ctx, l.comparison.source.Topic, client.ReadConfig{
				Partition:    uint32(l.comparison.source.Partition),
				From:         client.Offset(from),
				To:           client.Offset(to),
				RetryTimeout: temporaryErrorPeriod,
			})
		}
		if err != nil {
			yield(client.Record{}, err)
			return
		}
		defer r.Close()

		if r.TopicID() != l.topicID {
			yield(client.Record{}, errLocalTopicReplaced)
			return
		}
		r.All(ctx)(yield)
	}
}

// sourceRecords omits the records that cannot be copied.
func (l *logPair) sourceRecords(ctx context.Context, from, to int64) iter.Seq2[client.Record, error] {
	return func(yield func(client.Record, error) bool) {
		cursor := l.limits.newCursorAt(from)
		for progressAt := time.Now(); cursor.FetchOffset() < to; {
			offset := cursor.FetchOffset()
			items, _, err := l.advanceCursor(ctx, l.comparison.source, cursor, source.PartitionFetchBytesMax)
			if !yieldRecords(items, to, yield) || cursor.End() >= to {
				return
			}

			if source.NeedsSkip(err) {
				var next int64
				next, err = l.findUncopyableEnd(ctx, l.comparison, cursor.FetchOffset(), err)
				cursor = l.limits.newCursorAt(next)
			}

			if cursor.FetchOffset() != offset {
				progressAt = time.Now()
			} else if err == nil && (time.Since(progressAt) > bounded.RequestTimeout ||
				!sleep.For(ctx, source.IdleFetchWait)) {
				err = fmt.Errorf("the source returns no records at offset %d: %w", offset,
					cmp.Or(ctx.Err(), errSourceTransaction))
			}
			if err != nil {
				yield(client.Record{}, err)
				return
			}
		}
	}
}

// yieldRecords yields the records of items below an offset. It returns false if iteration must stop.
func yieldRecords(items []convert.Item, to int64, yield func(client.Record, error) bool) bool {
	for _, it := range items {
		if it.Batch == nil {
			continue
		}

		batch, err := recordbatch.InflateLarge(it.Batch)
		var records []client.Record
		if err == nil {
			records, err = recordbatch.Decode(batch)
		}
		if err != nil {
			yield(client.Record{}, err)
			return false
		}

		for _, r := range records {
			if r.Offset >= to || !yield(r, nil) {
				return false
			}
		}
	}
	return true
}

// findFirstDifference lowers the offset of a DivergedError in err to the first one at which the logs
// differ. The comparison of the last records finds only the start of its own range.
func (c *Clusters) findFirstDifference(ctx context.Context, p comparison, err error) error {
	diverged, ok := errors.AsType[*convert.DivergedError](err)
	if !ok {
		return err
	}

	l, searchErr := c.openLogPair(ctx, p)
	if searchErr == nil {
		searchErr = l.bisect(ctx, &diverged.Offset)
	}
	if searchErr != nil {
		// The cause is not wrapped, because the divergence decides what happens next.
		return fmt.Errorf("%w, and perhaps earlier: %v", diverged, searchErr)
	}
	return diverged
}

// bisect relies on log matching: below an offset with the same record, both logs are the same.
func (l *logPair) bisect(ctx context.Context, first *int64) error {
	low, high := max(l.start, l.sourceStart), *first
	hasMatch := false
	for low < high {
		middle := low + (high-low)/2
		at, isMatch, err := l.probe(ctx, middle, high, false)
		switch {
		case err != nil:
			return err
		case isMatch:
			low, hasMatch = at+1, true
		case at < high:
			*first, high = at, middle
		default:
			high = middle
		}
	}

	// The source may have compacted its own records at the first offsets that differ.
	at, _, err := l.probe(ctx, low, *first, hasMatch || l.needsMatch)
	if err == nil {
		*first = at
	}
	return err
}

// probe returns the first offset in a range at which the logs match or differ, or the end of the
// range. Compaction can explain a record that only this cluster has, so that counts only if isStrict.
func (l *logPair) probe(ctx context.Context, from, to int64, isStrict bool) (at int64, isMatch bool, err error) {
	for pair, err := range l.pairs(ctx, from, to) {
		switch {
		case err != nil:
			return 0, false, err
		case pair.source == nil && !isStrict, pair.local == nil && l.mayLackRecord(pair.offset):
		default:
			return pair.offset, pair.isMatch(), nil
		}
	}
	return to, false, nil
}
