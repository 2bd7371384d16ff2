// Package tracing implements the tracer that nodes and mrctl use outside the simulator. It samples,
// timestamps, stores and exports spans.
//
//	caller --Start, End--> Tracer --+--> Ring (recent traces, for GetTrace)
//	                                +--> OpenTelemetry SDK --OTLP--> collector
//
// Sampling is head-based and parent-based: a request that carries a sampled trace context is
// traced. Appends without a context are sampled by ratio. Rare operations (elections, membership
// changes, snapshots, replica moves) are always sampled, up to a rate limit.
//
// A transaction joins its producer's trace if a sampled append is its first write to a partition.
// Otherwise its coordinator samples it by ratio. Only the coordinator's leader holds the context, so
// a leader change ends the trace.
//
// The package does not interpret spans and never blocks its callers. The ring is bounded, and the
// exporter drops spans when its queue is full.
//
// The only goroutines are those of the SDK's batch processor and exporter. They run until Close, if
// an exporter is configured.
package tracing
