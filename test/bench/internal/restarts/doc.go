// Package restarts measures a rolling restart of a consumer group under load, on multiraftd and
// Apache Kafka. It reports how long the first member waited for its first record, and the
// end-to-end latency of records during the rebalances.
//
// Each record carries its creation time, and all clients run in this process, so only one clock is
// involved.
//
// Every measurement starts three new servers. `make bench CASE=restarts` runs the benchmark.
package restarts
