// Package mirrored is the simulator's workload for a mirrored topic, with its checks.
//
// Two copiers copy a model of a Kafka cluster into the simulated nodes. They make their decisions
// with the product's package convert. Meanwhile a producer and a consumer group move early, and an
// operator may promote the topic at any moment.
//
// The checks use only responses, stored records and the nodes' metadata, so they continue after a
// disaster recovery. The package does not run the goroutines of mirror/copier, or the gRPC layer.
package mirrored
