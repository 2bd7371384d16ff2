package main

import "fmt"

// replicas is the replication factor in every system.
const replicas = 3

// workload is a load that all systems run. system.adapt adjusts it for a system that cannot run it
// unchanged.
type workload struct {
	name       string
	partitions int
	clients    int
	window     int // records in flight, over all clients
	size       int // record size in bytes
}

var workloads = []workload{
	{name: "16B", partitions: 48, clients: 16, window: 16 * 1024, size: 16},
	{name: "1KiB", partitions: 48, clients: 16, window: 16 * 1024, size: 1024},
	{name: "one", partitions: 1, clients: 1, window: 1, size: 16},
	{name: "256clients", partitions: 48, clients: 256, window: 256 * 64, size: 16},
}

// kafkaWorkloads lists the workloads of `make compare-kafka`. The large windows match the default
// limit of the client library.
var kafkaWorkloads = []workload{
	{name: "kafka-100B", partitions: 48, clients: 4, window: 40_000, size: 100},
	{name: "kafka-1KiB", partitions: 48, clients: 4, window: 40_000, size: 1024},
	{name: "kafka-one", partitions: 1, clients: 1, window: 1, size: 100},
}

func (w workload) displayName() string { return w.name }

// String describes all parameters of the workload.
func (w workload) String() string {
	return fmt.Sprintf("%d partitions, %d replicas, records of %d B, %d clients, %d records in flight", w.partitions, replicas, w.size, w.clients, w.window)
}
