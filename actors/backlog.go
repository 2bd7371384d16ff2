package actors

import "sync/atomic"

// Backlog measures how far a node's log writes lag. It counts the node's ticks itself, because a
// busy replica processes its ticks late. A nil Backlog reports no delay.
type Backlog struct {
	// Clock is used to measure write throughput. If it is nil, throughput is unknown.
	Clock SteadyClock
	// Progress returns a counter that changes while the disk advances background work that commits
	// may wait for. It is nil if there is no such work.
	Progress func() uint64

	now     atomic.Int64 // current time, in ticks
	pending atomic.Int64 // unfinished writes; if 0, oldestAt and progressAt are meaningless
	// oldestAt is the tick at which the oldest write was queued that the LogWriter has not reached
	// or is committing. progressAt is the tick at which the disk last made progress, or the queue
	// stopped being empty.
	oldestAt, progressAt atomic.Int64
	bytesPerSecond       atomic.Int64

	lastProgress uint64 // value of Progress at the latest tick

	// bytes and millis accumulate the next throughput measurement. Only the LogWriter uses them.
	bytes, millis int64
}

const (
	// throughputSampleBytesMin is the smallest commit that is measured. A smaller one takes as long
	// as an fsync, whatever the disk's throughput.
	throughputSampleBytesMin = 256 << 10
	// throughputWindowMillisMin is the write time needed for a new throughput measurement.
	throughputWindowMillisMin = 100
)

// Tick advances the Backlog by one tick of the node's clock. Calls must not overlap.
func (b *Backlog) Tick() {
	if b == nil {
		return
	}
	now := b.now.Add(1)
	if b.Progress == nil {
		return
	}
	if p := b.Progress(); p != b.lastProgress {
		b.lastProgress = p
		b.progressAt.Store(now)
	}
}

// Log returns the age, in ticks, of the oldest write that the LogWriter has not reached or is
// committing. That is how long a vote must wait. Writes left over from an earlier commit do not
// count, because votes go ahead of them.
func (b *Backlog) Log() int {
	if b == nil || b.pending.Load() == 0 {
		return 0
	}
	return int(b.now.Load() - b.oldestAt.Load())
}

// Stalled returns the number of ticks for which writes have been pending without disk progress.
func (b *Backlog) Stalled() int {
	if b == nil || b.pending.Load() == 0 {
		return 0
	}
	return int(b.now.Load() - b.progressAt.Load())
}

// Pace returns the recent log throughput in bytes per second of write time, or 0 if unknown.
func (b *Backlog) Pace() int64 {
	if b == nil {
		return 0
	}
	return b.bytesPerSecond.Load()
}

// recordQueued counts a write that was sent to the LogWriter, and returns the current tick.
func (b *Backlog) recordQueued() int64 {
	if b == nil {
		return 0
	}
	now := b.now.Load()
	if b.pending.Add(1) == 1 {
		b.oldestAt.Store(now)
		b.progressAt.Store(now)
	}
	return now
}

// recordStarted records that the LogWriter has reached a write that was queued at tick since.
func (b *Backlog) recordStarted(since int64) {
	if b != nil {
		b.oldestAt.Store(since)
	}
}

// recordFinished records a completed commit of the given number of writes. The writes that were
// queued meanwhile start next.
func (b *Backlog) recordFinished(writes int) {
	if b == nil {
		return
	}
	now := b.now.Load()
	b.oldestAt.Store(now)
	b.progressAt.Store(now)
	// Must come last: a write queued to an idle log sets its own timestamps.
	b.pending.Add(-int64(writes))
}

// nowMillis returns the monotonic time to pass to recordThroughput.
func (b *Backlog) nowMillis() int64 {
	if b == nil || b.Clock == nil {
		return 0
	}
	return b.Clock.SteadyMillis()
}

// recordThroughput measures a commit of the given size. began is its start time, from nowMillis.
func (b *Backlog) recordThroughput(bytes int, began int64) {
	if b == nil || b.Clock == nil || bytes < throughputSampleBytesMin {
		return
	}
	b.bytes += int64(bytes)
	if b.millis += b.nowMillis() - began; b.millis >= throughputWindowMillisMin {
		b.bytesPerSecond.Store(b.bytes * 1000 / b.millis)
		b.bytes, b.millis = 0, 0
	}
}
