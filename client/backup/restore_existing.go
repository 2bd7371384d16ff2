package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// existingRecordChecker checks the records that a partition already holds before a restore appends
// to it. They must match the backup record for record, as they do after an interrupted restore.
type existingRecordChecker struct {
	restoreRun             *restoreRun
	restoredTopic          *Restored
	partition              *Partition
	backupReader           *partitionReader
	offsetAmountToSubtract int64

	clusterEndOffset int64 // the partition's end offset in the cluster
	// alreadyRestoredRecordCount is the number of backed-up records that need not be appended,
	// because their offsets are below the partition's end offset in the cluster.
	alreadyRestoredRecordCount int64
	backupRecordsToCompare     []recordbatch.Record // records of the backup that have not been compared yet
	// isLogAppendTime is true if backupRecordsToCompare come from a batch with the timestamp type
	// LogAppendTime.
	isLogAppendTime bool
	// leaderEpoch is the leader epoch field of that batch, which holds its append time.
	leaderEpoch int32
	// laterTimeCount is the number of compared records whose append time is later than in the backup.
	laterTimeCount int64
}

func (r *restoreRun) newExistingRecordChecker(topic *Restored, src *partitionReader) *existingRecordChecker {
	return &existingRecordChecker{
		restoreRun:             r,
		restoredTopic:          topic,
		partition:              src.partition,
		backupReader:           src,
		offsetAmountToSubtract: r.offsetAmountToSubtract(src.partition),
	}
}

// compareWithBackup reads the partition's existing records from the cluster and compares them with
// the backup. It advances e.backupReader past those records.
//
// The cluster may hold only the first part of a backed-up batch. In that case rest holds the
// records of that batch that still need to be restored.
func (e *existingRecordChecker) compareWithBackup(ctx context.Context) (rest []recordbatch.Record, err error) {
	timeout := e.restoreRun.options.Timeout
	open, cancel := withTimeout(ctx, timeout)
	defer cancel()

	r, err := e.restoreRun.client.NewReader(open, e.restoredTopic.As, client.ReadConfig{
		Partition:    e.partition.Partition,
		To:           client.End(),
		RetryTimeout: timeout,
		LogTimes:     true,
	})
	if err != nil {
		return nil, err
	}
	defer r.Close()

	if r.TopicID() != e.restoredTopic.ID {
		return nil, errors.New("the topic was deleted and re-created during the restore")
	}

	for {
		batch, err := r.NextBatch(ctx)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		if err := e.compareBatch(ctx, r, batch); err != nil {
			return nil, err
		}
	}

	e.clusterEndOffset = r.Offset()
	if e.clusterEndOffset+e.offsetAmountToSubtract > e.partition.End {
		return nil, e.mismatchError("the record at offset %d is past the end of the backup", e.clusterEndOffset-1)
	}

	err = e.skipBackupRecords(ctx, r, e.clusterEndOffset+e.offsetAmountToSubtract,
		e.clusterEndOffset+e.offsetAmountToSubtract)
	return e.backupRecordsToCompare, err
}

func (e *existingRecordChecker) compareBatch(ctx context.Context, r *client.Reader, batch []byte) error {
	info, err := recordbatch.ParseStoredHeader(batch)
	if err != nil {
		return err
	}

	records, err := decodeBatch(batch)
	if err != nil {
		return err
	}

	storedAt, _ := leaderAppendTime(info) // without a time, the result precedes every time in the backup
	for i := range records {
		if err := e.compareRecord(ctx, r, &records[i]); err != nil {
			return err
		}
		if want, ok := client.StoredAt(e.leaderEpoch); ok && storedAt.After(want) {
			e.laterTimeCount++
		}
	}
	return nil
}

func (e *existingRecordChecker) compareRecord(ctx context.Context, r *client.Reader, rec *client.Record) error {
	at := rec.Offset + e.offsetAmountToSubtract
	if err := e.skipBackupRecords(ctx, r, at, at+1); err != nil {
		return err
	}
	if len(e.backupRecordsToCompare) == 0 {
		return e.mismatchError("the record at offset %d is past the end of the backup", rec.Offset)
	}
	if want := &e.backupRecordsToCompare[0]; want.Offset != at || !sameRecord(want, rec) {
		return e.mismatchError("the record at offset %d differs from the backup", rec.Offset)
	}

	e.backupRecordsToCompare = e.backupRecordsToCompare[1:]
	e.alreadyRestoredRecordCount = e.alreadyRestoredRecordCount + 1
	e.restoreRun.progress.progressEventCount.Add(1)
	return nil
}

// skipBackupRecords skips the backed-up records below the given offset. The caller has found that
// the cluster does not hold them. That is an error, unless retention or compaction could have
// removed them since an earlier restore appended them.
//
// It also loads batches from the backup into e.backupRecordsToCompare until it has read all offsets
// below readUpTo.
func (e *existingRecordChecker) skipBackupRecords(ctx context.Context, r *client.Reader, offset, readUpTo int64) error {
	removableEnd := max(r.StartOffset(), r.Compaction().GetHorizon())
	for {
		for len(e.backupRecordsToCompare) > 0 && e.backupRecordsToCompare[0].Offset < offset {
			if missing := e.backupRecordsToCompare[0].Offset - e.offsetAmountToSubtract; missing >= removableEnd {
				return e.mismatchError("the partition lacks the backup's record at offset %d, but has later records",
					missing)
			}
			e.backupRecordsToCompare = e.backupRecordsToCompare[1:]
			e.alreadyRestoredRecordCount = e.alreadyRestoredRecordCount + 1
		}

		if e.backupReader.nextOffset >= readUpTo {
			return nil
		}

		b, info, err := e.backupReader.nextBatch(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		e.isLogAppendTime, e.leaderEpoch = info.LogAppendTime, info.LeaderEpoch
		e.backupRecordsToCompare, err = decodeBatch(b)
		if err != nil {
			return err
		}
	}
}

func (e *existingRecordChecker) mismatchError(format string, offset int64) error {
	return fmt.Errorf("%w: %s; delete the topic, or restore under another name",
		ErrForeign, fmt.Sprintf(format, offset))
}

// sameRecord reports whether two records are equal apart from their offsets.
func sameRecord(a, b *recordbatch.Record) bool {
	if a.TimestampMillis != b.TimestampMillis || !sameBytes(a.Key, b.Key) || !sameBytes(a.Value, b.Value) ||
		len(a.Headers) != len(b.Headers) {
		return false
	}

	for i := range a.Headers {
		if a.Headers[i].Key != b.Headers[i].Key || !sameBytes(a.Headers[i].Value, b.Headers[i].Value) {
			return false
		}
	}
	return true
}

// sameBytes is like bytes.Equal, but distinguishes nil from empty.
func sameBytes(a, b []byte) bool { return (a == nil) == (b == nil) && bytes.Equal(a, b) }
