package actors

import (
	"errors"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/compaction"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// CompactedStateMachine is a Machine whose records can be compacted by key.
type CompactedStateMachine interface {
	Machine
	Summary() partition.Summary
	HasTombstonesToExpire() bool
	// TakeHeldEntries returns the Raft entries that log truncation must keep, and those that the
	// machine has released since the previous call.
	TakeHeldEntries() store.HeldEntries
}

// CompactionJob asks the node's cleaner (internal/cleaner) to run one compaction pass over a
// partition, if a pass is due. The job ends through shared flags instead of messages, so that a
// quiesced Raft group does not wake when there is nothing to do.
type CompactionJob struct {
	Group     raftcore.GroupID
	Replica   *actor.PID
	Voters    []raftcore.NodeID
	Policy    compaction.Policy // the replica cancels the job if the policy changes
	NowMillis int64             // the voters' agreed time when the job was created

	canceled, finished, failed atomic.Bool
	recheckAtMillis            atomic.Int64
}

// Cancel abandons the job. The cleaner drops it at its next message.
func (j *CompactionJob) Cancel() { j.canceled.Store(true) }

// Canceled reports whether the replica has abandoned the job.
func (j *CompactionJob) Canceled() bool { return j.canceled.Load() }

// Finish ends the job. The replica creates its next job at recheckAtMillis, or earlier if the
// partition grows.
func (j *CompactionJob) Finish(recheckAtMillis int64) {
	j.recheckAtMillis.Store(recheckAtMillis)
	j.finished.Store(true)
}

// Fail ends the job after an error. The replica creates no job before retryAtMillis.
func (j *CompactionJob) Fail(retryAtMillis int64) {
	j.failed.Store(true)
	j.Finish(retryAtMillis)
}

// Result reports whether the job has ended, and returns the time that was passed to Finish.
func (j *CompactionJob) Result() (recheckAtMillis int64, finished bool) {
	finished = j.finished.Load()
	return j.recheckAtMillis.Load(), finished
}

// ProposeReplacement asks the leader to propose the next commands of a job. The leader either
// responds to Cleaner with ReplacementStored, or cancels the job.
type ProposeReplacement struct {
	Job      *CompactionJob
	Payloads [][]byte
	Cleaner  *actor.PID
}

// ReplacementStored reports that views of the store show the results of a ProposeReplacement.
type ReplacementStored struct {
	Job *CompactionJob
	// Accepted is the number of leading commands that took effect. The others were refused, because
	// the partition had changed or the leader was overloaded.
	Accepted int
}

// CompactionCounters holds the metrics of a node's cleaner.
type CompactionCounters struct {
	Passes, Failures                        atomic.Uint64
	BytesRead, BytesWritten, RecordsRemoved atomic.Uint64
	// PartitionsDue counts the partitions whose pass is waiting or running. DelaySeconds is the
	// time since the oldest of these passes became due.
	PartitionsDue, DelaySeconds atomic.Int64
}

// Each calls f for every counter.
func (c *CompactionCounters) Each(f func(name, label, value, help string, v uint64)) {
	f("compaction_passes_total", "", "", "Log compaction passes completed on partitions that this node leads.", c.Passes.Load())
	f("compaction_failures_total", "", "", "Log compaction passes on this node that stopped with an error, such as a full disk or corrupt data.", c.Failures.Load())
	f("compaction_read_bytes_total", "", "", "Bytes of record batches that log compaction read on this node.", c.BytesRead.Load())
	f("compaction_written_bytes_total", "", "", "Bytes that log compaction on this node wrote to Raft logs, before replication. --compaction-rate limits their rate.", c.BytesWritten.Load())
	f("compaction_removed_records_total", "", "", "Superseded records and expired tombstones that log compaction removed from partitions that this node leads.", c.RecordsRemoved.Load())
}

// compactionScheduler creates compaction jobs on a partition's leader, and proposes their commands.
// It does no I/O.
type compactionScheduler struct {
	*sharedState
	proposer        *proposer
	settingsChecker *retentionSettingsChecker

	ticksUntilCheck int
	job             *CompactionJob // the latest job, or nil if it was canceled
	rowBytesAtJob   int64          // the partition's uncompacted bytes when job was created

	// inPass is set from a job's first command until the check after its last. It keeps the Raft
	// group awake, so that a pass that follows immediately does not wait for a quiesced leader.
	inPass bool

	// unconfirmed holds commands that wait until the leader has confirmed its settings. The pass
	// pauses instead of ending, because a tool may send the same settings more often than a pass
	// can complete.
	unconfirmed *ProposeReplacement

	pending            *ProposeReplacement // the commands in progress, or nil
	answered, accepted int                 // how many of them have a result, and took effect
	lastAppliedAt      raftcore.Index      // the last of their entries that was applied, or 0
	storedIndex        raftcore.Index      // the applied index that views of the store show
}

// advanceTicks creates a job if the partition may need a pass. It checks once per election timeout,
// because a busy partition can grow by hundreds of megabytes between two retention checks.
func (c *compactionScheduler) advanceTicks(ticks int) {
	if c.ticksUntilCheck -= ticks; c.ticksUntilCheck > 0 {
		return
	}
	c.ticksUntilCheck = min(c.cfg.ElectionTicks, c.cfg.RetentionTicks)
	if c.job != nil && c.job.finished.Load() {
		c.inPass, c.unconfirmed = false, nil
	}
	if !c.cfg.Compaction.Enabled || c.leaderTerm == 0 || c.pending != nil || c.cfg.Compact == nil || !c.cfg.Gate.Version().Has(raftcore.FeatureCompaction) {
		return
	}
	records, ok := c.stateMachine.(CompactedStateMachine)
	if !ok {
		return
	}
	s, now := records.Summary(), c.timeFromVoterClocks()
	isClean := s.DirtyStart() == s.HighWatermark && !records.HasTombstonesToExpire()
	if isClean || !now.Agreed || !c.needsNewJob(s.RowBytes, now.Millis) {
		return
	}
	c.job = &CompactionJob{Group: c.cfg.Group, Replica: c.selfPID, Voters: c.cfg.Board.Load().Voters, Policy: c.cfg.Compaction, NowMillis: now.Millis}
	c.rowBytesAtJob = s.RowBytes
	c.cfg.Compact(c.job)
}

func (c *compactionScheduler) needsNewJob(rowBytes, nowMillis int64) bool {
	if c.job == nil {
		return true
	}
	recheckAtMillis, finished := c.job.Result()
	return finished && (nowMillis >= recheckAtMillis || !c.job.failed.Load() && rowBytes-c.rowBytesAtJob >= c.cfg.Compaction.RecheckBytes())
}

// cancelJob abandons the current job, because the leadership or the policy has changed. A
// command that is already proposed still completes.
func (c *compactionScheduler) cancelJob() {
	if c.job != nil {
		c.job.Cancel()
		c.job, c.inPass, c.unconfirmed = nil, false, nil
	}
}

func (c *compactionScheduler) setPolicy(p compaction.Policy) {
	if p != c.cfg.Compaction {
		c.cfg.Compaction = p
		c.cancelJob()
	}
}

func (c *compactionScheduler) propose(m *ProposeReplacement) {
	if m.Job == c.job {
		c.unconfirmed, c.inPass = m, true
		c.proposeIfConfirmed()
	}
}

// proposeIfConfirmed proposes the waiting commands, unless the job's policy may be out of date.
func (c *compactionScheduler) proposeIfConfirmed() {
	m := c.unconfirmed
	if m == nil || !c.settingsChecker.checkOrRequestConfirmation() {
		return
	}
	// The timestamp of the entry that completes a pass starts the retention of tombstones.
	if !c.timeFromVoterClocks().Agreed {
		c.cancelJob()
		return
	}
	c.pending, c.answered, c.accepted, c.lastAppliedAt, c.unconfirmed = m, 0, 0, 0, nil
	for _, payload := range m.Payloads {
		c.proposer.queuedProposals = append(c.proposer.queuedProposals, &Propose{Payload: payload, Reply: c, Term: c.leaderTerm, isReplacement: true})
	}
}

// Proposed implements ProposeReply.
func (c *compactionScheduler) Proposed(res ProposeResult) {
	switch v := res.Outcome.Verdict; {
	case res.Err == nil && v == raftcore.Accepted:
		c.accepted, c.lastAppliedAt = c.accepted+1, res.EntryPosition.Index
	case res.Err == nil && v == raftcore.Refused:
		c.lastAppliedAt = res.EntryPosition.Index
	case errors.Is(res.Err, ErrOverloaded): // the cleaner repeats the command
	case res.Err == nil || errors.Is(res.Err, ErrPayloadTooLarge):
		c.cfg.Counters.Compaction.Failures.Add(1)
		c.cfg.Logger.Error("compaction command was rejected", "group", c.cfg.Group, "at", res.EntryPosition.Index, "err", res.Err)
		c.ticksUntilCheck = c.cfg.MinuteTicks
		c.cancelJob()
	default:
		c.cancelJob()
	}
	c.answered++
	c.onStateStored(c.storedIndex)
}

// onStateStored lets the cleaner continue once the store shows the results of its commands.
func (c *compactionScheduler) onStateStored(appliedIndex raftcore.Index) {
	c.storedIndex = appliedIndex
	if c.pending != nil && c.answered == len(c.pending.Payloads) && appliedIndex >= c.lastAppliedAt {
		c.rootContext.Send(c.pending.Cleaner, &ReplacementStored{Job: c.pending.Job, Accepted: c.accepted})
		c.pending = nil
	}
}

func (c *compactionScheduler) hasPendingWork() bool { return c.pending != nil || c.inPass }

func (c *compactionScheduler) shutdown() { c.cancelJob() }
