package diskbudget

import (
	"sync"
	"time"
)

const (
	// bytesPerUnit is the transfer size that counts as much as one disk operation. It is roughly the
	// throughput of a cloud volume divided by its IOPS.
	bytesPerUnit = 32 << 10
	// The smallest window takes under 3 ms on a volume with 3,000 IOPS and 125 MB/s.
	windowUnitsMin = 8
	windowUnitsMax = 128
	// A step is slow if it takes longer than stepTimeTarget. A full disk queue delays every step, whereas
	// a busy processor delays only some. The window therefore shrinks only after slowStepsToShrink slow
	// steps in a row. Each priority has its own count, because the steps of another may be cached.
	stepTimeTarget    = 4 * time.Millisecond
	slowStepsToShrink = 4
	// commitAgeMax is how long a large commit widens the window, by at most extraUnitsMax.
	commitAgeMax  = 2 * time.Second
	extraUnitsMax = 8 << 20 / bytesPerUnit

	// StepBytes is the size of a transfer that fits in the smallest window.
	StepBytes = windowUnitsMin * bytesPerUnit
)

// Priority selects a share of the budget. Every priority has a share, so none is starved.
type Priority uint8

// The priorities.
const (
	Urgent   Priority = iota // restores a quorum or frees a full disk
	Normal                   // catch-up, replica moves, garbage collection and compaction
	Consumer                 // reads of uncached records for clients
	Idle                     // sealing and the scrub
	priorityCount
)

// chargePerUnit is inversely proportional to each priority's share.
var chargePerUnit = [priorityCount]uint64{Urgent: 1, Normal: 4, Consumer: 4, Idle: 32}

// percentOfCommit is how much work a priority may add to the disk's queue beyond the window, relative
// to a recent commit. On a saturated disk, each step waits for a whole commit, so steps of a fixed
// size would make almost no progress.
var percentOfCommit = [priorityCount]int{Urgent: 200, Normal: 50, Consumer: 25}

// Cost is the disk work of one step.
type Cost struct{ Ops, Bytes int }

func (c Cost) units() int { return max(1, c.Ops, (c.Bytes+bytesPerUnit-1)/bytesPerUnit) }

// Budget schedules the background work of one disk by start-time fair queuing. It is safe for
// concurrent use. A nil Budget sets no limit.
type Budget struct {
	mu            sync.Mutex
	windowUnits   int
	inFlightUnits int
	virtualTime   uint64 // start time of the latest step
	queues        [priorityCount]stepQueue

	commitUnits int // size of the largest recent commit
	committedAt time.Time
	syncLatency latencyTracker
	saturation  saturationTracker
}

type stepQueue struct {
	steps     []waitingStep
	nextStart uint64 // virtual time at which the first of steps is due
	slowSteps int    // since the latest large and fast step
}

type waitingStep struct {
	units    int
	admitted chan struct{}
}

// New returns the budget for one disk.
func New() *Budget { return &Budget{windowUnits: windowUnitsMin} }

// Do waits until step fits in the window, and then runs it. A step that exceeds the window runs alone.
// The caller must not hold a lock that writes need, and step must not call Do.
func (b *Budget) Do(p Priority, c Cost, step func() error) error {
	if b == nil {
		return step()
	}

	<-b.enqueue(p, c.units())
	defer b.releaseAfterPause(p, c.units(), time.Now())
	return step()
}

// StepLimit returns the largest cost that a caller should currently combine into one step.
func (b *Budget) StepLimit(p Priority) Cost {
	units := windowUnitsMin
	if b != nil {
		b.mu.Lock()
		units = max(units, b.windowUnits/2, b.extraUnits(p))
		b.mu.Unlock()
	}
	return Cost{Ops: units, Bytes: units * bytesPerUnit}
}

// RecordCommit reports the size of a write that did not pass through the budget.
func (b *Budget) RecordCommit(bytes int) {
	if b == nil || bytes < StepBytes {
		return
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if units := bytes / bytesPerUnit; units >= b.commitUnits || time.Since(b.committedAt) > commitAgeMax/2 {
		b.commitUnits = units
		b.committedAt = time.Now()
	}
}

func (b *Budget) extraUnits(p Priority) int {
	if time.Since(b.committedAt) > commitAgeMax {
		return 0
	}
	return min(extraUnitsMax, b.commitUnits*percentOfCommit[p]/100)
}

func (b *Budget) enqueue(p Priority, units int) <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()

	admitted := make(chan struct{})
	q := &b.queues[p]
	q.nextStart = max(q.nextStart, b.virtualTime) // an unused share is not saved up
	q.steps = append(q.steps, waitingStep{units, admitted})
	b.admitSteps()
	return admitted
}

// releaseAfterPause keeps a finished step in the window while commits are slow. Its caller does not
// wait, but the next steps do.
func (b *Budget) releaseAfterPause(p Priority, units int, began time.Time) {
	took := time.Since(began)
	if pause := b.pauseAfter(p, took); pause > 0 {
		time.AfterFunc(pause, func() { b.release(p, units, took) })
		return
	}
	b.release(p, units, took)
}

// pauseAfter returns 0 while there is urgent work. It also does on a saturated disk, where commits
// are slow because of their own size, and for consumers, which have the same right to CPU time as producers.
func (b *Budget) pauseAfter(p Priority, took time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()

	if p == Urgent || p == Consumer || len(b.queues[Urgent].steps) > 0 || b.extraUnits(p) > 0 {
		return 0
	}
	return b.syncLatency.pauseAfter(took)
}

func (b *Budget) release(p Priority, units int, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()

	switch q := &b.queues[p]; {
	case took > stepTimeTarget:
		if q.slowSteps++; q.slowSteps >= slowStepsToShrink {
			b.windowUnits = max(windowUnitsMin, b.windowUnits*3/4)
		}
	case 3*b.inFlightUnits >= b.windowUnits: // a mostly unused window does not show the disk's speed
		b.windowUnits = min(windowUnitsMax, b.windowUnits+1)
		if 4*units >= b.windowUnits { // a small step, such as an index lookup, may have been cached
			q.slowSteps = 0
		}
	}

	b.inFlightUnits -= units
	b.admitSteps()
}

func (b *Budget) admitSteps() {
	for {
		p, ok := b.nextPriority()
		if !ok {
			return
		}

		q := &b.queues[p]
		step := q.steps[0]
		if b.inFlightUnits > 0 && b.inFlightUnits+step.units > b.windowUnits+b.extraUnits(p) {
			return
		}

		q.steps = q.steps[1:]
		b.virtualTime = q.nextStart
		q.nextStart += uint64(step.units) * chargePerUnit[p]
		b.inFlightUnits += step.units
		close(step.admitted)
	}
}

// nextPriority returns the priority whose waiting step is due first.
func (b *Budget) nextPriority() (next Priority, ok bool) {
	for p := range priorityCount {
		if q := &b.queues[p]; len(q.steps) > 0 && (!ok || q.nextStart < b.queues[next].nextStart) {
			next, ok = p, true
		}
	}
	return next, ok
}
