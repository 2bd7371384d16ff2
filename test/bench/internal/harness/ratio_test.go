package harness

import (
	"math"
	"testing"
)

func TestRatioConfidenceInterval(t *testing.T) {
	base := []float64{100, 200, 400, 100}
	ratio, low, high := RatioWithConfidenceInterval([]float64{90, 180, 360, 90}, base)
	if math.Abs(ratio-0.9) > 1e-9 || math.Abs(low-0.9) > 1e-6 || math.Abs(high-0.9) > 1e-6 {
		t.Errorf("RatioWithConfidenceInterval(constant ratio) = %v (%v to %v), want 0.9 (0.9 to 0.9)", ratio, low, high)
	}

	// The logarithms of the four ratios below are +0.1 or -0.1, so their mean has a standard error
	// of 0.057735. Multiplied by the Student's t quantile 3.182, that gives a confidence interval
	// of +-0.18371 on the log scale.
	up := math.Exp(0.1)
	down := math.Exp(-0.1)
	ratio, low, high = RatioWithConfidenceInterval([]float64{100 * up, 200 * down, 400 * up, 100 * down}, base)
	if math.Abs(ratio-1) > 1e-9 || math.Abs(math.Log(high)-0.18371) > 1e-4 || math.Abs(math.Log(low)+0.18371) > 1e-4 {
		t.Errorf("RatioWithConfidenceInterval(varying ratios) = %v (%v to %v), want 1 (0.8322 to 1.2017)",
			ratio, low, high)
	}

	a := studentTQuantile(19)
	b := studentTQuantile(20)
	c := studentTQuantile(1000)
	if a < b || b < c || c < 1.960 || b < 2.086 {
		t.Errorf("studentTQuantile of 19, 20, 1000 = %v, %v, %v, want non-increasing values, "+
			"the last two at least 2.086 and 1.960", a, b, c)
	}
}

func TestRatioIntervalIsInfiniteForOneSample(t *testing.T) {
	ratio, low, high := RatioWithConfidenceInterval([]float64{3}, []float64{2})
	if math.Abs(ratio-1.5) > 1e-9 || low != 0 || !math.IsInf(high, 1) {
		t.Errorf("RatioWithConfidenceInterval([3], [2]) = %v (%v to %v), want 1.5 (0 to +Inf)", ratio, low, high)
	}
}
