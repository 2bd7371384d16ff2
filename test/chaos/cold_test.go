package main

import (
	"testing"
	"time"
)

func TestColdPhaseFindsViolations(t *testing.T) {
	for _, c := range []struct {
		wait                 time.Duration
		counts               counterIncreases
		want, wantInFailover int
	}{
		{0, counterIncreases{electionsWonMetric: 2, transfersMetric: 2, failedAppendsPrefix + "not_leader": 5}, 0, 0},
		{0, counterIncreases{electionsWonMetric: 3, transfersMetric: 2}, 1, 0},
		{0, counterIncreases{electionsWonMetric: 2, transfersMetric: 2, failedTransfersMetric: 1}, 1, 0},
		{0, counterIncreases{electionsWonMetric: 2, transfersMetric: 2, stallTransfersMetric: 1}, 1, 0},
		{0, counterIncreases{failedAppendsPrefix + "overloaded": 1}, 1, 1},
		{time.Second, nil, 1, 0},
		{time.Minute, nil, 1, 1},
	} {
		for isFailover, want := range map[bool]int{false: c.want, true: c.wantInFailover} {
			if got := (coldPhase{isFailover: isFailover}).findViolations(c.wait, c.counts); len(got) != want {
				t.Errorf("findViolations(%v, %v) with failover %t = %v, want %d",
					c.wait, c.counts, isFailover, got, want)
			}
		}
	}
}
