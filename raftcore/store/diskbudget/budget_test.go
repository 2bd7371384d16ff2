package diskbudget

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// queuedDisk serves requests in arrival order, on the fake clock.
type queuedDisk struct {
	latency, timePerOp time.Duration

	mu        sync.Mutex
	busyUntil time.Time
	opsDone   [priorityCount]int
}

func (d *queuedDisk) serve(ops int) time.Duration {
	d.mu.Lock()
	queued := max(0, time.Until(d.busyUntil)) + time.Duration(ops)*d.timePerOp
	d.busyUntil = time.Now().Add(queued)
	d.mu.Unlock()

	<-time.After(max(queued, d.latency))
	return max(queued, d.latency)
}

// runFor runs one worker per priority in workers, beside a client that writes every 10 ms. It
// returns the slowest write.
func (d *queuedDisk) runFor(t *testing.T, span time.Duration, b *Budget, workers []Priority) (slowest time.Duration) {
	end := time.Now().Add(span)
	var running sync.WaitGroup
	defer running.Wait()

	for _, p := range workers {
		running.Go(func() {
			for time.Now().Before(end) {
				if err := d.runStep(b, p); err != nil {
					t.Errorf("Do() = %v, want nil", err)
				}
			}
		})
	}

	for time.Now().Before(end) {
		<-time.After(10 * time.Millisecond)
		slowest = max(slowest, d.serve(1))
	}
	return slowest
}

func (d *queuedDisk) runStep(b *Budget, p Priority) error {
	cost := b.StepLimit(p)
	return b.Do(p, cost, func() error {
		d.serve(cost.Ops)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.opsDone[p] += cost.Ops
		return nil
	})
}

func TestBudgetAdaptsToTheDisk(t *testing.T) {
	for _, c := range []struct {
		iops    int
		latency time.Duration
	}{{3000, time.Millisecond}, {64_000, time.Millisecond}, {500_000, 100 * time.Microsecond}} {
		synctest.Test(t, func(t *testing.T) {
			d := &queuedDisk{latency: c.latency, timePerOp: time.Second / time.Duration(c.iops)}
			slowest := d.runFor(t, time.Second, New(), make([]Priority, 32))

			if slowest > 2*stepTimeTarget || d.opsDone[Urgent] < c.iops*8/10 {
				t.Errorf("%d IOPS: a write waited %v beside %d other operations, want at most %v and 80%% of the IOPS",
					c.iops, slowest, d.opsDone[Urgent], 2*stepTimeTarget)
			}
		})
	}
}

func TestWindowIgnoresOccasionalSlowSteps(t *testing.T) {
	type step struct {
		priority Priority
		took     time.Duration
	}
	fast, slow, cached := step{Consumer, stepTimeTarget / 2}, step{Consumer, 2 * stepTimeTarget}, step{Idle, 0}

	for name, c := range map[string]struct {
		pattern []step
		wantOps int
	}{
		"busy processor":                  {[]step{fast, slow, fast, slow, slow}, windowUnitsMax / 2},
		"busy disk":                       {[]step{fast, slow, slow, slow, slow}, windowUnitsMin},
		"busy disk beside a cached scrub": {[]step{cached, slow}, windowUnitsMin},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := New()
			for i := range 500 {
				s := c.pattern[i%len(c.pattern)]
				if err := (&queuedDisk{latency: s.took}).runStep(b, s.priority); err != nil {
					t.Fatal(err)
				}
			}

			if got := b.StepLimit(Consumer).Ops; got != c.wantOps {
				t.Errorf("%s: a step may have %d operations, want %d", name, got, c.wantOps)
			}
		})
	}
}

func TestSmallCachedStepsDoNotHideSlowDisk(t *testing.T) {
	b := New()
	b.windowUnits = windowUnitsMax
	for range 100 {
		units := b.windowUnits / 2
		<-b.enqueue(Normal, units)
		<-b.enqueue(Normal, 2)
		b.release(Normal, 2, 0)
		b.release(Normal, units, 2*stepTimeTarget)
	}

	if got := b.StepLimit(Normal).Ops; got != windowUnitsMin {
		t.Errorf("a step may have %d operations, want %d", got, windowUnitsMin)
	}
}

func TestBudgetKeepsShareOfSaturatedDisk(t *testing.T) {
	for p, wantPercent := range []int{Urgent: 60, Normal: 30, Consumer: 18} {
		synctest.Test(t, func(t *testing.T) {
			const iops, seconds, commitUnits = 3000, 5, 128
			d := &queuedDisk{timePerOp: time.Second / iops}
			b := New()

			var writer sync.WaitGroup
			writer.Go(func() {
				for end := time.Now().Add(seconds * time.Second); time.Now().Before(end); {
					d.serve(commitUnits)
					b.RecordCommit(commitUnits * bytesPerUnit)
				}
			})
			d.runFor(t, seconds*time.Second, b, []Priority{Priority(p)})
			writer.Wait()

			if got := 100 * d.opsDone[p] / (iops * seconds); got < wantPercent || got > wantPercent+10 {
				t.Errorf("priority %d got %d%% of the disk, want %d%% to %d%%", p, got, wantPercent, wantPercent+10)
			}
		})
	}
}

// The shares do not depend on the number of workers.
func TestBudgetStarvesNoPriority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		workers := []Priority{Urgent, Urgent, Urgent, Normal, Idle}
		for range 30 {
			workers = append(workers, Consumer)
		}

		d := &queuedDisk{timePerOp: time.Second / 3000}
		d.runFor(t, 5*time.Second, New(), workers)

		ops := d.opsDone
		if ops[Urgent] < 3*ops[Normal] || ops[Normal] < ops[Consumer]*3/4 || ops[Idle] < ops[Normal]/10 ||
			ops[Idle] > ops[Normal]/6 {
			t.Errorf("operations by priority = %v, want a ratio of about 32:8:8:1", ops)
		}
	})
}
