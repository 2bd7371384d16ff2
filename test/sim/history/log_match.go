package history

import (
	"cmp"
	"fmt"
	"slices"
)

// noIndex is the index of an operation, append or stored batch that does not exist.
const noIndex = -1

// appendLogMatcher matches the appends of a history to positions in the final log. It reports only
// one kind of violation itself: a log that cannot be split into batches. Check and
// CheckWithPorcupine find all other violations, using the appends and batches that stay unmatched.
// The matcher uses three terms:
//
//	distinct batch  the record values of a batch
//	logical append  one append with its idempotent retries; it stores its batch at most once
//	stored batch    a position in the log at which a distinct batch is stored
type appendLogMatcher struct {
	history *History
	// Record value by offset; 0 if the record was truncated before any client observed it.
	recordValueByOffset []uint64
	// observingOpByOffset covers the truncated offsets, which the final log no longer holds. For
	// each, it holds the operation whose response showed which record was at that offset.
	observingOpByOffset []OpRef
	// unobservedOffsets lists the truncated offsets that cannot be assigned to a batch, because no
	// client observed their records.
	unobservedOffsets    []int64
	distinctBatches      []distinctBatch
	batchPositionByValue map[uint64]recordPositionInBatch
	appendsWithRetries   []appendWithRetries
	appendIndexByOp      []int32 // index into appendsWithRetries, by the OpRef of an append
	storedBatches        []storedBatchRange
	storedBatchByOffset  []int32 // index into storedBatches, by offset; noIndex outside any batch

	// batchSplitViolation describes the first part of the log that does not form a whole batch. It
	// is nil if the whole log splits into batches.
	batchSplitViolation *Violation
}

type recordPositionInBatch struct{ distinctBatchIndex, indexInBatch int32 }

type distinctBatch struct {
	recordValues       []uint64
	appendIndexes      []int32
	storedBatchIndexes []int32
}

type appendWithRetries struct {
	distinctBatchIndex int32
	storedBatchIndex   int32   // index into storedBatches; noIndex if the batch is not in the log
	attempts           []OpRef // in call order
}

type storedBatchRange struct {
	baseOffset, endOffset int64
	distinctBatchIndex    int32
	appendIndex           int32 // index into appendsWithRetries; noIndex if no append matches
}

func newAppendLogMatcher(h *History) (*appendLogMatcher, error) {
	if !h.hasFinalLog {
		h.setRecordingError("there is no final log")
	}
	if h.recordingErr != nil {
		return nil, h.recordingErr
	}

	lm := &appendLogMatcher{
		history:              h,
		batchPositionByValue: make(map[uint64]recordPositionInBatch, int64(len(h.finalLog))+h.logStart),
	}
	if err := lm.groupAppendsByContent(); err != nil {
		return nil, err
	}

	lm.reconstructLogValues()
	lm.splitIntoBatches()
	lm.matchAppendsToBatches()
	return lm, nil
}

// groupAppendsByContent fills two tables. lm.distinctBatches groups the appends that have the same
// record values. lm.appendsWithRetries groups each idempotent append with its retries.
func (lm *appendLogMatcher) groupAppendsByContent() error {
	lm.appendIndexByOp = make([]int32, len(lm.history.ops))
	ofProducer := make(map[Producer]int32)
	for i := range lm.history.ops {
		op := &lm.history.ops[i]
		lm.appendIndexByOp[i] = noIndex
		if op.Kind != Append {
			continue
		}

		c, err := lm.findOrAddDistinctBatch(OpRef(i))
		if err != nil {
			return err
		}

		s, attempted := ofProducer[op.Producer]
		if op.Producer.ID == 0 || !attempted {
			s = int32(len(lm.appendsWithRetries))
			ofProducer[op.Producer] = s
			lm.appendsWithRetries = append(lm.appendsWithRetries, appendWithRetries{
				distinctBatchIndex: c,
				storedBatchIndex:   noIndex,
			})
			lm.distinctBatches[c].appendIndexes = append(lm.distinctBatches[c].appendIndexes, s)
		}

		if lm.appendsWithRetries[s].distinctBatchIndex != c {
			return fmt.Errorf("%w: %s and %s have one sequence and differ", ErrInvalidRecording,
				lm.history.Describe(lm.appendsWithRetries[s].attempts[0]), lm.history.Describe(OpRef(i)))
		}

		lm.appendsWithRetries[s].attempts = append(lm.appendsWithRetries[s].attempts, OpRef(i))
		lm.appendIndexByOp[i] = s
	}
	return nil
}

// findOrAddDistinctBatch returns the index in lm.distinctBatches of the values that append r sent,
// and adds them if they are new. A value must be nonzero and belong to only one batch.
func (lm *appendLogMatcher) findOrAddDistinctBatch(r OpRef) (int32, error) {
	values := lm.history.ValuesOfOp(r)
	if p, known := lm.batchPositionByValue[values[0]]; known &&
		slices.Equal(lm.distinctBatches[p.distinctBatchIndex].recordValues, values) {
		return p.distinctBatchIndex, nil
	}

	c := int32(len(lm.distinctBatches))
	for i, v := range values {
		if _, known := lm.batchPositionByValue[v]; known || v == 0 {
			return 0, fmt.Errorf("%w: %s: value %d is zero or belongs to another batch too",
				ErrInvalidRecording, lm.history.Describe(r), v)
		}
		lm.batchPositionByValue[v] = recordPositionInBatch{distinctBatchIndex: c, indexInBatch: int32(i)}
	}

	lm.distinctBatches = append(lm.distinctBatches, distinctBatch{recordValues: values})
	return c, nil
}

// reconstructLogValues sets the record value of every offset. Values at or above the log start come
// from the final log, and truncated ones from client responses. Acknowledgements take precedence
// over reads, because they cover whole batches.
func (lm *appendLogMatcher) reconstructLogValues() {
	start := lm.history.logStart
	lm.recordValueByOffset = make([]uint64, start+int64(len(lm.history.finalLog)))
	copy(lm.recordValueByOffset[start:], lm.history.finalLog)
	lm.observingOpByOffset = make([]OpRef, start)
	if start == 0 {
		return
	}

	for _, appends := range []bool{true, false} {
		for i := range lm.history.ops {
			op := &lm.history.ops[i]
			if op.Outcome == Done && op.Kind != GetOffsets && (op.Kind == Append) == appends {
				lm.recoverTruncatedRecordValues(OpRef(i))
			}
		}
	}
}

func (lm *appendLogMatcher) recoverTruncatedRecordValues(r OpRef) {
	base := lm.history.ops[r].Offset
	for i, v := range lm.history.ValuesOfOp(r) {
		o := base + int64(i)
		if o < 0 || o >= lm.history.logStart {
			continue
		}
		if lm.recordValueByOffset[o] == 0 {
			lm.recordValueByOffset[o] = v
			lm.observingOpByOffset[o] = r
		}
	}
}

// splitIntoBatches parses the log into stored batches (lm.storedBatches) and truncated offsets that
// no client observed (lm.unobservedOffsets).
func (lm *appendLogMatcher) splitIntoBatches() {
	lm.storedBatchByOffset = make([]int32, len(lm.recordValueByOffset))
	firstUnmatched := int64(0) // first offset not yet covered by a batch or an invalid record
	for o := int64(0); o < int64(len(lm.recordValueByOffset)); {
		lm.storedBatchByOffset[o] = noIndex
		if lm.recordValueByOffset[o] == 0 && o < lm.history.logStart {
			o++
			continue
		}

		p, appended := lm.batchPositionByValue[lm.recordValueByOffset[o]]
		if !appended {
			lm.setBatchSplitViolation(newViolation(RulePhantomRecord, "offset %d holds %d, which was never appended%s",
				o, lm.recordValueByOffset[o], lm.describeObservingOp(o)))
			o++
			firstUnmatched = o
			continue
		}

		base := o - int64(p.indexInBatch)
		if v := lm.checkBatchIsWhole(p.distinctBatchIndex, base, o, firstUnmatched); v != nil {
			lm.setBatchSplitViolation(v)
			o++
			firstUnmatched = o
			continue
		}

		o = lm.addStoredBatch(p.distinctBatchIndex, base)
		firstUnmatched = o
	}

	for o, v := range lm.recordValueByOffset[:lm.history.logStart] {
		if v == 0 && lm.storedBatchByOffset[o] == noIndex {
			lm.unobservedOffsets = append(lm.unobservedOffsets, int64(o))
		}
	}
}

func (lm *appendLogMatcher) setBatchSplitViolation(v *Violation) {
	if lm.batchSplitViolation == nil {
		lm.batchSplitViolation = v
	}
}

// checkBatchIsWhole checks that the log holds every record of batch lm.distinctBatches[c], starting
// at offset base.
//
// o is the first offset known to hold one of the batch's values. Offsets below firstUnmatched are
// already matched, so the batch must not start there.
func (lm *appendLogMatcher) checkBatchIsWhole(c int32, base, o, firstUnmatched int64) *Violation {
	values := lm.distinctBatches[c].recordValues
	first := lm.appendsWithRetries[lm.distinctBatches[c].appendIndexes[0]].attempts[0]
	if base < firstUnmatched {
		return newViolation(RuleTornBatch,
			"offset %d holds %d, from the middle of the batch of %s, without what comes before it%s",
			o, lm.recordValueByOffset[o], lm.history.Describe(first), lm.describeObservingOp(o))
	}

	for i, v := range values {
		at := base + int64(i)
		switch {
		case at >= int64(len(lm.recordValueByOffset)):
			return newViolation(RuleTornBatch, "the log ends at %d, within the batch at %d of %s",
				len(lm.recordValueByOffset), base, lm.history.Describe(first))
		case at < lm.history.logStart && lm.recordValueByOffset[at] == 0, lm.recordValueByOffset[at] == v:
		default:
			return newViolation(RuleTornBatch, "offset %d holds %d, but %d follows in the batch at %d of %s%s",
				at, lm.recordValueByOffset[at], v, base, lm.history.Describe(first), lm.describeObservingOp(at))
		}
	}

	return nil
}

// addStoredBatch records that lm.distinctBatches[c] is stored at offset base, and returns the
// batch's end offset. It assigns all offsets in that range to the batch, including truncated
// offsets that no client observed.
func (lm *appendLogMatcher) addStoredBatch(c int32, base int64) int64 {
	n := int32(len(lm.storedBatches))
	end := base + int64(len(lm.distinctBatches[c].recordValues))
	for o := base; o < end; o++ {
		lm.storedBatchByOffset[o] = n
	}

	lm.storedBatches = append(lm.storedBatches, storedBatchRange{
		baseOffset:         base,
		endOffset:          end,
		distinctBatchIndex: c,
		appendIndex:        noIndex,
	})

	lm.distinctBatches[c].storedBatchIndexes = append(lm.distinctBatches[c].storedBatchIndexes, n)
	return end
}

// describeObservingOp describes the client operation that saw the record at offset o before that
// record was truncated. It returns "" if o is still in the log.
func (lm *appendLogMatcher) describeObservingOp(o int64) string {
	if o >= lm.history.logStart {
		return ""
	}
	return ", as told to " + lm.history.Describe(lm.observingOpByOffset[o])
}

// matchAppendsToBatches determines which append stored each batch in the log. An acknowledged
// append is matched to the batch at its acknowledged offset. The other batches are matched to
// unacknowledged appends of the same records, earliest call first. An earlier call is consistent
// with more histories, so this choice cannot cause a false violation.
func (lm *appendLogMatcher) matchAppendsToBatches() {
	for i := range lm.distinctBatches {
		c := &lm.distinctBatches[i]
		for _, s := range c.appendIndexes {
			lm.linkAckedAppend(c, s)
		}

		var free []int32
		for _, o := range c.storedBatchIndexes {
			if lm.storedBatches[o].appendIndex == noIndex {
				free = append(free, o)
			}
		}

		if len(free) == 0 {
			continue
		}

		for j, s := range lm.candidateAppendsForBatch(c, len(free)) {
			lm.linkToStoredBatch(s, free[j])
		}
	}
}

func (lm *appendLogMatcher) linkAckedAppend(c *distinctBatch, s int32) {
	offset, acked := lm.ackedOffset(s)
	if !acked {
		return
	}

	for _, o := range c.storedBatchIndexes {
		if lm.storedBatches[o].baseOffset == offset && lm.storedBatches[o].appendIndex == noIndex {
			lm.linkToStoredBatch(s, o)
			return
		}
	}
}

func (lm *appendLogMatcher) linkToStoredBatch(s, o int32) {
	lm.appendsWithRetries[s].storedBatchIndex = o
	lm.storedBatches[o].appendIndex = s
}

// candidateAppendsForBatch returns at most n unacknowledged appends that may have stored batch c,
// in call order. It prefers appends that were reported as duplicates, because they must be stored.
func (lm *appendLogMatcher) candidateAppendsForBatch(c *distinctBatch, n int) []int32 {
	var must, may []int32
	for _, s := range c.appendIndexes {
		_, acked := lm.ackedOffset(s)
		switch {
		case acked || !lm.mayHaveBeenStored(s):
		case lm.wasReportedStored(s):
			must = append(must, s)
		default:
			may = append(may, s)
		}
	}

	all := slices.Concat(must, may) // both lists are already sorted by call time
	all = all[:min(n, len(all))]
	slices.SortStableFunc(all, func(a, b int32) int {
		return cmp.Compare(lm.earliestStoreTime(a).Seq, lm.earliestStoreTime(b).Seq)
	})
	return all
}

// ackedOffset returns the offset in the first acknowledgment that lm.appendsWithRetries[s]
// received, on any of its attempts.
func (lm *appendLogMatcher) ackedOffset(s int32) (offset int64, acked bool) {
	for _, r := range lm.appendsWithRetries[s].attempts {
		if op := &lm.history.ops[r]; op.Outcome == Done {
			return op.Offset, true
		}
	}
	return 0, false
}

func (lm *appendLogMatcher) mayHaveBeenStored(s int32) bool {
	return lm.firstPossiblyStoredAttempt(s) != noIndex
}

func (lm *appendLogMatcher) wasReportedStored(s int32) bool {
	return slices.ContainsFunc(lm.appendsWithRetries[s].attempts, func(r OpRef) bool {
		return lm.history.ops[r].Outcome == Done || lm.history.ops[r].Outcome == Duplicate
	})
}

// firstPossiblyStoredAttempt returns the first attempt of lm.appendsWithRetries[s] that did not
// definitely fail, or noIndex.
func (lm *appendLogMatcher) firstPossiblyStoredAttempt(s int32) OpRef {
	for _, r := range lm.appendsWithRetries[s].attempts {
		if lm.history.ops[r].Outcome != Failed {
			return r
		}
	}
	return noIndex
}

// earliestStoreTime returns the earliest time at which lm.appendsWithRetries[s] can have been
// stored: the call time of its first attempt that did not definitely fail.
func (lm *appendLogMatcher) earliestStoreTime(s int32) EventTime {
	if r := lm.firstPossiblyStoredAttempt(s); r != noIndex {
		return lm.history.ops[r].CallTime
	}
	return NoResponseTime
}

// endOffsetImpliedByResponse returns the lowest end offset that the log can have had when operation
// r got its response. It returns 0 if the response reveals nothing about the end offset.
func (lm *appendLogMatcher) endOffsetImpliedByResponse(r OpRef) int64 {
	op := &lm.history.ops[r]
	switch {
	case op.Outcome == Duplicate:
		if o := lm.appendsWithRetries[lm.appendIndexByOp[r]].storedBatchIndex; o != noIndex {
			return lm.storedBatches[o].endOffset
		}
		return 0
	case op.Outcome != Done, op.Kind == Read && op.valuesStart == op.valuesEnd:
		return 0
	}
	return op.endOffset()
}
