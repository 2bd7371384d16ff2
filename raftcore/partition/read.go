package partition

import (
	"cmp"
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// indexRowsPerScan is the default number of offset index rows that a read loads at a time.
const indexRowsPerScan = 32

// ReadOptions holds the limits and options of one Read.
type ReadOptions struct {
	MaxBytes         int // approximate limit on batch bytes; the first batch is always returned
	IndexRowsPerScan int // index rows to load per scan; 0 means 32
	// WithAppendTimes replaces each batch's leader epoch with its append time in Unix seconds.
	WithAppendTimes bool
	// CommittedOnly stops at the last stable offset, and omits the batches of aborted transactions.
	CommittedOnly bool
	// WithMarkers includes transaction markers in the result. A read may skip offsets, such as
	// aborted records, and find no batch to return. With this option it then returns a synthetic
	// commit marker at the last skipped offset, so that a Kafka client advances.
	WithMarkers bool
	// BeforeRead, if set, is called before Raft entries are read. It receives the approximate size
	// of their batches.
	BeforeRead func(bytes int)
	// Prefetch, if set, is called with the range of the Raft entries that are read next. It is not
	// called for a single entry, or for the end of the log, which is normally cached.
	Prefetch func(first, last raftcore.Index) error
}

// RaftEntrySource returns the position and data of a Raft entry. It must read from the same
// store.View as the offset index lookup. The caller owns the data and may modify it.
type RaftEntrySource func(i raftcore.Index) (raftcore.Position, []byte, error)

// NewRaftEntrySource returns a RaftEntrySource that reads the entries of Raft group g from v.
func NewRaftEntrySource(v store.View, g raftcore.GroupID, generation uint64) RaftEntrySource {
	return func(i raftcore.Index) (raftcore.Position, []byte, error) {
		return store.ReadEntryData(v, g, generation, i)
	}
}

// Chunk is the result of a Read: consecutive record batches and the partition's bounds.
type Chunk struct {
	Batches [][]byte // with base offset and leader epoch set; owned by the caller
	// Next is the offset at which to continue. Batches holds every record from the requested offset
	// up to Next that the options select. If a partition has transactions, Next can advance although
	// there are no batches.
	Next          raftcore.Offset
	LastStable    raftcore.Offset
	HighWatermark raftcore.Offset
	LogStart      raftcore.Offset
	Compaction    CompactionState
}

// ReadBounds returns the log start and the high watermark stored in v. See StateMachine.Bounds.
func ReadBounds(v store.View, prefix []byte) (logStart, highWatermark raftcore.Offset, err error) {
	b, err := loadPartitionState(v, prefix)
	return b.logStart, b.highWatermark, err
}

// Read returns about opts.MaxBytes of batches. It starts with the first batch that has a record at
// or after the requested offset. That batch may begin before the offset, and is returned even if it
// exceeds the limit. A read at the high watermark returns no batches. A read outside the log
// returns an *OutOfRangeError.
func Read(v store.View, prefix []byte, src RaftEntrySource, from raftcore.Offset, opts ReadOptions) (Chunk, error) {
	f := readResultBuilder{entrySource: src, bytesLeft: opts.MaxBytes, withAppendTimes: opts.WithAppendTimes, withMarkers: opts.WithMarkers, lastOmittedLeaderEpoch: -1}
	if err := f.read(v, prefix, from, &opts); err != nil {
		return Chunk{}, err
	}
	if opts.WithMarkers && len(f.result.Batches) == 0 && f.result.Next > from {
		marker := recordbatch.NewMarker(0, 0, true, recordbatch.NoTimestamp)
		recordbatch.SetBase(marker, int64(f.result.Next-1), f.lastOmittedLeaderEpoch)
		f.result.Batches = [][]byte{marker}
	}
	return f.result, nil
}

// ReadStoredBatches is like Read, but also returns the header and append time of each batch. It
// returns the rest of the last Raft entry even if that exceeds maxBytes, so that no entry is read
// twice. It stops at the last stable offset, and includes markers and aborted batches.
func ReadStoredBatches(v store.View, prefix []byte, src RaftEntrySource, from raftcore.Offset, maxBytes int) ([]StoredBatch, error) {
	f := readResultBuilder{entrySource: src, bytesLeft: maxBytes, collectsStoredBatches: true}
	if err := f.read(v, prefix, from, &ReadOptions{CommittedOnly: true}); err != nil {
		return nil, err
	}
	return f.storedBatches, nil
}

func (f *readResultBuilder) read(v store.View, prefix []byte, from raftcore.Offset, opts *ReadOptions) error {
	b, err := loadPartitionState(v, prefix)
	if err != nil {
		return err
	}
	if from < b.logStart || from > b.highWatermark {
		return &OutOfRangeError{from, b.logStart, b.highWatermark}
	}
	f.result = Chunk{Next: from, LastStable: b.lastStableOffset(), HighWatermark: b.highWatermark, LogStart: b.logStart, Compaction: b.compaction}
	if f.endOffset = b.highWatermark; opts.CommittedOnly {
		f.endOffset, f.abortedFilter = f.result.LastStable, abortedBatchFilter{view: v, keyPrefix: prefix, abortedEnd: b.transactions.abortedEndOffset}
	}
	for f.result.Next < b.compaction.PackedEnd && !f.isFull() {
		if err := f.addNextPack(v, prefix, opts.BeforeRead); err != nil {
			return err
		}
	}
	scan := cmp.Or(opts.IndexRowsPerScan, indexRowsPerScan)
	for f.result.Next < f.endOffset && !f.isFull() {
		rows, err := indexRowsFrom(v, prefix, f.result.Next, b.highWatermark, scan)
		if err != nil {
			return err
		}
		rows = f.indexRowsWithinByteLimit(rows, &b, opts.BeforeRead)
		if last := len(rows) - 1; opts.Prefetch != nil && last > 0 && rows[last].endOffset() < f.endOffset {
			if err := opts.Prefetch(rows[0].raftIndex, rows[last].raftIndex); err != nil {
				return fmt.Errorf("partition: prefetch Raft entries: %w", err)
			}
		}
		for i := 0; i < len(rows) && !f.byteLimitReached; i++ {
			if err := f.addBatchesOfIndexRow(&rows[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

// indexRowAt returns the offset index row that contains offset o. It returns ErrCorrupt if there is
// none or the row extends past end.
func indexRowAt(v store.View, prefix []byte, o, end raftcore.Offset) (offsetIndexRow, error) {
	found := offsetIndexRow{}
	var undecodable error
	err := v.Scan(indexRowKey(prefix, 0), indexRowKey(prefix, o+1), true, func(key, value []byte) bool {
		found, undecodable = decodeIndexRow(prefix, key, value)
		return false
	})
	switch {
	case err != nil:
		return offsetIndexRow{}, fmt.Errorf("partition: look up offset %d in the offset index: %w", o, err)
	case undecodable != nil:
		return offsetIndexRow{}, undecodable
	case o < found.firstOffset || o >= found.endOffset() || found.endOffset() > end:
		return offsetIndexRow{}, corruptErrorf("the partition ends at offset %d, but its offset index has no valid entry for offset %d", end, o)
	}
	return found, nil
}

// indexRowsFrom returns consecutive offset index rows, from the row that contains offset o up to
// offset end. It returns at most max(limit, 2) rows. The rows are collected first so that Raft
// entries can be read after the scan: a store.View need not support reads during a scan.
func indexRowsFrom(v store.View, prefix []byte, o, end raftcore.Offset, limit int) ([]offsetIndexRow, error) {
	r, err := indexRowAt(v, prefix, o, end)
	if err != nil {
		return nil, err
	}
	rows := []offsetIndexRow{r}
	if r.endOffset() >= end { // common case: a reader at the end of the log needs only one seek
		return rows, nil
	}
	var undecodable error
	err = v.Scan(indexRowKey(prefix, r.endOffset()), indexRowKey(prefix, end), false, func(key, value []byte) bool {
		if r, undecodable = decodeIndexRow(prefix, key, value); undecodable == nil {
			rows = append(rows, r)
		}
		return undecodable == nil && len(rows) < limit
	})
	if err != nil {
		return nil, fmt.Errorf("partition: read the offset index from offset %d: %w", o, err)
	}
	return rows, undecodable
}

// readResultBuilder collects the batches of a Chunk, up to a byte limit.
type readResultBuilder struct {
	result          Chunk
	entrySource     RaftEntrySource
	bytesLeft       int
	withAppendTimes bool // put each batch's append time in its leader epoch field
	withMarkers     bool
	endOffset       raftcore.Offset // batches from this offset on are not read
	// Identifies aborted batches to skip; the zero value skips none.
	abortedFilter          abortedBatchFilter
	hasAdvanced            bool  // a batch was added or skipped
	lastOmittedLeaderEpoch int32 // leader epoch of the last batch skipped as aborted or as a marker
	byteLimitReached       bool  // a batch did not fit or is beyond endOffset, so no more are added
	entryExceededLimit     bool  // the batches of a Raft entry did not fit, so no more entries are read

	// collectsStoredBatches is set by callers that need StoredBatch values, such as
	// ReadStoredBatches. Batches are then also added to storedBatches, and a Raft entry is added
	// completely even if it exceeds the byte limit.
	collectsStoredBatches bool
	storedBatches         []StoredBatch
}

func (f *readResultBuilder) isFull() bool { return f.byteLimitReached || f.entryExceededLimit }

// addNextPack adds the batches of the next pack (Raft entry of compacted records) to the result. If
// no pack is left, it advances the read to the first uncompacted offset.
func (f *readResultBuilder) addNextPack(v store.View, prefix []byte, beforeRead func(int)) error {
	p, found, err := FindPack(v, prefix, f.result.Next, nil)
	if err != nil || !found {
		f.result.Next = f.result.Compaction.PackedEnd
		return err
	}
	if f.entryExceededLimit = len(f.result.Batches) > 0 && p.Bytes > int64(f.bytesLeft); f.entryExceededLimit {
		return nil
	}
	if beforeRead != nil {
		beforeRead(int(p.Bytes))
	}
	batches, err := ReadPack(f.entrySource, &p)
	for i := 0; i < len(batches) && !f.byteLimitReached; i++ {
		f.addBatch(&batches[i])
	}
	return err
}

// indexRowsWithinByteLimit returns the longest prefix of rows whose batches fit completely within
// the read's byte limit. Each row describes one Raft entry. If the read has no batches yet, the
// result has at least one row. An entry that fits only partly is left out, because the next read
// would have to fetch it again.
func (f *readResultBuilder) indexRowsWithinByteLimit(rows []offsetIndexRow, b *partitionState, beforeRead func(int)) []offsetIndexRow {
	bytes := 0
	for i := range rows {
		size := batchBytesOfFirstRow(rows[i:], b)
		if rows[i].firstOffset >= f.endOffset || (i > 0 || f.hasAdvanced) && size > f.bytesLeft-bytes {
			rows, f.entryExceededLimit = rows[:i], true
			break
		}
		bytes += size
	}
	if beforeRead != nil {
		beforeRead(bytes)
	}
	return rows
}

// batchBytesOfFirstRow returns the total size of the batches that the offset index row rows[0]
// covers. It computes the size from the cumulative byte count of the next row. It therefore returns
// 0 if the index has a next row but rows does not include it.
func batchBytesOfFirstRow(rows []offsetIndexRow, b *partitionState) int {
	end := rows[0].cumulativeBytesBefore
	if len(rows) > 1 {
		end = rows[1].cumulativeBytesBefore
	} else if rows[0].endOffset() == b.highWatermark {
		end = b.totalBytesWritten
	}
	return int(max(end, rows[0].cumulativeBytesBefore) - rows[0].cumulativeBytesBefore)
}

// addBatchesOfIndexRow reads the Raft entry that the index row r points to, and adds its accepted
// batches to the chunk.
func (f *readResultBuilder) addBatchesOfIndexRow(r *offsetIndexRow) error {
	if f.result.Next < r.firstOffset || f.result.Next >= r.endOffset() || r.endOffset() > f.result.HighWatermark {
		return corruptErrorf("the offset index returned the wrong offset range, [%d, %d), for a read at offset %d", r.firstOffset, r.endOffset(), f.result.Next)
	}
	at, data, err := f.entrySource(r.raftIndex)
	if err != nil {
		return fmt.Errorf("partition: read Raft entry %d: %w", r.raftIndex, err)
	}
	e, err := raftcore.DecodeEntry(data)
	if err != nil {
		return corruptErrorf("cannot read records from Raft entry %d: %v", r.raftIndex, err)
	}
	offset, refused := r.firstOffset, r.skippedPayloadIndexes
	for i, payload := range e.Payloads {
		if len(refused) > 0 && refused[0] == uint64(i) {
			refused = refused[1:]
			continue
		}
		payload = convertCommandToMarker(payload, r.logAppendTimeMillis)
		info, err := recordbatch.ParseStoredHeader(payload)
		if err != nil {
			return corruptErrorf("Raft entry %d has an invalid header in record batch %d: %v", r.raftIndex, i, err)
		}
		if isMarkedForLogAppendTime(&info) {
			if err := fillLogAppendTime(payload, r.logAppendTimeMillis); err != nil {
				return corruptErrorf("cannot read record batch %d of Raft entry %d: %v", i, r.raftIndex, err)
			}
			info.MaxTimestamp = r.logAppendTimeMillis
		}
		if !r.keepsOffsets || info.LeaderEpoch != keepOffsetsMark {
			info.BaseOffset = int64(offset)
		}
		info.LeaderEpoch = epochOfTerm(at.Term)
		if err := f.addOrOmitBatch(&StoredBatch{Data: payload, Info: info, AppendMillis: r.logAppendTimeMillis}); err != nil || f.byteLimitReached {
			return err
		}
		offset = raftcore.Offset(info.EndOffset())
	}
	if offset != r.endOffset() {
		return corruptErrorf("the records in Raft entry %d end at offset %d, but the offset index expects them to end at offset %d", r.raftIndex, offset, r.endOffset())
	}
	return nil
}

// addOrOmitBatch adds an uncompacted batch to the result. It skips the batch if it is aborted or
// is a transaction marker and the read options exclude those. A skipped batch counts against the
// byte limit, which bounds the work of a read.
func (f *readResultBuilder) addOrOmitBatch(b *StoredBatch) (err error) {
	if f.byteLimitReached = b.BaseOffset() >= f.endOffset; f.byteLimitReached || b.EndOffset() <= f.result.Next {
		return nil
	}
	if b.Info.Transactional && !b.Info.Control {
		if b.IsAborted, err = f.abortedFilter.isAborted(b.Info.ProducerID, b.BaseOffset()); err != nil {
			return err
		}
	}
	if f.collectsStoredBatches || !b.IsAborted && (f.withMarkers || !b.Info.Control) {
		f.addBatch(b)
		return nil
	}
	f.result.Next, f.hasAdvanced, f.lastOmittedLeaderEpoch = b.EndOffset(), true, b.Info.LeaderEpoch
	f.bytesLeft -= len(b.Data)
	return nil
}

// epochOfTerm returns the Kafka leader epoch of a Raft term.
func epochOfTerm(term uint64) int32 { return int32(min(term, math.MaxInt32)) }

// addBatch adds one batch to the chunk, unless it ends before the requested offset or does not fit.
// It writes the base offset and leader epoch from b.Info into the batch.
//
// The batch is not copied, so it keeps its whole Raft entry in memory. That wastes little, because
// only the first and last entry of a chunk can be partly used.
func (f *readResultBuilder) addBatch(b *StoredBatch) {
	if b.EndOffset() <= f.result.Next {
		return
	}
	if f.collectsStoredBatches {
		f.storedBatches = append(f.storedBatches, *b)
	} else if len(f.result.Batches) > 0 && len(b.Data) > f.bytesLeft {
		f.byteLimitReached = true
		return
	}
	epoch := b.Info.LeaderEpoch
	if f.withAppendTimes {
		epoch = int32(uint32(b.AppendMillis / 1000)) // overflows in the year 2106
	}
	recordbatch.SetBase(b.Data, b.Info.BaseOffset, epoch)
	f.result.Batches = append(f.result.Batches, b.Data)
	f.result.Next, f.hasAdvanced = b.EndOffset(), true
	f.bytesLeft -= len(b.Data)
}
