// Package compaction measures log compaction on three multiraftd nodes and on three Apache
// Kafka brokers, one system after the other. It prints Markdown tables with the results, and with
// the goals that multiraftd met or missed. `make bench CASE=compaction` builds and runs it, and
// docs/internals/benchmark-methods.md describes the method.
//
//	bin/bench compaction -keys 100000 -updates 20 -parts load
//
// The flag -parts selects the measurements:
//
//	load        disk use and CPU time while every key is updated many times
//	latency     produce latency at a fixed rate, with and without compaction
//	throughput  throughput of another topic, with and without compaction
//	memory      like load, with many keys, on multiraftd nodes with little memory
//
// The command fails if a key does not have its last value at the end. A missed goal does not change
// the exit code. It runs only on Linux, because it reads /proc.
package compaction
