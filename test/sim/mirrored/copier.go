package mirrored

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/mirror/convert"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// copier is one process of mrctl mirror run.
type copier struct {
	client
	partitionCopiers []*partitionCopier
}

func (w *Workload) startCopier() *copier {
	c := &copier{client: client{Workload: w}}
	for _, p := range w.partitions {
		pc := &partitionCopier{client: &c.client, partition: p}
		c.partitionCopiers = append(c.partitionCopiers, pc)
		c.afterPause(pc.restart)
	}

	c.afterPause(c.takeCheckpoint)
	return c
}

// partitionCopier copies the records of one partition.
type partitionCopier struct {
	*client
	partition *mirroredPartition
	progress  convert.Progress

	cursor    *convert.Cursor
	sequencer *convert.Sequencer
	// The cursor is valid only while these two values are current.
	sourceEpoch, recoveriesAtStart int
}

// restart replaces the cursor with one that starts from the stored records.
func (c *partitionCopier) restart() {
	p := c.partition
	c.recoveriesAtStart = c.recoveries

	callOrRetry(c.client, p.group, endRequest(p), c.restart, func(end int64) {
		n := c.Leader(p.group)
		if n == nil {
			c.afterPause(c.restart)
			return
		}

		t := c.topicOn(n)
		c.progress.IsStopped = p.isDivergedIn(t.GetMirror().GetFaults())
		if c.progress.IsStopped || metadata.IsPromoted(t) {
			c.after(time.Second, c.restart) // a disaster recovery can undo either state
			return
		}

		records, storedEnd := c.readRecords(n, p, p.firstOffset)
		if storedEnd < end {
			c.afterPause(c.restart)
			return
		}

		tail := p.tailOf(records, end)
		c.Logf("a copier compares offsets %d to %d of group %d", tail.From, tail.End, p.group)
		c.cursor = convert.NewCursor(tail, c.batchBytesMax)
		p.cursorCount++
		c.sequencer = convert.NewSequencer(p.cursorCount << 8)
		c.sourceEpoch = p.source.leaderEpoch
		c.fetchNext()
	})
}

// tailOf searches backward from end in growing steps until it finds records, like mirror/clusters.
func (p *mirroredPartition) tailOf(records []recordbatch.Record, end int64) convert.Tail {
	tail := convert.Tail{From: end, End: end, IsCompacted: p.source.isCompacted}
	for step := int64(convert.TailRecordsMax); tail.From > p.firstOffset && !tail.HasRecords(); step *= 2 {
		tail.From = max(p.firstOffset, tail.From-step)
		for i := range records {
			tail.Add(&records[i])
		}
	}
	return tail
}

func (c *partitionCopier) fetchNext() {
	source := c.partition.source
	if c.sourceEpoch != source.leaderEpoch || c.recoveriesAtStart != c.recoveries {
		c.restart()
		return
	}

	offset := c.cursor.FetchOffset()
	if offset >= source.start && offset <= source.end {
		c.store(c.cursor.Convert(c.fetch(source, offset)))
		return
	}

	items, err := c.cursor.HandleOutOfRange(source.start, source.end)
	if len(items) == 0 {
		c.store(nil, err)
		return
	}

	missed := &metav1.MirrorFault{FromOffset: items[0].Expected, ToOffset: items[0].End}
	c.recordFault(missed, RecordsMissed, func() { c.store(items, err) })
}

// store sends the items, as many at a time as the sequencer allows, and then handles the
// conversion's error.
func (c *partitionCopier) store(items []convert.Item, convertErr error) {
	if len(items) == 0 {
		c.finishFetch(convertErr)
		return
	}

	c.progress.End = items[0].Expected // holds even if the other copier stores the items first

	p := c.partition
	items, rest := c.sequencer.Take(items)
	left := len(items)
	hasFailed := false
	for _, item := range items {
		command, event := commandOf(item)
		call(c.client, p.group, c.appendRequest(p, command, true), func(o raftcore.Outcome, err error) {
			c.Logf("copy of offsets %d to %d in group %d: error %v", item.Expected, item.End, p.group, err)
			_, isConflict := o.Value.(*partition.UnexpectedOffsetError)
			c.countIf(isConflict, AppendConflicted)
			if err == nil {
				c.CountEvent(event)
				p.highestEnd = max(p.highestEnd, item.End)
			}

			hasFailed = hasFailed || err != nil
			left--
			switch {
			case left > 0:
			case hasFailed:
				c.afterPause(c.restart)
			default:
				c.store(rest, convertErr)
			}
		})
	}
}

func commandOf(item convert.Item) (partition.Command, Event) {
	expected := raftcore.Offset(item.Expected)
	if item.Batch == nil {
		return partition.Skip{From: expected, To: raftcore.Offset(item.End)}.Command(), GapSkipped
	}

	return partition.NewAppend(item.Batch, partition.AppendOptions{
		KeepOffsets:    true,
		BaseOffset:     raftcore.Offset(binary.BigEndian.Uint64(item.Batch)),
		IsConditional:  true,
		ExpectedOffset: expected,
	}), BatchCopied
}

func (c *partitionCopier) finishFetch(err error) {
	diverged, isDiverged := errors.AsType[*convert.DivergedError](err)
	switch {
	case isDiverged:
		c.checkDivergence(c.partition, diverged.Offset)
		fault := &metav1.MirrorFault{Diverged: true, FromOffset: diverged.Offset, ToOffset: c.cursor.End()}
		c.recordFault(fault, Diverged, c.restart)
	case errors.Is(err, convert.ErrSourceBehind):
		c.afterPause(c.restart)
	case err != nil:
		c.Failf("a valid fetch response is rejected", "group %d: %v", c.partition.group, err)
	case c.cursor.IsVerified():
		c.progress.End = c.cursor.End()
		c.afterPause(c.fetchNext)
	default:
		c.after(10*networkDelay, c.fetchNext)
	}
}

func (c *partitionCopier) recordFault(f *metav1.MirrorFault, e Event, done func()) {
	f.Partition = c.partition.index
	command := &metav1.Command{Command: &metav1.Command_RecordMirrorFault{
		RecordMirrorFault: &metav1.RecordMirrorFault{TopicId: c.topicID, Fault: f},
	}}

	callOrRetry(c.client, raftcore.MetadataGroup, metadataRequest(command), c.restart, func(raftcore.Outcome) {
		c.CountEvent(e)
		c.ackedFaults = append(c.ackedFaults, f)
		done()
	})
}
