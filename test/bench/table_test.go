package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/trial"
)

func TestTablePrintsMediansAndRatios(t *testing.T) {
	table := newComparisonTable(comparedConfigs{{name: "off"}, {name: "on"}})
	for _, base := range []float64{100, 200, 300} {
		table.addResult(0, trial.Results{RecordsPerS: base, MemoryMB: 50, WriteAmplification: 3})
		table.addResult(1, trial.Results{RecordsPerS: 2 * base, MemoryMB: 25})
	}

	var out strings.Builder
	if err := table.print(&out); err != nil {
		t.Fatal(err)
	}

	want := `medians                off   on    on / off, 95 % interval
records/s              200   400   2.000, 2.000 to 2.000
MB of memory per node  50.0  25.0  0.500, 0.500 to 0.500
`
	if got := out.String(); got != want {
		t.Errorf("printed table:\n%s\nwant:\n%s", got, want)
	}
}
