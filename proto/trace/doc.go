// Package trace defines the tracing types that all packages share: Context, which identifies a span
// of a sampled trace as in W3C Trace Context; Span, a plain data structure; and the span and
// attribute names that docs/monitoring.md lists.
//
// It does not sample, store or export spans, and it does not read the clock. Each instrumented
// package declares a Tracer interface for that, which node/tracing implements. The simulator has no
// tracer.
//
// A Span is owned by one goroutine at a time and is passed along with the message that it traces.
// After End, the tracer owns it and it is immutable. A nil *Span stands for an untraced operation.
// Its methods do nothing, so callers need no nil checks.
package trace
