// Package traffic counts the records that clients produce to and consume from a node's replicas.
//
// An append or a fetch adds to the meter of its replica, and takes no lock that another partition uses.
// A meter that gets its first count puts itself on a lock-free list. The [Tracker] empties that list
// periodically and before each report, so an idle partition costs nothing, and the counts of a deleted
// replica are not lost.
//
// The Tracker keeps three things: totals by topic and by user for the metrics, recent rates by
// partition, and the time at which each client has last used a topic. The node stores those times
// in the cluster's metadata. A file on each node would be lost with the node, and a write to the
// partition would wake it.
package traffic
