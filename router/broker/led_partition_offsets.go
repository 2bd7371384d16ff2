package broker

import (
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	// indexTimeMax limits how long one timestamp lookup spends building the time index for old
	// records, because other requests queue behind the lookup. A retried lookup continues the work,
	// but librdkafka retries only twice.
	indexTimeMax = 5 * time.Second
	// storePollInterval is how often proposeAndAwait checks whether its entry is visible in the
	// store. The entry normally appears after a single store write.
	storePollInterval = time.Millisecond
)

// timeIndexSemaphore is a process-wide semaphore that lets one partition at a time index its old
// records, because indexing loads the disk.
var timeIndexSemaphore = make(chan struct{}, 1)

// OffsetHighWatermark is a special offset value that means the offset after the last record.
const OffsetHighWatermark = -1

// newLinearizableCursor returns a cursor that sees every record that was acknowledged before the
// call. It runs ReadIndex first, because a deposed leader could be missing such records.
func (l *Led) newLinearizableCursor(ctx context.Context) (*readCursor, error) {
	r, err := l.newCursor(ctx)
	if err != nil {
		return nil, err
	}
	if l.reader.proposer.confirmLeaders(ctx, l); l.confirmedBounds.err != nil {
		return nil, l.confirmedBounds.err
	}
	return r, r.awaitReadable(actors.AllApplied)
}

// CurrentBounds returns the log start offset and the high watermark, including every append that
// was acknowledged before the call.
func (l *Led) CurrentBounds(ctx context.Context) (start, high raftcore.Offset, err error) {
	r, err := l.newLinearizableCursor(ctx)
	if err != nil {
		return 0, 0, clientError(l.reader.core, err)
	}
	b, err := r.localBounds()
	return b.start, b.highWatermark, clientError(l.reader.core, err)
}

// FirstSince returns the first record whose timestamp is at least millis, or false if there is
// none. The error partition.ErrTimeIndexIncomplete means that old records are still being indexed, and a
// retry can succeed.
func (l *Led) FirstSince(ctx context.Context, millis int64) (partition.Timed, bool, error) {
	return l.findByTime(ctx, func(v store.View, prefix []byte, src partition.EntrySource) (partition.Timed, bool, error) {
		return partition.FindByTimestamp(v, prefix, src, millis)
	})
}

// Latest returns the first record that has the largest timestamp. It fails with the retriable
// partition.ErrTimeIndexIncomplete while old records are still being indexed.
func (l *Led) Latest(ctx context.Context) (partition.Timed, bool, error) {
	return l.findByTime(ctx, partition.FindMaxTimestamp)
}

func (l *Led) findByTime(ctx context.Context, look func(store.View, []byte, partition.EntrySource) (partition.Timed, bool, error)) (t partition.Timed, ok bool, err error) {
	r, err := l.newLinearizableCursor(ctx)
	if err != nil {
		return t, false, clientError(l.reader.core, err)
	}
	budget, cancel := context.WithTimeout(ctx, indexTimeMax)
	defer cancel()
	for {
		err = r.withDecompression(func(v store.View, prefix []byte, src partition.EntrySource) error {
			t, ok, err = look(v, prefix, src)
			return err
		})
		if !errors.Is(err, partition.ErrTimeIndexIncomplete) {
			return t, ok, clientError(l.reader.core, err)
		}
		if budget.Err() != nil {
			return t, false, err
		}
		if err := l.indexNextBlock(ctx, budget, r); err != nil {
			return t, false, clientError(l.reader.core, err)
		}
	}
}

// indexNextBlock reads a block of records that have no time index yet, and proposes their maximum
// timestamp as an index entry. It stops early when the budget context ends.
func (l *Led) indexNextBlock(ctx, budget context.Context, r *readCursor) error {
	select {
	case timeIndexSemaphore <- struct{}{}:
		defer func() { <-timeIndexSemaphore }()
	case <-budget.Done():
		return nil
	}
	var sum partition.TimeSummary
	var needed bool
	err := r.withEntries(func(v store.View, prefix []byte, src partition.EntrySource) (err error) {
		sum, needed, err = partition.NextTimeSummary(v, prefix, src, func() bool { return budget.Err() != nil })
		return err
	})
	if err != nil || !needed {
		return err
	}
	_, err = l.proposeAndAwait(ctx, r, sum.AppendTo(nil))
	return err
}

// proposeAndAwait proposes an internal command, which clients cannot send, and waits until its
// effect is visible in the store.
func (l *Led) proposeAndAwait(ctx context.Context, r *readCursor, payload []byte) (raftcore.Outcome, error) {
	res, err := l.reader.proposer.propose(ctx, l.hosted, payload)
	if err != nil {
		return raftcore.Outcome{}, err
	}
	if v := res.Outcome.Verdict; v != raftcore.Accepted && v != raftcore.Duplicate {
		return raftcore.Outcome{}, outcomeError(res.Outcome)
	}
	look := time.NewTicker(storePollInterval)
	defer look.Stop()
	for {
		var state store.State
		if err := r.withView(func(v store.View, _ []byte, generation uint64) (err error) {
			state, err = store.LoadState(v, l.hosted.Group, generation)
			return err
		}); err != nil || state.Applied >= res.At.Index {
			return res.Outcome, err
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return raftcore.Outcome{}, ctx.Err()
		}
	}
}

// DeleteRecords deletes the records before an offset on all replicas and returns the new log start
// offset. Pass OffsetHighWatermark to delete all records.
func (l *Led) DeleteRecords(ctx context.Context, before raftcore.Offset) (raftcore.Offset, error) {
	start, err := l.deleteRecords(ctx, before)
	return start, clientError(l.reader.core, err)
}

func (l *Led) deleteRecords(ctx context.Context, before raftcore.Offset) (raftcore.Offset, error) {
	ends, err := l.reader.proposer.readIndexBounds(ctx, false, l.hosted.Group)
	if err != nil {
		return 0, err
	}
	start, high := ends[0].start, ends[0].highWatermark
	if before == OffsetHighWatermark {
		before = high
	}
	if before < 0 || before > high {
		return 0, &partition.OutOfRangeError{Offset: before, LogStart: start, HighWatermark: high}
	}
	r, err := l.newCursor(ctx)
	if err == nil {
		r.knownHighWatermark = high
		err = r.awaitReadable(before - 1)
	}
	if err != nil || before <= start {
		return start, err
	}
	var t partition.Truncation
	var found bool
	err = r.withEntries(func(v store.View, prefix []byte, _ partition.EntrySource) (err error) {
		t, found, err = partition.TruncationTo(v, prefix, before)
		return err
	})
	if err != nil || !found {
		return before, err
	}
	o, err := l.proposeAndAwait(ctx, r, t.AppendTo(nil))
	return o.Offset, err
}

// EpochEnd returns the end offset of a leader epoch (Raft term), as in Kafka's
// OffsetForLeaderEpoch. last is the latest term, up to the given one, that has records. It is 0 if
// there is no such term.
func (l *Led) EpochEnd(ctx context.Context, term uint64) (last uint64, end raftcore.Offset, err error) {
	r, err := l.newLinearizableCursor(ctx)
	if err == nil {
		err = r.withEntries(func(v store.View, prefix []byte, src partition.EntrySource) (err error) {
			last, end, err = partition.EpochEnd(v, prefix, src, term)
			return err
		})
	}
	return last, end, clientError(l.reader.core, err)
}
