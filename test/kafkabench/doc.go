// Package kafkabench holds the shared parts of the benchmarks that measure multiraftd and Apache
// Kafka through the Kafka protocol: test/kafkacomparison, test/compactionbench and
// test/transactionbench. It runs three servers of either system on loopback, with or without TLS,
// creates topics, saves CPU profiles and formats result tables.
//
// It generates no load and sets no goals.
package kafkabench
