// Package recovery plans and applies disaster recovery for a cluster in which some Raft groups have
// permanently lost a majority of their disks.
//
//	each surviving store --BuildReport--> Report --+
//	                                               +--BuildPlan--> Plan --> each surviving store
//	the list of lost nodes ------------------------+
//
// The surviving nodes must reach the same decision without a network. A Plan is therefore a pure
// function of the reports and the list of lost nodes, and the recovery number contains a digest of
// both. Nodes with different recovery numbers reject each other.
//
// # What survives
//
// A group's newest replica is the surviving one with the highest last log term, and then the
// longest log. By leader completeness and log matching, it has every entry that any survivor knows
// to be committed. All records below the highest offset that a survivor knows to be committed are
// therefore safe.
//
// Writes that only the lost majority acknowledged are generally undetectable. A consumer group's
// committed offset beyond the end of the log proves that records were lost. So would a replica that
// knows of more committed records than the newest one has, but that cannot happen unless a disk
// loses synced data.
//
// # How groups are recovered
//
// A group that lost its majority continues from its newest replica, which becomes its only member
// and keeps its whole log. A group with no surviving replica is recreated empty, starting at the
// highest committed consumer offset. Terms rise by RecoveryTermIncrement, above any that was in
// use, which lets Kafka clients detect the truncation. Committed offsets beyond the new end of the
// log are reset to it, and so are offsets that are pending in a transaction.
//
// An open transaction is aborted if its coordinator or one of its participants has lost its
// majority. Such a coordinator also fences all its producers.
//
// The metadata group is recovered whenever another group is, because it must learn of the recovery
// first. So is a coordinator that has offsets to reset or transactions to abort. Neither loses data
// if a majority of its replicas survived. All other groups are unchanged.
//
// The package uses no clock, files or network. It deliberately breaks Raft's safety guarantees: no
// node may use the store during a recovery, and a disk that was declared lost must never be used
// again.
package recovery
