// Package recent shares the last applied entries of each partition with its consumers, within one memory
// budget per node. partition.Recent has the rules of the reads, and this package adds locks and eviction.
package recent
