package kafka

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	// unreservedBytesMax is how much of a large request is read before any memory is reserved. It is
	// enough for the header and the first topic.
	unreservedBytesMax = 72 << 10
	// rejectedBatchesMax bounds the memory for the errors of one request.
	rejectedBatchesMax = 4096
	// fieldsAllowanceBytes stays free for the fields that follow the last accepted batch.
	fieldsAllowanceBytes = 512 << 10
)

var (
	errTooManyFields = errors.New("the request has too many topics or partitions for its size")
	errRequestFull   = reason.Errorf(reason.Overloaded,
		"the request is larger than this node has memory for, so this batch must be sent again; "+
			"lower the producer's max.request.size")
)

// batchPosition locates a batch in the arrays of a Produce request.
type batchPosition struct{ topic, partition int }

// readLargeProduce reads a Produce request without the batches that cannot be accepted. Those are
// discarded as they arrive, and produce reports their errors.
func (c *conn) readLargeProduce(ctx context.Context, r *rawRequest, size int) error {
	if r.version < r.minVersion || r.version > r.maxVersion {
		return unsupportedVersionError(r)
	}

	b := c.listener.broker
	setDeadline := func() error { return c.SetReadDeadline(time.Now().Add(requestReadTimeout(size))) }
	filter := produceFilter{
		source: c.reader, bytesLeft: size, bytesMax: b.LargeRequestBytesMax(), version: r.version,
		checkSize: func(topic produceTopicKey, bytes int) error {
			// An unknown topic is nil, and has the default limits.
			id := c.listener.recordHandler.metadataLookup.TopicIDFromUUID(topic.id)
			if r.version < produceTopicIDMinVersion {
				t, _ := b.Topic(topic.name)
				id = t.GetTopicId()
			}
			return b.CheckBatchSize(id, bytes)
		},
		reserve: func(bytes int) error {
			if err := c.large.requestBuffer.Take(ctx, bytes); err != nil {
				return err
			}
			r.largeBytes = bytes
			return setDeadline()
		},
	}

	if filter.err = setDeadline(); filter.err == nil {
		filter.run()
	}
	if filter.err != nil {
		return fmt.Errorf("cannot read a Produce request of %d bytes: %w", size, filter.err)
	}

	r.body, c.large.rejections = filter.body, filter.rejections
	return nil
}

// produceFilter copies a Produce request from a connection, and replaces the rejected batches with
// null. After the first error, its methods do nothing.
type produceFilter struct {
	source    *bufio.Reader
	bytesLeft int // of the request, from the correlation ID on
	bytesMax  int // limit on body
	version   int16
	checkSize func(topic produceTopicKey, batchBytes int) error
	// reserve is called at most once, with the capacity of body.
	reserve func(bytes int) error

	isFlexible, isReserved bool
	body                   []byte
	rejections             map[batchPosition]error
	err                    error
}

func (f *produceFilter) run() {
	f.copy(correlationIDBytes)
	f.copy(f.copyLength(2)) // the client ID, which is never compact
	f.isFlexible = (&kmsg.ProduceRequest{Version: f.version}).IsFlexible()
	f.copyTags()
	f.copy(f.copyLength(2)) // the transactional ID
	f.copy(2 + 4)           // acks and the timeout

	for i, topics := 0, f.copyLength(4); i < topics && f.err == nil; i++ {
		var topic produceTopicKey
		if f.version >= produceTopicIDMinVersion {
			copy(topic.id[:], f.copy(len(topic.id)))
		} else {
			topic.name = string(f.copy(f.copyLength(2)))
		}

		for j, partitions := 0, f.copyLength(4); j < partitions && f.err == nil; j++ {
			f.copy(4)
			f.copyOrRejectBatch(topic, batchPosition{i, j})
			f.copyTags()
		}
		f.copyTags()
	}

	f.copyTags()
	f.discard(f.bytesLeft)
}

func (f *produceFilter) copyOrRejectBatch(topic produceTopicKey, at batchPosition) {
	lengthAt := len(f.body)
	size := f.copyLength(4)
	if size <= 0 || f.err != nil {
		return
	}

	rejection := f.checkSize(topic, size)
	isFull := len(f.body)+f.bytesLeft > f.bytesMax && len(f.body)+size+fieldsAllowanceBytes > f.bytesMax
	if rejection == nil && isFull {
		rejection = errRequestFull
	}
	if rejection == nil {
		f.reserveBody()
		f.copy(size)
		return
	}

	if f.rejections == nil {
		f.rejections = map[batchPosition]error{}
	}
	if f.rejections[at] = rejection; len(f.rejections) > rejectedBatchesMax {
		f.err = errTooManyFields
	}

	f.body = appendLength(f.body[:lengthAt], -1, f.isFlexible)
	f.discard(size)
}

func (f *produceFilter) reserveBody() {
	if f.isReserved || f.err != nil {
		return
	}

	f.isReserved = true
	capacity := min(len(f.body)+f.bytesLeft, f.bytesMax)
	if f.err = f.reserve(capacity); f.err == nil {
		f.body = append(make([]byte, 0, capacity), f.body...)
	}
}

// copy adds the next n bytes to the body, and returns them. A negative n means null.
func (f *produceFilter) copy(n int) []byte {
	if len(f.body)+n > unreservedBytesMax {
		f.reserveBody()
	}
	if f.err == nil && len(f.body)+n > f.bytesMax && n <= f.bytesLeft {
		f.err = errTooManyFields
	}
	if !f.consume(n) {
		return nil
	}

	start := len(f.body)
	f.body = slices.Grow(f.body, n)[:start+n]
	_, f.err = io.ReadFull(f.source, f.body[start:])
	return f.body[start:]
}

func (f *produceFilter) discard(n int) {
	if f.consume(n) {
		_, f.err = io.CopyN(io.Discard, f.source, int64(n))
	}
}

// consume reports whether there are n bytes to read, and counts them.
func (f *produceFilter) consume(n int) bool {
	if f.err == nil && n > f.bytesLeft {
		f.err = errTruncated
	}
	if f.err != nil || n <= 0 {
		return false
	}

	f.bytesLeft -= n
	return true
}

// copyLength is like wireReader.readLength.
func (f *produceFilter) copyLength(prefixBytes int) int {
	if f.isFlexible {
		return f.copyUvarint() - 1
	}

	r := wireReader{remaining: f.copy(prefixBytes)}
	return r.readLength(prefixBytes)
}

func (f *produceFilter) copyUvarint() int {
	start := len(f.body)
	for range binary.MaxVarintLen32 {
		if b := f.copy(1); len(b) == 0 || b[0] < 0x80 {
			break
		}
	}

	r := wireReader{remaining: f.body[start:]}
	n := r.uvarint()
	if r.failed && f.err == nil {
		f.err = errTruncated
	}
	return n
}

func (f *produceFilter) copyTags() {
	if !f.isFlexible {
		return
	}
	for n := f.copyUvarint(); n > 0 && f.err == nil; n-- {
		f.copyUvarint()
		f.copy(f.copyUvarint())
	}
}
