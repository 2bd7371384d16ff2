package mirrored

import (
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// sourceRecord is a record that the source has or once had. Its value is unique in the partition.
type sourceRecord struct {
	recordbatch.Record
	transaction *sourceTransaction // nil outside a transaction
	isCompacted bool
}

func (r *sourceRecord) isCommitted() bool { return r.transaction == nil || r.transaction.isCommitted }

type sourceTransaction struct {
	producerID, firstOffset int64
	isCommitted             bool
}

type sourceBatch struct {
	base, end   int64
	records     []*sourceRecord // the records that compaction has left
	transaction *sourceTransaction
	isMarker    bool
	// beginsStable is true if no transaction was open before the batch.
	beginsStable bool
}

// sourceLog is the model of one partition of a Kafka cluster.
type sourceLog struct {
	rnd         *rand.Rand
	isCompacted bool

	batches     []*sourceBatch
	open        [2]*sourceTransaction // by producer ID
	start, end  int64
	leaderEpoch int

	// The remaining fields are the history that the checks need.
	highestEnd     int64
	recordByValue  map[string]*sourceRecord
	recordByOffset map[int64]*sourceRecord // without the records of a lost tail
	lostOffsets    map[int64]bool          // offsets that were ever in a lost tail
}

func newSourceLog(rnd *rand.Rand, start int64, isCompacted bool) *sourceLog {
	return &sourceLog{
		rnd:            rnd,
		isCompacted:    isCompacted,
		start:          start,
		end:            start,
		highestEnd:     start,
		recordByValue:  map[string]*sourceRecord{},
		recordByOffset: map[int64]*sourceRecord{},
		lostOffsets:    map[int64]bool{},
	}
}

func (l *sourceLog) lastStableOffset() int64 {
	offset := l.end
	for _, t := range l.open {
		if t != nil {
			offset = min(offset, t.firstOffset)
		}
	}
	return offset
}

// write appends a plain batch, a transactional batch or a marker.
func (l *sourceLog) write() {
	id := l.rnd.IntN(len(l.open))
	switch {
	case l.open[id] != nil && l.rnd.IntN(3) > 0:
		l.endTransaction(l.open[id])
	case l.rnd.IntN(2) == 0:
		l.appendRecords(nil)
	default:
		if l.open[id] == nil {
			l.open[id] = &sourceTransaction{producerID: int64(id), firstOffset: l.end}
		}
		l.appendRecords(l.open[id])
	}
}

func (l *sourceLog) appendBatch(offsets int64, t *sourceTransaction) *sourceBatch {
	b := &sourceBatch{base: l.end, end: l.end + offsets, transaction: t, beginsStable: l.lastStableOffset() == l.end}
	l.batches = append(l.batches, b)
	l.end = b.end
	l.highestEnd = max(l.highestEnd, l.end)
	return b
}

func (l *sourceLog) appendRecords(t *sourceTransaction) {
	b := l.appendBatch(1+l.rnd.Int64N(4), t)
	for offset := b.base; offset < b.end; offset++ {
		value := strconv.Itoa(len(l.recordByValue))
		millis := 1 + l.rnd.Int64N(1000)
		r := &sourceRecord{
			Record:      recordbatch.Record{Offset: offset, Value: []byte(value), TimestampMillis: millis},
			transaction: t,
		}

		b.records = append(b.records, r)
		l.recordByValue[value] = r
		l.recordByOffset[offset] = r
	}
}

func (l *sourceLog) endTransaction(t *sourceTransaction) {
	t.isCommitted = l.rnd.IntN(2) == 0
	l.appendBatch(1, t).isMarker = true
	l.open[t.producerID] = nil
}

// compact removes random stable records. Like Kafka, it keeps some empty batches, and never changes
// the last batch.
func (l *sourceLog) compact() {
	limit := min(l.lastStableOffset(), l.end-1)
	l.batches = slices.DeleteFunc(l.batches, func(b *sourceBatch) bool {
		if b.isMarker || b.end > limit {
			return false
		}

		for _, r := range b.records {
			r.isCompacted = l.rnd.IntN(4) == 0
		}
		b.records = slices.DeleteFunc(b.records, func(r *sourceRecord) bool { return r.isCompacted })
		return len(b.records) == 0 && l.rnd.IntN(2) == 0
	})
}

// advanceStart deletes old records. The new log start may be inside a batch, as after
// DeleteRecords.
func (l *sourceLog) advanceStart() {
	l.start += l.rnd.Int64N(l.lastStableOffset() - l.start + 1)
	l.batches = slices.DeleteFunc(l.batches, func(b *sourceBatch) bool { return b.end <= l.start })
}

// loseTail truncates the log between transactions, like an unclean leader election. It reports
// whether it did.
func (l *sourceLog) loseTail() bool {
	depth := int64(2 * convert.TailRecordsMax)
	if l.isCompacted {
		// A copier can miss a deeper loss, because records that the source lacks prove nothing.
		depth = convert.TailRecordsMax
	}

	from := max(l.start, l.highestEnd-1-l.rnd.Int64N(depth))
	i := slices.IndexFunc(l.batches, func(b *sourceBatch) bool { return b.base >= from && b.beginsStable })
	if i < 0 {
		return false
	}

	for offset := l.batches[i].base; offset < l.end; offset++ {
		l.lostOffsets[offset] = true
		delete(l.recordByOffset, offset)
	}

	l.end = l.batches[i].base
	l.batches = l.batches[:i]
	clear(l.open[:])
	l.leaderEpoch++
	return true
}

// finish writes beyond every lost tail, so that a comparison can complete, and ends all
// transactions.
func (l *sourceLog) finish() {
	for highestEnd := l.highestEnd; l.end <= highestEnd; {
		l.write()
	}

	for _, t := range l.open {
		if t != nil {
			l.endTransaction(t)
		}
	}
}
