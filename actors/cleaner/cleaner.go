package cleaner

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore/compaction"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	// BytesPerSecondDefault is the default limit on the rate at which a node's cleaner writes
	// compacted records to Raft logs.
	BytesPerSecondDefault = 32 << 20
	// retryDelayMillis is how long the cleaner waits before it retries a partition whose compaction
	// has failed.
	retryDelayMillis = 60_000
	// jobWaitMinutesMax is how long a compaction job may wait before it counts as overdue and runs
	// first. Without this limit, partitions with a higher dirty ratio could delay a job forever.
	jobWaitMinutesMax = 10
	// commandsInFlightMax limits how many compaction commands the cleaner may have proposed to Raft
	// at one time.
	commandsInFlightMax = 8
)

var (
	errNoSpace = errors.New("a replica's disk has no room for the compacted records")
	errStalled = errors.New("no compaction command has been committed for a minute, and other partitions are waiting")
)

// Limits bounds the memory and the write rate of a cleaner. A zero field selects the default.
type Limits struct {
	compaction.Limits
	BytesPerSecond int64
	// ChangedBytesPerSecond lets another goroutine change the rate of a running cleaner. Unless it is
	// nil or holds 0, it replaces BytesPerSecond.
	ChangedBytesPerSecond *atomic.Int64
}

func (l *Limits) currentBytesPerSecond() int64 {
	if l.ChangedBytesPerSecond == nil {
		return l.BytesPerSecond
	}
	return cmp.Or(l.ChangedBytesPerSecond.Load(), l.BytesPerSecond)
}

// Config holds the dependencies of a cleaner.
type Config struct {
	Log   actors.Log
	Space *actors.Space
	// DiskRoom returns how many bytes compaction may temporarily add to each replica of a partition.
	DiskRoom       func(leader *actors.PublishedStatus) int64
	Limits         Limits
	TicksPerMinute int
	Counters       *actors.CompactionCounters
	Logger         *slog.Logger
}

// cleaner is the actor that runs log compaction, on one partition at a time.
type cleaner struct {
	cfg               Config
	nowTicks          int
	queuedJobs        []queuedJob
	currentCompaction *runningCompaction // nil if the cleaner is idle
	// rateLimitBytesAvailable is the token bucket that limits the write rate. Compaction pauses
	// while the value is negative.
	rateLimitBytesAvailable int64
	lastProposalBytes       int64
	// extraCommandsPerProposal sets how many compaction commands the cleaner proposes at once: up
	// to 1 + extraCommandsPerProposal.
	//
	// One command at a time disturbs client appends least, but is too slow if a busy leader takes
	// long to commit each command. The cleaner therefore raises the number while it is waiting for
	// commits and not for its rate limit.
	extraCommandsPerProposal int
	stepScheduled            bool
}

// queuedJob is a request to compact one partition, which waits until the cleaner is free.
type queuedJob struct {
	*actors.CompactionJob
	plan         compaction.Plan
	queuedAtTick int
}

type runningCompaction struct {
	queuedJob
	pass *compaction.Pass
	// stepAwaitingCommit holds the compaction commands that the leader is replicating. It is nil if
	// no commands are in flight.
	stepAwaitingCommit *compaction.StepResult
	// ticksWaitingForCommit counts the ticks for which the cleaner has been proposing compaction
	// commands without getting any accepted. It is -1 if the cleaner is not waiting for an
	// acceptance.
	ticksWaitingForCommit int
	// roomNeeded is the size of the next command while the pass waits for disk space, or else 0.
	roomNeeded          int64
	ticksWaitingForRoom int
}

// continueCompactionMessage is the message that the cleaner sends to itself to do the next small
// piece of compaction work. Splitting the work lets the cleaner handle other messages in between.
type continueCompactionMessage struct{}

// Props returns the actor.Props with which a node's Router actor spawns the cleaner.
func Props(cfg Config, opts ...actor.PropsOption) *actor.Props {
	cfg.Limits.BytesPerSecond = cmp.Or(cfg.Limits.BytesPerSecond, BytesPerSecondDefault)
	return actor.PropsFromProducer(func() actor.Actor { return &cleaner{cfg: cfg} }, opts...)
}

// Receive implements actor.Actor.
func (c *cleaner) Receive(ctx actor.Context) {
	switch m := ctx.Message().(type) {
	case *actors.CompactionJob:
		c.enqueueIfCompactionDue(ctx, m)
	case *actors.CompactionStored:
		c.onCompactionResult(m)
	case *actors.ClockTick:
		c.tick()
		c.abandonCompactionIfStalled(ctx)
		c.checkWaitForRoom(ctx)
	case continueCompactionMessage:
		c.stepScheduled = false
		c.runCompactionStep(ctx)
	default:
		return
	}

	if c.currentCompaction != nil && c.currentCompaction.Canceled() {
		c.currentCompaction = nil
	}
	if c.canRunCompactionStep() && !c.stepScheduled {
		c.stepScheduled = true
		ctx.Send(ctx.Self(), continueCompactionMessage{})
	}
}

func (c *cleaner) canRunCompactionStep() bool {
	if c.currentCompaction == nil {
		return len(c.queuedJobs) > 0
	}
	return c.currentCompaction.stepAwaitingCommit == nil && c.currentCompaction.roomNeeded == 0 &&
		c.rateLimitBytesAvailable >= 0
}

func (c *cleaner) tick() {
	c.nowTicks++
	perTick := c.bytesPerTick()
	if c.currentCompaction != nil && c.currentCompaction.stepAwaitingCommit != nil && c.rateLimitBytesAvailable > 0 {
		c.extraCommandsPerProposal = min(c.extraCommandsPerProposal+1, commandsInFlightMax-1)
	} else if c.currentCompaction == nil || c.rateLimitBytesAvailable < 0 {
		c.extraCommandsPerProposal = max(c.extraCommandsPerProposal-1, 0)
	}

	c.rateLimitBytesAvailable = min(c.rateLimitBytesAvailable+perTick, perTick)
	c.queuedJobs = slices.DeleteFunc(c.queuedJobs, func(j queuedJob) bool { return j.Canceled() })
	due := len(c.queuedJobs)
	oldestTick := c.nowTicks
	if due > 0 {
		oldestTick = c.queuedJobs[0].queuedAtTick
	}
	if c.currentCompaction != nil {
		due = due + 1
		oldestTick = min(oldestTick, c.currentCompaction.queuedAtTick)
	}

	c.cfg.Counters.PartitionsDue.Store(int64(due))
	c.cfg.Counters.DelaySeconds.Store(int64((c.nowTicks - oldestTick) * 60 / c.cfg.TicksPerMinute))
}

// abandonCompactionIfStalled fails the running compaction job if none of its commands has been
// committed for a minute and other jobs are waiting. Otherwise one stuck partition would block the
// compaction of all others.
func (c *cleaner) abandonCompactionIfStalled(ctx actor.Context) {
	r := c.currentCompaction
	if r == nil || r.ticksWaitingForCommit < 0 {
		return
	}

	r.ticksWaitingForCommit++
	if r.ticksWaitingForCommit > c.cfg.TicksPerMinute && len(c.queuedJobs) > 0 {
		c.currentCompaction = nil
		c.failJob(ctx, r.queuedJob, errStalled)
	}
}

func (c *cleaner) enqueueIfCompactionDue(ctx actor.Context, job *actors.CompactionJob) {
	j := queuedJob{CompactionJob: job, queuedAtTick: c.nowTicks}
	err := c.withPartitionView(job, func(s *compaction.Source) (err error) {
		j.plan, err = job.Policy.Plan(s, job.NowMillis)
		return err
	})
	switch {
	case err != nil:
		c.failJob(ctx, j, err)
	case j.plan.Due:
		c.queuedJobs = append(c.queuedJobs, j)
	default:
		job.Finish(j.plan.RecheckAtMillis)
	}
}

// takeMostUrgentJob removes the next job from the queue and returns it. It picks the oldest job
// that is overdue (see compaction.Plan.Overdue) or has waited for jobWaitMinutesMax. If there is
// none, it picks the partition with the highest share of uncompacted bytes (Kafka's dirty ratio).
func (c *cleaner) takeMostUrgentJob() queuedJob {
	best := 0
	for i, j := range c.queuedJobs {
		if j.plan.Overdue || c.nowTicks-j.queuedAtTick >= jobWaitMinutesMax*c.cfg.TicksPerMinute {
			best = i
			break
		}
		if j.plan.DirtyRatio > c.queuedJobs[best].plan.DirtyRatio {
			best = i
		}
	}

	j := c.queuedJobs[best]
	c.queuedJobs = slices.Delete(c.queuedJobs, best, best+1)
	return j
}

// startNextCompaction starts compacting the partition of the most urgent job. It first recomputes
// which offsets to compact, because the partition may have grown while the job waited.
func (c *cleaner) startNextCompaction(ctx actor.Context) {
	j := c.takeMostUrgentJob()
	err := c.withPartitionView(j.CompactionJob, func(s *compaction.Source) (err error) {
		j.plan, err = j.Policy.Plan(s, j.NowMillis)
		if err == nil && j.plan.Due {
			c.currentCompaction = &runningCompaction{
				queuedJob:             j,
				pass:                  compaction.NewPass(s, j.plan, c.cfg.Limits.Limits),
				ticksWaitingForCommit: -1,
			}
		}
		return err
	})
	if err != nil {
		c.currentCompaction = nil
		c.failJob(ctx, j, err)
	} else if !j.plan.Due {
		j.Finish(j.plan.RecheckAtMillis)
	}
}

func (c *cleaner) runCompactionStep(ctx actor.Context) {
	if !c.canRunCompactionStep() {
		return
	}

	r := c.currentCompaction
	if r == nil {
		c.startNextCompaction(ctx)
		return
	}

	var step compaction.StepResult
	err := c.withPartitionView(r.CompactionJob, func(s *compaction.Source) (err error) {
		step, err = r.pass.Step(s, 1+c.extraCommandsPerProposal)
		return err
	})
	c.cfg.Counters.BytesRead.Add(uint64(step.BytesRead))

	if err != nil {
		c.currentCompaction = nil
		c.failJob(ctx, r.queuedJob, err)
		return
	}

	if len(step.Commands) == 0 {
		return
	}

	commands := commandsThatFit(step.Commands, c.cfg.DiskRoom(r.Status))
	if len(commands) == 0 {
		r.pass.Advance(0)
		r.roomNeeded = int64(step.Commands[0].Payload.Size())
		return
	}

	step.Commands = commands
	r.ticksWaitingForRoom = 0
	c.proposeCompactionCommands(ctx, &step)
}

func (c *cleaner) proposeCompactionCommands(ctx actor.Context, step *compaction.StepResult) {
	m := &actors.ProposeCompaction{Job: c.currentCompaction.CompactionJob, Cleaner: ctx.Self()}
	c.lastProposalBytes = 0
	for _, command := range step.Commands {
		m.Payloads = append(m.Payloads, command.Payload)
		c.lastProposalBytes += int64(command.Payload.Size())
	}

	c.rateLimitBytesAvailable = min(c.rateLimitBytesAvailable, c.bytesPerTick()) - c.lastProposalBytes

	c.currentCompaction.stepAwaitingCommit = step
	c.currentCompaction.ticksWaitingForCommit = max(c.currentCompaction.ticksWaitingForCommit, 0)
	ctx.Send(m.Job.Replica, m)
}

func (c *cleaner) onCompactionResult(m *actors.CompactionStored) {
	r := c.currentCompaction
	if r == nil || r.CompactionJob != m.Job {
		return
	}

	for _, command := range r.stepAwaitingCommit.Commands[:m.AcceptedCommands] {
		c.cfg.Counters.BytesWritten.Add(uint64(command.Payload.Size()))
		c.cfg.Counters.RecordsRemoved.Add(uint64(command.RecordsRemoved))
	}

	r.pass.Advance(m.AcceptedCommands)
	if m.AcceptedCommands > 0 {
		r.ticksWaitingForCommit = -1
	}

	r.stepAwaitingCommit = nil
	if r.pass.Finished() {
		c.cfg.Counters.Passes.Add(1)
		c.currentCompaction = nil
		r.Finish(0)
	}
}

// failJob ends a compaction job after an error. If the error shows that stored data is corrupt,
// failJob also notifies the replica that was being compacted.
func (c *cleaner) failJob(ctx actor.Context, job queuedJob, err error) {
	if job.Canceled() || errors.Is(err, compaction.ErrConcurrentCompaction) {
		job.Finish(0)
		return
	}
	if corruption := store.AsCorruptionError(job.Group, err); corruption != nil {
		ctx.Send(job.Replica, &actors.CorruptionDetected{Err: corruption})
	}

	c.cfg.Counters.Failures.Add(1)
	c.cfg.Logger.Warn("cannot compact the partition; retrying in a minute", "group", job.Group, "err", err)
	elapsedMillis := int64(c.nowTicks-job.queuedAtTick) * 60_000 / int64(c.cfg.TicksPerMinute)
	job.Fail(job.NowMillis + elapsedMillis + retryDelayMillis)
}

// withPartitionView calls f with a new point-in-time view of the job's partition, and then closes
// the view. The cleaner never keeps a view open, because an open view prevents the key-value store
// from freeing disk space.
func (c *cleaner) withPartitionView(job *actors.CompactionJob, f func(*compaction.Source) error) error {
	v, err := store.BackgroundView(c.cfg.Log, c.cfg.Space.ReclaimPriority())
	if err != nil {
		return err
	}

	s, err := compaction.OpenPartitionReader(v, job.Group)
	if err == nil {
		err = f(s)
	}
	return errors.Join(err, v.Close())
}
