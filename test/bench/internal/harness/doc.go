// Package harness holds the shared parts of the benchmarks. It defines their common flags, runs
// three servers of multiraftd or Apache Kafka on loopback, creates topics, measures the servers'
// resource use and saves their profiles. It also rotates the order of the compared configurations,
// computes their ratio with a confidence interval, and formats result tables.
//
// It generates no load and sets no goals. It runs only on Linux, because it reads /proc.
package harness
