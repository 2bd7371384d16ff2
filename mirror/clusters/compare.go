package clusters

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// unreadableOffsetsMax limits the search for the end of a batch whose header cannot be read.
const unreadableOffsetsMax = 1 << 20

const (
	// ComparisonTimeout limits the comparison of one partition, which a quota at the source can slow.
	ComparisonTimeout = 8 * bounded.RequestTimeout
	// comparisonFetchBytesMax is small, because a comparison needs few records.
	comparisonFetchBytesMax = 64 << 10
)

// LocalPartition is the state of a partition in this cluster.
type LocalPartition struct {
	Info         *multiraftv1.PartitionInfo
	Tail         convert.Tail
	LastStoredAt time.Time // when the last record was stored; zero if there is none
}

// ReadLocalPartition returns the current end of a partition, with its last records.
func (c *Pair) ReadLocalPartition(ctx context.Context, of Comparison) (*LocalPartition, error) {
	p := of.Source.TopicPartition
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	desc, err := c.Local.Describe(ctx, p.Topic, true, uint32(p.Partition))
	if err != nil {
		return nil, err
	}
	if desc.GetTopicId() != of.TopicID {
		return nil, ErrLocalTopicReplaced
	}

	l := &LocalPartition{Info: desc.GetPartitions()[0]}
	start, end := l.Info.GetLogStart(), l.Info.GetHighWatermark()
	if l.Info.GetLastStableOffset() < end {
		return nil, ErrOpenTransaction
	}

	// The source's records before the end of a skip cannot be compared.
	if of.Skipped.GetToOffset() <= end {
		start = max(start, of.Skipped.GetToOffset())
	}

	// The log may end in a gap of any length, so search backward in growing steps.
	l.Tail = convert.Tail{From: end, End: end, IsCompacted: desc.GetCompacting(), CleanEnd: l.Info.GetCleanEnd()}
	for step := int64(convert.TailRecordsMax); l.Tail.From > start && !l.Tail.HasRecords(); step *= 2 {
		to := l.Tail.From
		l.Tail.From = max(start, to-step)
		if err := c.readTail(ctx, p, l, to); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// readTail adds the records from l.tail.From up to the given offset to l.tail.
func (c *Pair) readTail(ctx context.Context, p source.TopicPartition, l *LocalPartition, to int64) error {
	if err := c.readLimiter.Wait(ctx); err != nil {
		return err
	}

	r, err := c.Local.NewReader(ctx, p.Topic, client.ReadConfig{
		Partition: uint32(p.Partition),
		From:      client.Offset(l.Tail.From),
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
		l.Tail.CleanEnd = max(l.Tail.CleanEnd, r.Compaction().GetHorizon(), r.Compaction().GetCleanEnd())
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

func (l *LocalPartition) addBatch(batch []byte) error {
	info, err := recordbatch.ParseStoredHeader(batch)
	if err != nil {
		return err
	}
	if at, ok := client.StoredAt(info.LeaderEpoch); ok {
		l.LastStoredAt = at
	}

	records, err := recordbatch.Decode(batch)
	for i := range records {
		l.Tail.Add(&records[i])
	}
	return err
}

// SizeLimits holds the limits of this cluster's nodes.
type SizeLimits struct{ batchBytesMax, recordBytesMax int }

// LimitsOf returns the limits that a cluster has reported.
func LimitsOf(cluster *multiraftv1.ListMirrorsResponse) SizeLimits {
	return SizeLimits{int(cluster.GetBatchBytesMax()), int(cluster.GetRecordBytesMax())}
}

// NewCursor returns a cursor that compares the source with tail, and continues after it.
func (l SizeLimits) NewCursor(tail convert.Tail) *convert.Cursor {
	cursor := convert.NewCursor(tail, l.batchBytesMax)
	cursor.LimitRecordBytes(l.recordBytesMax)
	return cursor
}

// NewCursorAt returns a cursor that compares nothing.
func (l SizeLimits) NewCursorAt(offset int64) *convert.Cursor {
	return l.NewCursor(convert.Tail{From: offset, End: offset})
}

// Comparison selects a partition to compare with its source.
type Comparison struct {
	Source  source.LedPartition
	TopicID uint64
	Limits  SizeLimits
	Skipped *multiraftv1.MirrorFault // the offsets that an operator has skipped, or nil
	// NeedsMatch is set if nothing else shows that the records here came from the source topic.
	NeedsMatch bool
}

// NewComparison returns the comparison of a partition of t with the source partition from.
func NewComparison(t *multiraftv1.MirroredTopic, from source.LedPartition, limits SizeLimits) Comparison {
	skipped := SkippedRange(t, uint32(from.Partition))
	return Comparison{Source: from, TopicID: t.GetTopicId(), Limits: limits, Skipped: skipped}
}

// SkippedRange returns the offsets of a partition that an operator has skipped, or nil.
func SkippedRange(t *multiraftv1.MirroredTopic, partition uint32) *multiraftv1.MirrorFault {
	for _, f := range t.GetFaults() {
		if f.GetPartition() == partition && f.GetCause() == multiraftv1.MirrorGapCause_MIRROR_GAP_CAUSE_SKIPPED {
			return f
		}
	}
	return nil
}

// HasDiverged reports whether a divergence has been recorded for a partition.
func HasDiverged(t *multiraftv1.MirroredTopic, partition uint32) bool {
	return slices.ContainsFunc(t.GetFaults(), func(f *multiraftv1.MirrorFault) bool {
		return f.GetDiverged() && f.GetPartition() == partition
	})
}

// ComparisonResult describes a partition whose source continues its log.
type ComparisonResult struct {
	End               int64
	AwaitsTransaction bool // the source has an open transaction at end
}

// Compare returns an error unless the source continues the log of a partition. The error can also be
// about the source's next records, if they cannot be copied.
func (c *Pair) Compare(ctx context.Context, p Comparison) (result ComparisonResult, err error) {
	local, err := c.ReadLocalPartition(ctx, p)
	if err != nil {
		return result, err
	}

	result.End = local.Tail.End
	cursor := p.Limits.NewCursor(local.Tail)
	for {
		offset := cursor.FetchOffset()
		_, r, err := c.AdvanceCursor(ctx, p.Source, cursor, comparisonFetchBytesMax)
		if p.NeedsMatch && (err == nil || source.NeedsSkip(err)) && cursor.IsVerified() {
			err = checkLastRecordMatched(cursor, &local.Tail)
		}
		if err != nil {
			return result, c.FindFirstDifference(ctx, p, err)
		}

		if cursor.IsVerified() && (offset >= result.End || r.HighWatermark <= result.End) {
			result.AwaitsTransaction = r.AwaitsTransactionAt(result.End)
			return result, nil
		}
		if cursor.FetchOffset() == offset && !async.Sleep(ctx, source.IdleFetchWait) {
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

// AdvanceCursor fetches once at a cursor's offset, and converts the response.
func (c *Pair) AdvanceCursor(
	ctx context.Context, p source.LedPartition, cursor *convert.Cursor, bytesMax int,
) (items []convert.Item, r source.FetchResult, err error) {
	r = c.Source.FetchStored(ctx, source.FetchPosition{LedPartition: p, Offset: cursor.FetchOffset()}, bytesMax)
	switch err = r.Err; {
	case errors.Is(err, kerr.OffsetOutOfRange):
		items, err = c.Source.HandleOutOfRange(ctx, p, cursor)
	case err == nil:
		items, err = c.Convert(ctx, cursor, r.Fetched)
	}
	return items, r, err
}

// Convert calls Cursor.Convert, with a limit on concurrent calls. One call can decompress a batch
// of convert.InflatedBytesMax.
func (c *Pair) Convert(ctx context.Context, cursor *convert.Cursor, f convert.Fetched) ([]convert.Item, error) {
	if err := c.conversionSlots.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer c.conversionSlots.Release(1)

	return cursor.Convert(f)
}

// FindUncopyableEnd returns the offset after the records that caused an error at the given offset.
//
// A response that is too large or corrupt does not reveal where its batch ends. Every offset is then
// tried in turn, because a bisection could jump over good records into another bad batch.
func (c *Pair) FindUncopyableEnd(ctx context.Context, p Comparison, offset int64, cause error) (int64, error) {
	if known, ok := errors.AsType[*convert.UncopyableError](cause); ok {
		return known.To, nil
	}

	for next := offset + 1; next-offset <= unreadableOffsetsMax; next++ {
		items, _, err := c.AdvanceCursor(ctx, p.Source, p.Limits.NewCursorAt(next), 1)
		switch {
		case err == nil || source.IsUncopyableBatch(err) || len(items) > 0:
			return next, nil
		case !source.NeedsSkip(err):
			return 0, err
		}
	}
	return 0, fmt.Errorf("more than %d offsets from offset %d on cannot be read: %w",
		unreadableOffsetsMax, offset, cause)
}
