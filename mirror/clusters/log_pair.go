package clusters

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// LogPair reads a partition and its source side by side, within their bounds at the opening.
type LogPair struct {
	*Pair
	Comparison
	Start, End             int64
	SourceStart, SourceEnd int64
	cleanEnd               int64 // compaction here may have removed records below this offset
}

// recordPair holds the committed records of one offset. One of them may be nil.
type recordPair struct {
	offset        int64
	local, source *client.Record
}

func (p recordPair) isMatch() bool {
	return p.local != nil && p.source != nil && IsSameRecord(*p.local, *p.source)
}

// OpenLogPair reads the current bounds of a partition and of its source.
func (c *Pair) OpenLogPair(ctx context.Context, p Comparison) (*LogPair, error) {
	local, err := c.ReadLocalPartition(ctx, p)
	if err != nil {
		return nil, err
	}

	starts, startErr := c.Source.ListOffsets(ctx, source.LogStart, p.Source)
	ends, endErr := c.Source.ListOffsets(ctx, source.HighWatermark, p.Source)
	return &LogPair{
		Pair:        c,
		Comparison:  p,
		Start:       local.Info.GetLogStart(),
		End:         local.Tail.End,
		SourceStart: starts[p.Source.TopicPartition],
		SourceEnd:   ends[p.Source.TopicPartition],
		cleanEnd:    local.Tail.CleanEnd,
	}, cmp.Or(startErr, endErr)
}

// mayLackRecord reports whether compaction here or an operator's skip explains a missing offset.
func (l *LogPair) mayLackRecord(offset int64) bool {
	return offset < l.cleanEnd || offset >= l.Skipped.GetFromOffset() && offset < l.Skipped.GetToOffset()
}

// pairs yields the offsets in a range at which either log has a record. A pair is valid until the
// next one.
func (l *LogPair) pairs(ctx context.Context, from, to int64) iter.Seq2[recordPair, error] {
	return func(yield func(recordPair, error) bool) {
		nextLocal, stopLocal := iter.Pull2(l.LocalRecords(ctx, max(from, l.Start), min(to, l.End)))
		defer stopLocal()
		nextSource, stopSource := iter.Pull2(l.sourceRecords(ctx, max(from, l.SourceStart), min(to, l.SourceEnd)))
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

// LocalRecords yields this cluster's committed records in a range of offsets.
func (l *LogPair) LocalRecords(ctx context.Context, from, to int64) iter.Seq2[client.Record, error] {
	return func(yield func(client.Record, error) bool) {
		if from >= to {
			return
		}

		err := l.readLimiter.Wait(ctx)
		var r *client.Reader
		if err == nil {
			r, err = l.Local.NewReader(ctx, l.Comparison.Source.Topic, client.ReadConfig{
				Partition:    uint32(l.Comparison.Source.Partition),
				From:         client.Offset(from),
				To:           client.Offset(to),
				RetryTimeout: TemporaryErrorPeriod,
			})
		}
		if err != nil {
			yield(client.Record{}, err)
			return
		}
		defer r.Close()

		if r.TopicID() != l.TopicID {
			yield(client.Record{}, ErrLocalTopicReplaced)
			return
		}
		r.All(ctx)(yield)
	}
}

// sourceRecords omits the records that cannot be copied.
func (l *LogPair) sourceRecords(ctx context.Context, from, to int64) iter.Seq2[client.Record, error] {
	return func(yield func(client.Record, error) bool) {
		cursor := l.Limits.NewCursorAt(from)
		for progressAt := time.Now(); cursor.FetchOffset() < to; {
			offset := cursor.FetchOffset()
			items, _, err := l.AdvanceCursor(ctx, l.Comparison.Source, cursor, source.PartitionFetchBytesMax)
			if !yieldRecords(items, to, yield) || cursor.End() >= to {
				return
			}

			if source.NeedsSkip(err) {
				var next int64
				next, err = l.FindUncopyableEnd(ctx, l.Comparison, cursor.FetchOffset(), err)
				cursor = l.Limits.NewCursorAt(next)
			}

			if cursor.FetchOffset() != offset {
				progressAt = time.Now()
			} else if err == nil && (time.Since(progressAt) > bounded.RequestTimeout ||
				!async.Sleep(ctx, source.IdleFetchWait)) {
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

// FindFirstDifference lowers the offset of a DivergedError in err to the first one at which the logs
// differ. The comparison of the last records finds only the start of its own range.
func (c *Pair) FindFirstDifference(ctx context.Context, p Comparison, err error) error {
	diverged, ok := errors.AsType[*convert.DivergedError](err)
	if !ok {
		return err
	}

	l, searchErr := c.OpenLogPair(ctx, p)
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
func (l *LogPair) bisect(ctx context.Context, first *int64) error {
	low, high := max(l.Start, l.SourceStart), *first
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
	at, _, err := l.probe(ctx, low, *first, hasMatch || l.NeedsMatch)
	if err == nil {
		*first = at
	}
	return err
}

// probe returns the first offset in a range at which the logs match or differ, or the end of the
// range. Compaction can explain a record that only this cluster has, so that counts only if isStrict.
func (l *LogPair) probe(ctx context.Context, from, to int64, isStrict bool) (at int64, isMatch bool, err error) {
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

// IsSameRecord reports whether two records are equal, apart from their offsets.
func IsSameRecord(a, b client.Record) bool {
	same := func(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }
	sameHeader := func(a, b recordbatch.Header) bool { return a.Key == b.Key && same(a.Value, b.Value) }
	return a.TimestampMillis == b.TimestampMillis && same(a.Key, b.Key) && same(a.Value, b.Value) &&
		slices.EqualFunc(a.Headers, b.Headers, sameHeader)
}
