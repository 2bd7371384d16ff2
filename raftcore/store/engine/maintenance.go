package engine

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/sealer"
)

const (
	// stepsPerSegmentMin shrinks the steps of maintenance if segments are small, as in the simulator.
	stepsPerSegmentMin = 8
	// A step reads one index key for every stepBytesPerKey bytes that it could read from the journal.
	stepBytesPerKey = 64
	// Reading over a gap of 1/readGapDivisor of a step costs about as much as another disk operation.
	readGapDivisor = 8
	// segmentsPerSearchMax limits the segments whose key blocks or live values are held in memory.
	segmentsPerSearchMax = 32
)

// indexStepCost is small because a step reads the index serially, and mostly from a cache.
var indexStepCost = diskbudget.Cost{Ops: 2}

// maintenanceJob does the disk work of garbage collection or the scrub in small steps, each within
// the disk budget. It holds no view and no lock between steps.
//
// The steps need no common view, because a closed segment only loses pointers. A value that a search
// misses has been deleted or overwritten.
type maintenanceJob struct {
	kv       *JournaledKV
	priority func() diskbudget.Priority
	pace     sealer.Pace // replaces run, unless it is nil
}

func maintenanceStepBytes(segmentBytes int64) int {
	return int(min(diskbudget.StepBytes, cmp.Or(segmentBytes/stepsPerSegmentMin, diskbudget.StepBytes)))
}

func (j maintenanceJob) keysPerStep() int   { return max(2, j.kv.stepBytes/stepBytesPerKey) }
func (j maintenanceJob) blocksPerStep() int { return max(2, j.keysPerStep()/(2*entriesPerKeyBlock)) }

// run runs one step. It returns ErrClosed if the store is about to be closed.
func (j maintenanceJob) run(cost diskbudget.Cost, step func() error) error {
	if j.pace != nil {
		return j.pace(cost, step)
	}
	if j.kv.isClosing.Load() {
		return store.ErrClosed
	}
	return j.kv.budget.Do(j.priority(), cost, step)
}

// transfer runs a step that reads or writes the given number of contiguous bytes.
func (j maintenanceJob) transfer(bytes int, step func() error) error {
	return j.run(diskbudget.Cost{Ops: 1, Bytes: bytes}, step)
}

func (j maintenanceJob) readIndex(step func(store.View) error) error {
	return j.run(indexStepCost, func() error { return j.kv.withIndexView(step) })
}

func (k *JournaledKV) withIndexView(read func(store.View) error) error {
	v, err := k.index.View()
	if err != nil {
		return err
	}
	return closeView(v, read(v))
}

// failUnlessClosed makes an error of maintenance a failure of the store.
func (k *JournaledKV) failUnlessClosed(operation string, err error) error {
	if err == nil || errors.Is(err, store.ErrClosed) {
		return err
	}
	return k.MarkFailed("%s: %w", operation, err)
}

// valueRef identifies one version of a value in the journal.
type valueRef struct {
	key  []byte
	span journal.ValueSpan
}

func (r valueRef) end() journal.Position { return r.span.Position + journal.Position(r.span.Length) }

// isLive reports whether the index still points to the value.
func (r valueRef) isLive(v *indexView) (bool, error) {
	index := v.plain
	if journal.IsSealed(r.span.Position.Segment()) {
		index = v
	}

	s, ok, err := loadJournalPointer(index, r.key)
	if _, isReported := errors.AsType[*store.CorruptionError](err); isReported {
		return false, nil // the directory of its run is corrupt
	}
	return ok && s == r.span, err
}

func loadJournalPointer(index store.View, key []byte) (s journal.ValueSpan, ok bool, err error) {
	value, err := index.Get(key)
	if errors.Is(err, store.ErrNotFound) {
		return s, false, nil
	}

	s, ok = journal.ParsePointer(value)
	return s, ok, err
}

// findLiveValues returns the live values of the given segments, in file order. Without complete
// summaries, it has to scan the whole index.
func (j maintenanceJob) findLiveValues(segments ...uint32) (map[uint32][]valueRef, error) {
	found := make(map[uint32][]valueRef, len(segments))
	for _, segment := range segments {
		found[segment] = nil
	}

	collect := func(key []byte, s journal.ValueSpan) {
		if values, isWanted := found[s.Position.Segment()]; isWanted {
			found[s.Position.Segment()] = append(values, valueRef{bytes.Clone(key), s})
		}
	}

	var err error
	if j.kv.ledger.isComplete.Load() {
		err = j.eachDistinctSummaryPart(segments, func(v store.View, blocks []keyBlock) (err error) {
			for i := 0; i < len(blocks) && err == nil; i++ {
				err = blocks[i].eachPointer(v, collect)
			}
			return err
		})
	} else {
		err = j.eachPointer(collect)
	}

	for _, segment := range segments {
		slices.SortFunc(found[segment], func(a, b valueRef) int {
			return cmp.Compare(a.span.Position, b.span.Position)
		})
	}
	return found, err
}

// eachDistinctSummaryPart is like eachSummaryPart for several segments, and passes each key block
// only once. With many partitions, neighboring segments have mostly the same blocks.
func (j maintenanceJob) eachDistinctSummaryPart(
	segments []uint32, step func(store.View, []keyBlock) error,
) (err error) {
	seen := map[keyBlock]bool{}
	for i := 0; i < len(segments) && err == nil; i++ {
		err = j.eachSummaryPart(segments[i], func(v store.View, blocks []keyBlock) error {
			blocks = slices.DeleteFunc(blocks, func(b keyBlock) bool { return seen[b] })
			for _, b := range blocks {
				seen[b] = true
			}
			return step(v, blocks)
		})
	}
	return err
}

// eachSummaryPart passes the key blocks in the summary of a segment to step, a few at a time.
func (j maintenanceJob) eachSummaryPart(segment uint32, step func(store.View, []keyBlock) error) (err error) {
	for rest := summaryRange(segment); !rest.IsEmpty() && err == nil; {
		err = j.readIndex(func(v store.View) error {
			blocks, err := takeKeyBlocks(v, &rest, segmentKeyBytes, j.blocksPerStep())
			if err != nil {
				return err
			}
			return step(v, blocks)
		})
	}
	return err
}

// takeKeyBlocks removes up to blocksMax keys from the front of r. It returns the key blocks that
// follow their first prefixBytes.
func takeKeyBlocks(v store.View, r *layout.KeyRange, prefixBytes, blocksMax int) (blocks []keyBlock, err error) {
	if r.IsEmpty() {
		return nil, nil
	}

	next := r.Hi
	err = v.Scan(r.Lo, r.Hi, false, func(key, _ []byte) bool {
		if len(blocks) == blocksMax {
			next = bytes.Clone(key)
			return false
		}
		blocks = append(blocks, keyBlock(key[prefixBytes:]))
		return true
	})

	r.Lo = next
	return blocks, err
}

// eachPointer scans the whole index, and calls f for each key whose value is in the journal.
func (j maintenanceJob) eachPointer(f func(key []byte, s journal.ValueSpan)) (err error) {
	for next := []byte(nil); !bytes.Equal(next, keySpaceEnd) && err == nil; {
		err = j.readIndex(func(v store.View) (err error) {
			next, err = scanPointers(v, next, j.keysPerStep(), f)
			return err
		})
	}
	return err
}

// scanPointers calls f for the journal pointers among the first keysMax keys from the key lo on. It
// returns the key at which to continue, or keySpaceEnd.
func scanPointers(v store.View, lo []byte, keysMax int, f func(key []byte, s journal.ValueSpan)) ([]byte, error) {
	next := keySpaceEnd
	err := scanSmallValues(v, lo, keySpaceEnd, func(key, value []byte) bool {
		if keysMax == 0 {
			next = bytes.Clone(key)
			return false
		}

		keysMax--
		if s, ok := journal.ParsePointer(value); ok {
			f(key, s)
		}
		return true
	})
	return next, err
}

// SmallValueScanner is a View whose scan can pass nil for large values instead of reading them. A
// store that predates its journal still has such values in the index.
type SmallValueScanner interface {
	ScanSmallValues(lo, hi []byte, bytesMax int, f func(key, value []byte) bool) error
}

func scanSmallValues(v store.View, lo, hi []byte, f func(key, value []byte) bool) error {
	if s, ok := v.(SmallValueScanner); ok {
		return s.ScanSmallValues(lo, hi, journal.PointerBytes, f)
	}
	return v.Scan(lo, hi, false, f)
}

// readValues reads journal values, which must be in file order, and combines neighbors into
// one read. It calls f for each intact value, whose bytes are valid only during the call. It reports
// the corrupt ones that are still live to the OnCorruption callback.
func (j maintenanceJob) readValues(refs []valueRef, f func(valueRef, []byte) error) error {
	var buf []byte
	for len(refs) > 0 {
		plan := j.planRead(refs)
		buf = slices.Grow(buf[:0], plan.bytes)[:plan.bytes]

		// After an error, readIfLive finds the affected values, or returns the error again.
		runErr := j.readPlanned(buf, plan)
		for _, offset := range plan.valueOffsets {
			ref := refs[0]
			refs = refs[1:]
			value := buf[offset:][:ref.span.Length]

			var err error
			if runErr != nil || !ref.span.MatchesLengthAndChecksum(value) {
				value, err = j.readIfLive(ref)
			}
			if err == nil && value != nil {
				err = f(ref, value)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// readPlan describes how one step reads some values into one buffer.
type readPlan struct {
	ranges       []journal.ValueSpan // file ranges, without checksums
	bytes        int                 // total length of ranges
	valueOffsets []int               // start of each value in the buffer
}

// planRead covers as many values at the front of refs as fit into one step, but at least one.
func (j maintenanceJob) planRead(refs []valueRef) (plan readPlan) {
	limit := j.stepLimit()
	for len(refs) > 0 && len(plan.ranges) < limit.Ops {
		run := refs[:countNeighbors(refs, j.kv.stepBytes)]
		start := run[0].span.Position
		size := int(run[len(run)-1].end() - start)
		if plan.bytes > 0 && plan.bytes+size > limit.Bytes {
			break
		}

		for _, ref := range run {
			plan.valueOffsets = append(plan.valueOffsets, plan.bytes+int(ref.span.Position-start))
		}
		plan.ranges = append(plan.ranges, journal.ValueSpan{Position: start, Length: uint32(size)})
		plan.bytes += size
		refs = refs[len(run):]
	}
	return plan
}

func (j maintenanceJob) readPlanned(buf []byte, plan readPlan) error {
	if len(plan.ranges) == 1 { // a single value can exceed a step
		return j.kv.journal.ReadInSteps(buf, plan.ranges[0].Position, j.pacing())
	}

	cost := diskbudget.Cost{Ops: len(plan.ranges), Bytes: plan.bytes}
	return j.run(cost, func() error { return j.kv.journal.ReadTogether(buf, plan.ranges) })
}

// stepLimit returns the budget's current limit, scaled down if segments are small.
func (j maintenanceJob) stepLimit() diskbudget.Cost {
	limit := j.kv.budget.StepLimit(j.priority())
	limit.Bytes = limit.Bytes * j.kv.stepBytes / diskbudget.StepBytes
	return limit
}

func (j maintenanceJob) pacing() journal.Pacing {
	return journal.Pacing{StepBytes: j.stepLimit().Bytes, Run: j.transfer}
}

// countNeighbors returns how many values at the front of refs are worth reading together.
func countNeighbors(refs []valueRef, bytesMax int) int {
	n := 1
	for n < len(refs) && int(refs[n].end()-refs[0].span.Position) <= bytesMax &&
		int(refs[n].span.Position-refs[n-1].end()) <= bytesMax/readGapDivisor {
		n++
	}
	return n
}

// readIfLive reads one value. It returns nil if the value is no longer live, or if it is corrupt,
// which it reports to the OnCorruption callback.
func (j maintenanceJob) readIfLive(ref valueRef) (value []byte, err error) {
	err = j.transfer(int(ref.span.Length), func() error {
		v, err := j.kv.newView()
		if err != nil {
			return err
		}

		isLive, err := ref.isLive(v.index)
		if err != nil || !isLive {
			return closeView(v, err)
		}

		value, err = v.readValueForMaintenance(nil, ref.key, ref.span)
		if errors.Is(err, store.ErrDamaged) {
			value = nil
			return v.Close()
		}
		return closeView(v, err)
	})
	return value, err
}
