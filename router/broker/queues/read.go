package queues

import (
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// collect reads the wanted records from a local replica. It returns only the first ones if
// they exceed bytesMax or the disk is slow. It sets the functions of src, and its cache if usesCache is true.
func (s *Service) collect(
	ctx context.Context, h *dispatch.ReplicaHandle, t *target, src share.Source, wanted []share.Delivery, bytesMax int,
	usesCache bool,
) (share.Collected, error) {
	if queuecontrol.IsTrackingQueue(t.group.GetName()) {
		src.NowMillis = 0 // a dead letter is never delayed
	}

	cache := &cachedReads{
		cache:       s.batches,
		key:         batchCacheKey{h.Group, t.subscription.ID, t.subscription.Settings.ReadCommitted},
		loadSummary: func() (partition.Summary, error) { return s.logs.Summary(ctx, h) },
	}
	if usesCache {
		src.Cache = cache
	}

	release := func() {}
	defer func() { release() }()

	began := time.Now()
	hasBatches := false
	src.Read = func(from raftcore.Offset, bytesMax int) (_ [][]byte, _ raftcore.Offset, err error) {
		if hasBatches && s.logs.ShouldEndRead(began) {
			return nil, from, nil
		}
		release()

		var c partition.Chunk
		c, release, err = s.logs.Read(ctx, h, from, bytesMax, t.subscription.Settings.ReadCommitted)
		if _, isDeleted := errors.AsType[*partition.OutOfRangeError](err); isDeleted {
			return nil, from, nil // the truncation has removed and counted the offset
		}

		cache.revision = c.Compaction.Revision
		hasBatches = hasBatches || len(c.Batches) > 0
		return c.Batches, c.Next, err
	}

	src.Inflate = func(batch []byte) ([]byte, error) { return s.logs.Inflate(ctx, batch) }
	return share.Collect(src, wanted, bytesMax)
}

// decodeAll returns the records of uncompressed batches.
func decodeAll(batches [][]byte) (all []recordbatch.Record, err error) {
	for _, batch := range batches {
		records, err := recordbatch.Decode(batch)
		if err != nil {
			return nil, err
		}
		all = append(all, records...)
	}
	return all, nil
}
