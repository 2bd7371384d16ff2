package transactions

import (
	"strings"
	"testing"
)

func TestReportShowsWhetherGoalsAreMet(t *testing.T) {
	t.Parallel()
	rates := func(perSecond ...float64) (byProtocol [2][]latencySample) {
		for _, v := range perSecond {
			byProtocol[1] = append(byProtocol[1], latencySample{
				transactionsPerSecond:    v,
				transactionP50Millis:     5,
				visibilityDelayP50Millis: 4,
			})
		}
		return byProtocol
	}

	r := report{
		multiraftd: systemResults{
			// multiraftd has three samples and Kafka only two, as if the benchmark had failed in
			// its third round.
			latencyByProtocol: rates(300, 600, 900),
			throughput: [2][]throughputSample{
				measuredResultIndex: {{recordsPerSecond: 85}, {recordsPerSecond: 99}},
				baselineResultIndex: {{recordsPerSecond: 100}, {recordsPerSecond: 100}},
			},
			failoverSeconds: []float64{0.1, 2.5, 0.2},
		},
		kafkaDefault: systemResults{latencyByProtocol: rates(400, 800)},
		kafkaFsync:   systemResults{latencyByProtocol: rates(100, 200)},
		throughputByBuild: [2][]throughputSample{
			measuredResultIndex: {{recordsPerSecond: 97}},
			baselineResultIndex: {{recordsPerSecond: 100}},
		},
	}

	got := r.markdown()
	for _, want := range []string{
		"version 2: rate / Kafka, fsync | at least 2 | 3.000 (3.000 to 3.000) | yes |",
		"version 2: rate / Kafka, default | at least 1 | 0.750 (0.750 to 0.750) | no |",
		"version 2: p50, ms | at most 5.00 | 5.00 | yes |",
		"until visible, p50, ms | at most 3.00 | 4.00 | no |",
		"| yes, but the confidence interval includes the limit |",
		"longest, s | at most 2.00 | 2.50 | no |",
		"baseline | at least 0.98 | 0.970 | no",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the report lacks %q:\n%s", want, got)
		}
	}

	if strings.Contains(got, "version 1") {
		t.Errorf("the report has rows that were not measured:\n%s", got)
	}
	if got := new(report).markdown(); got != "" {
		t.Errorf("a report without results is not empty:\n%s", got)
	}
}

func TestParseFlagsRejectsInvalidValues(t *testing.T) {
	t.Parallel()
	for _, args := range []string{
		"-parts disk", "-parts overhead", "-systems other", "-rounds 0", "-producers 0", "-duration 0", "latency",
	} {
		if _, err := parseFlags(strings.Fields(args)); err == nil {
			t.Errorf("parseFlags(%q) succeeded, want an error", args)
		}
	}
}

func TestBaselineFlagEnablesOverheadBenchmark(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]bool{"": false, "-baseline old": true, "-baseline old -parts latency": false} {
		if o, err := parseFlags(strings.Fields(args)); err != nil || o.isBenchmarkSelected(overheadBenchmark) != want {
			t.Errorf("parseFlags(%q) = %+v, %v, want the overhead benchmark selected: %t", args, o, err, want)
		}
	}
}
