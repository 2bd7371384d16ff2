package main

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/multiraftd/multiraftd/test/trial"
)

// statistic is one measured value, such as throughput, by which configurations are compared.
type statistic struct {
	name  string
	value func(*trial.Results) float64
}

var statistics = []statistic{
	{"records/s", func(f *trial.Results) float64 { return f.RecordsPerS }},
	{"p50 ms", func(f *trial.Results) float64 { return f.Latency.P50 }},
	{"p99 ms", func(f *trial.Results) float64 { return f.Latency.P99 }},
	{"nodes' processor s per million records", func(f *trial.Results) float64 { return f.CPUMicrosPerRecord }},
	{"MB of memory per node", func(f *trial.Results) float64 { return f.MemoryMB }},
	{"bytes written per byte and replica", func(f *trial.Results) float64 { return f.WriteAmplification }},
}

// comparisonTable holds the results of a comparison, by configuration and round.
type comparisonTable struct {
	configs comparedConfigs
	results [][]trial.Results
}

func newComparisonTable(a comparedConfigs) *comparisonTable {
	return &comparisonTable{a, make([][]trial.Results, len(a))}
}

func (t *comparisonTable) addResult(configIndex int, f trial.Results) {
	t.results[configIndex] = append(t.results[configIndex], f)
}

// valuesPerRound returns one statistic of the given configuration, with one value per round.
func (t *comparisonTable) valuesPerRound(configIndex int, statisticOf func(*trial.Results) float64) []float64 {
	values := make([]float64, len(t.results[configIndex]))
	for i := range values {
		values[i] = statisticOf(&t.results[configIndex][i])
	}
	return values
}

// print writes one line per statistic, and skips statistics that some configuration lacks. A line
// shows each configuration's median, and its ratio to the first configuration with a 95% confidence
// interval.
func (t *comparisonTable) print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, "medians")
	for _, a := range t.configs {
		fmt.Fprintf(w, "\t%s", a.name)
	}

	for _, a := range t.configs[1:] {
		fmt.Fprintf(w, "\t%s / %s, 95 %% interval", a.name, t.configs[0].name)
	}

	fmt.Fprintln(w)
	for _, f := range statistics {
		t.printStatistic(w, f)
	}
	return w.Flush()
}

func (t *comparisonTable) printStatistic(w io.Writer, f statistic) {
	columns := make([][]float64, len(t.configs))
	for at := range t.configs {
		columns[at] = t.valuesPerRound(at, f.value)
		if slices.Min(columns[at]) <= 0 {
			return
		}
	}

	fmt.Fprint(w, f.name)
	for _, c := range columns {
		fmt.Fprintf(w, "\t%s", trial.FormatSignificantDigits(trial.Median(c)))
	}

	for _, c := range columns[1:] {
		ratio, low, high := trial.RatioWithConfidenceInterval(c, columns[0])
		fmt.Fprintf(w, "\t%.3f, %.3f to %.3f", ratio, low, high)
	}
	fmt.Fprintln(w)
}
