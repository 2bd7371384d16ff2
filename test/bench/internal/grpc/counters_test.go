package grpc

import (
	"testing"
)

func TestCounterRatioUsesDeltas(t *testing.T) {
	r := counterRatio{"appends per entry", "a", "b"}
	got := r.formatDeltaRatio(map[string]float64{"a": 10, "b": 5}, map[string]float64{"a": 40, "b": 15})
	if want := "appends per entry: 3.0 (30 / 10)"; got != want {
		t.Errorf("formatDeltaRatio = %q, want %q", got, want)
	}
	if got := r.formatDeltaRatio(nil, nil); got != "appends per entry: b did not move" {
		t.Errorf("formatDeltaRatio(nil, nil) = %q, want \"appends per entry: b did not move\"", got)
	}
}
