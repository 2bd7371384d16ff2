// Package recovery plans and applies disaster recovery for a cluster in which some Raft groups have
// permanently lost a majority of their disks.
//
//	each surviving store --BuildReport--> Report --+
//	                                               +--BuildPlan--> Plan --> each surviving store
//	the list of lost nodes ------------------------+
//
// The surviving nodes must reach the same decision without a network. A Plan is therefore a pure
// function of the reports and the list of lost nodes. Its RecoveryNumber contains a hash of both.
// Nodes with different recovery numbers reject each other.
//
// # What survives
//
// A Raft group's newest replica is the surviving one with the highest last log term, and then the
// longest log. By leader completeness and log matching, it has every entry that any survivor knows
// to be committed. All records below the highest offset that a survivor knows to be committed are
// therefore kept, although their transaction may be aborted.
//
// A write that only the lost nodes stored usually leaves no trace. There are two kinds of evidence
// that records were lost. One is a consumer group's committed offset beyond the end of the log. The
// other is a replica that knows of more committed records than the newest replica has, which can
// happen only if a disk loses synced data.
//
// # How Raft groups are recovered
//
// A Raft group that lost its majority continues from its newest replica, which becomes its only
// member and keeps its whole log. A Raft group with no surviving replica is recreated empty,
// starting at the highest committed consumer offset. Terms rise by RecoveryTermIncrement, above any
// that was in use, which lets Kafka clients detect the truncation. A consumer offset beyond the new
// end of the log is reset to that end, whether it is committed or pending in a transaction.
//
// An open transaction is aborted if its coordinator, or a Raft group that it wrote to, has lost its
// majority. A coordinator that has lost its majority also fences all its producers. A participant
// that lacks the result of a transaction aborts it, unless the coordinator still has that result to
// send. Plan.AbortedTransactions predicts both kinds of abort.
//
// The metadata Raft group is recovered whenever another Raft group is, because it must learn of the
// recovery first. A coordinator is also recovered if it has offsets to reset or transactions to
// abort. Neither loses data if a majority of its replicas survived. All other Raft groups are
// unchanged.
//
// A node that has lost the end of its journal may have forgotten entries, votes and whole replicas. If
// one takes part, every Raft group is treated as having lost its majority, also those of deleted topics.
//
// The package uses no clock, files or network. It deliberately breaks Raft's safety guarantees: no
// node may use the store during a recovery, and a disk that was declared lost must never be used
// again.
package recovery
