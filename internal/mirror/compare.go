package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/mirror/convert"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// localPartition is the state of a partition in this cluster.
type localPartition struct {
	info         *multiraftv1.PartitionInfo
	tail         convert.Tail
	lastStoredAt time.Time // when the last record was stored; zero if there is none
}

// readLocalPartition returns the current end of a partition, with its last records.
func (c *Clusters) readLocalPartition(ctx context.Context, p topicPartition, topicID uint64) (*localPartition, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	desc, err := c.local.Describe(ctx, p.topic, true, uint32(p.partition))
	if err != nil {
		return nil, err
	}
	if desc.GetTopicId() != topicID {
		return nil, errLocalTopicReplaced
	}

	l := &localPartition{info: desc.GetPartitions()[0]}
	start, end := l.info.GetLogStart(), l.info.GetHighWatermark()
	if l.info.GetLastStableOffset() < end {
		return nil, errOpenTransaction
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
func (c *Clusters) readTail(ctx context.Context, p topicPartition, l *localPartition, to int64) error {
	if err := c.readLimiter.Wait(ctx); err != nil {
		return err
	}

	r, err := c.local.NewReader(ctx, p.topic, client.ReadConfig{
		Partition: uint32(p.partition),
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

// comparison selects a partition to compare with its source.
type comparison struct {
	source  sourcePartition
	topicID uint64
	// needsMatch is set if nothing else shows that the records here came from the source topic.
	needsMatch bool
}

// compareAll returns an error unless the source continues the log of every partition.
func (c *Clusters) compareAll(ctx context.Context, all []comparison, batchBytesMax uint32) error {
	return cmp.Or(forEach(ctx, all, func(ctx context.Context, _ int, p comparison) error {
		if err := c.compare(ctx, p, int(batchBytesMax)); err != nil {
			return fmt.Errorf("compare %v with the source: %w", p.source.topicPartition, err)
		}
		return nil
	})...)
}

func (c *Clusters) compare(ctx context.Context, p comparison, batchBytesMax int) error {
	local, err := c.readLocalPartition(ctx, p.source.topicPartition, p.topicID)
	if err != nil {
		return err
	}

	cursor := convert.NewCursor(local.tail, batchBytesMax)
	for {
		offset := cursor.FetchOffset()
		r := c.source.fetchStored(ctx, fetchPosition{p.source, offset}, partitionFetchBytesMax)
		switch err = r.err; {
		case errors.Is(err, kerr.OffsetOutOfRange):
			_, err = c.source.handleOutOfRange(ctx, p.source, cursor)
		case err == nil:
			_, err = c.convert(ctx, cursor, r.Fetched)
		}

		if err == nil && cursor.IsVerified() && p.needsMatch && local.tail.HasRecords() && !cursor.HasMatchedRecord() {
			return errNoCommonRecord
		}
		if err != nil || cursor.IsVerified() {
			return err
		}
		if cursor.FetchOffset() == offset && !sleep(ctx, idleFetchWait) {
			return fmt.Errorf("the source returns no records at offset %d: %w", offset, ctx.Err())
		}
	}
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
