package main

import (
	"fmt"
	"iter"
	"path"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/router/dispatch"
)

// This file gives uncached reads the cost that they have on a cloud volume, and checks that actors
// leave long reads to background jobs. The reads of simulated clients and of checkers are free.

const (
	uncachedReadLatency = time.Millisecond
	diskOpInterval      = time.Second / 3000
	// diskQueueDelayMax is the longest wait behind earlier reads. A reader has only one read in the
	// disk's queue at a time, so the queue is short.
	diskQueueDelayMax = 16 * diskOpInterval

	// uncachedReadsPerMessageMax is enough to open or inspect a replica.
	uncachedReadsPerMessageMax = 16
	// uncachedRowsPerMessageMax limits the index rows among those reads. It is lower, because a
	// binary search of a short simulated log takes only a few steps.
	uncachedRowsPerMessageMax = 3

	callSiteFramesMax = 64
)

// diskReader is the code that is running on a node: an actor with one message, or a background job.
// The zero value stands for the simulator itself.
type diskReader struct {
	disk *disk

	actor                       actor.Actor
	message                     any
	uncachedReads, uncachedRows int

	// sleep suspends a background job. It returns false if the job must end.
	sleep func(time.Duration) bool
}

// runAs charges the reads of f to the given reader.
func (n *node) runAs(r diskReader, f func()) {
	previous := n.reader
	n.reader = r
	defer func() { n.reader = previous }()
	f()
}

// meterActor is the actor.ReceiverMiddleware that charges an actor's reads to its current message.
// It also shows the message to the log writer's checks.
func (d *disk) meterActor(next actor.ReceiverFunc) actor.ReceiverFunc {
	return func(ctx actor.ReceiverContext, env *actor.MessageEnvelope) {
		d.recordLocalAppendResponse(env.Message)
		d.node.runAs(diskReader{disk: d, actor: ctx.Actor(), message: env.Message}, func() { next(ctx, env) })
	}
}

// chargeRead accounts for a read of key. If the key is not cached, a background job waits for the
// disk. An actor cannot be suspended, so its read only delays the disk's next operations.
func (n *node) chargeRead(key []byte) error {
	r := &n.reader
	d := r.disk
	if d == nil || !n.stillRunning(d.incarnation) || !d.cache.load(key) {
		return nil
	}

	queueDelay := d.queueDelay()
	d.busyUntil = n.sim.eventLoop.now + queueDelay + diskOpInterval
	if r.sleep != nil {
		if !r.sleep(queueDelay + uncachedReadLatency) {
			return errNodeDown
		}
		return nil
	}

	r.countUncachedRead(key)
	return nil
}

func (r *diskReader) countUncachedRead(key []byte) {
	r.uncachedReads++
	exceedsLimit := r.uncachedReads == uncachedReadsPerMessageMax+1
	if isIndexRowKey(key) {
		r.uncachedRows++
		exceedsLimit = exceedsLimit || r.uncachedRows == uncachedRowsPerMessageMax+1
	}

	if n := r.disk.node; exceedsLimit && !r.mayWaitForDisk() {
		n.sim.failf("an actor waits for the disk", "node %d: %T makes at least %d uncached reads for one %T: %s",
			n.id, r.actor, r.uncachedReads, r.message, productCallSite())
	}
}

func (d *disk) queueDelay() time.Duration {
	return min(max(d.busyUntil-d.node.sim.eventLoop.now, 0), diskQueueDelayMax)
}

// mayWaitForDisk reports whether no request or heartbeat can be waiting for the actor. The cleaner
// is a background worker with its own goroutine. A starting Router has no replicas yet.
func (r *diskReader) mayWaitForDisk() bool {
	_, isRouter := r.actor.(*dispatch.Router)
	_, isStarting := r.message.(*actor.Started)
	return isRouter && isStarting || fmt.Sprintf("%T", r.actor) == "*cleaner.cleaner"
}

// productCallSite lists the calling functions of the product and of etcd/raft, innermost first.
func productCallSite() string {
	callers := make([]uintptr, callSiteFramesMax)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])

	var names []string
	for f, more := frames.Next(); more && !strings.HasSuffix(f.Function, ".Receive"); f, more = frames.Next() {
		if strings.Contains(f.Function, "/") && !strings.Contains(f.File, "test/sim/") &&
			path.Base(f.File) != "mem.go" && !strings.Contains(f.Function, "btree") {
			names = append(names, path.Base(f.Function))
		}
	}

	return strings.Join(names, " < ")
}

// backgroundJob is a job of actors.ReplicaConfig.Background. It runs as a coroutine, so that other
// events happen during each of its uncached reads, in an order that the seed determines.
type backgroundJob struct {
	reader diskReader
	resume func() (sleep time.Duration, isUnfinished bool)
	stop   func()
}

// unfinishedJobs lets a new simulation end the coroutines of the previous one, which would
// otherwise keep that simulation in memory.
var unfinishedJobs []*backgroundJob

func endUnfinishedJobs() {
	for len(unfinishedJobs) > 0 {
		unfinishedJobs[0].end()
	}
}

// runInBackground implements actors.ReplicaConfig.Background.
func (d *disk) runInBackground(run func()) {
	j := &backgroundJob{reader: diskReader{disk: d}}
	j.resume, j.stop = iter.Pull(func(sleep func(time.Duration) bool) {
		j.reader.sleep = sleep
		d.node.reader = j.reader
		run()
	})

	unfinishedJobs = append(unfinishedJobs, j)
	j.resumeAfter(0)
}

// resumeAfter continues the job like an actor: not while its node is paused, and never after a
// crash.
func (j *backgroundJob) resumeAfter(delay time.Duration) {
	d := j.reader.disk
	d.node.sim.eventLoop.scheduleAfter(delay, func() {
		mailboxDispatcher{d.node, d.incarnation}.Schedule(func() { d.node.runAs(j.reader, j.runUntilRead) })
	})
}

func (j *backgroundJob) runUntilRead() {
	sleep, isUnfinished := j.resume()
	if !isUnfinished {
		j.end()
		return
	}
	j.resumeAfter(sleep)
}

func (j *backgroundJob) end() {
	j.stop()
	unfinishedJobs = slices.DeleteFunc(unfinishedJobs, func(other *backgroundJob) bool { return other == j })
}
