package kafka

import (
	"bytes"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/outgoing"
	"github.com/multiraftd/multiraftd/transport/guard"
)

const (
	// largeFetchWaitMax is how long a Fetch waits for memory before it responds with its other
	// partitions. The consumer then asks again.
	largeFetchWaitMax = 100 * time.Millisecond
	// A large batch is written in steps. Its memory goes to other consumers when one step takes
	// largeStepTimeMax, or after largeHoldTimeMax.
	largeStepBytes   = 256 << 10
	largeStepTimeMax = 100 * time.Millisecond
	largeHoldTimeMax = time.Second
)

var errBatchGone = errors.New("a large batch was deleted or compacted while it was being sent")

// largeBatch is the first batch of a large Raft entry, which a response holds in memory only while the
// client keeps up. It is read again when the client is ready for more.
type largeBatch struct {
	buffer     broker.Share
	entryBytes int
	read       func(context.Context) (broker.Records, error)
	header     [recordbatch.HeaderBytes]byte // identifies the batch by its offset and checksum

	mu            sync.Mutex
	records       broker.Records
	reservedBytes int // 0 unless the batch is loaded
	loadedAt      time.Time
}

// readLargeEntry returns only the bounds of the read, unless memory is soon available. The batch
// stays valid until the response is written.
func (f *activeFetch) readLargeEntry(
	ctx context.Context, replica partitionReader, from raftcore.Offset, bounds broker.Records,
) (broker.Records, error) {
	b := &largeBatch{buffer: f.conn.large.responseBuffer, entryBytes: bounds.UnreadEntryBytes}
	b.read = func(ctx context.Context) (broker.Records, error) {
		return replica.ReadWithEntryLimit(ctx, from, 0, b.entryBytes)
	}

	f.conn.ShrinkResponse(0)
	waitCtx, cancel := context.WithTimeout(ctx, largeFetchWaitMax)
	defer cancel()

	if f.hasWaitedForLargeEntry = b.reserve(waitCtx) != nil; f.hasWaitedForLargeEntry {
		return bounds, nil
	}
	if err := b.load(ctx); err != nil || len(b.records.Batches) == 0 {
		chunk := b.records.Chunk
		b.unload()
		return broker.Records{Chunk: chunk}, err
	}

	batch := b.records.Batches[0]
	b.header = [recordbatch.HeaderBytes]byte(batch)
	f.conn.large.batch = b

	// Only b owns the memory.
	records := b.records
	records.Memory, records.Batches = outgoing.Memory{}, [][]byte{batch}
	return records, nil
}

func (b *largeBatch) reserve(ctx context.Context) (err error) {
	b.reservedBytes, err = b.buffer.TakeUpToHostLimit(ctx, b.entryBytes)
	return err
}

func (b *largeBatch) load(ctx context.Context) (err error) {
	b.records, err = b.read(ctx)
	b.loadedAt = time.Now()
	return err
}

func (b *largeBatch) unload() {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.records.Release()
	b.buffer.Give(b.reservedBytes)
	b.records, b.reservedBytes = broker.Records{}, 0
}

// copyStep fills step from the given position on, and returns how long the batch may stay in memory.
func (b *largeBatch) copyStep(ctx context.Context, step []byte, position int) (time.Duration, error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.reservedBytes == 0 {
		if err := b.reserve(ctx); err != nil {
			return 0, err
		}
		if err := b.load(ctx); err != nil {
			return 0, err
		}
		if len(b.records.Batches) == 0 || !bytes.HasPrefix(b.records.Batches[0], b.header[:]) {
			return 0, errBatchGone
		}
	}

	copy(step, b.records.Batches[0][position:])
	return min(largeStepTimeMax, largeHoldTimeMax-time.Since(b.loadedAt)), nil
}

// detach copies the parts of a message that precede and follow the batch, and returns how many of the
// batch's bytes lie between them.
func (b *largeBatch) detach(message net.Buffers) (before, after []byte, batchBytes int) {
	i := slices.IndexFunc(message, func(part []byte) bool { return &part[0] == &b.records.Batches[0][0] })
	if i < 0 { // the batch is so small that the message has a copy
		return bytes.Join(message, nil), nil, 0
	}
	return bytes.Join(message[:i], nil), bytes.Join(message[i+1:], nil), len(message[i])
}

// send writes the result of detach.
func (b *largeBatch) send(ctx context.Context, to net.Conn, before, after []byte, batchBytes int) error {
	step := make([]byte, min(largeStepBytes, batchBytes))
	for position := 0; position < batchBytes; position += len(step) {
		step = step[:min(len(step), batchBytes-position)]
		holdTime, err := b.copyStep(ctx, step, position)
		if err != nil {
			return err
		}

		if holdTime <= 0 {
			b.unload()
		}

		timer := time.AfterFunc(holdTime, b.unload)
		err = guard.WriteBuffers(to, net.Buffers{before, step})
		timer.Stop()
		if before = nil; err != nil {
			return err
		}
	}

	b.unload()
	return guard.WriteBuffers(to, net.Buffers{before, after})
}
