package cost

import (
	"fmt"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// notReported stands for a value that a system does not have.
const notReported = "-"

// markdown returns a table with one column per system. The first system is this build.
func markdown(w workload, all []harness.Series[result]) string {
	cpuRow := cpuMicros
	unit := "per batch, for the three nodes together"
	rows := []string{cpuMicros, kernelMicros, contextSwitches}
	if w.isIdle() {
		cpuRow = cpuCores
		unit = "per node and second"
		rows = []string{cpuCores, contextSwitches}
	}
	for _, c := range counters {
		rows = append(rows, c.row)
	}
	if !w.isIdle() {
		rows = append(rows, batchesPerSecond, p50Millis, p99Millis)
	}

	var table harness.Table
	for _, row := range rows {
		var cells []string
		for _, s := range all {
			cells = append(cells, formatMedian(s, row))
		}
		table.Add(row, cells...)
	}
	for _, base := range all[1:] {
		table.Add("CPU over "+base.Name+" (95% interval)", formatRatios(all, base, cpuRow)...)
	}

	header := []string{"Median"}
	for _, s := range all {
		header = append(header, s.Label())
	}
	title := fmt.Sprintf("%s: %s. Costs are %s. Rounds: %d.", w.name, w.summary, unit, len(all[0].Rounds))
	return table.Markdown(title, header...)
}

func formatMedian(s harness.Series[result], row string) string {
	var values []float64
	for _, r := range s.Rounds {
		if r == nil {
			continue
		}
		if v, ok := r.values[row]; ok {
			values = append(values, v)
		}
	}

	switch {
	case len(values) == 0:
		return notReported
	case row == cpuCores:
		return fmt.Sprintf("%.4f", harness.Median(values))
	}
	return harness.FormatSignificantDigits(harness.Median(values))
}

// formatRatios returns each build's ratio to base, paired by round.
func formatRatios(all []harness.Series[result], base harness.Series[result], row string) []string {
	cells := make([]string, len(all))
	for i, s := range all {
		if s.Name != base.Name && s.Name != floorName {
			cells[i] = s.FormatRatioTo(base, func(r *result) float64 { return r.values[row] })
		}
	}
	return cells
}
