// Package cost measures what three multiraftd nodes spend on each batch: CPU time, context switches,
// allocations, Raft messages and fsyncs. `make bench CASE=cost` runs the benchmark.
//
// It compares this build with other builds, and with the floor: three processes that only check a
// request's CRC, forward it, fsync it and acknowledge it. The floor shows what the machine allows.
// Its servers are this program, started with the argument [FloorServerCase].
//
// The load generator sends prebuilt batches over plain TCP connections, so that it leaves nearly all
// CPU time to the servers. It never retries: an error code, such as after a leader change, fails
// the run. Each run starts new servers, and ends by reading back all batches.
//
// The benchmark has no pass or fail thresholds. test/bench/README.md describes the workloads.
package cost
