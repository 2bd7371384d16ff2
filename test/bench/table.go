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
	value func(*trial.Figures) float64
}

var statistics = []statistic{
	{"records/s", func(f *trial.Figures) float64 { return f.RecordsPerS }},
	{"p50 ms", func(f *trial.Figures) float64 { return f.Latency.P50 }},
	{"p99 ms", func(f *trial.Figures) float64 { return f.Latency.P99 }},
	{"nodes' processor s per million records", func(f *trial.Figures) float64 { return f.CPUMicros }},
	{"MB of memory per node", func(f *trial.Figures) float64 { return f.MemoryMB }},
	{"bytes written per byte and replica", func(f *trial.Figures) float64 { return f.WrittenPerByte }},
}

// table holds the results of a comparison, by configuration and round.
type table struct {
	arms    benchConfigs
	results [][]trial.Figures
}

func newTable(a benchConfigs) *table { return &table{a, make([][]trial.Figures, len(a))} }

func (t *table) add(at int, f trial.Figures) { t.results[at] = append(t.results[at], f) }

// values returns one statistic of the configuration with index at, for every round.
func (t *table) values(at int, of func(*trial.Figures) float64) []float64 {
	values := make([]float64, len(t.results[at]))
	for i := range values {
		values[i] = of(&t.results[at][i])
	}
	return values
}

// print writes one line for each statistic that all configurations have: the medians, and the
// paired ratios to the first configuration with their 95% confidence intervals.
func (t *table) print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, "medians")
	for _, a := range t.arms {
		fmt.Fprintf(w, "\t%s", a.name)
	}
	for _, a := range t.arms[1:] {
		fmt.Fprintf(w, "\t%s / %s, 95 %% interval", a.name, t.arms[0].name)
	}
	fmt.Fprintln(w)
	for _, f := range statistics {
		t.printStatistic(w, f)
	}
	return w.Flush()
}

func (t *table) printStatistic(w io.Writer, f statistic) {
	columns := make([][]float64, len(t.arms))
	for at := range t.arms {
		if columns[at] = t.values(at, f.value); slices.Min(columns[at]) <= 0 {
			return
		}
	}
	fmt.Fprint(w, f.name)
	for _, c := range columns {
		fmt.Fprintf(w, "\t%s", trial.Digits(trial.Median(c)))
	}
	for _, c := range columns[1:] {
		ratio, low, high := trial.Ratio(c, columns[0])
		fmt.Fprintf(w, "\t%.3f, %.3f to %.3f", ratio, low, high)
	}
	fmt.Fprintln(w)
}
