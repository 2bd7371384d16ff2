// Package mirror measures `mrctl mirror` with one Apache Kafka broker as the source: the catch-up
// rate, the lag, the copier's memory, and the pause that a promotion causes for a producer.
//
//	make bench CASE=mirror ARGS='-cases lag,promote'
//
// docs/internals/benchmark-methods.md describes the cases.
package mirror
