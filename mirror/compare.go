package mirror

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/sleep"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const (
	// comparisonTimeout limits the comparison of one partition, which a quota at the source can slow.
	comparisonTimeout = 8 * bounded.RequestTimeout
	// comparisonFetchBytesMax is small, because a comparison needs few records.
	comparisonFetchBytesMax = 64 << 10
)

// localPartition is the state of a partition in this cluster.
type localPartition struct {
	info         *multiraftv1.PartitionInfo
	tail         convert.Tail
	lastStoredAt time.Time // when the last record was stored; zero if there is none
}

// readLocalPartition returns the current end of a partition, with its last records.
func (c *Clusters) readLocalPartition(ctx context.Context, of comparison) (*localPartition, error) {
	p := of.source.TopicPartition
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	desc, err := c.local.Describe(ctx, p.Topic, true, uint32(p.Partition))
	if err != nil {
		return nil, err
	}
	if desc.GetTopicId() != of.topicID {
		return nil, errLocalTopicReplaced
	}

	l := &localPartition{info: desc.GetPartitions()[0]}
	start, end := l.info.GetLogStart(), l.info.GetHighWatermark()
	if l.info.GetLastStableOffset() < end {
		return nil, errOpenTransaction
	}

	// The source's records before the end of a skip cannot be compared.
	if of.skipped.GetToOffset() <= end {
		start = max(start, of.skipped.GetToOffset())
	}

	// The log may end in a gap of any length, so search backward in growing steps.
	l.tail = convert.Tail{From: end, End: end, IsCompacted: desc.GetCompacting(), CleanEnd: l.info.GetCleanEnd()}
	for step := int64(convert.TailRecordsMax); l.tail.From > start && !l.tail.HasRecords(); step *= 2 {
		to := l.tail.From
		l.tail.From = max(start, to-step)
		if err := c.readTail(ctx, p, l, to); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// readTail adds the records from l.tail.From up to the given offset to l.tail.
func (c *Clusters) readTail(ctx context.Context, p source.TopicPartition, l *localPartition, to int64) error {
	if err := c.readLimiter.Wait(ctx); err != nil {
		return err
	}

	r, err := c.local.NewReader(ctx, p.Topic, client.ReadConfig{
		Partition: uint32(p.Partition),
		From:      client.Offset(l.tail.From),
		To:        client.Offset(to),
		LogTimes:  true,
	})
	if err != nil {
		return err
	}
	defer r.Close()

	for {
		batch, err := r.NextBatch(ctx)
		// A compaction pass in progress removes records up to its horizon.
		l.tail.CleanEnd = max(l.tail.CleanEnd, r.Compaction().GetHorizon(), r.Compaction().GetCleanEnd())
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = l.addBatch(batch)
		}
		if err != nil {
			return err
		}
	}
}

func (l *localPartition) addBatch(batch []byte) error {
	info, err := recordbatch.ParseStoredHeader(batch)
	if err != nil {
		return err
	}
	if at, ok := client.StoredAt(info.LeaderEpoch); ok {
		l.lastStoredAt = at
	}

	records, err := recordbatch.Decode(batch)
	for i := range records {
		l.tail.Add(&records[i])
	}
	return err
}

// sizeLimits holds the limits of this cluster's nodes.
type sizeLimits struct{ batchBytesMax, recordBytesMax int }

func limitsOf(cluster *multiraftv1.ListMirrorsResponse) sizeLimits {
	return sizeLimits{int(cluster.GetBatchBytesMax()), int(cluster.GetRecordBytesMax())}
}

func (l sizeLimits) newCursor(tail convert.Tail) *convert.Cursor {
	cursor := convert.NewCursor(tail, l.batchBytesMax)
	cursor.LimitRecordBytes(l.recordBytesMax)
	return cursor
}

// newCursorAt returns a cursor that compares nothing.
func (l sizeLimits) newCursorAt(offset int64) *convert.Cursor {
	return l.newCursor(convert.Tail{From: offset, End: offset})
}

// comparison selects a partition to compare with its source.
type comparison struct {
	source  source.LedPartition
	topicID uint64
	limits  sizeLimits
	skipped *multiraftv1.MirrorFault // the offsets that an operator has skipped, or nil
	// needsMatch is set if nothing else shows that the records here came from the source topic.
	needsMatch bool
}

func newComparison(t *multiraftv1.MirroredTopic, from source.LedPartition, limits sizeLimits) comparison {
	skipped := skippedRange(t, uint32(from.Partition))
	return comparison{source: from, topicID: t.GetTopicId(), limits: limits, skipped: skipped}
}

func skippedRange(t *multiraftv1.MirroredTopic, partition uint32) *multiraftv1.MirrorFault {
	for _, f := range t.GetFaults() {
		if f.GetPartition() == partition && f.GetCause() == multiraftv1.MirrorGapCause_MIRROR_GAP_CAUSE_SKIPPED {
			return f
		}
	}
	return nil
}

func hasDiverged(t *multiraftv1.MirroredTopic, partition uint32) bool {
	return slices.ContainsFunc(t.GetFaults(), func(f *multiraftv1.MirrorFault) bool {
		return f.GetDiverged() && f.GetPartition() == partition
	})
}

// comparisonResult describes a partition whose source continues its log.
type comparisonResult struct {
	end               int64
	awaitsTransaction bool // the source has an open transaction at end
}

// compare returns an error unless the source continues the log of a partition. The error can also be
// about the source's next records, if they cannot be copied.
func (c *Clusters) compare(ctx context.Context, p comparison) (result comparisonResult, err error) {
	local, err := c.readLocalPartition(ctx, p)
	if err != nil {
		return result, err
	}

	result.end = local.tail.End
	cursor := p.limits.newCursor(local.tail)
	for {
		offset := cursor.FetchOffset()
		_, r, err := c.advanceCursor(ctx, p.source, cursor, comparisonFetchBytesMax)
		if p.needsMatch && (err == nil || source.NeedsSkip(err)) && cursor.IsVerified() {
			err = checkLastRecordMatched(cursor, &local.tail)
		}
		if err != nil {
			return result, c.findFirstDifference(ctx, p, err)
		}

		if cursor.IsVerified() && (offset >= result.end || r.HighWatermark <= result.end) {
			result.awaitsTransaction = r.AwaitsTransactionAt(result.end)
			return result, nil
		}
		if cursor.FetchOffset() == offset && !sleep.For(ctx, source.IdleFetchWait) {
			return result, fmt.Errorf("the source returns no records at offset %d: %w", offset, ctx.Err())
		}
	}
}

// checkLastRecordMatched does not let compaction at the source excuse the last records. They may never
// have reached the source, whose own records at those offsets are gone.
func checkLastRecordMatched(cursor *convert.Cursor, tail *convert.Tail) error {
	switch offset, ok := cursor.FirstUnmatchedOffset(); {
	case tail.HasRecords() && !cursor.HasMatchedRecord():
		return errNoCommonRecord
	case ok:
		return &convert.DivergedError{Offset: offset}
	}
	return nil
}

// advanceCursor fetches once at a cursor's offset, and converts the response.
func (c *Clusters) advanceCursor(
	ctx context.Context, p source.LedPartition, cursor *convert.Cursor, bytesMax int,
) (items []convert.Item, r source.FetchResult, err error) {
	r = c.Source.FetchStored(ctx, source.FetchPosition{LedPartition: p, Offset: cursor.FetchOffset()}, bytesMax)
	switch err = r.Err; {
	case errors.Is(err, kerr.OffsetOutOfRange):
		items, err = c.Source.HandleOutOfRange(ctx, p, cursor)
	case err == nil:
		items, err = c.convert(ctx, cursor, r.Fetched)
	}
	return items, r, err
}

// convert calls Cursor.Convert, with a limit on concurrent calls. One call can decompress a batch
// of convert.InflatedBytesMax.
func (c *Clusters) convert(ctx context.Context, cursor *convert.Cursor, f convert.Fetched) ([]convert.Item, error) {
	if err := c.conversionSlots.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer c.conversionSlots.Release(1)

	return cursor.Convert(f)
}
