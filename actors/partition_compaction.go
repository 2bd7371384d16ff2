package actors

import (
	"errors"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors/recent"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/compaction"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// CompactedStateMachine is a Machine whose records can be compacted by key.
type CompactedStateMachine interface {
	Machine
	Summary() partition.Summary
	recent.Machine
	HasTombstonesToExpire() bool
	// TakeEntriesToRetain returns the Raft entries that hold records. Log truncation must
	// not delete those entries. The result also lists the entries that the state machine has
	// released since the previous call.
	TakeEntriesToRetain() store.RetainedEntries
	RangesWithoutUncompactedRecords(store.View, store.IndexRange) ([]store.IndexRange, error)
}

// CompactionJob asks the cleaner (the node's compaction actor, in actors/cleaner) to compact a
// partition once, if compaction is due.
//
// The cleaner reports the end of the job through atomic flags. A message would wake a quiesced
// (idle) Raft group, even when there was nothing to compact.
type CompactionJob struct {
	Group     raftcore.GroupID
	Replica   *actor.PID
	Status    *PublishedStatus  // the leader's status, which lists the current members
	Policy    compaction.Policy // the replica cancels the job if the policy changes
	NowMillis int64             // the time from the voters' clocks when the job was created

	canceled, finished, failed atomic.Bool
	recheckAtMillis            atomic.Int64
}

// Cancel abandons the job. The cleaner (the actor that runs compaction) drops the job when it
// handles its next message.
func (j *CompactionJob) Cancel() { j.canceled.Store(true) }

// Canceled reports whether the replica has abandoned the job.
func (j *CompactionJob) Canceled() bool { return j.canceled.Load() }

// Finish ends the compaction job. The replica creates its next job at the time recheckAtMillis, or
// earlier if the partition grows.
func (j *CompactionJob) Finish(recheckAtMillis int64) {
	j.recheckAtMillis.Store(recheckAtMillis)
	j.finished.Store(true)
}

// Fail ends the job after an error. The replica creates no job before retryAtMillis.
func (j *CompactionJob) Fail(retryAtMillis int64) {
	j.failed.Store(true)
	j.Finish(retryAtMillis)
}

// Result reports whether the compaction job has ended. If it has, recheckAtMillis is the time at
// which the replica should create its next job.
func (j *CompactionJob) Result() (recheckAtMillis int64, finished bool) {
	finished = j.finished.Load()
	return j.recheckAtMillis.Load(), finished
}

// ProposeCompaction asks a partition's leader to propose the next commands of a compaction job.
// Each command replaces a range of records with the compacted records. The leader either sends
// CompactionStored to the Cleaner actor, or cancels the job.
type ProposeCompaction struct {
	Job      *CompactionJob
	Payloads []partition.Command
	Cleaner  *actor.PID
}

var _ Request = (*ProposeCompaction)(nil)

// Fail implements Request. The cleaner needs no reply, because a replica that stops cancels its job.
func (*ProposeCompaction) Fail(error) {}

func (*ProposeCompaction) wakeMode() wakeMode { return wakesUntilServed }

func (m *ProposeCompaction) deliver(r *Replica) {
	if r.partition != nil {
		r.partition.compaction.receiveCommands(m)
	}
}

// CompactionStored notifies the cleaner that the compaction commands in a ProposeCompaction have
// finished, and that their results can be read from the store.
type CompactionStored struct {
	Job *CompactionJob
	// AcceptedCommands is the number of commands that took effect. These are always the first
	// commands in the request. The rest were rejected, because the partition had changed or the
	// leader was overloaded.
	AcceptedCommands int
}

// compactionScheduler creates compaction jobs on a partition's leader, and proposes their commands.
// It does no I/O.
type compactionScheduler struct {
	*partitionHost
	settingsChecker *retentionSettingsChecker

	ticksUntilJobCheck         int
	job                        *CompactionJob // the latest compaction job, or nil if it was canceled
	uncompactedBytesAtJobStart int64          // the partition's uncompacted bytes when job was created

	// compactionInProgress is set while the partition is being compacted, from the job's first
	// command until advanceTicks finds that the job has ended. It prevents the Raft group from
	// quiescing. A quiesced leader ticks rarely, so it would start the next compaction late.
	compactionInProgress bool

	// commandsAwaitingSettings holds compaction commands until the leader has confirmed that its
	// topic settings are current. Compaction pauses during that check instead of being canceled.
	// MirrorMaker, for example, periodically resends unchanged settings, and canceling each time
	// could prevent a long compaction from ever finishing.
	commandsAwaitingSettings *ProposeCompaction

	commandsInFlight *ProposeCompaction // the compaction commands in progress, or nil
	// completedCommandCount counts the commands in commandsInFlight that have a result.
	// acceptedCommandCount counts the commands that took effect.
	completedCommandCount, acceptedCommandCount int
	// lastCommandIndex is the Raft index of the most recently applied command in commandsInFlight,
	// or 0 if none has been applied.
	lastCommandIndex raftcore.Index
	// storedAppliedIndex is the index of the last applied entry whose writes can be read from the
	// store.
	storedAppliedIndex raftcore.Index
}

// advanceTicks creates a compaction job if the partition may need compaction. It checks once per
// election timeout, which is more often than retention is checked. A busy partition can grow by
// hundreds of megabytes between two retention checks.
func (c *compactionScheduler) advanceTicks(ticks int) {
	c.ticksUntilJobCheck -= ticks
	if c.ticksUntilJobCheck > 0 {
		return
	}

	c.ticksUntilJobCheck = min(c.cfg.ElectionTicks, c.cfg.RetentionTicks)
	if c.job != nil && c.job.finished.Load() {
		c.compactionInProgress = false
		c.commandsAwaitingSettings = nil
	}
	if !c.cfg.Compaction.Enabled || c.termAsLeader() == 0 || c.commandsInFlight != nil || c.cfg.Compact == nil {
		return
	}

	records := c.machine
	if records == nil {
		return
	}

	s := records.Summary()
	now := c.timeFromVoterClocks()
	isClean := s.DirtyStart() == s.HighWatermark && !records.HasTombstonesToExpire()
	if isClean || !now.Agreed || !c.needsNewJob(s.RowBytes, now.Millis) {
		return
	}

	c.job = &CompactionJob{
		Group:     c.cfg.Group,
		Replica:   c.pid(),
		Status:    c.cfg.Status,
		Policy:    c.cfg.Compaction,
		NowMillis: now.Millis,
	}

	c.uncompactedBytesAtJobStart = s.RowBytes
	c.cfg.Compact(c.job)
}

func (c *compactionScheduler) needsNewJob(rowBytes, nowMillis int64) bool {
	if c.job == nil {
		return true
	}
	recheckAtMillis, finished := c.job.Result()
	return finished &&
		(nowMillis >= recheckAtMillis ||
			!c.job.failed.Load() && rowBytes-c.uncompactedBytesAtJobStart >= c.cfg.Compaction.RecheckBytes())
}

// cancelJob abandons the current compaction job, for example because the leader or the compaction
// policy has changed. A command that is already proposed still completes.
func (c *compactionScheduler) cancelJob() {
	if c.job != nil {
		c.job.Cancel()
		c.job = nil
		c.compactionInProgress = false
		c.commandsAwaitingSettings = nil
	}
}

func (c *compactionScheduler) setPolicy(p compaction.Policy) {
	if p != c.cfg.Compaction {
		c.cfg.Compaction = p
		c.cancelJob()
	}
}

func (c *compactionScheduler) receiveCommands(m *ProposeCompaction) {
	if m.Job == c.job {
		c.commandsAwaitingSettings = m
		c.compactionInProgress = true
		c.proposeIfSettingsConfirmed()
	}
}

// proposeIfSettingsConfirmed proposes the waiting compaction commands, but only if the leader has
// confirmed that its topic settings are current.
func (c *compactionScheduler) proposeIfSettingsConfirmed() {
	m := c.commandsAwaitingSettings
	if m == nil || !c.settingsChecker.checkOrRequestConfirmation() {
		return
	}

	// Cancel the job if the voters' clocks disagree. Tombstone retention is measured from the
	// timestamp of the compaction's last Raft entry, so a wrong time could remove tombstones too
	// early.
	if !c.timeFromVoterClocks().Agreed {
		c.cancelJob()
		return
	}

	c.commandsInFlight = m
	c.completedCommandCount = 0
	c.acceptedCommandCount = 0
	c.lastCommandIndex = 0
	c.commandsAwaitingSettings = nil

	for _, payload := range m.Payloads {
		c.propose(&Propose{
			Command:             payload,
			Reply:               c,
			Term:                c.termAsLeader(),
			isCompactionCommand: true,
		})
	}
}

// OnProposalResult implements ProposeReply.
func (c *compactionScheduler) OnProposalResult(res ProposeResult) {
	switch v := res.Outcome.Verdict; {
	case res.Err == nil && v == raftcore.Accepted:
		c.acceptedCommandCount = c.acceptedCommandCount + 1
		c.lastCommandIndex = res.EntryPosition.Index
	case res.Err == nil && v == raftcore.Refused:
		c.lastCommandIndex = res.EntryPosition.Index
	case errors.Is(res.Err, ErrOverloaded): // the leader was overloaded; the cleaner will retry
	case res.Err == nil || errors.Is(res.Err, ErrPayloadTooLarge):
		c.cfg.Counters.Compaction.Failures.Add(1)
		c.cfg.Logger.Error("compaction command was rejected",
			"group", c.cfg.Group, "at", res.EntryPosition.Index, "err", res.Err)
		c.ticksUntilJobCheck = c.cfg.MinuteTicks
		c.cancelJob()
	default:
		c.cancelJob()
	}

	c.completedCommandCount++
	c.onAppliedStateStored(c.storedAppliedIndex)
}

// onAppliedStateStored records that the state machine's writes up to appliedIndex are in the store.
// Once the store holds the results of all compaction commands in flight, it notifies the cleaner
// (the compaction actor), which then continues compacting.
func (c *compactionScheduler) onAppliedStateStored(appliedIndex raftcore.Index) {
	c.storedAppliedIndex = appliedIndex
	if c.commandsInFlight != nil && c.completedCommandCount == len(c.commandsInFlight.Payloads) &&
		appliedIndex >= c.lastCommandIndex {
		c.send(c.commandsInFlight.Cleaner, &CompactionStored{
			Job:              c.commandsInFlight.Job,
			AcceptedCommands: c.acceptedCommandCount,
		})
		c.commandsInFlight = nil
	}
}

func (c *compactionScheduler) hasPendingWork() bool {
	return c.commandsInFlight != nil || c.compactionInProgress
}

func (c *compactionScheduler) shutdown() { c.cancelJob() }
