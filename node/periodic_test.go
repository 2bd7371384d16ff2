package node

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestPeriodicJobKeepsItsPhase(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		origin := time.Now().Add(-30 * time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 520*time.Millisecond)
		defer cancel()

		var got []int64
		runPeriodically(ctx, origin, 100*time.Millisecond, func() {
			got = append(got, time.Since(origin).Milliseconds())
			if len(got) == 2 {
				<-time.After(130 * time.Millisecond) // on the fake clock
			}
		})

		if want := []int64{100, 200, 400, 500}; !slices.Equal(got, want) {
			t.Errorf("runPeriodically() with a slow second call ran at %v ms, want %v", got, want)
		}
	})
}
