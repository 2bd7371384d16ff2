package broker

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/broker/lag"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// LeaderPartition is a handle for a partition that this node leads.
type LeaderPartition struct {
	reader    *Reader
	appender  *Appender
	replica   *dispatch.ReplicaHandle
	topicID   uint64
	partition uint32
	// Term is the Raft term of the leader, which Kafka calls the leader epoch.
	Term uint64
	// By default, reads end at the last stable offset, and omit aborted records and transaction
	// markers. With Uncommitted, reads end at the high watermark and include aborted records. With
	// WithMarkers, they include the markers (see partition.ReadOptions).
	Uncommitted, WithMarkers bool
	// WithAppendTimes replaces the leader epoch of each batch with its append time.
	WithAppendTimes bool
	// RemoteDeadline, if set, replaces RemoteWaitMax in a search by time, so that several can share it.
	RemoteDeadline time.Time
	// StoreDeadline, if set, lets a read wait for acknowledged records that have left the memory before they
	// have reached the store.
	StoreDeadline time.Time

	linearizableBounds *request.LogBounds // cached ReadIndex result; nil until first needed
}

// LeaderPartition returns the handle for a partition that this node leads. It returns an error if this node is
// not the partition's leader.
func (d *Local) LeaderPartition(topic string, partitionNumber int32) (*LeaderPartition, error) {
	t, err := d.Topic(topic)
	if err != nil {
		return nil, err
	}
	return d.LeaderPartitionByID(t.GetTopicId(), partitionNumber)
}

// LeaderPartitionByID returns the handle for a partition that this node leads. It is like Local.LeaderPartition, but
// identifies the topic by its ID.
func (d *Local) LeaderPartitionByID(topicID uint64, partitionNumber int32) (*LeaderPartition, error) {
	table := d.Table()
	// A negative partition number becomes a huge uint32, which the lookup rejects.
	g, err := request.RaftGroupOf(table, topicID, uint32(partitionNumber))
	if err != nil {
		return nil, err
	}

	r, err := d.deps.Routes.FindLeader(table, g, request.Origin{NoForward: true})
	if err != nil {
		return nil, err
	}

	return &LeaderPartition{
		reader:    d.broker.Reader,
		appender:  d.broker.Appender,
		replica:   r.LocalReplica,
		topicID:   topicID,
		partition: uint32(partitionNumber),
		Term:      r.LocalReplica.Status.Load().Term,
	}, nil
}

// Read returns committed batches, starting with the batch that contains offset from. bytesMax is a
// soft limit: at least one batch is returned if any is available.
func (l *LeaderPartition) Read(ctx context.Context, from raftcore.Offset, bytesMax int) (Records, error) {
	return l.ReadWithEntryLimit(ctx, from, bytesMax, 0)
}

// ReadWithEntryLimit is like Read, but does not load a Raft entry of more than entryBytesMax,
// unless that is 0. The caller can reserve memory for Records.UnreadEntryBytes, and read again.
func (l *LeaderPartition) ReadWithEntryLimit(
	ctx context.Context, from raftcore.Offset, bytesMax, entryBytesMax int,
) (Records, error) {
	c, err := l.readLocal(ctx, from, bytesMax, entryBytesMax)
	if err != nil || len(c.Batches) > 0 || c.Next > from || c.UnreadEntryBytes > 0 {
		return c, l.reader.readError(err)
	}

	c, err = l.ReadBoundsOnly(ctx, from)
	deadline := l.StoreDeadline
	if err != nil || from >= l.ReadableEnd(c.LastStable, c.HighWatermark) || !time.Now().Before(deadline) {
		return c, err
	}

	if !l.replica.Status.Recent().CanRead(from, !l.Uncommitted) {
		l.AwaitAcknowledged(ctx, deadline)
	}
	l.StoreDeadline = time.Time{}
	return l.ReadWithEntryLimit(ctx, from, bytesMax, entryBytesMax)
}

// readLocal reads batches from this node's replica. It returns no batches if that does not have
// the given offset yet.
func (l *LeaderPartition) readLocal(
	ctx context.Context, from raftcore.Offset, bytesMax, entryBytesMax int,
) (Records, error) {
	r, err := l.newCursor(ctx)
	if err != nil {
		return Records{}, err
	}

	r.nextOffset = from
	r.chunkBytesMax = bytesMax
	r.entryBytesMax = entryBytesMax
	r.isReadCommitted = !l.Uncommitted
	r.includesTransactionMarkers = l.WithMarkers
	r.wantsAppendTimes = l.WithAppendTimes
	return r.readChunk()
}

// ReadBoundsOnly returns the partition's offsets as Read would, but no batches.
func (l *LeaderPartition) ReadBoundsOnly(ctx context.Context, from raftcore.Offset) (Records, error) {
	b, err := l.Offsets(ctx)
	if err == nil {
		b, err = l.checkFetchOffset(ctx, from, b)
	}

	return Records{
		Chunk: partition.Chunk{
			Next:          from,
			LastStable:    b.LastStable,
			HighWatermark: b.HighWatermark,
			LogStart:      b.LogStart,
		},
	}, request.ClientError(l.reader.deps.Backend, err)
}

// MayHaveRecords reports whether a read at the given offset might return records. A false result is
// certain, but a true result is not. It uses cached offsets and does not read the store.
func (l *LeaderPartition) MayHaveRecords(from raftcore.Offset) bool {
	b := l.replica.Status.ConsumerBounds()
	return !b.Current || from < l.ReadableEnd(b.LastStable, b.HighWatermark)
}

// ReadableEnd returns the offset at which reads end: highWatermark if l.Uncommitted is set, and
// otherwise lastStable.
func (l *LeaderPartition) ReadableEnd(lastStable, highWatermark raftcore.Offset) raftcore.Offset {
	if l.Uncommitted {
		return highWatermark
	}
	return lastStable
}

// CanReadAcknowledged reports whether a read from the given offset sees all records that this leader
// has acknowledged. Otherwise some may still be on their way to the store.
func (l *LeaderPartition) CanReadAcknowledged(from raftcore.Offset) bool {
	return l.replica.Status.CanReadAcknowledged(from, !l.Uncommitted)
}

// AwaitAcknowledged waits until the records that this leader has acknowledged can be read from the
// store, or until the deadline.
func (l *LeaderPartition) AwaitAcknowledged(ctx context.Context, deadline time.Time) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	r := readCursor{reader: l.reader, ctx: ctx, replica: l.replica}
	// The error is ignored: if the replica has failed, the caller's next read reports that.
	_ = r.awaitReadable(actors.AllAppliedRecords)
}

// Divergence is the position at which the records that a consumer has read stop matching the
// partition's log.
type Divergence struct {
	Term      uint64          // the latest term that the consumer and the partition have in common
	EndOffset raftcore.Offset // the offset after that term's last record
}

// FindDivergence checks that the partition has the last record that a consumer read. That record is
// the one before the consumer's fetch offset, and must have the given term. The result is nil if
// the record exists, and otherwise the position at which the logs diverge. The term must not exceed
// l.Term.
func (l *LeaderPartition) FindDivergence(ctx context.Context, term uint64, from raftcore.Offset) (*Divergence, error) {
	r, err := l.newCursor(ctx)
	if err != nil {
		return nil, err
	}

	d, err := l.findDivergenceInStore(r, term, from)
	if d != nil {
		// The store can lag behind acknowledged appends, so the divergence may be false. Check
		// again after a Raft ReadIndex.
		r, err = l.newLinearizableCursor(ctx)
		if err == nil {
			d, err = l.findDivergenceInStore(r, term, from)
		}
	}

	return d, request.ClientError(l.reader.deps.Backend, err)
}

func (l *LeaderPartition) findDivergenceInStore(r *readCursor, term uint64, from raftcore.Offset) (*Divergence, error) {
	var d Divergence
	var err error
	if term == l.Term { // the current term ends at the high watermark, even if it has no records
		var b Offsets
		b, err = l.Offsets(r.ctx)
		d.EndOffset = b.HighWatermark
	} else {
		err = r.withRaftEntrySource(func(v store.View, prefix []byte, src partition.EntrySource) (err error) {
			d.Term, d.EndOffset, err = partition.LeaderEpochEndOffset(v, prefix, src, term)
			return err
		})
	}

	d.Term = cmp.Or(d.Term, term)
	if err != nil || d.Term == term && from <= d.EndOffset {
		return nil, err
	}
	return &d, nil
}

// checkFetchOffset returns an error if a fetch offset is out of range. The local store can lag
// behind acknowledged appends, so an offset beyond its end is checked again after a ReadIndex.
// checkFetchOffset also returns the latest known bounds.
func (l *LeaderPartition) checkFetchOffset(
	ctx context.Context, offset raftcore.Offset, local Offsets,
) (Offsets, error) {
	if err := partition.CheckFetchOffset(offset, local.LogStart, local.HighWatermark,
		partition.UnconfirmedHighWatermark); !errors.Is(err, partition.ErrOffsetUnconfirmed) {
		return local, err
	}

	l.reader.confirmLeadership(ctx, l)
	confirmed := l.linearizableBounds
	if confirmed.Err != nil {
		return local, confirmed.Err
	}

	latest := Offsets{
		local.LogStart,
		max(local.LastStable, confirmed.LastStableOffset),
		max(local.HighWatermark, confirmed.HighWatermark),
	}
	return latest, partition.CheckFetchOffset(offset, local.LogStart, local.HighWatermark, confirmed.HighWatermark)
}

// Offsets holds the log start offset, last stable offset and high watermark of a partition.
type Offsets struct{ LogStart, LastStable, HighWatermark raftcore.Offset }

// Offsets returns the partition's offsets from the local replica. The result may briefly lag behind
// acknowledged appends. Use CurrentOffsets for a linearizable result.
func (l *LeaderPartition) Offsets(ctx context.Context) (Offsets, error) {
	if b, st := l.replica.Status.ConsumerBounds(), l.replica.Status.Load(); b.Current && st.AppliedTerm == st.Term {
		return Offsets{b.LogStart, b.LastStable, b.HighWatermark}, nil
	}

	r, err := l.newCursor(ctx)
	if err != nil {
		return Offsets{}, err
	}

	b, err := r.localLogBounds()
	return Offsets{b.LogStart, b.LastStableOffset, b.HighWatermark}, request.ClientError(l.reader.deps.Backend, err)
}

// newCursor returns a cursor for reading the partition. It fails until the leader has applied an
// entry from its own term, because only then has it applied all entries of earlier terms.
func (l *LeaderPartition) newCursor(ctx context.Context) (*readCursor, error) {
	if st := l.replica.Status.Load(); st.AppliedTerm != st.Term {
		return nil, reason.Errorf(reason.NoLeader, "the leader of Raft group %d was just elected and is not ready yet",
			l.replica.Group)
	}
	return &readCursor{reader: l.reader, ctx: ctx, replica: l.replica, partition: l.partition, endOffset: -1}, nil
}

// FetchedBy records that a consumer is fetching the partition from the given offset. The lag
// monitor uses this to diagnose why a consumer group is lagging.
func (l *LeaderPartition) FetchedBy(fetcher Fetcher, from raftcore.Offset) {
	lag.RecordFetch(l.replica, l.reader.deps.Config.Tracer, fetcher, nil, from)
}

// FetchedInSession is like FetchedBy: it records a consumer's fetch for lag monitoring. w is the
// consumer's watch on the partition. If session is not nil, every later request in that Kafka fetch
// session also counts as a fetch of this partition, until w is stopped.
func (l *LeaderPartition) FetchedInSession(
	fetcher Fetcher, session *SessionActivity, w *PartitionWatch, from raftcore.Offset,
) {
	w.session = session
	lag.RecordFetch(l.replica, l.reader.deps.Config.Tracer, fetcher, session, from)
}

// Fetcher identifies a consumer that fetches records.
type Fetcher = lag.Fetcher

// Throttling tracks the waits of a Fetcher for its quotas.
type Throttling = lag.Throttling

// SessionActivity holds the time of the latest request in a fetch session.
type SessionActivity = lag.SessionActivity
