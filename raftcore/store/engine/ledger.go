package engine

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const (
	// deletionStepsMax limits the pending deletions that one collection counts, so that a huge
	// deletion frees its first segments early. It is enough for about four million entries.
	deletionStepsMax = 2048
	// otherValueStepsMax limits how many values other than log entries one collection recounts.
	otherValueStepsMax = 32
	// conversionStepsMax limits one call of convert, because garbage collection waits meanwhile.
	conversionStepsMax = 256
)

// spaceLedger counts the live bytes of each journal segment, at a cost that is proportional to the
// data written and deleted. It keeps its records in the index (ledger_keys.go):
//
//   - A segment's summary lists the key blocks that have ever pointed into the segment.
//   - A pending deletion is a deleted key range whose blocks have not been recounted yet.
//   - A block's usage holds its live bytes by segment, and a segment's usage is the sum of those.
//
// Commits write the first two (ledgerRecorder). Garbage collection recounts the blocks that they
// name from the index's current pointers, so recounting twice and reusing keys are harmless. The
// ledger's own writes bypass the journal: a crash undoes them together with their progress records.
//
// Invariant: a summary key reaches the index no later than its block's first pointer into the
// segment. Only the summaries decide whether a segment is unlinked; the counts choose candidates.
//
// The ledger belongs to the goroutine that collects garbage. Any goroutine may read the atomics.
type spaceLedger struct {
	index      *indexWriter
	isStarted  atomic.Bool
	isComplete atomic.Bool // the summaries also cover the values from before the ledger started

	state     ledgerState
	liveBytes segmentUsage // a segment stays in the map until its summary is deleted
	// pendingCursor lets scans skip the index's tombstones of finished pending deletions.
	pendingCursor []byte
	otherValues   layout.KeyRange // what remains of the current pass of recountOtherValues
}

// load reads the ledger from a view of the index, if the store has one.
func (l *spaceLedger) load(v store.View) error {
	l.liveBytes = segmentUsage{}
	l.pendingCursor = pendingDeletionKey(0, 0)

	value, err := v.Get(internalKey(internalKindLedgerState, ""))
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}

	state, invalid := decodeLedgerState(value)
	l.useState(state)

	r := internalKeyRange(internalKindSegmentUsage)
	err = v.Scan(r.Lo, r.Hi, false, func(_, value []byte) bool {
		usage, err := decodeSegmentUsage(value)
		maps.Copy(l.liveBytes, usage)
		invalid = errors.Join(invalid, err)
		return invalid == nil
	})
	return errors.Join(err, invalid)
}

func (l *spaceLedger) useState(s ledgerState) {
	l.state = s
	l.isStarted.Store(true)
	l.isComplete.Store(bytes.Equal(s.conversionCursor, keySpaceEnd))
}

// commitState writes b and s atomically.
func (l *spaceLedger) commitState(b *store.Batch, s ledgerState) error {
	b.Set(internalKey(internalKindLedgerState, ""), s.encode())
	if err := l.index.bufferCommit(b); err != nil {
		return err
	}

	l.useState(s)
	return nil
}

// convert continues the pass over the index that adds older values to the ledger.
func (l *spaceLedger) convert(job maintenanceJob, stepsMax int) (err error) {
	for i := 0; i < stepsMax && err == nil && l.isStarted.Load() && !l.isComplete.Load(); i++ {
		err = job.readIndex(func(v store.View) error { return l.convertKeys(v, job.keysPerStep()) })
	}
	return err
}

func (l *spaceLedger) convertKeys(v store.View, keysMax int) error {
	b := new(store.Batch)
	var blocks []keyBlock
	var lastSummaryKey []byte
	next, err := scanPointers(v, l.state.conversionCursor, keysMax, func(key []byte, s journal.ValueSpan) {
		block := keyBlockOf(key)
		if summary := summaryKey(s.Position.Segment(), block); !bytes.Equal(summary, lastSummaryKey) {
			b.Set(summary, nil)
			blocks = append(blocks, block)
			lastSummaryKey = summary
		}
	})
	if err != nil {
		return err
	}

	if err := l.recount(v, b, blocks); err != nil {
		return err
	}
	return l.commitState(b, ledgerState{l.state.firstUncountedSegment, next})
}

// update counts the commits up to the position end, and reports whether deletions remain.
func (l *spaceLedger) update(job maintenanceJob, end journal.Position) (hasBacklog bool, err error) {
	if err := l.countNewValues(job, end.Segment()); err != nil {
		return false, err
	}
	if err := l.recountOtherValues(job); err != nil {
		return false, err
	}

	hasBacklog = true
	for i := 0; i < deletionStepsMax && hasBacklog && err == nil; i++ {
		err = job.readIndex(func(v store.View) (err error) {
			hasBacklog, err = l.countDeletions(v, end, job.blocksPerStep())
			return err
		})
	}
	return hasBacklog, err
}

// countNewValues counts the blocks of all segments that were written since the last call.
func (l *spaceLedger) countNewValues(job maintenanceJob, activeSegment uint32) error {
	var uncounted []uint32
	for segment := l.state.firstUncountedSegment; segment <= activeSegment; segment++ {
		uncounted = append(uncounted, segment)
	}

	for segments := range slices.Chunk(uncounted, segmentsPerSearchMax) {
		err := job.eachDistinctSummaryPart(segments, func(v store.View, blocks []keyBlock) error {
			return l.commitRecount(v, new(store.Batch), blocks)
		})
		if err != nil {
			return err
		}

		// A segment needs a usage record even without live bytes, so that its summary is deleted.
		b := new(store.Batch)
		for _, segment := range segments {
			l.setLiveBytes(b, segment, l.liveBytes[segment])
		}

		next := min(slices.Max(segments)+1, activeSegment)
		if err := l.commitState(b, ledgerState{next, keySpaceEnd}); err != nil {
			return err
		}
	}
	return nil
}

// recountOtherValues recounts the next few journal values other than log entries. Deleting one, or
// overwriting it with a small value, leaves no pending deletion, because a commit cannot distinguish
// that from the many changes of small values without reading.
func (l *spaceLedger) recountOtherValues(job maintenanceJob) (err error) {
	if l.otherValues.IsEmpty() {
		l.otherValues = internalKeyRange(internalKindOtherValue)
	}

	for i := 0; i < otherValueStepsMax && !l.otherValues.IsEmpty() && err == nil; i++ {
		err = job.readIndex(func(v store.View) error {
			blocks, err := takeKeyBlocks(v, &l.otherValues, internalKeyPrefixBytes, job.blocksPerStep())
			if err != nil {
				return err
			}
			return l.commitRecount(v, new(store.Batch), blocks)
		})
	}
	return err
}

// countDeletions recounts up to blocksMax blocks of the oldest pending deletions up to the position
// end, and removes or shortens those deletions. It reports whether it found any.
func (l *spaceLedger) countDeletions(v store.View, end journal.Position, blocksMax int) (found bool, err error) {
	var pending []store.Op
	err = v.Scan(l.pendingCursor, pendingDeletionKey(end+1, 0), false, func(key, value []byte) bool {
		pending = append(pending, store.Op{Key: bytes.Clone(key), Value: bytes.Clone(value)})
		return len(pending) < blocksMax
	})
	if err != nil || len(pending) == 0 {
		return false, err
	}

	b := new(store.Batch)
	var blocks []keyBlock
	for _, p := range pending {
		deleted, err := decodePendingDeletion(p.Value)
		if err != nil {
			return false, err
		}

		rest := layout.KeyRange{
			Lo: internalKey(internalKindBlockUsage, keyBlockOf(deleted.Lo)),
			Hi: internalKey(internalKindBlockUsage, deleted.Hi),
		}
		taken, err := takeKeyBlocks(v, &rest, internalKeyPrefixBytes, blocksMax-len(blocks))
		if err != nil {
			return false, err
		}

		blocks = append(blocks, taken...)
		l.pendingCursor = p.Key
		if !rest.IsEmpty() {
			b.Set(p.Key, encodePendingDeletion(layout.KeyRange{Lo: rest.Lo[internalKeyPrefixBytes:], Hi: deleted.Hi}))
			break
		}
		b.Delete(p.Key)
	}

	return true, l.commitRecount(v, b, blocks)
}

func (l *spaceLedger) commitRecount(v store.View, b *store.Batch, blocks []keyBlock) error {
	if err := l.recount(v, b, blocks); err != nil {
		return err
	}
	return l.index.bufferCommit(b)
}

// recount adds the writes to b that bring the usage of blocks and their segments up to date. The
// view must include all earlier writes of the ledger.
func (l *spaceLedger) recount(v store.View, b *store.Batch, blocks []keyBlock) error {
	slices.Sort(blocks)
	growth := segmentUsage{}
	for _, block := range slices.Compact(blocks) {
		before, err := loadBlockUsage(v, block)
		if err != nil {
			return err
		}

		now := segmentUsage{}
		if err := block.eachPointer(v, now.addValue); err != nil {
			return err
		}
		if maps.Equal(before, now) {
			continue
		}

		putBlockUsage(b, block, now)
		for segment, live := range before { // map order does not affect the sums
			growth[segment] -= live
		}
		for segment, live := range now { // map order does not affect the sums
			growth[segment] += live
		}
	}

	for _, segment := range growth.segments() {
		if growth[segment] != 0 {
			l.setLiveBytes(b, segment, max(0, l.liveBytes[segment]+growth[segment]))
		}
	}
	return nil
}

func loadBlockUsage(v store.View, block keyBlock) (segmentUsage, error) {
	value, err := v.Get(internalKey(internalKindBlockUsage, block))
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return decodeSegmentUsage(value)
}

func putBlockUsage(b *store.Batch, block keyBlock, usage segmentUsage) {
	op := store.Op{Kind: store.Delete, Key: internalKey(internalKindBlockUsage, block)}
	if len(usage) > 0 {
		op.Kind = store.Set
		op.Value = usage.encode()
	}

	addOp(b, op)
	if !isLogEntryKey([]byte(block)) {
		addOp(b, store.Op{Kind: op.Kind, Key: internalKey(internalKindOtherValue, block)})
	}
}

func (l *spaceLedger) setLiveBytes(b *store.Batch, segment uint32, live int64) {
	l.liveBytes[segment] = live
	b.Set(segmentKey(internalKindSegmentUsage, segment), segmentUsage{segment: live}.encode())
}

// correctLiveBytes replaces the count of a segment with the size of the values found in it.
func (l *spaceLedger) correctLiveBytes(segment uint32, values []valueRef) error {
	usage := segmentUsage{}
	for _, ref := range values {
		usage.addValue(ref.key, ref.span)
	}

	b := new(store.Batch)
	l.setLiveBytes(b, segment, usage[segment])
	return l.index.bufferCommit(b)
}

// deleteUnusedSummaries removes the records of the dropped segments. It uses no range deletion,
// because each would start a compaction of the index.
func (l *spaceLedger) deleteUnusedSummaries(job maintenanceJob, segmentExists func(uint32) bool) error {
	for _, segment := range l.liveBytes.segments() {
		if l.liveBytes[segment] > 0 || segmentExists(segment) {
			continue
		}

		err := job.eachSummaryPart(segment, func(_ store.View, blocks []keyBlock) error {
			b := new(store.Batch)
			for _, block := range blocks {
				b.Delete(summaryKey(segment, block))
			}
			return l.index.bufferCommit(b)
		})
		if err != nil {
			return err
		}

		b := new(store.Batch)
		b.Delete(segmentKey(internalKindSegmentUsage, segment))
		delete(l.liveBytes, segment)
		if err := l.index.bufferCommit(b); err != nil {
			return err
		}
	}
	return nil
}
