package grpc

import (
	"testing"
)

func TestTablePrintsMediansAndRatios(t *testing.T) {
	table := newComparisonTable(comparedConfigs{{name: "off"}, {name: "on"}})
	for _, base := range []float64{100, 200, 300} {
		table.addResult(0, loadResults{RecordsPerS: base, MemoryMB: 50, WriteAmplification: 3})
		table.addResult(1, loadResults{RecordsPerS: 2 * base, MemoryMB: 25})
	}

	want := `Medians, and ratios with 95% confidence intervals:

| Measurement | off | on | on / off |
|---|---|---|---|
| records/s | 200 | 400 | 2.000 (2.000 to 2.000) |
| MB of memory per node | 50.0 | 25.0 | 0.500 (0.500 to 0.500) |

`
	if got := table.markdown(); got != want {
		t.Errorf("printed table:\n%s\nwant:\n%s", got, want)
	}
}
