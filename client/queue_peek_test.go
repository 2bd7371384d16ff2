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
					turns.run(t.Context(), fmt.Sprint(i%queues), func() error {
						peeks.Add(1)
						<-idle.Done()
						return UnknownQueue
					})
				})
			}

			synctest.Wait()
			if peeks.Load() != want {
				t.Errorf("2,000 workers of %d queues have started %d peeks, want %d", queues, peeks.Load(), want)
			}

			wake()
			workers.Wait()
			if len(turns.byQueue) > 0 || peeks.Load() != want {
				t.Errorf("after the peeks failed: %d turns and %d peeks, want 0 and %d", len(turns.byQueue),
					peeks.Load(), want)
			}
		})
	}
}
