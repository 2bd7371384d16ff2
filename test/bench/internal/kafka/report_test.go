package kafka

import (
	"encoding/xml"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// newCaseResult returns a benchmark result with one metric. The slices hold its value in each
// round: ours for multiraftd, and theirs for Kafka.
func newCaseResult(name, metric string, ours, theirs []float64) caseResult {
	c := caseResult{Name: name, Scale: 1}
	for _, value := range ours {
		c.record(multiraftd, "", metrics{metric: value})
	}
	for _, value := range theirs {
		c.record(kafka, "", metrics{metric: value})
	}
	return c
}

func TestReportRows(t *testing.T) {
	t.Parallel()
	partitions := caseResult{Name: "partitions"}
	for range 2 {
		partitions.record(multiraftd, fewPartitionsStepName, metrics{recordsPerSecond: 1000})
		partitions.record(multiraftd, manyPartitionsStepName, metrics{recordsPerSecond: 600})
		partitions.record(kafka, fewPartitionsStepName, metrics{recordsPerSecond: 500})
		partitions.record(kafka, manyPartitionsStepName, metrics{recordsPerSecond: 100})
	}

	failed := newCaseResult("keys", recordsPerSecond, []float64{9}, []float64{3})
	failed.Error = "a broker exited\nits log"
	all := results{Cases: []caseResult{
		partitions, failed,
		newCaseResult("produce-1KiB", recordsPerSecond, []float64{30000, 60000}, []float64{10000, 20000}),
		newCaseResult("consume", fetchMiBPerSecond, []float64{90, 90}, []float64{50, 200}),
		newCaseResult("e2e", latencyP50, []float64{1}, []float64{0}),
		newCaseResult("tail", serverCPUPerRecord, []float64{1500}, nil),
	}}

	for _, value := range []float64{15000, 30000} {
		all.Cases[2].record(baseline, "", metrics{recordsPerSecond: value})
		all.Cases[2].record(kafkaFsync, "", metrics{recordsPerSecond: value / 3})
	}

	got := all.markdown()
	for _, want := range []string{
		"1 KiB (records/s) | 45,000 | 15,000 | 3.00 (3.00 to 3.00) | " +
			"7,500 | 6.00 (6.00 to 6.00) | 2.00 (2.00 to 2.00) |",
		"p50 (whole ms) | 1 | 0 | 3.00 |  |",
		"(µs per record) | 1,500 |  |  |  |",
		"relative to 50 | 0.60 (0.60 to 0.60) | 0.20 (0.20 to 0.20) | 3.00 (3.00 to 3.00) |",
		"random keys (records/s) | failed |  |  |  |",
		`The case keys failed: "a broker exited"`,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("report does not contain %q:\n%s", want, got)
		}
	}
}

func TestReadResultsPrefersLaterFile(t *testing.T) {
	t.Parallel()
	files := []string{filepath.Join(t.TempDir(), "first.json"), filepath.Join(t.TempDir(), "second.json")}
	for i, r := range []results{
		{
			Cases: []caseResult{
				newCaseResult("keys", recordsPerSecond, []float64{1}, []float64{1}),
				newCaseResult("tls", recordsPerSecond, []float64{2}, []float64{1}),
			},
		},
		{Cases: []caseResult{newCaseResult("keys", recordsPerSecond, []float64{4}, []float64{1})}},
	} {
		if err := r.write(files[i]); err != nil {
			t.Fatal(err)
		}
	}

	merged, err := readResults(files)
	rows := merged.chartRows()
	if err != nil || len(rows) != 2 || math.Round(rows[0].bars[kafka].ratio) != 4 ||
		math.Round(rows[1].bars[kafka].ratio) != 2 {
		t.Errorf("readResults = rows %+v, %v, want the ratios 4 and 2", rows, err)
	}
}

// A bar in the chart points right if multiraftd is better than Kafka, such as with less CPU time.
// It points left if multiraftd is worse, such as with less throughput.
func TestChartBarsPointRightWhenBetter(t *testing.T) {
	t.Parallel()
	all := results{Cases: []caseResult{
		newCaseResult("tail", serverCPUPerRecord, []float64{10, 10}, []float64{39, 41}),
		newCaseResult("keys", recordsPerSecond, []float64{1}, []float64{2}),
	}}
	all.Cases[1].record(kafkaFsync, "", metrics{recordsPerSecond: 0.25})
	b := all.chartRows()[0].bars[kafka]
	if math.Round(b.ratio) != 4 || b.low >= b.ratio || b.high <= b.ratio {
		t.Errorf("CPU bar = %+v, want a ratio of 4 within its interval", b)
	}

	var image struct {
		Rects []struct {
			X     float64 `xml:"x,attr"`
			Color string  `xml:"fill,attr"`
		} `xml:"rect"`
	}

	if err := xml.Unmarshal([]byte(all.chart()), &image); err != nil {
		t.Fatal(err)
	}

	one := newLogAxis(all.chartRows()).xPosition(1)
	drawn := image.Rects[len(image.Rects)-3:]
	won, lost, wonWithFsync := drawn[0], drawn[1], drawn[2]
	if wonWithFsync.Color != colorBetterThanKafka || math.Abs(wonWithFsync.X-one-panelWidth) > 0.1 {
		t.Errorf("bar for Kafka with fsync = %+v, want a %s bar starting at x=%v (ratio 1 of the second panel)",
			wonWithFsync, colorBetterThanKafka, one+panelWidth)
	}
	if won.Color != colorBetterThanKafka || math.Abs(won.X-one) > 0.1 || lost.Color != colorWorseThanKafka ||
		lost.X > one-10 {
		t.Errorf("chart bars = %+v, want a %s bar starting at x=%v (ratio 1) and a %s bar to its left",
			drawn, colorBetterThanKafka, one, colorWorseThanKafka)
	}
}

func TestWriteCasesExist(t *testing.T) {
	t.Parallel()
	for _, name := range writeCases {
		if !slices.Contains(caseNames(), name) {
			t.Errorf("writeCases lists %q, which is not a case", name)
		}
	}
}

func TestExplicitFlagsOverrideShortFlag(t *testing.T) {
	t.Parallel()
	o, err := parseFlags([]string{"-rounds", "3", "-short"})
	if err != nil || o.rounds != 3 || o.scale != 0.1 {
		t.Errorf("parseFlags(-rounds 3 -short) = %+v, %v, want 3 rounds at scale 0.1", o, err)
	}
}

func TestFlagsRejectInvalidValues(t *testing.T) {
	t.Parallel()
	for _, args := range []string{
		"-report", "file.json", "-rounds 0", "-scale 0", "-scale NaN", "-peak -1", "-cases none", "-systems other",
	} {
		if _, err := parseFlags(strings.Fields(args)); err == nil {
			t.Errorf("parseFlags(%q) succeeded, want an error", args)
		}
	}
}
