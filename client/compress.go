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

// Compresses reports whether p currently compresses its batches. Compression requires a codec in
// ProducerConfig.Compression and a cluster that accepts compressed batches. A cluster starts to
// accept them when its upgrade is finalized, which an active Producer notices within a minute.
func (p *Producer) Compresses() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.compressesLocked()
}

func (p *Producer) compressesLocked() bool {
	return p.cfg.Compression != NoCompression && p.compressionAccepted
}

// compressor compresses a Producer's batches in a pool of worker goroutines.
type compressor struct {
	producer *Producer
	pending  []*batch      // waiting for a worker, oldest first; guarded by Producer.mu
	wake     chan struct{} // wakes one worker; capacity 1
}

// enqueue queues the batches of q that are complete and still uncompressed. A queued batch is not
// sent until it has been compressed.
func (c *compressor) enqueue(q *partitionQueue) {
	for _, b := range q.batches {
		if b.preEncoded || b.compressing || b.sealedBytes != nil || b.completed {
			continue
		}
		b.compressing = true
		c.pending = append(c.pending, b)
		notify(c.wake)
	}
}

// runWorker compresses queued batches until the Producer stops. It compresses without the
// Producer's lock, which would block Append and response handling.
func (c *compressor) runWorker() {
	for {
		if b, plain := c.nextQueuedBatch(); b != nil {
			raw, err := plain(recordbatch.None)
			if err == nil {
				raw, err = recordbatch.Compress(raw, c.producer.cfg.Compression)
			}
			c.finishBatch(b, raw, err)
			continue
		}
		select {
		case <-c.wake:
		case <-c.producer.ctx.Done():
			return
		}
	}
}

// nextQueuedBatch returns the next queued batch and a function that encodes it uncompressed, or nil
// if there is none. It wakes another worker if more batches are queued.
func (c *compressor) nextQueuedBatch() (*batch, func(recordbatch.Producer) ([]byte, error)) {
	c.producer.mu.Lock()
	defer c.producer.mu.Unlock()
	for len(c.pending) > 0 {
		b := c.pending[0]
		c.pending[0] = nil
		if c.pending = c.pending[1:]; b.completed { // the batch failed while it was queued
			continue
		}
		if len(c.pending) > 0 {
			notify(c.wake)
		}
		if raw := b.unsealedBytes; raw != nil { // already encoded for an earlier send attempt
			return b, func(recordbatch.Producer) ([]byte, error) { return raw, nil }
		}
		built := b.builder
		return b, built.Batch
	}
	return nil, nil
}

// finishBatch stores the compressed bytes in b, or fails b with err, and then resumes sending.
func (c *compressor) finishBatch(b *batch, raw []byte, err error) {
	c.producer.mu.Lock()
	defer c.producer.mu.Unlock()
	b.compressing = false
	switch {
	case b.completed:
		return
	case err != nil:
		b.complete(Receipt{}, err)
	default:
		b.preEncoded, b.unsealedBytes, b.builder, b.itemTraceparent = true, raw, recordbatch.Builder{}, b.recordTraceparent
	}
	c.producer.advanceQueue(b.queue, time.Now())
}

// decompressSlots is a semaphore that limits concurrent decompression in the whole process. Each
// decompression uses a CPU and up to several megabytes.
var decompressSlots = make(chan struct{}, runtime.GOMAXPROCS(0))

// decompress returns the uncompressed form of a batch, which has at most
// recordbatch.InflatedBytesMax bytes. An uncompressed batch is returned unchanged.
func decompress(b []byte) ([]byte, error) {
	if info, err := recordbatch.ParseHeader(b); err != nil || info.Compression == 0 {
		return b, err
	}
	decompressSlots <- struct{}{}
	defer func() { <-decompressSlots }()
	return recordbatch.Inflate(b)
}
