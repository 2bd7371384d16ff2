// Package registry measures the schema registry's latency, and the time and memory that a node
// needs to load its schemas. docs/internals/benchmark-methods.md describes the method.
package registry
