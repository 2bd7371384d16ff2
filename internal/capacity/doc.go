// Package capacity divides a node's memory, and describes the limits that fill up over time.
//
// [Shares] is the only place that assigns memory. A component that holds state for clients compares
// an estimate of its size with its share, and reports the result as a [Usage]. Health and the metrics
// treat all usages alike.
//
// # State that clients create
//
// Each kind of state has a limit, and something that removes it:
//
//	State                        Limit            Removed by
//	topic, partition             memory, count    the client or an operator
//	deleted topic                count            the controller, after the undelete period
//	deleted replica's tombstone  one per group    the node, once the topic is purged
//	records                      disk space       retention and compaction
//	consumer group, offset       memory, count    the offset retention, or the topic's purge
//	member, unfinished join      memory, count    the session timeout
//	transactional ID             memory, count    its expiry, earlier near the limit
//	open transaction             count            the transaction timeout
//	producer session             memory, count    its expiry, earlier near the limit
//	ended transaction            memory           the participant, after an hour
//	queue                        count            an operator; the controller, for a queue that
//	                                              a consumer created and whose topics are gone
//	blocked topic name           count            the controller, after 30 days
//	user, ACL, quota, schema     count or bytes   an operator
//	sign-out of the console      count            the first sign-out after 24 hours
//	connection, session          memory           an idle timeout
//
// A queue with a topic never expires, because its next consumer would skip the jobs that arrive
// meanwhile. Only generated transactional IDs expire early, because the oldest ID often belongs to
// a real application that runs rarely.
//
// Only leaders check the limits on groups, IDs and producers: a replica must load and apply
// whatever is committed, and the estimates can change between releases. Each node registers how
// many replicas it can hold, so the metadata state machine can check that limit without a formula
// that must never change. The limit on producers counts a node's replicas together, because a fixed
// part per partition would be tiny. A quarter is still divided evenly, so one topic cannot lock the
// others out.
package capacity
