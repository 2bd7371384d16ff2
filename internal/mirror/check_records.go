package mirror

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/mirror/convert"
)

// checkRecords converts the oldest batch of each partition, which is where old formats remain.
func (c *checker) checkRecords(ctx context.Context, t *sourceTopic) {
	partitions := partitionsOf(t)
	starts, err := c.source.listOffsets(ctx, logStart, partitions...)
	if err != nil {
		c.result.addError("topic "+t.name, err)
		return
	}

	hasTransaction := make([]bool, len(partitions))
	errs := forEach(ctx, partitions, func(ctx context.Context, i int, p sourcePartition) error {
		start := starts[p.topicPartition]
		r := c.source.fetchStored(ctx, fetchPosition{p, start}, 1)
		if r.err != nil {
			return r.err
		}

		hasTransaction[i] = r.lastStableOffset >= 0 && r.lastStableOffset < r.HighWatermark
		cursor := convert.NewCursor(convert.Tail{From: start, End: start}, int(c.mirrors.GetBatchBytesMax()))
		_, err := c.convert(ctx, cursor, r.Fetched)
		return err
	})

	if err := cmp.Or(errs...); err != nil {
		c.result.addError("topic "+t.name, err)
	}
	if i := slices.Index(hasTransaction, true); i >= 0 {
		c.result.addNote("topic "+t.name, fmt.Sprintf("an open transaction in partition %d delays the copy", i),
			"if the transaction does not end, look for it with kafka-transactions.sh find-hanging")
	}
}
