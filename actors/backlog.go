package actors

import "sync/atomic"

// Backlog measures how far a node's log writes lag. It counts the node's ticks itself, because a
// busy replica processes its ticks late. A nil Backlog reports no delay.
type Backlog struct {
	// Clock is used to measure write throughput. If it is nil, throughput is unknown.
	Clock SteadyClock
	// Progress returns a counter that increases while the store does background disk work, which
	// commits may have to wait for. It is nil if the store has no background work.
	Progress func() uint64

	nowTicks      atomic.Int64 // current time, in ticks
	pendingWrites atomic.Int64 // number of writes that are queued or being committed
	// oldestQueuedTick is when the write measured by Log was queued. lastProgressTick is when the
	// disk last made progress, or the queue last became non-empty. Both are valid only while
	// pendingWrites is above 0.
	oldestQueuedTick, lastProgressTick atomic.Int64
	bytesPerSecond                     atomic.Int64

	lastProgress uint64 // value of Progress at the latest tick

	// windowBytes and windowMillis accumulate the next throughput measurement. Only the LogWriter
	// uses them.
	windowBytes, windowMillis int64
}

const (
	// throughputSampleBytesMin is the smallest commit that counts toward the throughput. The
	// duration of a smaller commit reflects only fsync latency.
	throughputSampleBytesMin = 256 << 10
	// throughputWindowMillisMin is the write time needed for a new throughput measurement.
	throughputWindowMillisMin = 100
)

// Tick advances the Backlog by one tick of the node's clock. Calls must not overlap.
func (b *Backlog) Tick() {
	if b == nil {
		return
	}
	now := b.nowTicks.Add(1)
	if b.Progress == nil {
		return
	}
	if p := b.Progress(); p != b.lastProgress {
		b.lastProgress = p
		b.lastProgressTick.Store(now)
	}
}

// Log returns how many ticks the oldest pending log write has waited, which estimates how long a
// vote would wait for the disk. Writes that did not fit into the previous commit are ignored,
// because votes are committed ahead of them.
func (b *Backlog) Log() int {
	if b == nil || b.pendingWrites.Load() == 0 {
		return 0
	}
	return int(b.nowTicks.Load() - b.oldestQueuedTick.Load())
}

// Stalled returns the number of ticks for which writes have been pending without disk progress.
func (b *Backlog) Stalled() int {
	if b == nil || b.pendingWrites.Load() == 0 {
		return 0
	}
	return int(b.nowTicks.Load() - b.lastProgressTick.Load())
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
	now := b.nowTicks.Load()
	if b.pendingWrites.Add(1) == 1 {
		b.oldestQueuedTick.Store(now)
		b.lastProgressTick.Store(now)
	}
	return now
}

// recordStarted records that the LogWriter has reached a write that was queued at tick since.
func (b *Backlog) recordStarted(since int64) {
	if b != nil {
		b.oldestQueuedTick.Store(since)
	}
}

// recordFinished records that a commit of the given number of writes has completed. It restarts the
// wait time for the writes that are still queued.
func (b *Backlog) recordFinished(writes int) {
	if b == nil {
		return
	}
	now := b.nowTicks.Load()
	b.oldestQueuedTick.Store(now)
	b.lastProgressTick.Store(now)
	// Decrement last. Once the count is 0, recordQueued sets the timestamps, and the stores above
	// must not overwrite them.
	b.pendingWrites.Add(-int64(writes))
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
	b.windowBytes += int64(bytes)
	if b.windowMillis += b.nowMillis() - began; b.windowMillis >= throughputWindowMillisMin {
		b.bytesPerSecond.Store(b.windowBytes * 1000 / b.windowMillis)
		b.windowBytes, b.windowMillis = 0, 0
	}
}
