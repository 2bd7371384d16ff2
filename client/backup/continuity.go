package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/lineage"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// checkLastRecordKept returns client.ErrLogRewound if a disaster recovery has removed the last record of part.
// The cluster cannot report that if the recovery has lost the whole partition, or has been undone. current is the
// number of the cluster's latest recovery.
//
// A doubt must not cause a new full copy, which would discard the records that only the backup still has.
func (c *partitionCopyJob) checkLastRecordKept(ctx context.Context, part *Partition, current uint64) error {
	if part.Recovery == current || len(part.Segments) == 0 {
		return nil
	}

	segment := &part.Segments[len(part.Segments)-1]
	lost := fmt.Errorf("%w: the cluster no longer has the backed-up record at offset %d",
		client.ErrLogRewound, segment.End-1)

	newest, isSaved, err := c.compareNewestRecord(ctx, part)
	switch {
	case err != nil:
		return err
	case newest != nil && !isSaved:
		return lost
	case newest != nil && newest.Offset == segment.End-1:
		return nil
	case current < part.Recovery: // undone
		return lost
	case c.logStartOffset >= segment.End:
		return c.checkRecoveryHistory(ctx, part, lost)
	}

	last, err := readSavedRecord(ctx, c.backupRun.destination, segment, segment.End-1)
	if err != nil || last == nil {
		return cmp.Or(err, lost)
	}
	if ok, err := c.mayBeCompacted(ctx, part.Partition, last); err != nil || !ok {
		return cmp.Or(err, lost)
	}
	return c.checkRecoveryHistory(ctx, part, lost)
}

func (c *partitionCopyJob) hasUncheckedRecovery() bool {
	old := c.oldManifestEntry
	return old.Start != startOffsetUnset && old.Recovery != c.backupRun.recoveryAtStart && !c.isIntactAtStart
}

// checkRecoveryBelowLogStart handles a read that failed with outOfRange after a recovery. The cluster restarts such
// a read where the recovery truncated the log, and retention may have passed that offset, whether or not records
// were lost. If the result is nil, the next read does not restart there.
func (c *partitionCopyJob) checkRecoveryBelowLogStart(ctx context.Context, outOfRange error) error {
	read := *c.oldManifestEntry
	read.End += read.TrailingGap

	err := c.checkRecoveryHistory(ctx, &read, fmt.Errorf("%w: %w", client.ErrLogRewound, outOfRange))
	c.isIntactAtStart = err == nil
	return err
}

// checkRecoveryHistory is for a partition whose last backed-up record may have been removed by retention or
// compaction. It returns lost unless the cluster's metadata shows that no recovery removed the record.
func (c *partitionCopyJob) checkRecoveryHistory(ctx context.Context, part *Partition, lost error) error {
	group, ranges, err := c.describeRaftGroup(ctx, part.Partition)
	if err != nil {
		return err
	}

	// If the Raft group was created after a recovery that followed the backup, the original partition was lost.
	// Count the known recoveries, because part.Recovery also counts those that were undone.
	recoveriesBeforeBackup, _ := slices.BinarySearch(c.backupRun.knownRecoveries, part.Recovery+1)
	if lineage.MaxRecoveriesBefore(group) > uint64(recoveriesBeforeBackup) {
		return lost
	}

	// An undo removes the recovery from the lists of all partitions.
	mayBeUndone := part.Recovery != 0 && !slices.Contains(c.backupRun.knownRecoveries, part.Recovery)
	for _, r := range ranges {
		if r.GetRecovery() > part.Recovery && r.GetSureOffset() < part.End {
			return lost
		}
		mayBeUndone = mayBeUndone && r.GetRecovery() != part.Recovery
	}

	if mayBeUndone {
		return lost
	}
	return nil
}

func (c *partitionCopyJob) describeRaftGroup(
	ctx context.Context, partition uint32,
) (id uint64, losses []*multiraftv1.LostRange, err error) {
	run := c.backupRun
	ctx, cancel := withTimeout(ctx, run.options.Timeout)
	defer cancel()

	topic, err := run.client.Describe(ctx, c.topic.Name, false, partition)
	if err != nil || len(topic.GetPartitions()) == 0 {
		return 0, nil, cmp.Or(err, errors.New("the partition no longer exists in the cluster"))
	}

	id = topic.GetPartitions()[0].GetGroupId()
	group, err := run.client.DescribeGroup(ctx, id)
	return id, group.GetLost(), err
}

// compareNewestRecord returns the cluster's newest record at a backed-up offset, or nil if there is none, and
// reports whether the backup has the same record.
func (c *partitionCopyJob) compareNewestRecord(ctx context.Context, part *Partition) (*client.Record, bool, error) {
	for _, s := range slices.Backward(part.Segments) {
		if s.End <= c.logStartOffset {
			break
		}

		newest, err := c.readLastRecord(ctx, part.Partition, &s)
		if err != nil {
			return nil, false, err
		}
		if newest != nil {
			saved, err := readSavedRecord(ctx, c.backupRun.destination, &s, newest.Offset)
			return newest, reflect.DeepEqual(saved, newest), err
		}
	}
	return nil, false, nil
}

// readLastRecord returns the cluster's last record at the offsets of s, or nil if there is none.
func (c *partitionCopyJob) readLastRecord(ctx context.Context, partition uint32, s *Segment) (*client.Record, error) {
	r, err := c.openRange(ctx, partition, s.Start, client.Offset(s.End))
	if err != nil {
		return nil, err
	}
	defer r.Close()

	var last *client.Record
	for record, err := range r.All(ctx) {
		if err != nil {
			return nil, err
		}
		last = &record
		Moving(ctx)
	}
	return last, nil
}

// mayBeCompacted reports whether compaction explains why the cluster lacks a record. That needs a later record
// with the same key, or an expired tombstone.
func (c *partitionCopyJob) mayBeCompacted(ctx context.Context, partition uint32, missing *client.Record) (bool, error) {
	r, err := c.openRange(ctx, partition, missing.Offset, client.End())
	if err != nil {
		return false, err
	}
	defer r.Close()

	for record, err := range r.All(ctx) {
		if err != nil || r.Compaction() == nil {
			return false, err
		}
		if bytes.Equal(record.Key, missing.Key) {
			return true, nil
		}
		Moving(ctx)
	}
	return r.Compaction().GetPurgedEnd() > missing.Offset, nil
}

// openRange reads the records that the cluster still has in a range of offsets.
func (c *partitionCopyJob) openRange(
	ctx context.Context, partition uint32, from int64, to client.Position,
) (*client.Reader, error) {
	timeout := c.backupRun.options.Timeout
	ctx, cancel := withTimeout(ctx, timeout)
	defer cancel()

	r, err := c.backupRun.client.NewReader(ctx, c.topic.Name, client.ReadConfig{
		Partition: partition, From: client.Offset(from), To: to, RetryTimeout: timeout,
	})
	if err == nil {
		r.SkipTruncated(func(_, _ int64) {})
	}
	return r, err
}

// readSavedRecord returns the record of s at offset, or nil if there is none.
func readSavedRecord(ctx context.Context, p Place, s *Segment, offset int64) (_ *client.Record, err error) {
	r, err := openSegment(ctx, p, s)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()

	for { // the segment's last offset has a record
		batch, info, err := r.nextBatch()
		if err != nil {
			return nil, err
		}
		if info.EndOffset() <= offset {
			Moving(ctx)
			continue
		}

		records, err := decodeBatch(batch)
		if i := slices.IndexFunc(records, func(r client.Record) bool { return r.Offset == offset }); i >= 0 {
			return &records[i], err
		}
		return nil, err
	}
}
