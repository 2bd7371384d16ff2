package actors

import (
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore/leadership"
	"github.com/multiraftd/multiraftd/raftcore/measure"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// Counters holds the metrics of a node's actors. They never affect behavior.
type Counters struct {
	// Nanos returns monotonic time in nanoseconds. If it is nil, no durations are measured. Use it
	// only for metrics: an actor's behavior must depend only on its messages.
	Nanos func() int64

	Proposals              atomic.Uint64
	Entries                atomic.Uint64 // Raft entries proposed
	Iterations             atomic.Uint64 // iterations of the replicas' event loops
	Readies                atomic.Uint64 // Raft Ready structs processed
	Applied                atomic.Uint64 // Raft entries applied
	Undecodable            atomic.Uint64 // committed entries that could not be decoded
	UnknownMember          atomic.Uint64 // messages dropped because the recipient is not a member
	LeaderStarts           atomic.Uint64 // elections won
	LeaderExits            atomic.Uint64 // times a follower learned that its leader had exited
	Quiescings             atomic.Uint64 // times an idle replica was quiesced
	QuietEnds              atomic.Uint64 // times a quiesced replica woke
	LeaderMessagesHeld     atomic.Uint64 // heartbeats and appends dropped during a disk stall
	Changes                atomic.Uint64 // membership changes proposed
	Transfers              atomic.Uint64 // leadership transfers started
	TransfersLost          atomic.Uint64 // leadership transfers that failed
	StallHandovers         atomic.Uint64 // leadership transfers caused by a disk stall
	Truncations            atomic.Uint64 // retention commands proposed
	Discards               atomic.Uint64 // Raft log truncations
	EntriesRepaired        atomic.Uint64
	AppendsDroppedForSpace atomic.Uint64 // appends dropped because the disk was nearly full
	ControllerCommands     atomic.Uint64
	ControllerTransfers    atomic.Uint64
	Commits                atomic.Uint64 // batches that the LogWriter committed to the store
	Syncs                  atomic.Uint64 // fsyncs
	SyncedAppends          atomic.Uint64 // Raft log writes that required an fsync
	WriteFailures          atomic.Uint64
	Rebalances             atomic.Uint64 // consumer group rebalances

	SnapshotsAnnounced atomic.Uint64 // snapshot transfers that Raft requested
	SnapshotsSent      atomic.Uint64
	SnapshotsFailed    atomic.Uint64
	SnapshotsBegun     atomic.Uint64 // snapshots that replicas started to receive
	SnapshotChunks     atomic.Uint64
	ChunksRefused      atomic.Uint64 // snapshot chunks rejected as invalid
	SnapshotsInstalled atomic.Uint64
	SnapshotsDropped   atomic.Uint64 // received snapshots discarded without installing
	Discarded          atomic.Uint64 // entries removed by Raft log truncations

	Elections, TermChanges atomic.Uint64

	TransfersByReason [leadership.ReasonCount]atomic.Uint64

	Compaction   CompactionCounters
	Transactions transaction.Counters

	// Latency of the appends proposed on this node, by stage, with one observation per append.
	StageQueue, StageFsync, StageCommit, StageApply measure.Durations

	EntryAppends measure.Counts    // appends merged into each entry
	Replication  measure.Durations // from sending entries to a follower until it acknowledges
	LogWrite     measure.Durations // from queuing a log write until it is durable
	Apply        measure.Durations // time to apply one batch of committed entries
	Leaderless   measure.Durations // periods in which a replica knew no leader
	Snapshot     measure.Durations // from starting a snapshot transfer until it is installed

	Sync        measure.Durations // time of one commit with an fsync
	SyncEntries measure.Counts    // Raft entries per fsync
	CommitBytes measure.Bytes

	// QueueWrites and QueueBytes measure the LogWriter's unfinished writes.
	QueueWrites, QueueBytes atomic.Int64
}

// nowNanos returns the monotonic time in nanoseconds, or 0 if durations are not measured.
func (c *Counters) nowNanos() int64 {
	if c.Nanos == nil {
		return 0
	}
	return c.Nanos()
}

// observeSince records in d the time elapsed since startNanos, a result of nowNanos.
func (c *Counters) observeSince(d *measure.Durations, startNanos int64) {
	if c.Nanos != nil {
		d.Observe(c.Nanos() - startNanos)
	}
}

// updateQueueGauges adds writes to the gauges of the LogWriter's queue. Negative numbers remove them.
func (c *Counters) updateQueueGauges(writes, bytes int) {
	c.QueueWrites.Add(int64(writes))
	c.QueueBytes.Add(int64(bytes))
}

// EachHistogram calls f for every histogram.
func (c *Counters) EachHistogram(f func(name, label, value, help string, r measure.Reading)) {
	for _, s := range []struct {
		name string
		d    *measure.Durations
	}{{"queue", &c.StageQueue}, {"fsync", &c.StageFsync}, {"commit", &c.StageCommit}, {"apply", &c.StageApply}} {
		f("append_stage_duration_seconds", "stage", s.name,
			"Append latency on the leader, by stage. queue: from accepting the append to proposing it to "+
				"Raft. fsync: from the proposal to the leader's fsync. commit: "+
				"from the proposal to fsync on a majority. "+
				"apply: from commit to apply.", s.d.Read())
	}

	f("replica_entry_appends", "", "",
		"Number of client appends and internal commands batched into each Raft log entry.", c.EntryAppends.Read())
	f("replica_replication_duration_seconds", "", "",
		"Time from sending Raft entries to a follower until the follower has fsynced them. "+
			"Only one message per follower is timed at a time.", c.Replication.Read())
	f("replica_write_duration_seconds", "", "",
		"Time from queuing a Raft log write until it is durable on this node, for leaders and followers.",
		c.LogWrite.Read())
	f("replica_apply_duration_seconds", "", "", "Time to apply one batch of committed Raft entries in memory.",
		c.Apply.Read())
	f("replica_leaderless_duration_seconds", "", "",
		"Duration of each period in which a replica on this node had no known leader.", c.Leaderless.Read())
	f("replica_snapshot_duration_seconds", "", "",
		"Time from the start of a snapshot transfer until the follower has installed the snapshot.", c.Snapshot.Read())
	f("log_sync_duration_seconds", "", "",
		"Time to write and fsync one batch of log writes. All Raft groups on the node share a batch.", c.Sync.Read())
	f("log_sync_entries", "", "", "Number of Raft entries written per fsync, across all Raft groups.",
		c.SyncEntries.Read())
	f("log_commit_size_bytes", "", "",
		"Size of the keys and values in each batch of log writes, across all Raft groups.", c.CommitBytes.Read())
}

// Each calls f for every counter.
func (c *Counters) Each(f func(name, label, value, help string, v uint64)) {
	f("replica_proposals_total", "", "",
		"Client appends and internal commands that leaders on this node proposed to Raft.", c.Proposals.Load())
	f("replica_entries_proposed_total", "", "",
		"Raft log entries proposed by leaders on this node. One entry can hold many appends.", c.Entries.Load())
	f("replica_iterations_total", "", "", "Event loop iterations of the replicas on this node.", c.Iterations.Load())
	f("replica_readies_total", "", "", "Batches of work (etcd/raft Ready structs) processed by replicas on this node.",
		c.Readies.Load())
	f("replica_entries_applied_total", "", "", "Committed Raft entries applied by replicas on this node.",
		c.Applied.Load())
	f("replica_entries_undecodable_total", "", "",
		"Committed Raft entries that were rejected because they could not be decoded.", c.Undecodable.Load())
	f("replica_messages_without_member_total", "", "",
		"Raft messages dropped because the recipient is not a member of the Raft group.", c.UnknownMember.Load())
	f("replica_leader_starts_total", "", "", "Leader elections won by replicas on this node.", c.LeaderStarts.Load())
	f("replica_elections_total", "", "", "Leader elections started by replicas on this node.", c.Elections.Load())
	f("replica_term_changes_total", "", "", "Raft term changes seen by replicas on this node.", c.TermChanges.Load())
	f("replica_leaders_gone_total", "", "",
		"Times a replica on this node stopped following its leader because the leader's process had exited.",
		c.LeaderExits.Load())
	f("replica_quiet_starts_total", "", "",
		"Times an idle replica on this node was quiesced (paused its Raft heartbeats and timers).",
		c.Quiescings.Load())
	f("replica_quiet_ends_total", "", "",
		"Times a quiesced (idle) replica on this node resumed its Raft heartbeats and timers.", c.QuietEnds.Load())
	f("kafka_rebalances_total", "", "", "Consumer group rebalances on this node's coordinators.", c.Rebalances.Load())
	f("replica_leader_messages_held_total", "", "",
		"Raft heartbeat and append messages that leaders on this node did not send because no fsync had completed "+
			"within an election timeout.", c.LeaderMessagesHeld.Load())
	f("replica_membership_changes_total", "", "", "Raft membership changes proposed by leaders on this node.",
		c.Changes.Load())
	f("replica_transfers_total", "", "", "Leadership transfers started by leaders on this node.", c.Transfers.Load())
	for why := range leadership.ReasonCount {
		f("leader_transfers_total", "reason", why.String(),
			"Leadership transfers started by leaders on this node, by reason.", c.TransfersByReason[why].Load())
	}
	f("replica_transfers_failed_total", "", "",
		"Leadership transfers that failed because the target replica did not become leader.", c.TransfersLost.Load())
	f("replica_snapshots_announced_total", "", "", "Snapshot transfers requested by leaders on this node.",
		c.SnapshotsAnnounced.Load())
	f("replica_snapshots_ended_total", "result", "installed",
		"Finished snapshot transfers from leaders on this node, by result.", c.SnapshotsSent.Load())
	f("replica_snapshots_ended_total", "result", "failed",
		"Finished snapshot transfers from leaders on this node, by result.", c.SnapshotsFailed.Load())
	f("replica_snapshots_begun_total", "", "", "Snapshots that replicas on this node started to receive.",
		c.SnapshotsBegun.Load())
	f("replica_snapshot_chunks_total", "", "", "Chunks of Raft snapshots that this node received and wrote to disk.",
		c.SnapshotChunks.Load())
	f("replica_snapshot_chunks_refused_total", "", "",
		"Snapshot chunks that this node rejected because their content was invalid.", c.ChunksRefused.Load())
	f("replica_snapshots_installed_total", "", "", "Snapshots installed by replicas on this node.",
		c.SnapshotsInstalled.Load())
	f("replica_snapshots_dropped_total", "", "",
		"Fully or partly received snapshots that this node discarded without installing them.",
		c.SnapshotsDropped.Load())
	f("replica_entries_discarded_total", "", "",
		"Applied Raft entries that replicas on this node discarded to limit the size of their logs.",
		c.Discarded.Load())
	f("replica_stall_handovers_total", "", "", "Leadership transfers that this node started because its disk was "+
		"stalled (no fsync completed within an election timeout).", c.StallHandovers.Load())
	f("replica_truncations_proposed_total", "", "",
		"Raft proposals to delete old records for retention, made by partition leaders on this node.",
		c.Truncations.Load())
	f("replica_entries_repaired_total", "", "",
		"Corrupt log entries on this node that were replaced with a copy from another node.", c.EntriesRepaired.Load())
	f("replica_log_discards_total", "", "",
		"Raft log compactions: times a replica on this node discarded the oldest entries of its Raft log.",
		c.Discards.Load())
	f("replica_appends_short_of_space_total", "", "",
		"Raft append messages that followers on this node did not store because the disk was nearly full.",
		c.AppendsDroppedForSpace.Load())
	f("controller_commands_total", "", "",
		"Commands that the controller on this node proposed to the metadata Raft group.", c.ControllerCommands.Load())
	f("controller_transfers_total", "", "", "Leadership transfers requested by the controller on this node.",
		c.ControllerTransfers.Load())
	f("log_commits_total", "", "", "Write batches stored in the Raft logs on this node, with or without an fsync. "+
		"One batch combines the writes of many Raft groups.", c.Commits.Load())
	f("log_syncs_total", "", "",
		"Fsyncs requested for Raft log writes on this node. "+
			"One fsync covers a batch of writes from many Raft groups.", c.Syncs.Load())
	f("log_synced_appends_total", "", "", "Raft log writes on this node that required an fsync. "+
		"A write can hold many entries, and many writes can share one fsync.", c.SyncedAppends.Load())
	f("log_write_failures_total", "", "",
		"Raft log writes that failed on this node. The node stops after the first failure.", c.WriteFailures.Load())
}

// CompactionCounters holds a node's log compaction metrics.
type CompactionCounters struct {
	Passes, Failures                        atomic.Uint64
	BytesRead, BytesWritten, RecordsRemoved atomic.Uint64
	// PartitionsDue counts the partitions whose compaction pass is waiting or running. DelaySeconds
	// is the time since the oldest of these passes became due.
	PartitionsDue, DelaySeconds atomic.Int64
}

// Each calls f for every counter.
func (c *CompactionCounters) Each(f func(name, label, value, help string, v uint64)) {
	f("compaction_passes_total", "", "", "Log compaction passes completed on partitions that this node leads.",
		c.Passes.Load())
	f("compaction_failures_total", "", "",
		"Log compaction passes on this node that stopped with an error, such as a full disk or corrupt data.",
		c.Failures.Load())
	f("compaction_read_bytes_total", "", "", "Bytes of record batches that log compaction read on this node.",
		c.BytesRead.Load())
	f("compaction_written_bytes_total", "", "", "Bytes that log compaction on this node wrote to Raft logs, "+
		"before replication. --compaction-rate limits their rate.", c.BytesWritten.Load())
	f("compaction_removed_records_total", "", "",
		"Superseded records and expired tombstones that log compaction removed from partitions "+
			"that this node leads.", c.RecordsRemoved.Load())
}
