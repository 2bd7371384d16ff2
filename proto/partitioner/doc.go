// Package partitioner maps a record key to a partition in the same way as Kafka's default
// partitioner, so that records with the same key go to the same partition from any client.
package partitioner
