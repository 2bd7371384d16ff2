package main

import "fmt"

// replicationFactor is the replication factor in every system.
const replicationFactor = 3

// workload describes an append load that every benchmarked system runs.
type workload struct {
	name            string
	partitions      int
	clients         int
	recordsInFlight int // records in flight, over all clients
	recordBytes     int
}

var workloads = []workload{
	{name: "16B", partitions: 48, clients: 16, recordsInFlight: 16 * 1024, recordBytes: 16},
	{name: "1KiB", partitions: 48, clients: 16, recordsInFlight: 16 * 1024, recordBytes: 1024},
	{name: "one", partitions: 1, clients: 1, recordsInFlight: 1, recordBytes: 16},
	{name: "256clients", partitions: 48, clients: 256, recordsInFlight: 256 * 64, recordBytes: 16},
}

// kafkaWorkloads lists the workloads of `make compare-kafka-fsync`. The first two have 40,000
// records in flight, which matches the Kafka client's default limit.
var kafkaWorkloads = []workload{
	{name: "kafka-100B", partitions: 48, clients: 4, recordsInFlight: 40_000, recordBytes: 100},
	{name: "kafka-1KiB", partitions: 48, clients: 4, recordsInFlight: 40_000, recordBytes: 1024},
	{name: "kafka-one", partitions: 1, clients: 1, recordsInFlight: 1, recordBytes: 100},
}

func (w workload) displayName() string { return w.name }

// String describes all parameters of the workload.
func (w workload) String() string {
	return fmt.Sprintf("%d partitions, %d replicas, records of %d B, %d clients, %d records in flight",
		w.partitions, replicationFactor, w.recordBytes, w.clients, w.recordsInFlight)
}
