package queues

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// collect reads the wanted records from a local replica. It returns only the first ones if
// they exceed bytesMax or the disk is slow. It sets the functions of src.
func (s *Service) collect(
	ctx context.Context, h *dispatch.ReplicaHandle, t *target, src share.Source, wanted []share.Delivery, bytesMax int,
) (share.Collected, error) {
	if queuecontrol.IsTrackingQueue(t.group.GetName()) {
		src.NowMillis = 0 // a dead letter is never delayed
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

		hasBatches = hasBatches || len(c.Batches) > 0
		return c.Batches, c.Next, err
	}

	inflate := func(batch []byte) ([]byte, error) { return s.logs.Inflate(ctx, batch) }
	src.Inflate = func(batch []byte) ([]byte, error) { return s.inflated.get(h.Group, batch, inflate) }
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

const inflatedCacheBytesMax = 32 << 20

// inflatedCache keeps the last decompressed batch of each partition, because workers that take one
// record at a time need the same batch many times. The monitor clears it.
type inflatedCache struct {
	mu      sync.Mutex
	batches map[raftcore.GroupID]inflatedBatch
	bytes   int
}

type inflatedBatch struct {
	header [recordbatch.HeaderBytes]byte // of the compressed batch, with its offset and checksum
	data   []byte
}

func (c *inflatedCache) get(g raftcore.GroupID, batch []byte, inflate func([]byte) ([]byte, error)) ([]byte, error) {
	c.mu.Lock()
	cached := c.batches[g]
	c.mu.Unlock()

	header := [recordbatch.HeaderBytes]byte(batch)
	if cached.header == header {
		return cached.data, nil
	}

	data, err := inflate(batch)
	if err != nil {
		return nil, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.batches == nil {
		c.batches = map[raftcore.GroupID]inflatedBatch{}
	}
	if total := c.bytes - cap(c.batches[g].data) + cap(data); total <= inflatedCacheBytesMax {
		c.bytes = total
		c.batches[g] = inflatedBatch{header, data}
	}
	return data, nil
}

func (c *inflatedCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.batches = nil
	c.bytes = 0
}
