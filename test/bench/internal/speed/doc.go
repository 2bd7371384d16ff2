// Package speed compares this build with another build and with Apache Kafka in the places that limit
// a node's speed: reads by batch size, consumers that follow a producer or use TLS, writes to a cloud
// volume, and the CPU time of each serial stage. `make bench CASE=speed` runs it.
//
// The benchmark has no pass or fail thresholds. test/bench/README.md describes the cases.
package speed
