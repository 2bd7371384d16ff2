package localcluster

import (
	"strings"
	"testing"
)

func TestMetricSamplesAreSummedByName(t *testing.T) {
	sums := make(map[string]float64)
	for range 2 {
		err := sumMetricSamples(strings.NewReader(
			"# HELP a_total Words.\n# TYPE a_total counter\na_total{reason=\"x y\"} 1\n"+
				"a_total{reason=\"z\"} 2\nb_total 1e3\n"), sums)
		if err != nil {
			t.Fatal(err)
		}
	}

	if sums["a_total"] != 6 || sums["a_total/z"] != 4 || sums["b_total"] != 2000 {
		t.Errorf("sumMetricSamples gave %v, want a_total:6, a_total/z:4 and b_total:2000", sums)
	}
	if err := sumMetricSamples(strings.NewReader("a_total many\n"), sums); err == nil {
		t.Error("sumMetricSamples succeeded on a non-numeric value, want an error")
	}
}
