package client

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestIdleWorkersHoldFewStreams(t *testing.T) {
	for queues, want := range map[int]int64{1: 1, 100: 100, 2000: peeksMax} {
		synctest.Test(t, func(t *testing.T) {
			var turns peekTurns
			var peeks atomic.Int64
			var workers sync.WaitGroup
			idle, wake := context.WithCancel(t.Context())

			for i := range 2000 {
				workers.Go(func() {
					turns.run(t.Context(), fmt.Sprint(i%queues), func() {
						peeks.Add(1)
						<-idle.Done()
					})
				})
			}

			synctest.Wait()
			if peeks.Load() != want {
				t.Errorf("2,000 workers of %d queues have started %d peeks, want %d", queues, peeks.Load(), want)
			}

			wake()
			workers.Wait()
			if len(turns.byQueue) > 0 {
				t.Errorf("%d turns are left after all workers have woken", len(turns.byQueue))
			}
		})
	}
}
