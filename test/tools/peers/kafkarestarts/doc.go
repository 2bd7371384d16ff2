// Command kafkarestarts measures a rolling restart of a consumer group under load, against any
// Kafka-compatible server, including Apache Kafka and multiraftd. It reports how long the first
// member waited for its first record, and the end-to-end latency of records during the rebalances.
//
// Each record carries its creation time, and all clients run in this process, so only one clock is
// involved.
//
// It starts no servers; test/peers does.
package main
