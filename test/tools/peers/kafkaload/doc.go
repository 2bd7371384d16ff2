// Command kafkaload runs mrbench's workload against any Kafka-compatible server, including Apache
// Kafka and multiraftd. Each client is an idempotent franz-go producer with acks=all, no
// compression, and batches as large as Kafka allows. With "read" as its first argument, it instead
// reads all partitions from the beginning and reports the throughput.
//
// It starts no servers; test/peers does.
package main
