package mirrored

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const fetchedBatchesMax = 8

// Positions and flags in the header of a Kafka record batch.
const (
	lengthAt          = 8
	lengthEnd         = 12
	crcAt             = 17
	attributesAt      = 21
	flagsAt           = 22
	lastOffsetDeltaAt = 23
	recordCountAt     = 57

	deleteHorizonFlag = 0x40
)

// fetch returns the source's response to a read_committed fetch at an offset within its log.
func (w *Workload) fetch(l *sourceLog, offset int64) convert.Fetched {
	f := convert.Fetched{HighWatermark: l.end}
	batchesLeft := 1 + w.rnd.IntN(fetchedBatchesMax)
	stable := l.lastStableOffset()

	for _, b := range l.batches {
		if b.end <= offset {
			continue
		}

		t := b.transaction
		isAborted := t != nil && !t.isCommitted
		if b.isMarker && isAborted {
			f.Aborted = append(f.Aborted,
				convert.AbortedTransaction{ProducerID: t.producerID, FirstOffset: t.firstOffset})
		}
		if batchesLeft == 0 || b.end > stable {
			continue
		}

		batchesLeft--
		f.Batches = append(f.Batches, b.encode()...)
		w.countIf(isAborted, AbortedBatchFetched)
		w.countIf(b.isCompacted(), CompactedBatchFetched)
	}

	switch {
	case len(f.Batches) == 0:
	case w.shouldInjectFault(): // a quota or other partitions have used up the response
		f.Batches = nil
		w.CountEvent(ResponseEmptied)
	case w.shouldInjectFault():
		f.Batches = f.Batches[:w.rnd.IntN(len(f.Batches))]
		w.CountEvent(ResponseCut)
	}
	return f
}

func (b *sourceBatch) isCompacted() bool { return !b.isMarker && int64(len(b.records)) < b.end-b.base }

// encode returns the batch as Kafka stores it: compaction does not change its range of offsets.
func (b *sourceBatch) encode() []byte {
	if b.isMarker {
		marker := recordbatch.NewMarker(b.transaction.producerID, 0, b.transaction.isCommitted, 1)
		recordbatch.SetBase(marker, b.base, 0)
		return marker
	}

	producer := recordbatch.None
	if b.transaction != nil {
		producer = recordbatch.Producer{ID: b.transaction.producerID}
	}

	// The encoder takes the base offset from the first record. If that record is gone, encode a
	// placeholder and cut it out.
	var records []recordbatch.Record
	placeholderEnd := recordbatch.HeaderBytes
	if len(b.records) == 0 || b.records[0].Offset > b.base {
		records = []recordbatch.Record{{Offset: b.base, TimestampMillis: 1}}
		placeholderEnd = len(encodeRecords(producer, records))
	}
	for _, r := range b.records {
		records = append(records, r.Record)
	}

	batch := encodeRecords(producer, records)
	recordbatch.SetTransactional(batch, b.transaction != nil)
	batch = slices.Delete(batch, recordbatch.HeaderBytes, placeholderEnd)
	if b.isCompacted() {
		batch[flagsAt] |= deleteHorizonFlag
	}

	binary.BigEndian.PutUint32(batch[lengthAt:], uint32(len(batch)-lengthEnd))
	binary.BigEndian.PutUint32(batch[lastOffsetDeltaAt:], uint32(b.end-b.base-1))
	binary.BigEndian.PutUint32(batch[recordCountAt:], uint32(len(b.records)))
	binary.BigEndian.PutUint32(batch[crcAt:], crc32.Checksum(batch[attributesAt:], crc32.MakeTable(crc32.Castagnoli)))
	return batch
}

func encodeRecords(p recordbatch.Producer, records []recordbatch.Record) []byte {
	batch, err := recordbatch.EncodeWithOffsets(nil, p, records)
	if err != nil {
		panic("mrsim: encode a batch: " + err.Error())
	}
	return batch
}
