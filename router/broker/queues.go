package broker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/router/broker/queues"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

type (
	// Queues delivers the records of queues (share groups).
	Queues = queues.Service
	// SharePartition identifies a partition in a call of Queues.
	SharePartition = queues.Partition
	// ShareFetchRequest is the request of Queues.Fetch.
	ShareFetchRequest = queues.FetchRequest
	// ShareFetched is the result of Queues.Fetch for one partition.
	ShareFetched = queues.Fetched
)

// The values of ShareFetchRequest.Withhold.
const (
	WithholdLastAttempts = queues.WithholdLastAttempts
	WithholdAll          = queues.WithholdAll
)

// Queues returns the delivery path of share groups.
func (d *Local) Queues() *Queues { return d.broker.Queues }

// QueueAdmin returns the operations that manage share groups.
func (d *Local) QueueAdmin() *queues.Admin { return d.broker.QueueAdmin }

// queueLogs implements [queues.Logs].
type queueLogs struct {
	*Appender
	reader *Reader
	// largeReadSlot is held with a large entry. The monitor reads many partitions at once.
	largeReadSlot chan struct{}
}

func (l queueLogs) Read(
	ctx context.Context, h *dispatch.ReplicaHandle, from raftcore.Offset, bytesMax int, committedOnly bool,
) (partition.Chunk, func(), error) {
	leader := &LeaderPartition{reader: l.reader, replica: h, Uncommitted: !committedOnly}
	records, err := leader.readForQueue(ctx, from, bytesMax, raftcore.OrdinaryEntryBytesMax)
	if records.UnreadEntryBytes == 0 {
		return records.Chunk, records.Release, err
	}

	select {
	case l.largeReadSlot <- struct{}{}:
	case <-ctx.Done():
		return partition.Chunk{}, func() {}, ctx.Err()
	}

	records, err = leader.readForQueue(ctx, from, bytesMax, 0)
	return records.Chunk, sync.OnceFunc(func() {
		records.Release()
		<-l.largeReadSlot
	}), err
}

// queueRemoteWaitMax is short, because a worker's other partitions wait meanwhile.
const queueRemoteWaitMax = time.Second

// readForQueue is like readLocal, but waits for remote records. It returns an error if they do not
// arrive, which costs their jobs no attempt.
func (l *LeaderPartition) readForQueue(
	ctx context.Context, from raftcore.Offset, bytesMax, entryBytesMax int,
) (Records, error) {
	for deadline := time.Now().Add(queueRemoteWaitMax); ; {
		records, err := l.readLocal(ctx, from, bytesMax, entryBytesMax)
		if awaitRemoteSection(ctx, err, deadline) {
			continue
		}

		// While the bucket is down, trying each section in turn would never reach the local jobs.
		if remote, ok := errors.AsType[*partition.RemoteError](err); ok && !tiering.IsLost(err) {
			remote.End = max(remote.End, l.replica.Status.Load().Tiering.End)
		}
		return records, err
	}
}

func (l queueLogs) Summary(ctx context.Context, h *dispatch.ReplicaHandle) (s partition.Summary, err error) {
	r, err := (&LeaderPartition{reader: l.reader, replica: h}).newCursor(ctx)
	if err != nil {
		return s, err
	}

	err = r.withStoreView(func(v store.View, prefix []byte, _ uint64) (err error) {
		s, err = partition.LoadSummary(v, prefix)
		return err
	})
	return s, err
}

func (l queueLogs) ShouldEndRead(began time.Time) bool { return l.reader.shouldEndRead(began) }

func (l queueLogs) Inflate(ctx context.Context, batch []byte) ([]byte, error) {
	return l.reader.codecs.decompress(ctx, batch, recordbatch.InflateUpTo, recordbatch.LargeBatchBytesMax)
}

func (l queueLogs) AppendTime(h *dispatch.ReplicaHandle, from raftcore.Offset) (millis int64, err error) {
	r := &readCursor{reader: l.reader, replica: h}
	err = r.withRaftEntrySource(func(v store.View, prefix []byte, src partition.EntrySource) (err error) {
		millis, _, err = partition.AppendTimeAtOffset(v, prefix, src, from)
		return err
	})
	return millis, err
}
