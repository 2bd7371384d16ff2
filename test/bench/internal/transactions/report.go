package transactions

import (
	"fmt"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// These are multiraftd's performance goals, which the report checks. The first two are minimum
// ratios of multiraftd's transaction rate to Apache Kafka's, with Kafka's fsync on and off.
const (
	rateVsKafkaFsyncMin         = 2
	rateVsKafkaDefaultMin       = 1
	transactionP50MillisMax     = 5
	visibilityDelayP50MillisMax = 3
	txnThroughputRatioMin       = 0.9
	failoverSecondsMax          = 2
	throughputVsBaselineMin     = 0.98
)

// These constants index a pair of results: the configuration being measured, and the baseline that
// it is compared with.
const (
	measuredResultIndex = iota
	baselineResultIndex
)

// report holds the results of a benchmark run, with one sample per round. A benchmark that was not
// run has no samples.
type report struct {
	multiraftd, kafkaDefault, kafkaFsync systemResults
	// throughputByBuild holds the throughput of the build under test at measuredResultIndex, and
	// that of the build it is compared with at baselineResultIndex.
	throughputByBuild [2][]throughputSample
}

type systemResults struct {
	// Index 0 is for Kafka transaction protocol version 1, and index 1 for version 2.
	latencyByProtocol [2][]latencySample
	// throughput holds the throughput of transactional producers at measuredResultIndex, and that
	// of idempotent producers at baselineResultIndex.
	throughput      [2][]throughputSample
	failoverSeconds []float64
}

func (r *report) resultsFor(system string) *systemResults {
	return map[string]*systemResults{
		multiraftd:   &r.multiraftd,
		kafkaDefault: &r.kafkaDefault,
		kafkaFsync:   &r.kafkaFsync,
	}[system]
}

func transactionsPerSecond(s latencySample) float64 { return s.transactionsPerSecond }
func transactionP50(s latencySample) float64        { return s.transactionP50Millis }
func visibilityDelayP50(s latencySample) float64    { return s.visibilityDelayP50Millis }
func recordsPerSecond(s throughputSample) float64   { return s.recordsPerSecond }

func formatMedian(values []float64) string { return harness.FormatNumber(harness.Median(values)) }

func (r *systemResults) longestFailoverSeconds() float64 {
	if len(r.failoverSeconds) == 0 {
		return math.NaN()
	}
	return slices.Max(r.failoverSeconds)
}

func (r *report) markdown() string {
	var results, ratios, overhead harness.Table
	addRow := func(name string, cell func(*systemResults) string) {
		results.Add(name, cell(&r.multiraftd), cell(&r.kafkaDefault), cell(&r.kafkaFsync))
	}

	for protocol := range txnProtocolOptions {
		addLatency := func(name string, withRatios bool, value func(latencySample) float64) {
			name = fmt.Sprintf("Back to back, version %d: %s", protocol+1, name)
			addRow(name, func(s *systemResults) string {
				return formatMedian(harness.Values(s.latencyByProtocol[protocol], value))
			})

			if ours := harness.Values(r.multiraftd.latencyByProtocol[protocol], value); withRatios {
				ratios.Add(name,
					harness.FormatRatio(ours, harness.Values(r.kafkaDefault.latencyByProtocol[protocol], value)),
					harness.FormatRatio(ours, harness.Values(r.kafkaFsync.latencyByProtocol[protocol], value)))
			}
		}

		addLatency("transactions/s", true, transactionsPerSecond)
		addLatency("p50, ms", true, transactionP50)
		addLatency("EndTxn until visible, p50, ms", true, visibilityDelayP50)
		addLatency("requests per transaction", false, func(s latencySample) float64 { return s.requestsPerTransaction })
		addLatency("Raft entries per transaction", false, func(s latencySample) float64 {
			return s.raftEntriesPerTransaction
		})
	}

	addRow("Idempotent, records/s", func(s *systemResults) string {
		return formatMedian(harness.Values(s.throughput[baselineResultIndex], recordsPerSecond))
	})
	addRow("100 ms transactions, records/s", func(s *systemResults) string {
		return formatMedian(harness.Values(s.throughput[measuredResultIndex], recordsPerSecond))
	})
	addRow("100 ms transactions / idempotent", func(s *systemResults) string {
		return harness.FormatRatio(harness.Values(s.throughput[measuredResultIndex], recordsPerSecond),
			harness.Values(s.throughput[baselineResultIndex], recordsPerSecond))
	})
	addRow("100 ms transactions with flush and commit, ms", func(s *systemResults) string {
		return formatMedian(harness.Values(s.throughput[measuredResultIndex], func(s throughputSample) float64 {
			return s.transactionMillis
		}))
	})

	addRow("Coordinator killed until visible, median, s", func(s *systemResults) string {
		return formatMedian(s.failoverSeconds)
	})
	addRow("Coordinator killed until visible, longest, s", func(s *systemResults) string {
		return harness.FormatNumber(s.longestFailoverSeconds())
	})

	current := harness.Values(r.throughputByBuild[measuredResultIndex], recordsPerSecond)
	baseline := harness.Values(r.throughputByBuild[baselineResultIndex], recordsPerSecond)
	overhead.Add("Idempotent, records/s",
		formatMedian(current), formatMedian(baseline), harness.FormatRatio(current, baseline))

	goals := r.goalsTable()
	return results.Markdown("Medians of all rounds:", "Measurement", "multiraftd", "Kafka, default", "Kafka, fsync") +
		ratios.Markdown("Ratios, with 95% confidence intervals:", "Measurement", "multiraftd / Kafka, default",
			"multiraftd / Kafka, fsync") +
		overhead.Markdown("Topics without transactions:", "Measurement", "This build", "Baseline", "Ratio") +
		goals.Markdown("Goals for multiraftd:", "Goal", "Limit", "Measured", "Met")
}

// goalsTable returns a table that compares the results with the performance goals. Goals that were
// not measured have no row.
func (r *report) goalsTable() (t harness.Table) {
	atLeast := func(name string, limit float64, measured, base []float64) {
		t.AddRatioGoal(name, fmt.Sprint("at least ", limit), measured, base, func(ratio float64) bool {
			return ratio >= limit
		})
	}

	for protocol, ours := range r.multiraftd.latencyByProtocol {
		prefix := fmt.Sprintf("Back to back, version %d: ", protocol+1)
		rates := harness.Values(ours, transactionsPerSecond)
		atLeast(prefix+"rate / Kafka, fsync", rateVsKafkaFsyncMin, rates,
			harness.Values(r.kafkaFsync.latencyByProtocol[protocol], transactionsPerSecond))
		atLeast(prefix+"rate / Kafka, default", rateVsKafkaDefaultMin, rates,
			harness.Values(r.kafkaDefault.latencyByProtocol[protocol], transactionsPerSecond))
		t.AddUpperLimitGoal(prefix+"p50, ms", transactionP50MillisMax,
			harness.Median(harness.Values(ours, transactionP50)))
		t.AddUpperLimitGoal(prefix+"EndTxn until visible, p50, ms", visibilityDelayP50MillisMax,
			harness.Median(harness.Values(ours, visibilityDelayP50)))
	}

	atLeast("100 ms transactions / idempotent", txnThroughputRatioMin,
		harness.Values(r.multiraftd.throughput[measuredResultIndex], recordsPerSecond),
		harness.Values(r.multiraftd.throughput[baselineResultIndex], recordsPerSecond))
	t.AddUpperLimitGoal("Coordinator killed until visible, longest, s",
		failoverSecondsMax, r.multiraftd.longestFailoverSeconds())
	atLeast("Topics without transactions / baseline", throughputVsBaselineMin,
		harness.Values(r.throughputByBuild[measuredResultIndex], recordsPerSecond),
		harness.Values(r.throughputByBuild[baselineResultIndex], recordsPerSecond))
	return t
}
