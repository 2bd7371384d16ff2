package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"

	"github.com/multiraftd/multiraftd/client"
)

// checkLastRecordKept returns client.ErrLogRewound if a disaster recovery has removed the last record of part.
// The cluster cannot report that if the recovery has lost the whole partition, or has been undone.
// current is the number of the cluster's latest recovery.
func (c *partitionCopyJob) checkLastRecordKept(ctx context.Context, part *Partition, current uint64) error {
	if part.Recovery == current || len(part.Segments) == 0 {
		return nil
	}

	saved, err := lastRecordOfSegment(ctx, c.backupRun.destination, &part.Segments[len(part.Segments)-1])
	if err != nil {
		return err
	}

	stored, err := c.readRecord(ctx, part.Partition, saved.Offset)
	switch isGap := errors.Is(err, io.EOF); {
	case errors.Is(err, client.OffsetOutOfRange) || isGap && c.topic.Compacting:
		// Retention or compaction has removed the record, so only a lower number reveals an undo.
		if current > part.Recovery {
			return nil
		}
	case err != nil && !isGap:
		return err
	case reflect.DeepEqual(stored, saved):
		return nil
	}
	return fmt.Errorf("%w: the cluster no longer has the backed-up record at offset %d",
		client.ErrLogRewound, saved.Offset)
}

// readRecord returns io.EOF if the offset has no record.
func (c *partitionCopyJob) readRecord(ctx context.Context, partition uint32, offset int64) (client.Record, error) {
	ctx, cancel := withTimeout(ctx, c.backupRun.options.Timeout)
	defer cancel()

	r, err := c.backupRun.client.NewReader(ctx, c.topic.Name,
		client.ReadConfig{Partition: partition, From: client.Offset(offset), To: client.Offset(offset + 1)})
	if err != nil {
		return client.Record{}, err
	}
	defer r.Close()

	return r.Next(ctx)
}

func lastRecordOfSegment(ctx context.Context, p Place, s *Segment) (_ client.Record, err error) {
	r, err := openSegment(ctx, p, s)
	if err != nil {
		return client.Record{}, err
	}
	defer func() { err = errors.Join(err, r.file.Close()) }()

	var last []byte
	for {
		batch, _, err := r.nextBatch()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return client.Record{}, err
		}
		last = batch
	}

	records, err := decodeBatch(last)
	if err != nil || len(records) == 0 {
		return client.Record{}, corruptBackupError(s.File, "the last batch has no valid record: %v", err)
	}
	return records[len(records)-1], nil
}
