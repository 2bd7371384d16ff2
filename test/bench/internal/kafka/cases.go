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
	serverCPUPerBatch  = "server_cpu_us_per_batch"
	batchesPerRequest  = "batches_per_request"
	sealedMBPerSecond  = "sealed_mb_per_s"
	seconds            = "seconds"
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
		},
		{
			label:  "producer-perf-test, 100 B: server CPU",
			unit:   "µs per record",
			metric: serverCPUPerRecord,
		},
		{label: "producer-perf-test, 100 B: batches per request", metric: batchesPerRequest, isNeutral: true},
	}},
	{"produce-1KiB", prepareProducerTool(kib, 300_000), []row{
		{
			label:          "producer-perf-test, 1 KiB",
			unit:           "records/s",
			metric:         recordsPerSecond,
			higherIsBetter: true,
		},
		{
			label:  "producer-perf-test, 1 KiB: server CPU",
			unit:   "µs per record",
			metric: serverCPUPerRecord,
		},
		{label: "producer-perf-test, 1 KiB: batches per request", metric: batchesPerRequest, isNeutral: true},
		{label: "Memory per node after producer-perf-test", unit: "MB", metric: memoryPerNode},
	}},
	{"consume", prepareConsumerTool, []row{
		{
			label:          "consumer-perf-test, 1 KiB",
			unit:           "MiB/s",
			metric:         fetchMiBPerSecond,
			higherIsBetter: true,
		},
	}},
	{"light-produce", prepareLightProducer, []row{
		{label: "Light client, producing", unit: "MB/s", metric: mbPerSecond, higherIsBetter: true},
		{label: "Light client, producing: server CPU", unit: "µs per batch", metric: serverCPUPerBatch},
	}},
	{"light-consume", prepareLightConsumer, []row{
		{label: "Light client, consuming", unit: "MB/s", metric: mbPerSecond, higherIsBetter: true},
		{label: "Light client, consuming: server CPU", unit: "µs per batch", metric: serverCPUPerBatch},
	}},
	{"e2e", prepareLatencyTool, []row{
		{label: "e2e-latency: average", unit: "ms", metric: latencyMean},
		{label: "e2e-latency: p50", unit: "whole ms", metric: latencyP50, valuesAreRoundedDown: true},
		{label: "e2e-latency: p99", unit: "whole ms", metric: latencyP99, valuesAreRoundedDown: true},
	}},
	{"tail", prepareTailingConsumers, []row{
		{
			label:  "100 tailing consumers: server CPU",
			unit:   "µs per record",
			metric: serverCPUPerRecord,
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
			divisorMetric: metricKey(fewPartitionsStepName, recordsPerSecond), higherIsBetter: true},
	}},
	{"cloud-throughput", prepareCloudThroughput, []row{
		{label: "Cloud: producing", unit: "MB/s", metric: mbPerSecond, higherIsBetter: true},
		{label: "Cloud: producing, until sealed", unit: "MB/s", metric: sealedMBPerSecond, higherIsBetter: true},
	}},
	{"cloud-latency", prepareCloudLatency, []row{
		{label: "Cloud: produce latency at 10 MB/s: p50", unit: "ms", metric: latencyP50},
		{label: "Cloud: produce latency at 10 MB/s: p99", unit: "ms", metric: latencyP99},
	}},
	{"cloud-replay", prepareCloudReplay, []row{
		{label: "Cloud: draining a backlog", unit: "MB/s", metric: mbPerSecond, higherIsBetter: true},
		{label: "Cloud: draining a backlog: produce p99", unit: "ms", metric: latencyP99},
	}},
	{"cloud-replace", prepareCloudReplacement, []row{
		{label: "Cloud: replacing a node", unit: "s", metric: seconds},
	}},
}

// writeCases lists the cases that Kafka also runs with an fsync per batch.
var writeCases = []string{
	"produce-100B", "produce-1KiB", "light-produce", "e2e", "keys", "latency", "retention", "tls", "partitions",
	"cloud-throughput", "cloud-latency",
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
