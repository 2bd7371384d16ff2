package client

import (
	"runtime"
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// Compression is the codec that a Producer uses to compress batches.
type Compression = recordbatch.Codec

// The compression codecs, which are the same as Kafka's.
const (
	NoCompression = recordbatch.Plain
	Gzip          = recordbatch.Gzip
	Snappy        = recordbatch.Snappy
	LZ4           = recordbatch.LZ4
	Zstd          = recordbatch.Zstd
)

// compressWorkersMax limits how many batches one Producer compresses concurrently. GOMAXPROCS is a
// further limit.
const compressWorkersMax = 4

// traceparentKey is the record header that holds a W3C trace context.
const traceparentKey = "traceparent"

// Compresses reports whether p compresses its batches, which it does if ProducerConfig.Compression
// names a codec.
func (p *Producer) Compresses() bool { return p.cfg.Compression != NoCompression }

// compressor compresses a Producer's batches in a pool of worker goroutines.
type compressor struct {
	producer       *Producer
	pendingBatches []*batch      // waiting for a worker, oldest first; guarded by Producer.mu
	wake           chan struct{} // wakes one worker; capacity 1
}

// enqueue schedules compression for the batches in q that accept no more records and are still
// uncompressed. Such a batch is not sent until it has been compressed.
func (c *compressor) enqueue(q *partitionQueue) {
	for _, b := range q.closedBatches {
		if b.isAlreadyEncoded || b.awaitsCompression || b.encodedWithSequence != nil || b.completed {
			continue
		}
		b.awaitsCompression = true
		c.pendingBatches = append(c.pendingBatches, b)
		signalWithoutBlocking(c.wake)
	}
}

// runWorker compresses queued batches until the Producer stops. It does not hold the Producer's
// lock while compressing, because that would block Append and response handling.
func (c *compressor) runWorker() {
	for {
		if b, plain := c.nextQueuedBatch(); b != nil {
			raw, err := plain(recordbatch.None)
			if err == nil {
				raw, err = recordbatch.Compress(raw, c.producer.cfg.Compression)
			}
			c.storeCompressionResult(b, raw, err)
			continue
		}

		select {
		case <-c.wake:
		case <-c.producer.ctx.Done():
			return
		}
	}
}

// nextQueuedBatch returns the next batch to compress, or nil if there is none. It also returns a
// function that produces the batch's uncompressed bytes. If more batches are queued, it wakes
// another compression goroutine.
func (c *compressor) nextQueuedBatch() (*batch, func(recordbatch.Producer) ([]byte, error)) {
	c.producer.mu.Lock()
	defer c.producer.mu.Unlock()

	for len(c.pendingBatches) > 0 {
		b := c.pendingBatches[0]
		c.pendingBatches[0] = nil
		c.pendingBatches = c.pendingBatches[1:]
		if b.completed {
			// The batch failed while it was waiting for compression.
			continue
		}
		if len(c.pendingBatches) > 0 {
			signalWithoutBlocking(c.wake)
		}
		if raw := b.encodedWithoutSequence; raw != nil {
			// The batch was already encoded for an earlier send attempt, so reuse those bytes.
			return b, func(recordbatch.Producer) ([]byte, error) { return raw, nil }
		}

		built := b.builder
		return b, built.Batch
	}

	return nil, nil
}

// storeCompressionResult stores the compressed bytes in b, or fails b with err, and then resumes
// sending.
func (c *compressor) storeCompressionResult(b *batch, raw []byte, err error) {
	c.producer.mu.Lock()
	defer c.producer.mu.Unlock()

	b.awaitsCompression = false
	switch {
	case b.completed:
		return
	case err != nil:
		b.complete(Receipt{}, err)
	default:
		b.isAlreadyEncoded = true
		b.encodedWithoutSequence = raw
		b.builder = recordbatch.Builder{}
		b.requestTraceparent = b.traceparentFromRecords
	}

	c.producer.sendAndScheduleQueue(b.queue, time.Now())
}

// decompressSemaphore limits how many batches the whole process decompresses concurrently. Each
// decompression uses a CPU and memory for the whole batch.
var decompressSemaphore = make(chan struct{}, runtime.GOMAXPROCS(0))

// decompress returns the uncompressed form of a batch, which has at most
// recordbatch.LargeBatchBytesMax bytes. An uncompressed batch is returned unchanged.
func decompress(b []byte) ([]byte, error) {
	if info, err := recordbatch.ParseStoredHeader(b); err != nil || info.Compression == 0 {
		return b, err
	}
	decompressSemaphore <- struct{}{}
	defer func() { <-decompressSemaphore }()
	return recordbatch.InflateLarge(b)
}
