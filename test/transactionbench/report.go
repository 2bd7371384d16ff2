package main

import (
	"fmt"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/test/kafkabench"
	"github.com/multiraftd/multiraftd/test/trial"
)

// These are multiraftd's performance goals, which the report checks. The first two are minimum
// ratios of multiraftd's transaction rate to Apache Kafka's, with Kafka's fsync on and off.
const (
	kafkaFsyncRateRatioMin      = 2
	kafkaDefaultRateRatioMin    = 1
	transactionP50MillisMax     = 5
	visibilityDelayP50MillisMax = 3
	throughputRatioMin          = 0.9
	failoverSecondsMax          = 2
	baselineThroughputRatioMin  = 0.98
)

// These constants index a pair of results: the configuration being measured, and the baseline that
// it is compared with.
const (
	measuredIndex = iota
	baselineIndex
)

// report holds the results of a benchmark run, with one sample per round. A benchmark that was not
// run has no samples.
type report struct {
	multiraftd, kafkaDefault, kafkaFsync systemResults
	// throughputByBuild holds the throughput of the build under test at measuredIndex, and that of
	// the build it is compared with at baselineIndex.
	throughputByBuild [2][]throughputSample
}

type systemResults struct {
	// Index 0 is for Kafka transaction protocol version 1, and index 1 for version 2.
	latency [2][]latencySample
	// throughput holds the throughput of transactional producers at measuredIndex, and that of
	// idempotent producers at baselineIndex.
	throughput      [2][]throughputSample
	failoverSeconds []float64
}

func (r *report) resultsFor(system string) *systemResults {
	return map[string]*systemResults{multiraftd: &r.multiraftd, kafkaDefault: &r.kafkaDefault, kafkaFsync: &r.kafkaFsync}[system]
}

func extractValues[T any](samples []T, value func(T) float64) (values []float64) {
	for _, s := range samples {
		values = append(values, value(s))
	}
	return values
}

func transactionRate(s latencySample) float64    { return s.transactionsPerSecond }
func transactionP50(s latencySample) float64     { return s.transactionP50Millis }
func visibilityDelayP50(s latencySample) float64 { return s.visibilityDelayP50Millis }
func recordRate(s throughputSample) float64      { return s.recordsPerSecond }

func formatMedian(values []float64) string { return kafkabench.FormatNumber(trial.Median(values)) }

func (r *systemResults) longestFailover() float64 {
	if len(r.failoverSeconds) == 0 {
		return math.NaN()
	}
	return slices.Max(r.failoverSeconds)
}

func (r *report) markdown() string {
	var results, ratios, overhead kafkabench.Table
	addRow := func(name string, cell func(*systemResults) string) {
		results.Add(name, cell(&r.multiraftd), cell(&r.kafkaDefault), cell(&r.kafkaFsync))
	}
	for protocol := range txnProtocolOptions {
		addLatency := func(name string, withRatios bool, value func(latencySample) float64) {
			name = fmt.Sprintf("Back to back, version %d: %s", protocol+1, name)
			addRow(name, func(s *systemResults) string { return formatMedian(extractValues(s.latency[protocol], value)) })
			if ours := extractValues(r.multiraftd.latency[protocol], value); withRatios {
				ratios.Add(name, kafkabench.FormatRatio(ours, extractValues(r.kafkaDefault.latency[protocol], value)), kafkabench.FormatRatio(ours, extractValues(r.kafkaFsync.latency[protocol], value)))
			}
		}
		addLatency("transactions/s", true, transactionRate)
		addLatency("p50, ms", true, transactionP50)
		addLatency("EndTxn until visible, p50, ms", true, visibilityDelayP50)
		addLatency("requests per transaction", false, func(s latencySample) float64 { return s.requestsPerTransaction })
		addLatency("Raft entries per transaction", false, func(s latencySample) float64 { return s.raftEntriesPerTransaction })
	}
	addRow("Idempotent, records/s", func(s *systemResults) string {
		return formatMedian(extractValues(s.throughput[baselineIndex], recordRate))
	})
	addRow("100 ms transactions, records/s", func(s *systemResults) string {
		return formatMedian(extractValues(s.throughput[measuredIndex], recordRate))
	})
	addRow("100 ms transactions / idempotent", func(s *systemResults) string {
		return kafkabench.FormatRatio(extractValues(s.throughput[measuredIndex], recordRate), extractValues(s.throughput[baselineIndex], recordRate))
	})
	addRow("100 ms transactions with flush and commit, ms", func(s *systemResults) string {
		return formatMedian(extractValues(s.throughput[measuredIndex], func(s throughputSample) float64 { return s.transactionMillis }))
	})
	addRow("Coordinator killed until visible, median, s", func(s *systemResults) string { return formatMedian(s.failoverSeconds) })
	addRow("Coordinator killed until visible, longest, s", func(s *systemResults) string { return kafkabench.FormatNumber(s.longestFailover()) })
	current, baseline := extractValues(r.throughputByBuild[measuredIndex], recordRate), extractValues(r.throughputByBuild[baselineIndex], recordRate)
	overhead.Add("Idempotent, records/s", formatMedian(current), formatMedian(baseline), kafkabench.FormatRatio(current, baseline))
	goals := r.goalsTable()
	return results.Markdown("Medians of all rounds:", "Measurement", "multiraftd", "Kafka, default", "Kafka, fsync") +
		ratios.Markdown("Ratios, with 95% confidence intervals:", "Measurement", "multiraftd / Kafka, default", "multiraftd / Kafka, fsync") +
		overhead.Markdown("Topics without transactions:", "Measurement", "This build", "Baseline", "Ratio") +
		goals.Markdown("Goals for multiraftd:", "Goal", "Limit", "Measured", "Met")
}

// goalsTable returns a table that compares the results with the performance goals. Goals that were
// not measured have no row.
func (r *report) goalsTable() (t kafkabench.Table) {
	atLeast := func(name string, limit float64, measured, base []float64) {
		t.AddRatioGoal(name, fmt.Sprint("at least ", limit), measured, base, func(ratio float64) bool { return ratio >= limit })
	}
	atMost := func(name string, limit, measured float64) {
		if !math.IsNaN(measured) {
			t.Add(name, fmt.Sprint("at most ", limit), kafkabench.FormatNumber(measured), kafkabench.YesOrNo(measured <= limit))
		}
	}
	for protocol, ours := range r.multiraftd.latency {
		prefix, rates := fmt.Sprintf("Back to back, version %d: ", protocol+1), extractValues(ours, transactionRate)
		atLeast(prefix+"rate / Kafka, fsync", kafkaFsyncRateRatioMin, rates, extractValues(r.kafkaFsync.latency[protocol], transactionRate))
		atLeast(prefix+"rate / Kafka, default", kafkaDefaultRateRatioMin, rates, extractValues(r.kafkaDefault.latency[protocol], transactionRate))
		atMost(prefix+"p50, ms", transactionP50MillisMax, trial.Median(extractValues(ours, transactionP50)))
		atMost(prefix+"EndTxn until visible, p50, ms", visibilityDelayP50MillisMax, trial.Median(extractValues(ours, visibilityDelayP50)))
	}
	atLeast("100 ms transactions / idempotent", throughputRatioMin, extractValues(r.multiraftd.throughput[measuredIndex], recordRate), extractValues(r.multiraftd.throughput[baselineIndex], recordRate))
	atMost("Coordinator killed until visible, longest, s", failoverSecondsMax, r.multiraftd.longestFailover())
	atLeast("Topics without transactions / baseline", baselineThroughputRatioMin, extractValues(r.throughputByBuild[measuredIndex], recordRate), extractValues(r.throughputByBuild[baselineIndex], recordRate))
	return t
}
