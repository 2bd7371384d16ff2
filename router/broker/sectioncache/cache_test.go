package sectioncache

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const testLatency = 120 * time.Millisecond

type countingSource struct {
	loads   atomic.Int64
	latency time.Duration
}

func (s *countingSource) Section(*partition.RemoteObject, int) ([]byte, error) {
	s.loads.Add(1)
	async.Sleep(context.Background(), s.latency)
	return []byte{1}, nil
}

// reader reads one object of one-byte sections, as a partition does.
type reader struct {
	cache  *Cache
	object *partition.RemoteObject
	next   int
}

func newReaders(cache *Cache, name string, count, sections int) (readers []*reader) {
	for i := range count {
		o := &partition.RemoteObject{Name: fmt.Sprint(name, i), Sections: make([]partition.Section, sections)}
		for s := range o.Sections {
			o.Sections[s].Bytes = 1
		}
		readers = append(readers, &reader{cache: cache, object: o})
	}
	return readers
}

func (r *reader) isDone() bool { return r.next == len(r.object.Sections) }

func (r *reader) readSection() error {
	if _, err := r.cache.Section(r.object, r.next); err != nil {
		return err
	}

	depth := r.cache.Finish(r.object, r.next)
	r.next++
	for i := r.next; i < min(r.next+depth, len(r.object.Sections)) && r.cache.ReadAhead(r.object, i, depth); {
		i++
	}
	return nil
}

// readAll waits for each section, and returns the time taken.
func (r *reader) readAll(t *testing.T) time.Duration {
	began := time.Now()
	for !r.isDone() {
		pending, isPending := errors.AsType[*PendingError](r.readSection())
		if isPending && !pending.Wait(t.Context(), began.Add(time.Minute)) {
			t.Fatalf("section %d has not arrived within a minute", r.next)
		}
	}
	return time.Since(began)
}

func withCache(t *testing.T, sections int64, test func(*testing.T, *Cache, *countingSource)) {
	testkit.WithFakeClockUpTo(t, 24*time.Hour, func(t *testing.T) {
		source := &countingSource{latency: testLatency}
		test(t, New(source, sections), source)
		testkit.AdvanceClock(t, abandonedAfter) // the last loads end
	})
}

func TestSmallFetchesLoadEachSectionOnce(t *testing.T) {
	const partitions, fetchesPerSection = 48, 32
	withCache(t, partitions/3, func(t *testing.T, cache *Cache, source *countingSource) {
		fetchesLeft := map[*partition.RemoteObject]int{}
		for _, r := range newReaders(cache, "", partitions, 1) {
			fetchesLeft[r.object] = fetchesPerSection
		}

		for len(fetchesLeft) > 0 {
			for o := range fetchesLeft {
				if _, err := cache.Section(o, 0); err == nil {
					fetchesLeft[o]--
				}
				if fetchesLeft[o] == 0 {
					cache.Finish(o, 0)
					delete(fetchesLeft, o)
				}
			}
			testkit.AdvanceClock(t, 5*time.Millisecond)
		}

		if got := source.loads.Load(); got != partitions {
			t.Errorf("the cache has loaded %d sections, want %d", got, partitions)
		}
	})
}

// The consumer takes up to 50 sections per fetch, and three per second. As in the Java client, partitions
// that have returned records go last.
func TestSlowConsumerLoadsEachSectionOnce(t *testing.T) {
	const sections, sectionsPerFetch = 10, 50
	for _, partitions := range []int{8, 64, 300} {
		withCache(t, 64, func(t *testing.T, cache *Cache, source *countingSource) {
			for readers := newReaders(cache, "", partitions, sections); len(readers) > 0; {
				var waiting, served []*reader
				received := 0
				for _, r := range readers {
					if received == sectionsPerFetch || r.readSection() != nil {
						waiting = append(waiting, r)
					} else if received++; !r.isDone() {
						served = append(served, r)
					}
				}

				readers = append(waiting, served...)
				testkit.AdvanceClock(t, max(testLatency, time.Duration(received)*time.Second/3))
			}

			if got, read := source.loads.Load(), int64(partitions*sections); got > read*11/10 {
				t.Errorf("%d partitions: the cache has loaded %d sections for %d, want at most 10%% more",
					partitions, got, read)
			}
		})
	}
}

func TestFastReaderHidesLatency(t *testing.T) {
	const sections = 500
	withCache(t, 64, func(t *testing.T, cache *Cache, source *countingSource) {
		took := newReaders(cache, "", 1, sections)[0].readAll(t)
		if limit := sections * testLatency / 12; took > limit || source.loads.Load() != sections {
			t.Errorf("the reader took %v and %d loads, want at most %v and %d", took, source.loads.Load(), limit,
				sections)
		}
	})
}

func TestSmallCacheDoesNotLimitRateOfFastStore(t *testing.T) {
	const sections = 400
	withCache(t, 8, func(t *testing.T, cache *Cache, source *countingSource) {
		source.latency = time.Millisecond
		took := newReaders(cache, "", 1, sections)[0].readAll(t)
		if loads := source.loads.Load(); took > sections*source.latency || loads != sections {
			t.Errorf("reading %d sections took %v and %d loads, want at most 1 ms and one load each",
				sections, took, loads)
		}
	})
}

func TestWaitingReaderEvictsAbandonedSections(t *testing.T) {
	withCache(t, 8, func(t *testing.T, cache *Cache, _ *countingSource) {
		for _, r := range newReaders(cache, "abandoned", 20, 1) {
			if _, isPending := errors.AsType[*PendingError](r.readSection()); !isPending {
				t.Fatal("the first read of a section is not pending")
			}
		}

		if took := newReaders(cache, "", 1, 1)[0].readAll(t); took > unfinishedProtection+time.Second {
			t.Errorf("the reader waited %v for memory, want about %v", took, unfinishedProtection)
		}
	})
}
