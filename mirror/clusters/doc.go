// Package clusters holds the operations on both clusters of a mirror that the copier and the
// operator's commands share, so that both reach the same result from the same facts.
//
// A [Pair] holds the two clients. Its methods compare a partition with its source, by the last
// records ([Pair.Compare]) or by all of them ([LogScan]), and copy settings, committed offsets and
// queues. [Pair.PlanCopy] decides whether records may be copied at all. A [Filter] selects topics and
// consumer groups, and [Diagnose] chooses the remedy for an error.
//
// The package runs nothing in the background. Code that only the copier or only the commands need
// belongs in package copier or mirror.
package clusters
