// Package trace implements "mrctl trace", which fetches a trace from the nodes or from Jaeger and
// draws its spans as a timeline.
package trace
