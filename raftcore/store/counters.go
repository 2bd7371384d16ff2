package store

import (
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore/measure"
)

// Counters holds the metrics of a KV since it was opened.
type Counters struct {
	Commits            atomic.Uint64 // batches committed
	SyncedCommits      atomic.Uint64 // batches committed with an fsync
	CommittedOps       atomic.Uint64 // operations in committed batches
	CommittedBytes     atomic.Uint64 // bytes of keys and values in committed batches
	CommitFailures     atomic.Uint64 // commits that returned an error
	ViewsOpened        atomic.Uint64 // read views opened
	WriteStalls        atomic.Uint64 // times that Pebble stalled writes
	ReclaimedKeyRanges atomic.Uint64 // deleted key ranges compacted to free disk space
	WrittenBytes       atomic.Uint64 // bytes written to all files

	FsyncLatency measure.Durations // fsync latency of journal segments and WAL files
}

// EachHistogram calls f for every histogram.
func (c *Counters) EachHistogram(f func(name, label, value, help string, r measure.Reading)) {
	f("store_fsync_duration_seconds", "", "", "Duration of each fsync of the files that hold this node's Raft logs.",
		c.FsyncLatency.Read())
}

// Each calls f for each counter. The names do not include the prefix that the metrics exporter
// adds. These counters have no labels, so f's label and value arguments are empty.
func (c *Counters) Each(f func(name, label, value, help string, v uint64)) {
	for _, m := range []struct {
		name, help string
		v          *atomic.Uint64
	}{
		{"store_commits_total", "Write batches committed to this node's storage engine.", &c.Commits},
		{"store_syncs_total", "Write batches committed to this node's storage engine with an fsync.", &c.SyncedCommits},
		{"store_ops_total", "Set and delete operations committed to the key-value store.", &c.CommittedOps},
		{"store_committed_bytes_total", "Bytes of keys and values committed to this node's storage engine.",
			&c.CommittedBytes},
		{"store_commit_failures_total", "Write batches that this node's storage engine failed to commit.",
			&c.CommitFailures},
		{"store_views_total", "Point-in-time read snapshots opened on the key-value store.", &c.ViewsOpened},
		{"store_write_stalls_total",
			"Times the embedded key-value database (Pebble) paused writes until its flushes or compactions caught up.",
			&c.WriteStalls},
		{"store_reclaims_total", "Compactions of deleted key ranges to reclaim disk space.", &c.ReclaimedKeyRanges},
		{"store_written_bytes_total",
			"Bytes that this node's storage engine wrote to disk, including data rewritten by compaction.",
			&c.WrittenBytes},
	} {
		f(m.name, "", "", m.help, m.v.Load())
	}
}

// RecordCommit counts the result of a KV.Commit.
func (c *Counters) RecordCommit(b *Batch, sync bool, err error) {
	if err != nil {
		c.CommitFailures.Add(1)
		return
	}

	c.Commits.Add(1)
	c.CommittedOps.Add(uint64(len(b.Ops())))
	c.CommittedBytes.Add(uint64(b.Bytes()))
	if sync {
		c.SyncedCommits.Add(1)
	}
}
