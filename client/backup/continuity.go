package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/multiraftd/multiraftd/client"
)

// checkLastRecordKept returns client.ErrLogRewound if a disaster recovery has removed the last record of part.
// The cluster cannot report that if the recovery has lost the whole partition, or has been undone. If compaction
// hides the answer, it returns errNeedsFullCopy. current is the number of the cluster's latest recovery.
func (c *partitionCopyJob) checkLastRecordKept(ctx context.Context, part *Partition, current uint64) error {
	if part.Recovery == current || len(part.Segments) == 0 {
		return nil
	}

	segment := &part.Segments[len(part.Segments)-1]
	lost := fmt.Errorf("%w: the cluster no longer has the backed-up record at offset %d",
		client.ErrLogRewound, segment.End-1)

	isUndone := current < part.Recovery
	if c.logStartOffset >= segment.End { // nothing is left to compare
		if isUndone {
			return lost
		}
		return nil
	}

	r, err := c.openSegmentRange(ctx, part.Partition, segment)
	if err != nil {
		return err
	}
	defer r.Close()

	last, err := readLastRecord(ctx, r)
	if err != nil {
		return err
	}

	if last != nil {
		if isSaved, err := segmentContains(ctx, c.backupRun.destination, segment, last); !isSaved || err != nil {
			return cmp.Or(err, lost)
		}
		if last.Offset == segment.End-1 {
			return nil
		}
	}

	if r.Compaction() != nil && !isUndone {
		return errNeedsFullCopy
	}
	return lost
}

// openSegmentRange reads the records that the cluster still has at the offsets of s.
func (c *partitionCopyJob) openSegmentRange(ctx context.Context, partition uint32, s *Segment) (*client.Reader, error) {
	timeout := c.backupRun.options.Timeout
	ctx, cancel := withTimeout(ctx, timeout)
	defer cancel()

	r, err := c.backupRun.client.NewReader(ctx, c.topic.Name, client.ReadConfig{
		Partition: partition, From: client.Offset(s.Start), To: client.Offset(s.End), RetryTimeout: timeout,
	})
	if err == nil {
		r.SkipTruncated(func(_, _ int64) {})
	}
	return r, err
}

// readLastRecord returns nil if r has no records.
func readLastRecord(ctx context.Context, r *client.Reader) (last *client.Record, _ error) {
	for record, err := range r.All(ctx) {
		if err != nil {
			return nil, err
		}
		last = &record
	}
	return last, nil
}

func segmentContains(ctx context.Context, p Place, s *Segment, want *client.Record) (_ bool, err error) {
	r, err := openSegment(ctx, p, s)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, r.file.Close()) }()

	for { // the segment's last offset has a record
		batch, info, err := r.nextBatch()
		if err != nil {
			return false, err
		}
		if info.EndOffset() > want.Offset {
			records, err := decodeBatch(batch)
			return slices.ContainsFunc(records, func(r client.Record) bool { return reflect.DeepEqual(r, *want) }), err
		}
	}
}
