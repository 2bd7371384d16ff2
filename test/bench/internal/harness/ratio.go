package harness

import "math"

// RatioWithConfidenceInterval returns the geometric mean of measured[i]/base[i], with its 95%
// confidence interval from Student's t-distribution. For a single pair the interval is 0 to
// infinity.
func RatioWithConfidenceInterval(measured, base []float64) (ratio, low, high float64) {
	n := float64(len(measured))
	var sum, squares float64
	for i := range measured {
		l := math.Log(measured[i] / base[i])
		sum += l
		squares += l * l
	}

	mean := sum / n
	if n < 2 {
		return math.Exp(mean), 0, math.Inf(1)
	}

	half := studentTQuantile(len(measured)-1) * math.Sqrt(max(0, squares-n*mean*mean)/(n-1)/n)
	return math.Exp(mean), math.Exp(mean - half), math.Exp(mean + half)
}

// studentTQuantile returns the 97.5% quantile of the t-distribution with the given degrees of
// freedom.
func studentTQuantile(degrees int) float64 {
	table := []float64{
		12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228, 2.201, 2.179, 2.160, 2.145, 2.131, 2.120,
		2.110, 2.101, 2.093,
	}
	if degrees <= len(table) {
		return table[degrees-1]
	}

	// Beyond the table, approximate the quantile. The formula tends to the normal quantile 1.960.
	// It overestimates slightly, so the confidence interval is never too narrow.
	return 2.093 - 0.133*(1-float64(len(table))/float64(degrees))
}
