package convert

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"math/bits"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// This file converts the message formats 0 and 1, which Kafka wrote before release 0.11, and still
// serves as they are stored. A message has these fields:
//
//	offset (8), length (4), CRC (4), format (1), attributes (1), timestamp (8, only in format 1),
//	key length (4), key, value length (4), value
//
// A compressed message is a wrapper, whose value holds further messages. Its offset is that of its
// last message. The offsets inside are absolute in format 0, and relative in format 1.
const (
	messageAttributesAt = 17
	messageBodyAt       = 18
	messageBytesMin     = messageBodyAt + 8
	logAppendTimeFlag   = 0x08
)

// message is a message of format 0 or 1 with a verified checksum.
type message []byte

// cutMessage returns the message at the start of b, or nil if b holds only a part of it.
func cutMessage(b []byte) (message, error) {
	if len(b) <= magicAt {
		return nil, nil
	}

	length := int64(int32(binary.BigEndian.Uint32(b[lengthAt:]))) + lengthEnd
	switch {
	case b[magicAt] > 1 || length < messageBytesMin:
		return nil, fmt.Errorf("%w: format %d, length %d", recordbatch.ErrMalformed, b[magicAt], length)
	case length > int64(len(b)):
		return nil, nil
	case binary.BigEndian.Uint32(b[lengthEnd:]) != crc32.ChecksumIEEE(b[magicAt:length]):
		return nil, recordbatch.ErrCorrupt
	case baseOffsetOf(b) < 0 || baseOffsetOf(b) > offsetMax:
		return nil, fmt.Errorf("%w: message offset %d", recordbatch.ErrMalformed, baseOffsetOf(b))
	}
	return b[:length], nil
}

func (m message) offset() int64 { return baseOffsetOf(m) }

func (m message) codec() recordbatch.Codec {
	return recordbatch.Codec(m[messageAttributesAt] & codecMask)
}

func (m message) hasTimestamp() bool { return m[magicAt] == 1 }

func (m message) hasLogAppendTime() bool {
	return m.hasTimestamp() && m[messageAttributesAt]&logAppendTimeFlag != 0
}

// decode returns the record of a message. The key and the value alias m.
func (m message) decode() (recordbatch.Record, error) {
	r := recordbatch.Record{Offset: m.offset(), TimestampMillis: recordbatch.NoTimestamp}
	body := m[messageBodyAt:]
	if m.hasTimestamp() {
		r.TimestampMillis = int64(binary.BigEndian.Uint64(body))
		body = body[8:]
	}

	for _, field := range []*[]byte{&r.Key, &r.Value} {
		if len(body) < 4 || int(int32(binary.BigEndian.Uint32(body))) > len(body)-4 {
			return r, fmt.Errorf("%w: the key or value exceeds its message", recordbatch.ErrMalformed)
		}

		length := int32(binary.BigEndian.Uint32(body))
		body = body[4:]
		if length >= 0 {
			*field = body[:length]
			body = body[length:]
		}
	}
	return r, nil
}

// parseLegacyBatch converts the first wrapper of b, or a run of uncompressed messages, to one batch
// of format 2. A message that cannot be decoded becomes a batch with decodeErr that starts at from.
func parseLegacyBatch(b []byte, from, highWatermark int64) (batch sourceBatch, ok bool, err error) {
	first, err := cutMessage(b)
	if first == nil {
		return batch, false, err
	}

	batch = sourceBatch{
		fetchedBytes: len(first),
		baseOffset:   first.offset(),
		endOffset:    first.offset() + 1,
		producerID:   recordbatch.None.ID,
		codec:        first.codec(),
		isConverted:  true,
	}

	var builder batchBuilder
	record, err := first.decode()
	switch {
	case err != nil:
	case batch.codec == recordbatch.Plain:
		builder.hasLogAppendTime = first.hasLogAppendTime()
		builder.add(&record)
		batch.fetchedBytes += builder.addRun(b[len(first):], highWatermark)
		batch.endOffset = builder.lastOffset + 1
	default:
		err = builder.addWrapper(first, &record)
	}

	if err != nil {
		if batch.codec != recordbatch.Plain {
			batch.baseOffset = min(from, batch.baseOffset) // only the content has the first offset
		}

		batch.decodeErr = err
		builder = batchBuilder{}
		builder.add(&recordbatch.Record{Offset: batch.baseOffset})
	}

	batch.bytes = builder.finish()
	batch.baseOffset = baseOffsetOf(batch.bytes)
	return batch, true, nil
}

// batchBuilder encodes records as an uncompressed batch. Unlike recordbatch.Builder, it keeps their
// offsets. A record is smaller than its message, so the batch needs no limit of its own.
type batchBuilder struct {
	bytes                     []byte
	count                     int
	lastOffset                int64
	firstMillis, latestMillis int64
	hasLogAppendTime          bool // all records then have the same timestamp
}

// canFollow reports whether the next record of the batch can have the given offset.
func (b *batchBuilder) canFollow(offset int64) bool {
	return b.count == 0 || offset > b.lastOffset && offset-baseOffsetOf(b.bytes) <= math.MaxInt32
}

func (b *batchBuilder) add(r *recordbatch.Record) {
	if b.count == 0 {
		b.bytes = append(b.bytes, newBatchHeader(r.Offset, recordbatch.Plain)...)
		b.firstMillis = r.TimestampMillis
		b.latestMillis = r.TimestampMillis
	}

	b.count++
	b.lastOffset = r.Offset
	b.latestMillis = max(b.latestMillis, r.TimestampMillis)

	var prefixBuffer [1 + 3*binary.MaxVarintLen64]byte
	prefix := prefixBuffer[:1] // the attributes are unused
	prefix = binary.AppendVarint(prefix, r.TimestampMillis-b.firstMillis)
	prefix = binary.AppendVarint(prefix, r.Offset-baseOffsetOf(b.bytes))
	prefix = appendLength(prefix, r.Key)

	var valueLengthBuffer [binary.MaxVarintLen64]byte
	valueLength := appendLength(valueLengthBuffer[:0], r.Value)
	noHeaders := []byte{0}

	size := len(prefix) + len(r.Key) + len(valueLength) + len(r.Value) + len(noHeaders)
	b.bytes = binary.AppendVarint(b.bytes, int64(size))
	for _, field := range [][]byte{prefix, r.Key, valueLength, r.Value, noHeaders} {
		b.bytes = append(b.bytes, field...)
	}
}

func appendLength(dst, field []byte) []byte {
	if field == nil {
		return binary.AppendVarint(dst, -1)
	}
	return binary.AppendVarint(dst, int64(len(field)))
}

// addRun adds the leading uncompressed messages that fit the batch, and returns their size. Without
// it, every message would become an append of its own.
func (b *batchBuilder) addRun(messages []byte, highWatermark int64) (size int) {
	for {
		// A message with an error ends the run. It starts the next batch, which reports the error.
		m, _ := cutMessage(messages[size:])
		if m == nil || m.codec() != recordbatch.Plain || len(b.bytes)+len(m) > partBytesMax ||
			!b.canFollow(m.offset()) || m.offset() >= highWatermark || m.hasLogAppendTime() != b.hasLogAppendTime {
			return size
		}

		r, err := m.decode()
		if err != nil || b.hasLogAppendTime && r.TimestampMillis != b.firstMillis {
			return size
		}

		b.add(&r)
		size += len(m)
	}
}

// addWrapper adds the messages of a wrapper, with the offsets and timestamps that the Java consumer
// returns. outer is the wrapper's own record.
func (b *batchBuilder) addWrapper(wrapper message, outer *recordbatch.Record) error {
	messages, err := decompressWrapper(wrapper, outer.Value)
	if err != nil {
		return err
	}

	b.bytes = make([]byte, 0, recordbatch.HeaderBytes+len(messages))
	b.hasLogAppendTime = wrapper.hasLogAppendTime()
	for {
		m, err := cutMessage(messages)
		if err != nil {
			return fmt.Errorf("read a message of the wrapper: %w", err)
		}
		if m == nil {
			break
		}
		messages = messages[len(m):]

		r, err := m.decode()
		if err != nil {
			return err
		}
		if m.codec() != recordbatch.Plain || !b.canFollow(r.Offset) {
			return fmt.Errorf("%w: a message of the wrapper is compressed or out of order", recordbatch.ErrMalformed)
		}

		// The log cleaner of Kafka 0.10.0 put messages of format 0 into wrappers of format 1.
		if !m.hasTimestamp() {
			b.hasLogAppendTime = false
		} else if wrapper.hasLogAppendTime() {
			r.TimestampMillis = outer.TimestampMillis
		}
		b.add(&r)
	}

	if b.count == 0 || b.lastOffset > outer.Offset {
		return fmt.Errorf("%w: the wrapper is empty, or has a message after its own offset", recordbatch.ErrMalformed)
	}
	if wrapper.hasTimestamp() {
		recordbatch.SetBase(b.bytes, baseOffsetOf(b.bytes)+outer.Offset-b.lastOffset, -1)
		b.lastOffset = outer.Offset
	}
	return nil
}

func (b *batchBuilder) finish() []byte {
	binary.BigEndian.PutUint64(b.bytes[firstTimestampAt:], uint64(b.firstMillis))
	binary.BigEndian.PutUint64(b.bytes[maxTimestampAt:], uint64(b.latestMillis))
	if b.hasLogAppendTime {
		b.bytes[flagsAt] |= logAppendTimeFlag
	}
	return sealBatch(b.bytes, b.count, b.lastOffset)
}

// newBatchHeader returns a header that sealBatch must complete.
func newBatchHeader(baseOffset int64, codec recordbatch.Codec) []byte {
	header := make([]byte, recordbatch.HeaderBytes)
	recordbatch.SetBase(header, baseOffset, -1)
	header[magicAt] = 2
	header[flagsAt] = byte(codec)
	return header
}

// decompressWrapper returns the messages in the value of a wrapper.
func decompressWrapper(wrapper message, value []byte) ([]byte, error) {
	codec := wrapper.codec()
	if codec > recordbatch.LZ4 {
		return nil, fmt.Errorf("%w: format %d does not allow %v", recordbatch.ErrMalformed, wrapper[magicAt], codec)
	}

	// Format 2 uses the codecs in the same way, so the value can pose as the content of a batch.
	batch := append(newBatchHeader(0, codec), value...)
	if codec == recordbatch.LZ4 && !wrapper.hasTimestamp() {
		repairLZ4Header(batch[recordbatch.HeaderBytes:])
	}

	plain, err := decompress(sealBatch(batch, 1, 0))
	if err != nil {
		return nil, err
	}
	return plain[recordbatch.HeaderBytes:], nil
}

// repairLZ4Header sets the header checksum of an LZ4 frame. For format 0, Kafka computes that
// checksum over the wrong bytes, and its consumers ignore it (KIP-57).
func repairLZ4Header(frame []byte) {
	const descriptorAt, contentSizeFlag = 4, 0x08

	checksumAt := descriptorAt + 2
	if len(frame) > descriptorAt && frame[descriptorAt]&contentSizeFlag != 0 {
		checksumAt += 8
	}
	if len(frame) > checksumAt {
		frame[checksumAt] = byte(shortXXH32(frame[descriptorAt:checksumAt]) >> 8)
	}
}

// shortXXH32 returns the 32-bit xxHash of fewer than 16 bytes. The LZ4 library does not export it.
func shortXXH32(b []byte) uint32 {
	const prime1, prime2, prime3, prime4, prime5 = 2654435761, 2246822519, 3266489917, 668265263, 374761393

	h := prime5 + uint32(len(b))
	for ; len(b) >= 4; b = b[4:] {
		h = bits.RotateLeft32(h+binary.LittleEndian.Uint32(b)*prime3, 17) * prime4
	}
	for _, c := range b {
		h = bits.RotateLeft32(h+uint32(c)*prime5, 11) * prime1
	}

	h = (h ^ h>>15) * prime2
	h = (h ^ h>>13) * prime3
	return h ^ h>>16
}
