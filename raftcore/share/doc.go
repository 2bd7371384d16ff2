// Package share implements the delivery state of share groups (queues) within one partition. It has
// no clock, goroutine or I/O.
//
// # Replicated state
//
// State is part of the partition's state machine. For each subscription it stores an end offset,
// and the ranges below that offset that are unfinished or dead. All other offsets below the end are
// finished, and all offsets from the end on are unfinished. Their distance has no limit, so a
// slow record blocks nothing.
//
// A command names only the offsets that it changes. When it raises the end, Apply records the
// offsets in between as unfinished, so a lost command loses no record. The keys are:
//
//	prefix|0                             IDs of the latest dropped subscriptions
//	prefix|subscription ID               epoch, end offset and Totals
//	prefix|subscription ID|first offset  one Range
//
// As part of the partition, the state needs no share coordinator, moves with snapshots, and rolls
// back together with the log. Dead records are an outbox: a missing or unavailable dead-letter
// topic delays dead letters, and loses none.
//
// # Spilled ranges
//
// Retries, scheduled jobs and dead records each have a window of ranges in memory. The leader proposes
// to spill the others: the dead ones with the highest offsets, and the jobs that are due last. They
// then exist only under these keys, and the header has their counts and bounds:
//
//	spill prefix|subscription ID|kind|0|end offset             one Range
//	spill prefix|subscription ID|kind|1|due time|first offset  the same, unless it is dead
//
// Apply never reads the store, so the leader reads a spilled range in the background, and the
// command that loads it carries its state. That happens shortly before the range is due, and before
// any other change of its offsets. A spillTurn keeps the reads and changes of a subscription apart.
//
// The price is one more Raft write when a distant job is stored, and one when it is nearly due.
// While any spilled job is delayed, retention treats every offset from the first spilled job on as
// delayed. It then needs only the bounds in the header, and can keep records longer, but never
// shorter.
//
// # Locks
//
// Leader serves requests during one Raft term, and keeps locks in memory. Acquiring and renewing
// write nothing, so after a failover the locked records are delivered again, with the same attempt
// number. Before a planned transfer, HandOver sends the locks through the log. HandOver sends only
// the locks of receipts, because Kafka consumers discard their records when the leader changes.
//
// Acknowledged offsets stay held until their command is applied. A Leader has one command in
// flight, and merges the changes that arrive meanwhile into the next one.
//
// A fetch has three steps, so that the replica never waits for a read: Reserve sets offsets aside,
// Collect reads them on the request's goroutine, and Settle locks the records that were found.
// Settle also stores the due times of the records that Collect found to have a DelayHeader. With a
// BatchCache, only the first fetch from a batch processes all of its records.
//
// # Retention
//
// The age of an unfinished job counts from its due time. The state has that time only once a fetch has reached
// the job, so the partition's leader reads the offsets of Unscanned with FirstDelayed before it deletes them.
//
// # Receipts
//
// A Kafka share session owns its locks. Other clients have no session, and get a signed Receipt for
// each record. A receipt can accept its record even after the lock has expired or the leader has
// changed, because the work is done. To reject a used receipt, each range stores which delivery
// reported its latest failure.
package share
