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

// existingRecords checks the records that a partition holds before a restore appends to it. They
// must match the backup record for record, as they do after an interrupted restore.
type existingRecords struct {
	restore   *restoreRun
	to        *Restored
	partition *Partition
	src       *partitionReader
	shift     int64

	next    int64                // the partition's end offset in the cluster
	pending []recordbatch.Record // records of the backup that have not been compared yet
}

// compare reads the partition to its linearizable end and compares it with the backup. It advances
// src past the existing records, and returns the records of the last batch from src that the
// partition lacks.
func (e *existingRecords) compare(ctx context.Context) (rest []recordbatch.Record, err error) {
	timeout := e.restore.options.Timeout
	open, cancel := withTimeout(ctx, timeout)
	defer cancel()
	r, err := e.restore.client.NewReader(open, e.to.As, client.ReadConfig{Partition: e.partition.Partition, To: client.End(), RetryTimeout: timeout})
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if r.TopicID() != e.to.ID {
		return nil, errors.New("the topic was deleted and re-created during the restore")
	}
	for {
		rec, err := r.Next(ctx)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		if err := e.compareOne(ctx, &rec); err != nil {
			return nil, err
		}
	}
	e.next = r.Offset()
	if e.next+e.shift > e.partition.End {
		return nil, e.foreignError("the record at offset %d is past the end of the backup", e.next-1)
	}
	// Retention may have deleted some or all of the records that an earlier restore appended.
	err = e.skipTo(ctx, e.next+e.shift, e.next+e.shift)
	return e.pending, err
}

func (e *existingRecords) compareOne(ctx context.Context, rec *client.Record) error {
	at := rec.Offset + e.shift
	if err := e.skipTo(ctx, at, at+1); err != nil {
		return err
	}
	if len(e.pending) == 0 {
		return e.foreignError("the record at offset %d is past the end of the backup", rec.Offset)
	}
	if want := &e.pending[0]; !sameRecord(want, rec) {
		return e.foreignError("the record at offset %d differs from the backup", rec.Offset)
	}
	e.pending = e.pending[1:]
	e.restore.progress.steps.Add(1)
	return nil
}

// skipTo reads the backup until it has all offsets below reach, and discards the records before
// offset.
func (e *existingRecords) skipTo(ctx context.Context, offset, reach int64) error {
	for e.src.next < reach {
		b, _, err := e.src.nextBatch(ctx)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if e.pending, err = decodeBatch(b); err != nil {
			return err
		}
	}
	for len(e.pending) > 0 && e.pending[0].Offset < offset {
		e.pending = e.pending[1:]
	}
	return nil
}

func (e *existingRecords) foreignError(format string, offset int64) error {
	return fmt.Errorf("%w: %s; delete the topic, or restore under another name", ErrForeign, fmt.Sprintf(format, offset))
}

// sameRecord reports whether two records are equal apart from their offsets.
func sameRecord(a, b *recordbatch.Record) bool {
	if a.TimestampMillis != b.TimestampMillis || !sameBytes(a.Key, b.Key) || !sameBytes(a.Value, b.Value) || len(a.Headers) != len(b.Headers) {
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
