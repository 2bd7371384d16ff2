package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These constants describe the record batch format.
const (
	batchLengthEnd   = 12 // the length field counts the bytes after this position
	batchCRCStart    = 17
	batchCRCEnd      = 21 // the CRC covers the bytes after this position
	codecMask        = 0x07
	logAppendTimeBit = 0x08
	transactionalBit = 0x10
	controlBit       = 0x20
)

// baseTimestamp is the earliest timestamp of generated records. It is fixed, so that recordings
// from different runs can be compared.
const baseTimestamp = 1_700_000_000_000

var (
	castagnoli   = crc32.MakeTable(crc32.Castagnoli)
	decompressor = kgo.DefaultDecompressor()
	compressors  = map[kgo.CompressionCodecType]kgo.Compressor{
		kgo.CodecGzip:   newCompressor(kgo.GzipCompression()),
		kgo.CodecSnappy: newCompressor(kgo.SnappyCompression()),
		kgo.CodecLz4:    newCompressor(kgo.Lz4Compression()),
		kgo.CodecZstd:   newCompressor(kgo.ZstdCompression()),
	}
	allCodecs = []kgo.CompressionCodecType{kgo.CodecNone, kgo.CodecGzip, kgo.CodecSnappy, kgo.CodecLz4, kgo.CodecZstd}
)

func newCompressor(codec kgo.CompressionCodec) kgo.Compressor {
	compressor, err := kgo.DefaultCompressor(codec)
	if err != nil {
		panic(err) // only an unknown codec causes an error
	}
	return compressor
}

// batch is a record batch whose fields can be changed before it is encoded.
type batch struct {
	kmsg.RecordBatch
	records []kmsg.Record
}

// newBatch returns a valid, uncompressed batch with one record for each timestamp. The timestamps
// are relative to baseTimestamp.
func newBatch(timestamps ...int64) *batch {
	b := &batch{
		RecordBatch: kmsg.RecordBatch{
			PartitionLeaderEpoch: -1,
			Magic:                2,
			ProducerID:           -1,
			ProducerEpoch:        -1,
			FirstSequence:        -1,
			FirstTimestamp:       baseTimestamp + timestamps[0],
			NumRecords:           int32(len(timestamps)),
			LastOffsetDelta:      int32(len(timestamps) - 1),
		},
	}

	for i, timestamp := range timestamps {
		b.MaxTimestamp = max(b.MaxTimestamp, baseTimestamp+timestamp)
		b.records = append(b.records, kmsg.Record{OffsetDelta: int32(i), TimestampDelta64: timestamp - timestamps[0],
			Key: []byte("key"), Value: fmt.Append(nil, "value", timestamp)})
	}
	return b
}

func (b *batch) withCodec(codec kgo.CompressionCodecType) *batch {
	b.Attributes = b.Attributes&^codecMask | int16(codec)
	return b
}

func (b *batch) withProducer(id int64, epoch int16, sequence int32) *batch {
	b.ProducerID = id
	b.ProducerEpoch = epoch
	b.FirstSequence = sequence
	return b
}

// encode returns the batch with correct lengths and CRC. If b.Records is set, those bytes are used
// as they are, instead of the encoding of b.records.
func (b *batch) encode() []byte {
	header := b.RecordBatch
	if header.Records == nil {
		for _, record := range b.records {
			// Subtract the one byte that encodes the Length field itself, which is still 0.
			record.Length = int32(len(record.AppendTo(nil)) - 1)
			header.Records = record.AppendTo(header.Records)
		}

		if compressor := compressors[kgo.CompressionCodecType(b.Attributes&codecMask)]; compressor != nil {
			// The second result is the codec.
			header.Records, _ = compressor.Compress(new(bytes.Buffer), header.Records)
		}
	}

	encoded := header.AppendTo(nil)
	binary.BigEndian.PutUint32(encoded[batchLengthEnd-4:], uint32(len(encoded)-batchLengthEnd))
	binary.BigEndian.PutUint32(encoded[batchCRCStart:], crc32.Checksum(encoded[batchCRCEnd:], castagnoli))
	return encoded
}

// decodedBatch holds the parts of a record batch that do not depend on the compressor.
type decodedBatch struct {
	FirstOffset          int64
	PartitionLeaderEpoch int32
	Magic                int8
	Attributes           int16
	LastOffsetDelta      int32
	MaxTimestamp         int64
	ProducerID           int64
	ProducerEpoch        int16
	FirstSequence        int32
	Records              []decodedRecord
	Invalid              string // why a client cannot read the batch, or empty
}

type decodedRecord struct {
	Offset     int64
	Timestamp  int64
	Key, Value []byte
	Headers    []kmsg.Header
}

// decodeBatches decodes the complete batches in data. Like a client, it ignores an incomplete batch
// at the end, which Kafka sends when it reaches a size limit.
func decodeBatches(data []byte) []decodedBatch {
	batches := []decodedBatch{}
	for len(data) >= batchLengthEnd {
		size := batchLengthEnd + int64(binary.BigEndian.Uint32(data[batchLengthEnd-4:]))
		if size > int64(len(data)) {
			break
		}

		decoded, err := decodeBatch(data[:size])
		if err != nil {
			decoded.Invalid = err.Error()
		}

		batches = append(batches, decoded)
		data = data[size:]
	}
	return batches
}

func decodeBatch(data []byte) (decodedBatch, error) {
	var b kmsg.RecordBatch
	if err := b.ReadFrom(data); err != nil {
		return decodedBatch{}, err
	}

	decoded := decodedBatch{
		FirstOffset:          b.FirstOffset,
		PartitionLeaderEpoch: b.PartitionLeaderEpoch,
		Magic:                b.Magic,
		Attributes:           b.Attributes,
		LastOffsetDelta:      b.LastOffsetDelta,
		MaxTimestamp:         b.MaxTimestamp,
		ProducerID:           b.ProducerID,
		ProducerEpoch:        b.ProducerEpoch,
		FirstSequence:        b.FirstSequence,
	}

	if uint32(b.CRC) != crc32.Checksum(data[batchCRCEnd:], castagnoli) {
		return decoded, errors.New("wrong CRC")
	}

	rest, err := decompressor.Decompress(b.Records, kgo.CompressionCodecType(b.Attributes&codecMask))
	if err != nil {
		return decoded, err
	}

	for len(rest) > 0 {
		length, lengthSize := binary.Varint(rest)
		var r kmsg.Record
		if lengthSize <= 0 || length < 0 || length > int64(len(rest)-lengthSize) ||
			r.ReadFrom(rest[:lengthSize+int(length)]) != nil {
			return decoded, errors.New("malformed record")
		}

		timestamp := b.FirstTimestamp + r.TimestampDelta64
		if b.Attributes&logAppendTimeBit != 0 {
			timestamp = b.MaxTimestamp
		}

		decoded.Records = append(decoded.Records, decodedRecord{
			b.FirstOffset + int64(r.OffsetDelta), timestamp, r.Key, r.Value, r.Headers,
		})
		rest = rest[lengthSize+int(length):]
	}

	if len(decoded.Records) != int(b.NumRecords) {
		return decoded, errors.New("wrong record count")
	}
	return decoded, nil
}

// batchDefect is one way in which a producer's batch can be unusual or invalid.
type batchDefect struct {
	name string
	// encode changes a valid batch of at least two records, and returns the bytes to send.
	encode func(*batch) []byte
}

// encodeWithChange returns an encode function that changes fields before the CRC is computed.
func encodeWithChange(change func(*batch)) func(*batch) []byte {
	return func(b *batch) []byte {
		change(b)
		return b.encode()
	}
}

// batchDefects lists the unusual and invalid batches that the test sends in Produce requests. It
// omits a null Records field, because Kafka never responds to such a request.
var batchDefects = []batchDefect{
	{"empty records", func(*batch) []byte { return []byte{} }},
	{"two batches", func(b *batch) []byte { return append(b.encode(), b.encode()...) }},
	{"truncated batch", func(b *batch) []byte { return b.encode()[:70] }},
	{"wrong CRC", func(b *batch) []byte {
		encoded := b.encode()
		encoded[batchCRCStart]++
		return encoded
	}},
	{"magic 1", encodeWithChange(func(b *batch) { b.Magic = 1 })},
	{"no records in batch", encodeWithChange(func(b *batch) {
		b.records = nil
		b.NumRecords = 0
		b.LastOffsetDelta = -1
	})},
	{"fewer records than declared", encodeWithChange(func(b *batch) { b.records = b.records[:len(b.records)-1] })},
	{"wrong last offset delta", encodeWithChange(func(b *batch) { b.LastOffsetDelta++ })},
	{"wrong record offset delta", encodeWithChange(func(b *batch) { b.records[0].OffsetDelta = 1 })},
	{"nonzero first offset", encodeWithChange(func(b *batch) { b.FirstOffset = 7 })},
	{"control batch", encodeWithChange(func(b *batch) { b.Attributes |= controlBit })},
	{"transactional batch", encodeWithChange(func(b *batch) { b.Attributes |= transactionalBit })},
	{"log append time from producer", encodeWithChange(func(b *batch) { b.Attributes |= logAppendTimeBit })},
	{"unknown codec", encodeWithChange(func(b *batch) { b.Attributes |= codecMask })},
	{"corrupt gzip data", encodeWithChange(func(b *batch) {
		b.withCodec(kgo.CodecGzip).Records = []byte("not gzip data")
	})},
	{"wrong max timestamp", encodeWithChange(func(b *batch) { b.MaxTimestamp = b.FirstTimestamp - 1 })},
	{"producer ID without sequence", encodeWithChange(func(b *batch) { b.withProducer(unknownProducerID, 0, -1) })},
}
