package convert

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const (
	// partBytesMax is the uncompressed size of the batches into which a source batch is split.
	partBytesMax = 1 << 20
	// A conversion stops early at these limits. The next fetch returns the remaining records again.
	outputBytesMax = 2 << 20
	outputItemsMax = 8192
)

// Fetched is one partition's part of a response to a read_committed fetch.
type Fetched struct {
	Batches       []byte
	Aborted       []AbortedTransaction
	HighWatermark int64
}

// Item is a conditional append that moves the end of the copy from Expected to End.
type Item struct {
	Expected, End int64
	Batch         []byte // with its base offset; nil if the item only skips offsets
	// Source describes the source's batch from which Batch has its records.
	Source SourceHeader
}

// SourceHeader holds the fields of a source batch from which the copy's append time follows.
type SourceHeader struct {
	LeaderEpoch        int32
	MaxTimestampMillis int64
}

// Cursor is the copier's position in one partition. It first compares the end of the copy with the
// source, and then converts the source's batches.
//
// A Cursor assumes that all its items get stored, and that the source's log only grows. Replace it
// after any error, after a failed append, and when the source's leader epoch changes.
type Cursor struct {
	tail          Tail
	limits        recordbatch.Limits
	fetchOffset   int64
	end           int64 // the end of the copy after all items so far
	postponedEnd  int64 // see postponeBatch
	sawCompaction bool

	// These fields hold the output of the current conversion.
	items     []Item
	itemBytes int
	header    SourceHeader // of the batch that is being converted
}

// NewCursor returns a Cursor for a copy that ends with tail. batchBytesMax is the nodes' limit.
func NewCursor(tail Tail, batchBytesMax int) *Cursor {
	return &Cursor{
		tail:        tail,
		limits:      recordbatch.Limits{RecordBytesMax: math.MaxInt, BatchBytesMax: batchBytesMax},
		fetchOffset: tail.From,
		end:         tail.End,
	}
}

// LimitRecordBytes sets the nodes' limit on the size of a record's key, value and headers. Convert
// then stops at a larger record with an [UncopyableError], so that no append is rejected for it.
func (c *Cursor) LimitRecordBytes(n int) { c.limits.RecordBytesMax = n }

// FetchOffset returns the offset for the next fetch.
func (c *Cursor) FetchOffset() int64 { return c.fetchOffset }

// End returns the high watermark that the copy has once all items are stored.
func (c *Cursor) End() int64 { return c.end }

// IsVerified reports whether the comparison with the source has finished.
func (c *Cursor) IsVerified() bool { return c.fetchOffset >= c.tail.End }

// HasMatchedRecord reports whether the comparison found any record in both logs.
func (c *Cursor) HasMatchedRecord() bool { return c.tail.hasMatched }

// SawCompaction reports whether the last conversion passed offsets whose records the source had
// removed.
func (c *Cursor) SawCompaction() bool { return c.sawCompaction }

// Convert returns the items for the response to a fetch at FetchOffset. They do not alias f. If
// there is an error, the items cover the records before the cause, and should still be stored.
func (c *Cursor) Convert(f Fetched) ([]Item, error) {
	c.sawCompaction = false
	startEnd := c.end

	err := c.convertBatches(f)
	uncopyable, isUncopyable := errors.AsType[*UncopyableError](err)
	switch {
	case isUncopyable:
		c.fetchOffset = uncopyable.From
	case err != nil:
		err = fmt.Errorf("convert the source's batch at offset %d: %w", c.fetchOffset, err)
	case f.HighWatermark < startEnd:
		err = c.sourceBehindError(f.HighWatermark)
	}

	// Only received batches prove a gap. An empty response does not, whatever its high watermark.
	if c.fetchOffset > c.end {
		c.addItem(nil, c.fetchOffset)
	}
	return c.takeItems(), err
}

// HandleOutOfRange is called if the source rejects FetchOffset, with the current bounds of its log.
// If the source has deleted records that were not copied, it returns one item that skips them. The
// caller must record the loss before it stores that item.
func (c *Cursor) HandleOutOfRange(logStart, highWatermark int64) ([]Item, error) {
	switch {
	case highWatermark < c.end:
		return nil, c.sourceBehindError(highWatermark)
	case logStart <= c.fetchOffset || logStart > min(highWatermark, offsetMax):
		return nil, fmt.Errorf("the source rejected a fetch at offset %d, although its log has the offsets %d to %d",
			c.fetchOffset, logStart, highWatermark)
	}

	c.tail.dropBefore(logStart)
	c.fetchOffset = logStart
	if logStart > c.end {
		c.addItem(nil, logStart)
	}
	return c.takeItems(), nil
}

func (c *Cursor) sourceBehindError(highWatermark int64) error {
	return fmt.Errorf("%w: the source ends at offset %d, and the copy at offset %d",
		ErrSourceBehind, highWatermark, c.end)
}

func (c *Cursor) convertBatches(f Fetched) error {
	filter := newCommitFilter(f.Aborted)
	for rest := f.Batches; !c.isOutputFull(); {
		b, ok, err := parseFirstBatch(rest, c.fetchOffset, f.HighWatermark)
		if !ok {
			return err
		}
		rest = rest[b.fetchedBytes:]

		if b.endOffset > f.HighWatermark {
			return c.postponeBatch(&b, f.HighWatermark)
		}

		isCommitted, err := filter.hasCommittedRecords(&b)
		if err == nil && b.endOffset > c.fetchOffset {
			err = c.convertBatch(&b, isCommitted)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// postponeBatch handles a batch that ends above the response's high watermark. Kafka reads the high
// watermark before the records, so that can happen once. If it happens again, the base offset is
// wrong: the checksum does not cover it, and storing the batch would leave a permanent gap.
func (c *Cursor) postponeBatch(b *sourceBatch, highWatermark int64) error {
	if b.endOffset == c.postponedEnd {
		return fmt.Errorf("the batch ends at offset %d, above the high watermark %d", b.endOffset, highWatermark)
	}

	c.postponedEnd = b.endOffset
	return nil
}

func (c *Cursor) convertBatch(b *sourceBatch, isCommitted bool) error {
	if isCommitted && max(b.baseOffset, c.fetchOffset) < c.tail.End {
		if b.decodeErr != nil {
			return b.decodeErr
		}
		if err := c.tail.compareBatch(b.withoutProducer(), c.fetchOffset, c.limits.BatchBytesMax); err != nil {
			return err
		}
	}

	// A multiraftd source ends a gap with a marker of producer 0, which can have the offset of a
	// record that compaction has removed.
	mayEndGap := b.hasFlag(controlFlag) && b.producerID == 0
	if !isCommitted && !mayEndGap && b.recordCount() > 0 {
		if err := c.tail.checkNoneWithin(b.baseOffset, b.endOffset); err != nil {
			return err
		}
	}
	if err := c.tail.checkNoneBefore(b.endOffset); err != nil {
		return err
	}

	from := max(c.fetchOffset, c.end)
	hasGaps := b.decodeErr == nil && b.recordCount() < b.endOffset-b.baseOffset
	if b.endOffset > from && (b.baseOffset > from || hasGaps) {
		c.sawCompaction = true
	}

	if isCommitted && b.endOffset > from {
		isComplete, err := c.copyRecords(b, from)
		if err != nil || !isComplete {
			c.fetchOffset = max(from, c.end)
			return err
		}
	}

	c.fetchOffset = b.endOffset
	return nil
}

// copyRecords adds items for the records of b from the given offset on. isComplete is false if the
// output became full.
func (c *Cursor) copyRecords(b *sourceBatch, from int64) (isComplete bool, err error) {
	c.header = b.header()
	batch := b.withoutProducer()
	if b.decodeErr == nil && b.baseOffset >= from && codecOf(batch) == b.codec && isStorable(batch, c.limits) {
		c.addItem(batch, b.endOffset)
		return true, nil
	}

	// All records are checked first, so that the range in the error does not depend on the parts.
	plain, err := decodeAll(batch)
	if err := cmp.Or(b.decodeErr, err); err != nil {
		return false, &UncopyableError{From: max(from, b.baseOffset), To: b.endOffset, Cause: err}
	}

	isComplete = true
	err = forEachPart(plain, from, min(partBytesMax, c.limits.BatchBytesMax), func(part []byte) (bool, error) {
		if c.isOutputFull() {
			isComplete = false
			return false, nil
		}

		storable, cutErr := cutAtOversized(part, c.limits)
		if storable == nil {
			return false, cutErr
		}
		return true, cmp.Or(c.addPart(storable, b.codec), cutErr)
	})
	return isComplete, err
}

func (c *Cursor) addPart(part []byte, codec recordbatch.Codec) error {
	info, err := recordbatch.ParseStoredHeader(part)
	if err == nil {
		part, err = recordbatch.CompressLarge(part, codec)
	}
	if err != nil {
		return err
	}

	c.addItem(part, info.EndOffset())
	return nil
}

func (c *Cursor) addItem(batch []byte, end int64) {
	item := Item{Expected: c.end, End: end, Batch: batch}
	if batch != nil {
		item.Source = c.header
	}

	c.items = append(c.items, item)
	c.itemBytes += len(batch)
	c.end = end
}

func (c *Cursor) isOutputFull() bool {
	return c.itemBytes >= outputBytesMax || len(c.items) >= outputItemsMax
}

func (c *Cursor) takeItems() []Item {
	items := c.items
	c.items = nil
	c.itemBytes = 0
	return items
}
