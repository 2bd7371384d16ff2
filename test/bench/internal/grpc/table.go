package grpc

import (
	"slices"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// statistic is one measured value, such as throughput, by which configurations are compared.
type statistic struct {
	name  string
	value func(loadResults) float64
}

var statistics = []statistic{
	{"records/s", func(f loadResults) float64 { return f.RecordsPerS }},
	{"p50 ms", func(f loadResults) float64 { return f.Latency.P50 }},
	{"p99 ms", func(f loadResults) float64 { return f.Latency.P99 }},
	{"nodes' processor s per million records", func(f loadResults) float64 { return f.CPUMicrosPerRecord }},
	{"MB of memory per node", func(f loadResults) float64 { return f.MemoryMB }},
	{"bytes written per byte and replica", func(f loadResults) float64 { return f.WriteAmplification }},
}

// comparisonTable holds the results of a comparison, by configuration and round.
type comparisonTable struct {
	configs comparedConfigs
	results [][]loadResults
}

func newComparisonTable(a comparedConfigs) *comparisonTable {
	return &comparisonTable{a, make([][]loadResults, len(a))}
}

func (t *comparisonTable) addResult(configIndex int, f loadResults) {
	t.results[configIndex] = append(t.results[configIndex], f)
}

// markdown returns a row per statistic, and skips statistics that some configuration lacks. A row
// shows each configuration's median, and its ratio to the first configuration with a 95% confidence
// interval.
func (t *comparisonTable) markdown() string {
	header := []string{"Measurement"}
	for _, a := range t.configs {
		header = append(header, a.name)
	}
	for _, a := range t.configs[1:] {
		header = append(header, a.name+" / "+t.configs[0].name)
	}

	var table harness.Table
	for _, s := range statistics {
		table.Add(s.name, t.cells(s)...)
	}
	return table.Markdown("Medians, and ratios with 95% confidence intervals:", header...)
}

func (t *comparisonTable) cells(s statistic) []string {
	var medians, ratios []string
	base := harness.Values(t.results[0], s.value)
	for _, results := range t.results {
		values := harness.Values(results, s.value)
		if slices.Min(values) <= 0 {
			return nil
		}

		medians = append(medians, harness.FormatNumber(harness.Median(values)))
		ratios = append(ratios, harness.FormatRatio(values, base))
	}
	return append(medians, ratios[1:]...)
}
