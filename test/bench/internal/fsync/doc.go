// Package fsync compares multiraftd with Apache Kafka, with and without fsync, under mrbench's
// workload (cmd/mrbench/load). Each client is an idempotent franz-go producer with acks=all, no
// compression, and batches as large as Kafka allows. After the load, a consumer reads all
// partitions from the beginning. `make bench CASE=fsync` runs the benchmark.
//
// For each workload it runs every system once per round, in rotating order. Each run starts three
// new servers with empty data. The output has the medians, and the throughput ratio of the first
// system to each other system, paired by round, with its 95% confidence interval. The benchmark has
// no pass or fail thresholds.
package fsync
