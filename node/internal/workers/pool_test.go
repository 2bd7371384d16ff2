package workers

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestPoolLimitsConcurrency(t *testing.T) {
	c := NewPool(newTestCache(t))
	c.stallTimeout = time.Hour
	var done sync.WaitGroup
	var running, most, ran atomic.Int32
	const jobs = 10_000
	done.Add(jobs)

	for range jobs {
		c.Schedule(func() {
			defer done.Done()
			now := running.Add(1)
			for was := most.Load(); now > was && !most.CompareAndSwap(was, now); was = most.Load() {
			}
			runtime.Gosched()
			running.Add(-1)
			ran.Add(1)
		})
	}

	done.Wait()
	if n := int(most.Load()); n > c.workerLimit || n < 2 {
		t.Errorf("pool ran up to %d jobs concurrently, want 2 to %d", n, c.workerLimit)
	}
	if ran.Load() != jobs {
		t.Errorf("pool ran %d jobs, want %d", ran.Load(), jobs)
	}
}

func TestPoolRunsQueueInOrder(t *testing.T) {
	c := &Pool{goroutineCache: newTestCache(t), workerLimit: 1, stallTimeout: time.Hour}
	// The single worker may or may not still be running when a round begins.
	for round := range 100 {
		var order []int
		ended := make(chan struct{})
		c.Schedule(func() {
			for i := range 5 {
				c.Schedule(func() {
					order = append(order, i)
					if i == 2 {
						c.Schedule(func() {
							order = append(order, 5)
							close(ended)
						})
					}
				})
			}
		})

		<-ended
		if !slices.Equal(order, []int{0, 1, 2, 3, 4, 5}) {
			t.Fatalf("round %d: job order = %v, want [0 1 2 3 4 5]", round, order)
		}
	}
}

func TestPoolGrowsWhenAllWorkersBlock(t *testing.T) {
	t.Parallel()
	c := NewPool(newTestCache(t))
	disk := make(chan struct{})
	ran := make(chan struct{})
	var back sync.WaitGroup
	back.Add(2 * c.workerLimit)

	for range 2 * c.workerLimit {
		c.Schedule(func() {
			<-disk
			back.Done()
		})
	}

	c.Schedule(func() { close(ran) })
	<-ran // the job runs although all initial workers are blocked
	close(disk)
	back.Wait()
}

// The pool must shrink back to its worker limit after a stall, even if its queue never becomes
// empty, as on an overloaded node.
func TestPoolShrinksAfterStallWhileBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Pool{goroutineCache: newTestCache(t), workerLimit: 2, stallTimeout: time.Second}
		activeWorkers := func() int {
			synctest.Wait()
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.activeWorkers
		}

		disk := make(chan struct{})
		laterJobs := make(chan struct{})
		var blocked sync.WaitGroup
		for range 6 {
			blocked.Add(1)
			c.Schedule(func() {
				blocked.Done()
				<-disk
			})
		}

		for range 10 {
			c.Schedule(func() { <-laterJobs })
		}

		blocked.Wait()
		if n := activeWorkers(); n != 6 {
			t.Errorf("%d workers during the stall, want 6", n)
		}

		close(disk)
		if n := activeWorkers(); n != c.workerLimit {
			t.Errorf("%d workers after the stall, want %d", n, c.workerLimit)
		}

		close(laterJobs)
		if n := activeWorkers(); n != 0 {
			t.Errorf("%d workers after all jobs finished, want 0", n)
		}

		// Advance synctest's fake clock, so that the pool's addWorkerIfStalled goroutine exits.
		<-time.After(2 * c.stallTimeout)
	})
}
