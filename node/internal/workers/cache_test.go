package workers

import (
	"sync"
	"testing"
	"testing/synctest"
)

func newTestCache(t *testing.T) *GoroutineCache {
	h := new(GoroutineCache)
	t.Cleanup(h.Close)
	return h
}

func TestCacheReusesGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCache(t)
		for range 3 {
			var met sync.WaitGroup
			met.Add(idleGoroutinesMax)
			for range idleGoroutinesMax {
				h.Schedule(func() {
					met.Done()
					met.Wait() // returns only if all functions run concurrently
				})
			}

			synctest.Wait()
			if len(h.idleGoroutines) != idleGoroutinesMax {
				t.Fatalf("cache has %d idle goroutines, want %d", len(h.idleGoroutines), idleGoroutinesMax)
			}
		}

		waiting := h.idleGoroutines[0]
		// These two calls must reuse the most recently idle goroutines, and leave the longest-idle
		// one alone.
		h.Schedule(func() { h.Schedule(func() {}) })
		synctest.Wait()
		if len(h.idleGoroutines) != idleGoroutinesMax || h.idleGoroutines[0] != waiting {
			t.Errorf("cache has %d idle goroutines, oldest reused = %v, want %d and false",
				len(h.idleGoroutines), h.idleGoroutines[0] != waiting, idleGoroutinesMax)
		}
	})
}

func TestCacheCloseEndsGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // synctest fails if a goroutine is leaked
		h := new(GoroutineCache)
		go1 := make(chan struct{})
		ran := 0
		h.Schedule(func() {})
		synctest.Wait()
		h.Schedule(func() {
			<-go1
			ran++
		})
		h.Schedule(func() {})
		synctest.Wait()
		h.Close()
		close(go1)
		synctest.Wait()
		h.Schedule(func() { ran++ }) // work that is scheduled after Close still runs
		synctest.Wait()
		if ran != 2 || len(h.idleGoroutines) != 0 {
			t.Errorf("after Close(), %d jobs ran and %d goroutines are idle, want 2 and 0", ran, len(h.idleGoroutines))
		}
	})
}
