package mirror

import (
	"context"
	"fmt"

	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// SkippedRange holds source offsets whose records cannot be copied.
type SkippedRange struct {
	Partition int32  `json:"partition"`
	From      int64  `json:"from_offset"`
	To        int64  `json:"to_offset"` // exclusive
	Cause     string `json:"cause"`
}

// Skip gives up the records at which partitions of a following topic have stopped, if confirm agrees.
// It records each range as a fault, and returns the ranges that it has skipped.
func Skip(
	ctx context.Context, c *clusters.Pair, topic string, confirm func([]SkippedRange) error,
) (skipped []SkippedRange, err error) {
	meta, mirrors, err := c.DescribeBoth(ctx)
	if err != nil {
		return nil, err
	}

	selected, err := selectMirrors(mirrors, []string{topic}, "")
	if err != nil {
		return nil, err
	}

	t := selected[0]
	from, err := meta.SourceOf(t)
	switch {
	case t.GetPromoted():
		return nil, fmt.Errorf("topic %s has been promoted, so no records are being copied", topic)
	case err != nil:
		return nil, fmt.Errorf("topic %s: %w", topic, err)
	}

	var ranges []SkippedRange
	for i := range min(len(from.Leaders), int(t.GetPartitions())) {
		r, err := findUncopyable(ctx, c, clusters.NewComparison(t, from.Partition(i), clusters.LimitsOf(mirrors)))
		if err != nil {
			return nil, fmt.Errorf("read %v: %w", from.Partition(i).TopicPartition, err)
		}
		if r.To > r.From {
			ranges = append(ranges, r)
		}
	}

	if len(ranges) == 0 {
		return nil, fmt.Errorf("no partition of topic %s has stopped at a record that cannot be copied; "+
			"see mrctl mirror status", topic)
	}
	if err := confirm(ranges); err != nil {
		return nil, err
	}

	for i, r := range ranges {
		if err := skipRange(ctx, c, t.GetTopicId(), r); err != nil {
			return ranges[:i], fmt.Errorf("skip offsets %d to %d of partition %d: %w", r.From, r.To-1, r.Partition, err)
		}
	}
	return ranges, nil
}

// findUncopyable returns the consecutive offsets after the end of a copy that cannot be copied. It
// fails unless the copy matches its source, because a skip ends the comparison of earlier records.
func findUncopyable(ctx context.Context, c *clusters.Pair, p clusters.Comparison) (r SkippedRange, err error) {
	result, err := c.Compare(ctx, p)
	if err == nil || !source.NeedsSkip(err) {
		return r, err
	}

	r = SkippedRange{Partition: p.Source.Partition, From: result.End, To: result.End, Cause: err.Error()}
	for {
		items, _, err := c.AdvanceCursor(ctx, p.Source, p.Limits.NewCursorAt(r.To), 1)
		if len(items) > 0 && (items[0].Batch != nil || r.To == r.From) || err == nil {
			return r, nil
		}
		if !source.NeedsSkip(err) {
			return r, err
		}

		r.To, err = c.FindUncopyableEnd(ctx, p, r.To, err)
		if err != nil {
			return r, err
		}
	}
}

// skipRange records the fault first, so that no gap is ever unexplained.
func skipRange(ctx context.Context, c *clusters.Pair, topicID uint64, r SkippedRange) error {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	err := c.Local.Mirrors().RecordFault(ctx, topicID, &multiraftv1.MirrorFault{
		Partition:  uint32(r.Partition),
		FromOffset: r.From,
		ToOffset:   r.To,
		Cause:      multiraftv1.MirrorGapCause_MIRROR_GAP_CAUSE_SKIPPED,
	})
	if err != nil {
		return err
	}
	return c.AppendGap(ctx, topicID, uint32(r.Partition), r.From, r.To)
}
