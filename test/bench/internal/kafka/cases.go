package kafka

import (
	"context"
	"time"
)

const (
	kib = 1024

	defaultPartitions = 48
)

// benchmarkCase is one workload, and the rows that it adds to the report.
type benchmarkCase struct {
	name string
	// prepare creates the benchmark case's topics, and returns the measurements (steps) that each
	// round repeats.
	prepare func(context.Context, *runner) ([]benchmarkStep, error)
	rows    []row
}

// benchmarkStep is one measurement of a benchmark case. Each round takes the measurement once on
// each of the step's clusters.
type benchmarkStep struct {
	name     string // prefixes the keys of the step's metrics; empty for a benchmark with one step
	clusters []*cluster
	measure  func(context.Context, *cluster, scaleFactor) (metrics, error)
}

// metrics holds the results of one measurement, by metric name.
type metrics map[string]float64

// These metric names are keys in the results file.
const (
	recordsPerSecond   = "records_per_s"
	mbPerSecond        = "mb_per_s"
	serverCPUPerRecord = "server_cpu_us_per_record"
	clientCPUPerRecord = "client_cpu_us_per_record"
	memoryPerNode      = "memory_mb"
	latencyMean        = "mean_ms"
	latencyP50         = "p50_ms"
	latencyP99         = "p99_ms"
	diskReadMB         = "disk_read_mb"
	deletedRecords     = "deleted_records"
	otherClustersCPU   = "other_clusters_cores"
)

// scaleFactor multiplies the record count or the duration of a measurement. 1 is the full size.
type scaleFactor float64

func (s scaleFactor) count(n int) int { return max(1, int(float64(s)*float64(n))) }

func (s scaleFactor) duration(d time.Duration) time.Duration {
	return time.Duration(float64(s) * float64(d))
}

// allCases lists the cases in the order in which they run and are reported.
var allCases = []benchmarkCase{
	{"produce-100B", prepareProducerTool(100, 1_500_000), []row{
		{
			label:          "producer-perf-test, 100 B",
			unit:           "records/s",
			metric:         recordsPerSecond,
			higherIsBetter: true,
			goalRatio:      1.5,
		},
		{
			label:     "producer-perf-test, 100 B: server CPU",
			unit:      "µs per record",
			metric:    serverCPUPerRecord,
			goalRatio: 1.0 / 3,
		},
	}},
	{"produce-1KiB", prepareProducerTool(kib, 300_000), []row{
		{
			label:          "producer-perf-test, 1 KiB",
			unit:           "records/s",
			metric:         recordsPerSecond,
			higherIsBetter: true,
			goalRatio:      1.4,
		},
		{
			label:     "producer-perf-test, 1 KiB: server CPU",
			unit:      "µs per record",
			metric:    serverCPUPerRecord,
			goalRatio: 0.5,
		},
		{label: "Memory per node after producer-perf-test", unit: "MB", metric: memoryPerNode, goalRatio: 1.0 / 3},
	}},
	{"consume", prepareConsumerTool, []row{
		{
			label:          "consumer-perf-test, 1 KiB",
			unit:           "MiB/s",
			metric:         fetchMiBPerSecond,
			higherIsBetter: true,
			goalRatio:      1,
		},
	}},
	{"e2e", prepareLatencyTool, []row{
		{label: "e2e-latency: average", unit: "ms", metric: latencyMean, goalRatio: 1},
		{label: "e2e-latency: p50", unit: "whole ms", metric: latencyP50, valuesAreRoundedDown: true, goalRatio: 1},
		{label: "e2e-latency: p99", unit: "whole ms", metric: latencyP99, valuesAreRoundedDown: true, goalRatio: 1},
	}},
	{"tail", prepareTailingConsumers, []row{
		{
			label:     "100 tailing consumers: server CPU",
			unit:      "µs per record",
			metric:    serverCPUPerRecord,
			goalRatio: 1.0 / 3,
		},
	}},
	{"keys", prepareRandomKeys, []row{
		{label: "50 producers with random keys", unit: "records/s", metric: recordsPerSecond, higherIsBetter: true},
	}},
	{"latency", prepareFixedRates, fixedRateRows()},
	{"retention", prepareRetention, []row{
		{label: "Producing at the retention limit", unit: "records/s", metric: recordsPerSecond, higherIsBetter: true},
	}},
	{"backlog", prepareColdBacklog, []row{
		{label: "Draining an uncached backlog", unit: "MB/s", metric: mbPerSecond, higherIsBetter: true},
		{label: "Draining an uncached backlog: produce p99", unit: "ms", metric: latencyP99},
	}},
	{"tls", prepareTLS, []row{
		{
			label:          "producer-perf-test, 1 KiB, TLS and SCRAM",
			unit:           "records/s",
			metric:         recordsPerSecond,
			higherIsBetter: true,
		},
	}},
	{"partitions", prepareManyPartitions, []row{
		{
			label:          "50 busy partitions",
			unit:           "records/s",
			metric:         metricKey(fewPartitionsStepName, recordsPerSecond),
			higherIsBetter: true,
		},
		{
			label:          "5,000 busy partitions",
			unit:           "records/s",
			metric:         metricKey(manyPartitionsStepName, recordsPerSecond),
			higherIsBetter: true,
		},
		{label: "5,000 busy partitions, relative to 50", metric: metricKey(manyPartitionsStepName, recordsPerSecond),
			divisorMetric: metricKey(fewPartitionsStepName, recordsPerSecond), higherIsBetter: true, goalRatio: 0.8},
	}},
}

func caseNames() (names []string) {
	for _, c := range allCases {
		names = append(names, c.name)
	}
	return names
}

// metricKey returns the key of a step's metric in the results file.
func metricKey(stepName, metric string) string {
	if stepName == "" {
		return metric
	}
	return stepName + "/" + metric
}
