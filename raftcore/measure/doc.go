// Package measure provides the histograms that other packages use for latencies, batch sizes and
// byte sizes.
//
// Recording an observation is two atomic additions. It takes no lock, does not allocate and reads
// no clock; the caller supplies the value. Bucket bounds are fixed per type, so the zero value of a
// histogram is ready to use.
//
// Metric names, labels and export are handled by package node.
package measure
