package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	// timeIndexBuildTimeout limits how long one lookup by timestamp spends building the time index
	// for old records, because other requests wait behind the lookup. A retried lookup continues
	// the work. The limit cannot be much shorter: librdkafka retries only twice, and would give up
	// before the index is complete.
	timeIndexBuildTimeout = 5 * time.Second
)

// timeIndexSemaphore allows only one partition in the process at a time to build the time index for
// its old records, because indexing is disk-intensive.
var timeIndexSemaphore = make(chan struct{}, 1)

// OffsetHighWatermark is a special offset value that means the offset after the last record.
const OffsetHighWatermark = -1

// newLinearizableCursor returns a cursor that sees every record that was acknowledged before the
// call. It runs ReadIndex first, because a deposed leader could be missing such records.
func (l *LeaderPartition) newLinearizableCursor(ctx context.Context) (*readCursor, error) {
	r, err := l.newCursor(ctx)
	if err != nil {
		return nil, err
	}

	l.reader.confirmLeadership(ctx, l)
	if l.linearizableBounds.Err != nil {
		return nil, l.linearizableBounds.Err
	}
	if l.replica.Status.StoredBounds().Current {
		return r, nil
	}
	return r, r.awaitReadable(actors.AllAppliedRecords)
}

// LogStart returns the log start offset as the replica last published it. It does not read the
// store.
func (l *LeaderPartition) LogStart() raftcore.Offset { return l.replica.Status.Load().LogStart }

// CurrentOffsets returns the partition's offsets, including every append that was acknowledged
// before the call.
func (l *LeaderPartition) CurrentOffsets(ctx context.Context) (Offsets, error) {
	r, err := l.newLinearizableCursor(ctx)
	if err != nil {
		return Offsets{}, request.ClientError(l.reader.deps.Backend, err)
	}
	if b := l.replica.Status.StoredBounds(); b.Current && b.HighWatermark >= l.linearizableBounds.HighWatermark {
		return Offsets{b.LogStart, b.LastStable, b.HighWatermark}, nil
	}

	b, err := r.localLogBounds()
	return Offsets{b.LogStart, b.LastStableOffset, b.HighWatermark}, request.ClientError(l.reader.deps.Backend, err)
}

// CurrentBounds is like CurrentOffsets, but returns only the log start offset and the high watermark.
func (l *LeaderPartition) CurrentBounds(ctx context.Context) (start, high raftcore.Offset, err error) {
	o, err := l.CurrentOffsets(ctx)
	return o.LogStart, o.HighWatermark, err
}

// FirstSince returns the first record whose timestamp is at least millis, or false if there is
// none. It fails with the retriable partition.ErrTimeIndexIncomplete while the time index for old
// records is still being built.
func (l *LeaderPartition) FirstSince(ctx context.Context, millis int64) (partition.Timed, bool, error) {
	return l.findByTime(ctx, func(
		v store.View, prefix []byte, src partition.EntrySource, sections partition.SectionSource,
	) (partition.Timed, bool, error) {
		return partition.FindByTimestamp(v, prefix, src, sections, millis)
	})
}

// Latest returns the record with the largest timestamp, or the first such record if there are
// several. It fails with the retriable partition.ErrTimeIndexIncomplete while the time index for
// old records is still being built.
func (l *LeaderPartition) Latest(ctx context.Context) (partition.Timed, bool, error) {
	return l.findByTime(ctx, partition.FindMaxTimestamp)
}

// timeLookup is a search of package partition for one record.
type timeLookup func(
	store.View, []byte, partition.EntrySource, partition.SectionSource,
) (partition.Timed, bool, error)

func (l *LeaderPartition) findByTime(ctx context.Context, find timeLookup) (t partition.Timed, ok bool, err error) {
	r, err := l.newLinearizableCursor(ctx)
	if err != nil {
		return t, false, request.ClientError(l.reader.deps.Backend, err)
	}

	budget, cancel := context.WithTimeout(ctx, timeIndexBuildTimeout)
	defer cancel()

	remoteDeadline := cmp.Or(l.RemoteDeadline, time.Now().Add(RemoteWaitMax))
	for {
		err = r.withDecompressionLimit(func(v store.View, prefix []byte, src partition.EntrySource) error {
			t, ok, err = find(v, prefix, src, l.reader.remoteSections())
			return err
		})
		if awaitRemoteSection(ctx, err, remoteDeadline) {
			continue
		}
		if !errors.Is(err, partition.ErrTimeIndexIncomplete) {
			return t, ok, request.ClientError(l.reader.deps.Backend, err)
		}
		if budget.Err() != nil {
			return t, false, err
		}
		if err := l.buildNextTimeIndexBlock(ctx, budget, r); err != nil {
			return t, false, request.ClientError(l.reader.deps.Backend, err)
		}
	}
}

// buildNextTimeIndexBlock extends the partition's time index (used to look up offsets by timestamp)
// by one block of old records. It reads the records, and proposes their maximum timestamp to the
// Raft group. It stops early when indexCtx ends.
func (l *LeaderPartition) buildNextTimeIndexBlock(ctx, indexCtx context.Context, r *readCursor) error {
	select {
	case timeIndexSemaphore <- struct{}{}:
		defer func() { <-timeIndexSemaphore }()
	case <-indexCtx.Done():
		return nil
	}

	var sum partition.TimeIndexBackfill
	var needed bool
	err := r.withRaftEntrySource(func(v store.View, prefix []byte, src partition.EntrySource) (err error) {
		sum, needed, err = partition.NextTimeIndexBackfill(v, prefix, src, func() bool { return indexCtx.Err() != nil })
		return err
	})
	if err != nil || !needed {
		return err
	}

	_, err = l.proposeAndAwaitStored(ctx, r, sum.Command())
	return err
}

// proposeAndAwaitStored proposes an internal command, which clients cannot send, and waits until
// its effect is visible in the store.
func (l *LeaderPartition) proposeAndAwaitStored(
	ctx context.Context, r *readCursor, c partition.Command,
) (raftcore.Outcome, error) {
	res, err := l.reader.deps.Proposer.Propose(ctx, l.replica, actors.Propose{Command: c})
	if err != nil {
		return raftcore.Outcome{}, err
	}
	if v := res.Outcome.Verdict; v != raftcore.Accepted && v != raftcore.Duplicate {
		return raftcore.Outcome{}, request.RejectedProposal(res.Outcome)
	}

	changed := make(changeWatcher, 1)
	watch := &actors.Watch{Watcher: changed}
	defer l.replica.Status.Unwatch(watch)

	for {
		l.replica.Status.Watch(watch)

		var state store.State
		if err := r.withStoreView(func(v store.View, _ []byte, generation uint64) (err error) {
			state, err = store.LoadAppliedState(v, l.replica.Group, generation)
			return err
		}); err != nil || state.AppliedIndex >= res.EntryPosition.Index {
			return res.Outcome, err
		}
		if l.replica.Status.Stopped() {
			return raftcore.Outcome{}, actors.ErrStopped
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return raftcore.Outcome{}, ctx.Err()
		}
	}
}

// changeWatcher is an actors.Watcher that wakes one goroutine. It needs a capacity of 1.
type changeWatcher chan struct{}

func (w changeWatcher) ReplicaChanged(bool) {
	select {
	case w <- struct{}{}:
	default: // the goroutine will wake already
	}
}

// DeleteRecords deletes the records before an offset on all replicas and returns the new log start
// offset. Pass OffsetHighWatermark to delete all records.
func (l *LeaderPartition) DeleteRecords(ctx context.Context, before raftcore.Offset) (raftcore.Offset, error) {
	ctx, call := l.reader.deps.Routes.StartAuditedCall(ctx, &audit.DeleteRecordsRequest{
		TopicID:   l.topicID,
		Partition: l.partition,
		Before:    int64(before),
	})

	// Audit the call as having changed nothing, unless deleteRecords proposes a truncation.
	audit.SetChangedNothing(ctx, true)
	start, err := request.RunOperation(ctx, func(ctx context.Context) (raftcore.Offset, error) {
		return l.deleteRecords(ctx, before)
	})
	err = request.ClientError(l.reader.deps.Backend, err)
	call.LogIfSucceeded(nil, err)
	call.End(err)
	return start, err
}

func (l *LeaderPartition) deleteRecords(ctx context.Context, before raftcore.Offset) (raftcore.Offset, error) {
	ends, err := l.reader.deps.Proposer.LinearizableLogBounds(ctx, false, l.replica.Group)
	if err != nil {
		return 0, err
	}

	start := ends[0].LogStart
	high := ends[0].HighWatermark
	if before == OffsetHighWatermark {
		before = high
	}
	if before < 0 || before > high {
		return 0, &partition.OutOfRangeError{Offset: before, LogStart: start, HighWatermark: high}
	}

	r, err := l.newCursor(ctx)
	if err == nil {
		r.highWatermarkAtStart = high
		err = r.awaitReadable(before - 1)
	}
	if err != nil || before <= start {
		return start, err
	}

	var t partition.Truncation
	var found bool
	err = r.withRaftEntrySource(func(v store.View, prefix []byte, _ partition.EntrySource) (err error) {
		t, found, err = partition.NewTruncationToOffset(v, prefix, before)
		return err
	})
	if err != nil || !found {
		return before, err
	}

	// A mirror also follows the retention of its source in this way.
	backend := l.reader.deps.Backend
	topic, _, _ := backend.Table().Meta.Partition(l.replica.Group)
	t.IsRequested = backend.Version().Has(raftcore.FeatureRequestedTruncation) && !metadata.IsFollowing(topic)

	o, err := l.proposeAndAwaitStored(ctx, r, t.Command())
	audit.SetChangedNothing(ctx, o.Verdict == raftcore.Duplicate)
	return o.Offset, err
}

// EpochEnd returns the end offset of a leader epoch (Raft term), for Kafka's OffsetForLeaderEpoch.
// If that term has no records, it uses the latest earlier term that has some. last is the term that
// was used, or 0 if there is none.
func (l *LeaderPartition) EpochEnd(ctx context.Context, term uint64) (last uint64, end raftcore.Offset, err error) {
	r, err := l.newLinearizableCursor(ctx)
	if err == nil {
		err = r.withRaftEntrySource(func(v store.View, prefix []byte, src partition.EntrySource) (err error) {
			last, end, err = partition.LeaderEpochEndOffset(v, prefix, src, term)
			return err
		})
	}
	return last, end, request.ClientError(l.reader.deps.Backend, err)
}

// confirmLeadership runs a Raft ReadIndex on the partitions concurrently, and caches the resulting
// offsets in each partition's linearizableBounds. It skips partitions that already have cached
// offsets.
func (s *Reader) confirmLeadership(ctx context.Context, partitions ...*LeaderPartition) {
	partitions = slices.DeleteFunc(slices.Clone(partitions), func(l *LeaderPartition) bool {
		return l == nil || l.linearizableBounds != nil
	})
	if len(partitions) == 0 {
		return
	}

	items := make([]dispatch.Routed, len(partitions))
	replies := make([]request.LogBoundsReply, len(partitions))
	for i, l := range partitions {
		replies[i] = make(request.LogBoundsReply, 1)
		items[i] = dispatch.Routed{Group: l.replica.Group, Msg: &actors.ReadEndOffset{Reply: replies[i]}}
	}

	s.deps.Backend.Dispatch(items...)
	ctx, cancel := context.WithTimeout(ctx, request.DefaultTimeout)
	defer cancel()

	for i, l := range partitions {
		select {
		case b := <-replies[i]:
			l.linearizableBounds = &b
		case <-ctx.Done():
			l.linearizableBounds = &request.LogBounds{
				Err: reason.Errorf(reason.NoLeader,
					"the leader of Raft group %d cannot reach a majority of the replicas to confirm that it "+
						"is still the leader", l.replica.Group),
			}
		case <-s.deps.CallTracker.DrainEndedCtx.Done():
			l.linearizableBounds = &request.LogBounds{Err: flow.ErrStopping()}
		}
	}
}
