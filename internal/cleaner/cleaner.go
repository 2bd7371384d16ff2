package cleaner

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/compaction"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	// BytesPerSecondDefault is the default limit on the bytes that a node's cleaner proposes.
	BytesPerSecondDefault = 32 << 20
	// retryDelayMillis is how long a partition waits after its pass has failed.
	retryDelayMillis = 60_000
	// waitMinutesMax is how long a job may wait before it counts as overdue. Without it, dirtier
	// partitions could delay a job forever.
	waitMinutesMax = 10
	// commandsInFlightMax limits the commands that are replicated at the same time.
	commandsInFlightMax = 8
)

var (
	errNoSpace = errors.New("compaction needs free disk space on the leader and on a majority of the replicas")
	errStalled = errors.New("no compaction command has been committed for a minute, and other partitions are waiting")
)

// Limits bounds the memory and the write rate of a cleaner. A zero field selects the default.
type Limits struct {
	compaction.Limits
	BytesPerSecond int64
}

// Config holds the dependencies of a cleaner.
type Config struct {
	Log actors.Log
	// HasSpace reports whether this node and a majority of the given voters have free disk space.
	HasSpace       func(voters []raftcore.NodeID) bool
	Limits         Limits
	TicksPerMinute int
	Counters       *actors.CompactionCounters
	Logger         *slog.Logger
}

// cleaner is the actor that runs compaction passes.
type cleaner struct {
	cfg      Config
	nowTicks int
	waiting  []queuedJob
	running  *runningPass // nil if the cleaner is idle
	// writeBudgetBytes is the token bucket of the rate limit. Steps wait while it is negative.
	writeBudgetBytes int64
	// extraCommands is how many commands a step may propose beyond the first. One command at a
	// time disturbs appends least, but cannot keep up when a busy leader takes long to commit it.
	// The number therefore grows while the cleaner waits for commits with write budget to spare.
	extraCommands int
	stepScheduled bool
}

// queuedJob is a job whose pass is due.
type queuedJob struct {
	*actors.CompactionJob
	plan         compaction.Plan
	queuedAtTick int
}

type runningPass struct {
	queuedJob
	pass     *compaction.Pass
	proposed *compaction.Step // the step whose commands are in flight, or nil
	// stalledTicks counts the ticks since the first command that has not been accepted. It is -1
	// if there is no such command.
	stalledTicks int
}

// nextStep makes the cleaner run one step. Other messages are handled between steps.
type nextStep struct{}

// Props returns the Props with which the Router spawns the cleaner.
func Props(cfg Config, opts ...actor.PropsOption) *actor.Props {
	cfg.Limits.BytesPerSecond = cmp.Or(cfg.Limits.BytesPerSecond, BytesPerSecondDefault)
	return actor.PropsFromProducer(func() actor.Actor { return &cleaner{cfg: cfg} }, opts...)
}

// Receive implements actor.Actor.
func (c *cleaner) Receive(ctx actor.Context) {
	switch m := ctx.Message().(type) {
	case *actors.CompactionJob:
		c.enqueueIfDue(ctx, m)
	case *actors.ReplacementStored:
		c.onReplacementStored(m)
	case *actors.ClockTick:
		c.tick()
		c.abandonPassIfStalled(ctx)
	case nextStep:
		c.stepScheduled = false
		c.step(ctx)
	default:
		return
	}
	if c.running != nil && c.running.Canceled() {
		c.running = nil
	}
	if c.canStep() && !c.stepScheduled {
		c.stepScheduled = true
		ctx.Send(ctx.Self(), nextStep{})
	}
}

func (c *cleaner) canStep() bool {
	if c.running == nil {
		return len(c.waiting) > 0
	}
	return c.running.proposed == nil && c.writeBudgetBytes >= 0
}

func (c *cleaner) tick() {
	c.nowTicks++
	perTick := max(1, int64(float64(c.cfg.Limits.BytesPerSecond)*60/float64(c.cfg.TicksPerMinute)))
	if c.running != nil && c.running.proposed != nil && c.writeBudgetBytes > 0 {
		c.extraCommands = min(c.extraCommands+1, commandsInFlightMax-1)
	} else if c.running == nil || c.writeBudgetBytes < 0 {
		c.extraCommands = max(c.extraCommands-1, 0)
	}
	c.writeBudgetBytes = min(c.writeBudgetBytes+perTick, perTick)
	c.waiting = slices.DeleteFunc(c.waiting, func(j queuedJob) bool { return j.Canceled() })
	due, oldestTick := len(c.waiting), c.nowTicks
	if due > 0 {
		oldestTick = c.waiting[0].queuedAtTick
	}
	if c.running != nil {
		due, oldestTick = due+1, min(oldestTick, c.running.queuedAtTick)
	}
	c.cfg.Counters.PartitionsDue.Store(int64(due))
	c.cfg.Counters.DelaySeconds.Store(int64((c.nowTicks - oldestTick) * 60 / c.cfg.TicksPerMinute))
}

// abandonPassIfStalled keeps a partition that cannot commit from blocking all others.
func (c *cleaner) abandonPassIfStalled(ctx actor.Context) {
	r := c.running
	if r == nil || r.stalledTicks < 0 {
		return
	}
	if r.stalledTicks++; r.stalledTicks > c.cfg.TicksPerMinute && len(c.waiting) > 0 {
		c.running = nil
		c.fail(ctx, r.queuedJob, errStalled)
	}
}

func (c *cleaner) enqueueIfDue(ctx actor.Context, job *actors.CompactionJob) {
	j := queuedJob{CompactionJob: job, queuedAtTick: c.nowTicks}
	err := c.withSource(job, func(s *compaction.Source) (err error) {
		j.plan, err = job.Policy.Plan(s, job.NowMillis)
		return err
	})
	switch {
	case err != nil:
		c.fail(ctx, j, err)
	case j.plan.Due:
		c.waiting = append(c.waiting, j)
	default:
		job.Finish(j.plan.RecheckAtMillis)
	}
}

// takeMostUrgent removes and returns the overdue job that has waited longest, or else the job with
// the highest dirty ratio.
func (c *cleaner) takeMostUrgent() queuedJob {
	best := 0
	for i, j := range c.waiting {
		if j.plan.Overdue || c.nowTicks-j.queuedAtTick >= waitMinutesMax*c.cfg.TicksPerMinute {
			best = i
			break
		}
		if j.plan.DirtyRatio > c.waiting[best].plan.DirtyRatio {
			best = i
		}
	}
	j := c.waiting[best]
	c.waiting = slices.Delete(c.waiting, best, best+1)
	return j
}

// startPass plans the most urgent job again, because its partition may have grown while it waited.
func (c *cleaner) startPass(ctx actor.Context) {
	j := c.takeMostUrgent()
	err := c.withSource(j.CompactionJob, func(s *compaction.Source) (err error) {
		if j.plan, err = j.Policy.Plan(s, j.NowMillis); err == nil && j.plan.Due {
			c.running = &runningPass{queuedJob: j, pass: compaction.NewPass(s, j.plan, c.cfg.Limits.Limits), stalledTicks: -1}
		}
		return err
	})
	if err != nil {
		c.running = nil
		c.fail(ctx, j, err)
	} else if !j.plan.Due {
		j.Finish(j.plan.RecheckAtMillis)
	}
}

func (c *cleaner) step(ctx actor.Context) {
	if !c.canStep() {
		return
	}
	r := c.running
	if r == nil {
		c.startPass(ctx)
		return
	}
	var step compaction.Step
	err := c.withSource(r.CompactionJob, func(s *compaction.Source) (err error) {
		step, err = r.pass.Step(s, 1+c.extraCommands)
		return err
	})
	c.cfg.Counters.BytesRead.Add(uint64(step.BytesRead))
	if err == nil && slices.ContainsFunc(step.Commands, func(m compaction.Command) bool { return m.HasRecords }) && !c.cfg.HasSpace(r.Voters) {
		err = errNoSpace
	}
	if err != nil {
		c.running = nil
		c.fail(ctx, r.queuedJob, err)
	} else if len(step.Commands) > 0 {
		c.propose(ctx, &step)
	}
}

func (c *cleaner) propose(ctx actor.Context, step *compaction.Step) {
	m := &actors.ProposeReplacement{Job: c.running.CompactionJob, Cleaner: ctx.Self()}
	for _, command := range step.Commands {
		m.Payloads = append(m.Payloads, command.Payload)
		c.writeBudgetBytes -= int64(len(command.Payload))
	}
	c.running.proposed, c.running.stalledTicks = step, max(c.running.stalledTicks, 0)
	ctx.Send(m.Job.Replica, m)
}

func (c *cleaner) onReplacementStored(m *actors.ReplacementStored) {
	r := c.running
	if r == nil || r.CompactionJob != m.Job {
		return
	}
	for _, command := range r.proposed.Commands[:m.Accepted] {
		c.cfg.Counters.BytesWritten.Add(uint64(len(command.Payload)))
		c.cfg.Counters.RecordsRemoved.Add(uint64(command.RecordsRemoved))
	}
	if r.pass.Advance(m.Accepted); m.Accepted > 0 {
		r.stalledTicks = -1
	}
	if r.proposed = nil; r.pass.Finished() {
		c.cfg.Counters.Passes.Add(1)
		c.running = nil
		r.Finish(0)
	}
}

// fail ends a job after an error, and reports corrupt data to the job's replica.
func (c *cleaner) fail(ctx actor.Context, job queuedJob, err error) {
	if job.Canceled() || errors.Is(err, compaction.ErrInterrupted) {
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

// withSource calls f with a new view of the job's partition. A view is never kept between steps,
// because it prevents the store from freeing disk space.
func (c *cleaner) withSource(job *actors.CompactionJob, f func(*compaction.Source) error) error {
	v, err := c.cfg.Log.View()
	if err != nil {
		return err
	}
	s, err := compaction.OpenSource(v, job.Group)
	if err == nil {
		err = f(s)
	}
	return errors.Join(err, v.Close())
}
