package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// scanRetryPause is the pause of a scan after a response without new records.
const scanRetryPause = 100 * time.Millisecond

// uncopiedRange is the part of a source partition that this cluster does not have yet.
type uncopiedRange struct {
	source.LedPartition
	logStart, from, end int64
}

// partitionCheck is the result of reading a source partition.
type partitionCheck struct {
	hasTransaction bool
	unscanned      int64 // the number of offsets that the scan had no time for
	err            error
}

// checkRecords converts the first batch of each partition that is not copied yet. If the topic
// allows larger records than this cluster, it converts the other batches too, until c.scanDeadline.
func (c *checker) checkRecords(ctx context.Context, t *source.Topic) {
	subject := "topic " + t.Name
	ranges, err := c.findUncopied(ctx, t)
	if err != nil {
		c.result.addError(subject, err)
		return
	}

	checks := make([]partitionCheck, len(ranges))
	bounded.ForEachWithin(ctx, clusters.ComparisonTimeout, ranges, func(
		ctx context.Context, i int, r uncopiedRange,
	) error {
		fetched, err := c.convertNext(ctx, r, clusters.LimitsOf(c.mirrors).NewCursorAt(r.from), 1)
		checks[i].hasTransaction = fetched.HasOpenTransaction()
		checks[i].err = err
		return nil
	})

	isScanned := !c.scanDeadline.IsZero() && c.mayHaveLargeRecords(ctx, t.Name)
	if isScanned {
		c.scanPartitions(ctx, ranges, checks)
	}
	c.reportPartitions(subject, checks, isScanned)
}

func (c *checker) reportPartitions(subject string, checks []partitionCheck, isScanned bool) {
	var otherErr error // usually the same in all partitions, so it is reported once
	var unscanned int64
	for i, check := range checks {
		unscanned += check.unscanned
		if source.NeedsSkip(check.err) {
			c.result.addError(subject, fmt.Errorf("partition %d: %w", i, check.err))
		} else {
			otherErr = cmp.Or(otherErr, check.err)
		}
	}

	if otherErr != nil {
		c.result.addError(subject, otherErr)
	}
	if unscanned > 0 {
		c.result.addNote(subject,
			fmt.Sprintf("the scan for oversized records is unfinished: %d offsets were not read", unscanned),
			"run the command again with a higher --timeout")
	}

	if i := slices.IndexFunc(checks, func(p partitionCheck) bool { return p.hasTransaction }); i >= 0 {
		message := fmt.Sprintf("an open transaction in partition %d delays the copy", i)
		if isScanned {
			message += ", and ends the scan for oversized records"
		}
		c.result.addNote(subject, message,
			"if the transaction does not end, look for it with kafka-transactions.sh find-hanging")
	}
}

// isMirrored reports whether this cluster has a copy of t.
func (c *checker) isMirrored(t *source.Topic) bool {
	return slices.ContainsFunc(c.mirrors.GetTopics(), func(m *multiraftv1.MirroredTopic) bool {
		if m.GetName() != t.Name {
			return false
		}

		_, err := c.meta.SourceOf(m) // the inspection reports the error
		return err == nil
	})
}

// findUncopied returns a range for each partition of t.
func (c *checker) findUncopied(ctx context.Context, t *source.Topic) ([]uncopiedRange, error) {
	partitions := source.PartitionsOf(t)
	starts, err := c.Source.ListOffsets(ctx, source.LogStart, partitions...)
	if err != nil {
		return nil, err
	}

	ends, err := c.Source.ListOffsets(ctx, source.HighWatermark, partitions...)
	if err != nil {
		return nil, err
	}

	copiedEnds := map[int32]int64{}
	if c.isMirrored(t) {
		ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
		defer cancel()

		local, err := c.Local.Describe(ctx, t.Name, true)
		if err != nil {
			return nil, err
		}
		for _, p := range local.GetPartitions() {
			copiedEnds[int32(p.GetPartition())] = p.GetHighWatermark()
		}
	}

	ranges := make([]uncopiedRange, len(partitions))
	for i, p := range partitions {
		start, end := starts[p.TopicPartition], ends[p.TopicPartition]
		ranges[i] = uncopiedRange{p, start, min(max(start, copiedEnds[p.Partition]), end), end}
	}
	return ranges, nil
}

// convertNext advances a cursor by one fetch, and discards the converted records.
func (c *checker) convertNext(
	ctx context.Context, r uncopiedRange, cursor *convert.Cursor, bytesMax int,
) (fetched source.FetchResult, err error) {
	offset := cursor.FetchOffset()
	_, fetched, err = c.AdvanceCursor(ctx, r.LedPartition, cursor, bytesMax)
	if errors.Is(err, source.ErrResponseRejected) {
		err = fmt.Errorf("read the batch at offset %d: %w", offset, err)
	}
	return fetched, err
}

// scanPartitions reads one partition at a time. A batch above the limit for a response closes the
// connection, which would also fail the fetches for other partitions.
func (c *checker) scanPartitions(ctx context.Context, ranges []uncopiedRange, checks []partitionCheck) {
	ctx, cancel := context.WithDeadline(ctx, c.scanDeadline)
	defer cancel()

	for i, r := range ranges {
		if source.IsUncopyableBatch(checks[i].err) || r.from == r.end {
			continue
		}

		cursor := clusters.LimitsOf(c.mirrors).NewCursorAt(r.from)
		err := c.scanPartition(ctx, r, cursor, &checks[i])
		if err != nil && !source.IsUncopyableBatch(err) && !time.Now().Before(c.scanDeadline) {
			checks[i].unscanned = r.end - cursor.FetchOffset()
		} else {
			checks[i].err = err
		}
	}
}

// scanPartition returns the error at which a copier would stop.
func (c *checker) scanPartition(
	ctx context.Context, r uncopiedRange, cursor *convert.Cursor, check *partitionCheck,
) error {
	for cursor.FetchOffset() < r.end {
		if err := ctx.Err(); err != nil {
			return err
		}

		offset := cursor.FetchOffset()
		fetched, err := c.convertNext(ctx, r, cursor, source.PartitionFetchBytesMax)
		switch {
		case err != nil:
			return err
		case cursor.FetchOffset() > offset:
		case fetched.HasOpenTransaction() && offset >= fetched.LastStableOffset:
			check.hasTransaction = true
			return nil
		default:
			async.Sleep(ctx, scanRetryPause)
		}
	}
	return nil
}
