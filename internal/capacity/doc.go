// Package capacity divides a node's memory, and describes the limits that fill up over time.
//
// [Shares] is the only place that assigns memory. A component that holds state for clients compares
// an estimate of its size with its share, and reports the result as a [Usage]. Health and the metrics
// treat all usages alike.
package capacity
