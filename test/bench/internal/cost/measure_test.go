package cost

import (
	"context"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// tracingClient records its calls: s for send and r for receive.
type tracingClient struct{ calls string }

func (c *tracingClient) send() error {
	c.calls += "s"
	return nil
}

func (c *tracingClient) receive() error {
	c.calls += "r"
	return nil
}

func TestLoadLimitsRequestsInFlight(t *testing.T) {
	var a, b tracingClient
	l := load{workload: workload{batchesPerRequest: 4, requestsInFlight: 2}, clients: []client{&a, &b}}

	latencies, err := l.run(25)
	if want := "ssrsrsrr"; err != nil || len(latencies) != 8 || a.calls != want || b.calls != want {
		t.Errorf("run(25) = %v, %v with calls %s and %s, want 8 latencies and %s",
			latencies, err, a.calls, b.calls, want)
	}
}

func TestResultDividesByBatches(t *testing.T) {
	u := usage{elapsed: 2 * time.Second, cpu: time.Second, kernel: time.Second / 4, switches: 50}
	latencies := []time.Duration{9 * time.Second, time.Second, 3 * time.Second, 2 * time.Second, 4 * time.Second}

	got := loadResult(u, latencies, 4).values
	want := map[string]float64{
		cpuMicros: 50_000, kernelMicros: 12_500, contextSwitches: 2.5,
		batchesPerSecond: 10, p50Millis: 3000, p99Millis: 9000,
	}
	if !maps.Equal(got, want) {
		t.Errorf("loadResult = %v, want %v", got, want)
	}
}

func TestResultDividesByNodeSeconds(t *testing.T) {
	got := idleResult(usage{elapsed: 2 * time.Second, cpu: 3 * time.Second, switches: 60}, 3).values
	if want := map[string]float64{cpuCores: 0.5, contextSwitches: 10}; !maps.Equal(got, want) {
		t.Errorf("idleResult = %v, want %v", got, want)
	}
}

func TestUsageHandlesNewAndExitedThreads(t *testing.T) {
	one := usageSample{kernelTicks: 1, threads: map[int]procfs.ProcSchedstat{
		1: {RunningNanoseconds: 100, RunTimeslices: 1},
	}}
	two := usageSample{kernelTicks: 3, threads: map[int]procfs.ProcSchedstat{
		1: {RunningNanoseconds: 150, RunTimeslices: 3},
		2: {RunningNanoseconds: 7, RunTimeslices: 4},
	}}

	got, err := usageBetween(one, two, time.Second)
	want := usage{elapsed: time.Second, cpu: 57, kernel: 20 * time.Millisecond, switches: 6}
	if err != nil || got != want {
		t.Errorf("usageBetween with a new thread = %+v, %v, want %+v", got, err, want)
	}

	if _, err := usageBetween(two, one, time.Second); err == nil {
		t.Error("usageBetween with an exited thread succeeded, want an error")
	}
}

func TestCountersExcludeScrape(t *testing.T) {
	const mallocs, syncs = "go_memstats_mallocs_total", "multiraft_log_syncs_total"
	metrics := map[string]float64{syncs: 5}
	scrapeCost := 9000.0 // Only the first scrape is this expensive.
	scrape := func(context.Context) (map[string]float64, error) {
		snapshot := maps.Clone(metrics)
		metrics[mallocs] += scrapeCost
		scrapeCost = 1000
		return snapshot, nil
	}

	got, err := measureCounters(t.Context(), scrape, func() error {
		metrics[mallocs] += 42
		metrics[syncs] += 3
		return nil
	})
	if want := map[string]float64{"Allocations": 42, "Log fsyncs": 3}; err != nil || !maps.Equal(got, want) {
		t.Errorf("measureCounters = %v, %v, want %v", got, err, want)
	}
}

func TestTablePairsRoundsAndMarksGaps(t *testing.T) {
	at := func(cpu float64) *result { return &result{values: map[string]float64{cpuMicros: cpu}} }
	counted := at(400)
	counted.values["Replica loop iterations"] = 9

	got := markdown(workloads[0], []harness.Series[result]{
		{Name: "multiraftd", Rounds: []*result{at(200), counted, at(900)}},
		{Name: "old", Rounds: []*result{at(400), nil, at(1800)}},
		{Name: floorName, Rounds: []*result{at(100), at(200), at(450)}},
	})
	for _, want := range []string{
		"| Median | multiraftd | old (1 of 3 runs failed) | floor |",
		"| CPU, µs | 400 | 1100 | 200 |",
		"| Replica loop iterations | 9.00 | - | - |",
		"| CPU over old (95% interval) | 0.500 (0.500 to 0.500) |  |  |",
		"| CPU over floor (95% interval) | 2.000 (2.000 to 2.000) | 4.000 (4.000 to 4.000) |  |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the table lacks %q:\n%s", want, got)
		}
	}
}
