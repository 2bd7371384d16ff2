// Package queues runs Java share consumers against three multiraftd nodes and three Apache Kafka
// brokers, and prints a Markdown table. `make bench CASE=queues` builds and runs it, and
// docs/internals/benchmark-methods.md describes the method.
//
// The command fails if a request fails. Records that a broker never delivers only appear in the
// table.
package queues
