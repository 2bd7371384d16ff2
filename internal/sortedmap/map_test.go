package sortedmap

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
)

// Goroutines derive maps from a shared one. Every version must keep matching its own plain map.
func TestMapVersionsAreIndependent(t *testing.T) {
	var shared Map[int, int]
	initial := map[int]int{}
	checkMatches(t, shared, initial)
	for key := range 2000 {
		shared, initial[2*key] = shared.With(2*key, key), key
	}

	var wg sync.WaitGroup
	for seed := range uint64(4) {
		wg.Go(func() {
			rnd := rand.New(rand.NewPCG(seed, 0))
			m, want := shared, maps.Clone(initial)
			for range 10 {
				before, wantBefore := m, maps.Clone(want)
				for i := range 300 {
					key := rnd.IntN(4000)
					m, want[key] = m.With(key, i), i

					key = rnd.IntN(4000)
					m = m.Without(key)
					delete(want, key)
				}

				checkMatches(t, m, want)
				checkMatches(t, before, wantBefore)
			}
		})
	}

	wg.Wait()
	checkMatches(t, shared, initial)
}

func checkMatches(t *testing.T, m Map[int, int], want map[int]int) {
	var values []int
	for _, key := range slices.Sorted(maps.Keys(want)) {
		values = append(values, want[key])
	}
	if got := slices.Collect(m.Values()); !slices.Equal(got, values) || m.Len() != len(want) {
		t.Errorf("Values() = %v with Len() = %d, want %v", got, m.Len(), values)
	}

	floor, hasFloor := 0, false
	for key := -1; key <= 4000; key++ {
		value, ok := want[key]
		if got, gotOK := m.Get(key); got != value || gotOK != ok {
			t.Errorf("Get(%d) = %d, %v, want %d, %v", key, got, gotOK, value, ok)
		}
		if ok {
			floor, hasFloor = value, true
		}
		if got, gotOK := m.Floor(key); got != floor || gotOK != hasFloor {
			t.Errorf("Floor(%d) = %d, %v, want %d, %v", key, got, gotOK, floor, hasFloor)
		}
	}
}
