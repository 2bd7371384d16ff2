// Package schemas is the simulator's workload for the schema registry, with its checks.
//
// Three servers run the product's package registry on a compacted topic. They register, delete and
// look up schemas, and restart with an empty state. Their control flow is a model of package
// registryapi, which has goroutines.
package schemas
