// Package soak runs a mixed Kafka workload on three multiraftd nodes for 30 minutes, and checks
// that their memory, disk use and produce latency stay flat. Retention, log compaction and
// transactions are active throughout. `make bench CASE=soak` builds and runs it, and
// test/bench/README.md describes the method.
//
//	bin/bench soak -duration 10m -warmup 3m -rate 20000 -profile bin/heap
//
// Without -rate, the command first measures the workload's peak throughput on a separate cluster,
// and then runs at half that rate. It prints one line per minute and a Markdown summary, and writes
// all samples to a CSV file.
//
// The command fails if a request fails, a record is wrong or missing, or a requirement in the
// summary is not met. It injects no faults; test/chaos does that.
package soak
