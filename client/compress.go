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

// packersMax is how many batches one Producer compresses at once, if there are as many processors.
const packersMax = 4

// traceparentKey is the header by which a record says to which trace it belongs.
const traceparentKey = "traceparent"

// Compresses reports whether p currently compresses its batches. Compression requires a codec in
// ProducerConfig.Compression and a cluster that accepts compressed batches. If the cluster first
// needs an upgrade to be finalized, an active Producer notices the finalization within a minute.
func (p *Producer) Compresses() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.compresses()
}

func (p *Producer) compresses() bool { return p.cfg.Compression != NoCompression && p.takesCompressed }

// compressor compresses a Producer's batches in a pool of worker goroutines.
type compressor struct {
	p        *Producer
	unpacked []*batch      // waiting for a worker, oldest first; guarded by Producer.mu
	wake     chan struct{} // wakes one worker; capacity 1
}

// pack leaves the closed batches of l to the packers, each once. They are sent when they are compressed.
func (c *compressor) pack(l *lane) {
	for _, b := range l.queue {
		if b.whole || b.packing || b.encoded != nil || b.settled {
			continue
		}
		b.packing = true
		c.unpacked = append(c.unpacked, b)
		notify(c.wake)
	}
}

// packer compresses batches without the Producer's lock: Append and answers would wait for it.
func (c *compressor) packer() {
	for {
		if b, plain := c.nextUnpacked(); b != nil {
			raw, err := plain(recordbatch.None)
			if err == nil {
				raw, err = recordbatch.Compress(raw, c.p.cfg.Compression)
			}
			c.replace(b, raw, err)
			continue
		}
		select {
		case <-c.wake:
		case <-c.p.ctx.Done():
			return
		}
	}
}

// nextUnpacked takes a batch that waits, with what makes it one without compression, and wakes another packer when there are more.
func (c *compressor) nextUnpacked() (*batch, func(recordbatch.Producer) ([]byte, error)) {
	c.p.mu.Lock()
	defer c.p.mu.Unlock()
	for len(c.unpacked) > 0 {
		b := c.unpacked[0]
		c.unpacked[0] = nil
		if c.unpacked = c.unpacked[1:]; b.settled { // given up meanwhile
			continue
		}
		if len(c.unpacked) > 0 {
			notify(c.wake)
		}
		if raw := b.raw; raw != nil { // it was frozen once
			return b, func(recordbatch.Producer) ([]byte, error) { return raw, nil }
		}
		built := b.built
		return b, built.Batch
	}
	return nil, nil
}

// replace gives b its compressed form, as if it had come so: it only needs its producer and sequence.
func (c *compressor) replace(b *batch, raw []byte, err error) {
	c.p.mu.Lock()
	defer c.p.mu.Unlock()
	b.packing = false
	switch {
	case b.settled:
		return
	case err != nil:
		b.settle(Receipt{}, err)
	default:
		b.whole, b.raw, b.built, b.traceparent = true, raw, recordbatch.Builder{}, b.context
	}
	c.p.move(b.lane, time.Now())
}

// inflating bounds how many batches are unpacked at once, in the whole process: each may take some megabytes, and a processor.
var inflating = make(chan struct{}, runtime.GOMAXPROCS(0))

// inflated returns a batch without compression. It has recordbatch.InflatedBytesMax bytes at most.
func inflated(b []byte) ([]byte, error) {
	if info, err := recordbatch.ParseHeader(b); err != nil || info.Compression == 0 {
		return b, err
	}
	inflating <- struct{}{}
	defer func() { <-inflating }()
	return recordbatch.Inflate(b)
}
