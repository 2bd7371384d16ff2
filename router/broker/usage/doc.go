// Package usage records the load that each user and client ID puts on a node, ranks them for
// "mrctl top", and charges their request time to the quota request_percentage.
//
// Request time estimates CPU time. A goroutine's elapsed time would be useless for that: it includes
// the waits for records, for Raft and for a CPU, so a busy node would throttle its innocent clients.
// Only compression and decompression are timed, because their cost does not follow from the size.
//
// A Kafka connection's cost is charged after its login, when the user is known. Its first request
// waits for the quota, so that reconnecting does not evade it.
package usage
