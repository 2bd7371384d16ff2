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

// pack leaves the closed batches of l to the packers, each once. They are sent when they are compressed.
func (p *Producer) pack(l *lane) {
	for _, b := range l.queue {
		if b.whole || b.packing || b.encoded != nil || b.settled {
			continue
		}
		b.packing = true
		p.unpacked = append(p.unpacked, b)
		notify(p.wakePackers)
	}
}

// packer compresses batches without the Producer's lock: Append and answers would wait for it.
func (p *Producer) packer() {
	for {
		if b, plain := p.nextUnpacked(); b != nil {
			raw, err := plain(recordbatch.None)
			if err == nil {
				raw, err = recordbatch.Compress(raw, p.cfg.Compression)
			}
			p.replace(b, raw, err)
			continue
		}
		select {
		case <-p.wakePackers:
		case <-p.ctx.Done():
			return
		}
	}
}

// nextUnpacked takes a batch that waits, with what makes it one without compression, and wakes another packer when there are more.
func (p *Producer) nextUnpacked() (*batch, func(recordbatch.Producer) ([]byte, error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.unpacked) > 0 {
		b := p.unpacked[0]
		p.unpacked[0] = nil
		if p.unpacked = p.unpacked[1:]; b.settled { // given up meanwhile
			continue
		}
		if len(p.unpacked) > 0 {
			notify(p.wakePackers)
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
func (p *Producer) replace(b *batch, raw []byte, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b.packing = false
	switch {
	case b.settled:
		return
	case err != nil:
		b.settle(Receipt{}, err)
	default:
		b.whole, b.raw, b.built, b.traceparent = true, raw, recordbatch.Builder{}, b.context
	}
	p.move(b.lane, time.Now())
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
