package workers

import (
	"sync"
	"testing"
	"testing/synctest"
)

func handsOf(t *testing.T) *Cache {
	h := new(Cache)
	t.Cleanup(h.Close)
	return h
}

func TestHandsRunAllAtOnceAndAgainOnTheSameGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := handsOf(t)
		for range 3 {
			var met sync.WaitGroup
			met.Add(handsFree)
			for range handsFree {
				h.Schedule(func() {
					met.Done()
					met.Wait() // all are here at the same time
				})
			}
			synctest.Wait()
			if len(h.free) != handsFree {
				t.Fatalf("%d wait for more to do, want %d", len(h.free), handsFree)
			}
		}
		waiting := h.free[0]
		h.Schedule(func() { h.Schedule(func() {}) }) // the last two
		synctest.Wait()
		if len(h.free) != handsFree || h.free[0] != waiting {
			t.Errorf("%d wait for more to do, the first of them another one: %v", len(h.free), h.free[0] != waiting)
		}
	})
}

func TestHandsEndWhenTheyAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // which fails when a goroutine is left
		h, go1, ran := new(Cache), make(chan struct{}), 0
		h.Schedule(func() {})
		synctest.Wait()
		h.Schedule(func() { <-go1; ran++ })
		h.Schedule(func() {})
		synctest.Wait()
		h.Close()
		close(go1)
		synctest.Wait()
		h.Schedule(func() { ran++ }) // what an actor still has to do
		synctest.Wait()
		if ran != 2 || len(h.free) != 0 {
			t.Errorf("%d ran, want 2; %d wait", ran, len(h.free))
		}
	})
}
