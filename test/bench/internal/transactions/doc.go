// Package transactions measures Kafka transactions on three multiraftd nodes and on three Apache
// Kafka brokers, with and without fsync. It prints Markdown tables with the results, and with the
// goals that multiraftd met or missed. `make bench CASE=transactions` builds and runs it, and
// docs/internals/benchmark-methods.md describes the method.
//
//	bin/bench transactions -parts latency -systems multiraftd,kafka-fsync
//
// The flag -parts selects the measurements:
//
//	latency     one-record transactions, back to back
//	throughput  100 ms transactions, compared with idempotent producers
//	failover    time until a committed transaction is visible after its coordinator is killed
//	overhead    idempotent throughput, compared with the multiraftd binary that -baseline names
//
// The command fails if a request fails or a committed record does not become visible. A missed goal
// does not change the exit code.
package transactions
