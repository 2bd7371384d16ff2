// Package lag measures the lag of consumer groups and finds its likely cause.
//
// Every 10 s, the [Monitor] on a consumer group's coordinator asks the partition leaders for their
// end offsets, the age of the next uncommitted record, and the members' latest fetches. A [Tracker]
// keeps the result and a few minutes of history, so that metrics and health checks need not query
// other nodes. The history distinguishes a slow consumer from one that has stopped fetching or
// committing.
//
// A node monitors a limited number of committed offsets. It ranks the consumer groups of all its
// coordinators together, so that finished groups do not displace running ones (selection.go).
//
// In a partition with transactions, lag is measured from the first record that a consumer would
// receive, up to the last stable offset. Transaction markers and aborted records before that record
// are not lag. The total lag adds the offsets from there up to the high watermark, which an open
// transaction holds back.
//
// The fetch and append handlers call [RecordFetch] and [RecordTracedAppend]. With that information,
// the trace of a sampled append also gets spans for its consumers' fetches and offset commits.
//
// The package reaches coordinators and other nodes only through [Cluster].
package lag
