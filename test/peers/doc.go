// Command peers benchmarks multiraftd against NATS JetStream, etcd, dragonboat and Apache Kafka.
// For each workload it runs every system once per round, in rotating order. Each run starts three
// new servers with empty data on this machine. Each system is driven through its own Go client by
// the same load generator (cmd/mrbench/load), so the number of clients, records in flight, record
// sizes and partition order are equal. The output has the medians, and each system's settings and
// durability guarantee. It also has the throughput ratio of multiraftd to each system, paired by
// round, with its 95% confidence interval.
//
//	bin/compare -rounds 1 -duration 2s -workloads 16B -systems multiraftd,nats-always
//
// `make compare-kafka-fsync` compares multiraftd with Apache Kafka over the Kafka protocol, using
// the same client for both. Its table also shows the servers' CPU and memory use, and the read
// throughput.
//
// `make compare` builds what it needs. The other systems are separate modules under
// test/tools/peers, so multiraftd does not depend on them. Servers and clients share one machine,
// so the ratios do not predict results on other hardware. The command has no pass or fail
// thresholds.
package main
