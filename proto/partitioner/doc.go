// Package partitioner maps a record key to a partition in the same way as Kafka's Java client.
// librdkafka does the same only with partitioner=murmur2_random; by default it uses CRC32.
package partitioner
