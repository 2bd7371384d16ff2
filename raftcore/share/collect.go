package share

import (
	"bytes"
	"errors"
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// readBytesPerOffset sizes a read, so that a fetch of a few records loads little more than their
// batch.
const readBytesPerOffset = 256

// Source reads a partition for Collect.
type Source struct {
	// Read returns stored batches without transaction markers, and the offset up to which they are
	// complete, as partition.Read does. It returns from itself if that offset cannot be read now.
	// The batches must stay valid until the next call.
	Read func(from raftcore.Offset, bytesMax int) (batches [][]byte, next raftcore.Offset, err error)
	// Inflate decompresses a batch. Collect does not modify the result.
	Inflate func(batch []byte) ([]byte, error)
	// Cache is optional.
	Cache BatchCache
	// AlwaysInflate also decompresses the batches that need no cutting.
	AlwaysInflate bool
	// NowMillis is the time for DelayHeader. If it is 0, the header has no effect.
	NowMillis int64
	// Retried has the offsets that are delivered despite an invalid DelayHeader.
	Retried []Span
	// NewFrom is the first offset that no fetch has reached. Earlier delays are known, unless they are wanted.
	NewFrom raftcore.Offset
}

// BatchCache keeps the batches of which Collect has taken a part, so that the cost of a later call
// depends only on the records that it wants.
type BatchCache interface {
	// Find returns the batch that covers an offset, or nil. From that offset on, the batch must have
	// the records that Source.Read would return now.
	Find(raftcore.Offset) *recordbatch.Indexed
	// Add offers the uncompressed form of a batch from the latest Source.Read. It must not keep batch.
	Add(batch []byte)
}

// UnreadableError is an error of Source.Read that affects only a range of offsets, such as a part of an
// object in remote storage.
type UnreadableError interface {
	error
	// UnreadableEnd returns the offset after the range.
	UnreadableEnd() raftcore.Offset
}

// Collected is the result of Collect.
type Collected struct {
	Batches [][]byte // exactly the records of Sent
	Bytes   int
	Findings
}

// Findings says what a read has found at the wanted offsets.
type Findings struct {
	Sent        []Delivery
	Empty       []Span  // offsets without a record, which can extend beyond the wanted ones
	Delayed     []Delay // these too
	Undecodable []Span
	// Unreadable has the offsets that an UnreadableError affects, which can extend beyond the wanted ones.
	Unreadable Span
}

// Collect reads the records at the wanted offsets, which must ascend. It stops before a batch that
// would exceed bytesMax, unless that is the first one.
//
// It also stops at an UnreadableError, which it returns only if it has no record. The Findings are
// valid even then.
func Collect(src Source, wanted []Delivery, bytesMax int) (Collected, error) {
	c := collector{src: src, wanted: slices.Clone(wanted), bytesMax: bytesMax}
	for len(c.wanted) > 0 {
		from := c.wanted[0].First
		batches, next, err := c.read(from)
		if err != nil {
			return c.endAtError(from, err)
		}
		if next <= from {
			break
		}

		for i := 0; i < len(batches) && len(c.wanted) > 0; i++ {
			if err := c.addBatch(batches[i]); err != nil {
				return Collected{}, err
			}
		}
		c.skipTo(next)
	}

	if len(c.Sent) == 0 && len(c.Delayed) > 0 && len(c.Delayed) < delaysPerFetchMax {
		from := c.Delayed[len(c.Delayed)-1].End
		if err := c.lookAhead(from); err != nil {
			return c.endAtError(from, err)
		}
	}
	return c.Collected, nil
}

// read is like Source.Read, for the first wanted offset.
func (c *collector) read(from raftcore.Offset) (batches [][]byte, next raftcore.Offset, err error) {
	batches, next, c.isFromCache = c.readCached(from)
	if c.isFromCache {
		return batches, next, nil
	}

	readBytes := min(int64(max(1, c.bytesMax-c.Bytes)), c.wanted[0].Len()*readBytesPerOffset)
	return c.src.Read(from, int(readBytes))
}

// readCached returns the part of a cached batch from the first to the last wanted offset.
func (c *collector) readCached(from raftcore.Offset) (batches [][]byte, next raftcore.Offset, ok bool) {
	if c.src.Cache == nil {
		return nil, 0, false
	}
	cached := c.src.Cache.Find(from)
	if cached == nil {
		return nil, 0, false
	}

	base, end := cached.Offsets()
	to := int64(c.lastWantedEnd(raftcore.Offset(end)))
	if int64(from) == base && to >= end {
		return nil, 0, false // a whole batch keeps its compression
	}

	part, partEnd := cached.Cut(int64(from), to)
	if part != nil {
		batches = [][]byte{part}
	}
	return batches, raftcore.Offset(partEnd), true
}

// endAtError returns the result of Collect after a read from the given offset has failed.
func (c *collector) endAtError(from raftcore.Offset, err error) (Collected, error) {
	unreadable, ok := errors.AsType[UnreadableError](err)
	if !ok {
		return Collected{}, err
	}

	c.Unreadable = Span{from, unreadable.UnreadableEnd()}
	if len(c.Sent) > 0 {
		return c.Collected, nil
	}
	return c.Collected, err
}

// lookAhead finds the delayed records that follow the known ones. A worker that asks for one record
// would otherwise need a fetch for each of them.
func (c *collector) lookAhead(from raftcore.Offset) error {
	batches, _, err := c.src.Read(from, lookaheadBytes)
	for _, batch := range batches {
		known := len(c.Delayed)
		info, err := recordbatch.ParseStoredHeader(batch)
		if err != nil {
			return err
		}

		// A batch from the store has been searched to its end.
		isBegun := raftcore.Offset(info.BaseOffset) < from
		if isBegun && !c.isFromCache {
			continue
		}

		// The fetch that wants an undecodable batch reports it.
		_, _, err = c.findDelayed(batch, info.Compression != 0)
		if err != nil || len(c.Delayed) == known && !isBegun {
			break
		}
	}
	return err
}

// findDelayed adds the delayed records of a batch to c.Delayed: the wanted ones, and a limited number of new ones.
// It returns them by offset, and the uncompressed batch.
func (c *collector) findDelayed(batch []byte, isCompressed bool) (_ []byte, due map[raftcore.Offset]Delay, err error) {
	if isCompressed {
		batch, err = c.src.Inflate(batch)
	}
	if err != nil || !mayHaveDelays(batch) {
		return batch, nil, err
	}

	due = map[raftcore.Offset]Delay{}
	wanted := c.wanted
	return batch, due, recordbatch.Visit(batch, func(r recordbatch.RecordView) bool {
		o := raftcore.Offset(r.Offset)
		for len(wanted) > 0 && wanted[0].End <= o {
			wanted = wanted[1:]
		}

		isWanted := len(wanted) > 0 && wanted[0].First <= o
		if !isWanted && (o < c.src.NewFrom || len(c.Delayed) >= delaysPerFetchMax) {
			return true
		}

		if d, ok := findDelay(&r, c.src.NowMillis); ok {
			due[o] = d
			if n := len(c.Delayed); n == 0 || c.Delayed[n-1].End <= o {
				c.Delayed = appendDelay(c.Delayed, d)
			}
		}
		return true
	})
}

type collector struct {
	Collected
	src      Source
	wanted   []Delivery // the offsets that are not examined yet
	bytesMax int
	// isFromCache means that the latest read has returned a part of a cached batch.
	isFromCache bool
}

// skipTo records that there is no record from the first wanted offset up to end.
func (c *collector) skipTo(end raftcore.Offset) {
	if len(c.wanted) > 0 && c.wanted[0].First < end {
		c.Empty = append(c.Empty, Span{c.wanted[0].First, end})
		c.advanceTo(end)
	}
}

func (c *collector) advanceTo(o raftcore.Offset) {
	for len(c.wanted) > 0 && c.wanted[0].End <= o {
		c.wanted = c.wanted[1:]
	}
	if len(c.wanted) > 0 {
		c.wanted[0].First = max(c.wanted[0].First, o)
	}
}

// take reports whether the next records are wanted, and if so appends them to sent.
func (c *collector) take(records Span, sent *[]Delivery) bool {
	c.skipTo(records.First)
	if len(c.wanted) == 0 || c.wanted[0].intersect(records) != records {
		return false
	}

	*sent = appendDelivery(*sent, Delivery{records, c.wanted[0].Attempt})
	c.advanceTo(records.End)
	return true
}

func appendDelivery(all []Delivery, d Delivery) []Delivery {
	if n := len(all); n > 0 && all[n-1].End == d.First && all[n-1].Attempt == d.Attempt {
		all[n-1].End = d.End
		return all
	}
	return append(all, d)
}

func (c *collector) addBatch(batch []byte) error {
	info, err := recordbatch.ParseStoredHeader(batch)
	span := Span{raftcore.Offset(info.BaseOffset), raftcore.Offset(info.EndOffset())}
	if err != nil || span.End <= c.wanted[0].First {
		return err
	}

	// The read has verified the checksum, so a decoding error is permanent.
	wanted, emptyCount := slices.Clone(c.wantedBefore(span.End)), len(c.Empty)
	batch, sent, err := c.cut(batch, &info, span)
	if err == nil && len(sent) > 0 && c.src.AlwaysInflate {
		_, err = recordbatch.Decode(batch)
	}
	if err != nil {
		c.Empty = c.Empty[:emptyCount]
		c.addUndecodable(wanted, span)
		return nil
	}

	if len(sent) == 0 {
		return nil
	}
	if len(c.Batches) > 0 && c.Bytes+len(batch) > c.bytesMax {
		c.wanted = nil
		return nil
	}

	// The copy does not keep the rest of a large batch in memory.
	c.Batches = append(c.Batches, bytes.Clone(batch))
	c.Bytes += len(batch)
	for _, d := range sent {
		c.Sent = appendDelivery(c.Sent, d)
	}
	return nil
}

func (c *collector) wantedBefore(end raftcore.Offset) []Delivery {
	n := 0
	for n < len(c.wanted) && c.wanted[n].First < end {
		n++
	}
	return c.wanted[:n]
}

// lastWantedEnd returns the end of the last wanted span that starts before end. There must be one.
func (c *collector) lastWantedEnd(end raftcore.Offset) raftcore.Offset {
	wanted := c.wantedBefore(end)
	return wanted[len(wanted)-1].End
}

func (c *collector) addUndecodable(wanted []Delivery, batch Span) {
	for _, d := range wanted {
		if span := d.intersect(batch); span.Len() > 0 {
			c.Undecodable = append(c.Undecodable, span)
		}
	}
	c.advanceTo(batch.End)
}

// cut returns the batch with only its wanted records.
func (c *collector) cut(batch []byte, info *recordbatch.Info, span Span) (_ []byte, sent []Delivery, err error) {
	var inflated []byte
	var due map[raftcore.Offset]Delay
	if c.src.NowMillis != 0 {
		inflated, due, err = c.findDelayed(batch, info.Compression != 0)
		if err != nil {
			return nil, nil, err
		}
	}

	leavesRecords := c.lastWantedEnd(span.End) < span.End
	isWhole := !info.HasGaps() && len(due) == 0 && c.take(span, &sent)
	switch {
	case info.Compression == 0, isWhole && !c.src.AlwaysInflate:
	case inflated != nil:
		batch = inflated
	default:
		batch, err = c.src.Inflate(batch)
	}
	if err != nil || isWhole {
		return batch, sent, err
	}

	if leavesRecords && c.src.Cache != nil && !c.isFromCache {
		c.src.Cache.Add(batch)
	}

	batch, err = recordbatch.Filter(batch, func(r recordbatch.KeyedRecord) bool {
		o := raftcore.Offset(r.Offset)
		c.skipTo(o)
		if d, ok := due[o]; ok && len(c.wanted) > 0 && c.wanted[0].Attempt == 1 && !c.isRetried(d) {
			c.advanceTo(o + 1)
			return false
		}
		return c.take(SpanOf(o), &sent)
	})
	return batch, sent, err
}

// isRetried reports whether an operator has retried a record that was dead for its DelayHeader.
func (c *collector) isRetried(d Delay) bool {
	overlaps := func(s Span) bool { return s.intersect(d.Span).Len() > 0 }
	return d.InvalidReason != "" && slices.ContainsFunc(c.src.Retried, overlaps)
}
