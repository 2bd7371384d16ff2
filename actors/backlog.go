package actors

import (
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Backlog measures a node's overload in two ways: how many ticks its Raft log writes wait for the
// disk, and how many of its replicas wait for a CPU. It keeps its own tick count, because a busy
// replica processes its ticks late. A nil Backlog reports no delay.
type Backlog struct {
	// Clock is used to measure write throughput. If it is nil, throughput is unknown.
	Clock SteadyClock
	// Progress returns a counter that increases while the store does background disk work, which
	// commits may have to wait for. It is nil if the store has no background work.
	Progress func() uint64

	nowTicks      atomic.Int64 // current time, in ticks
	pendingWrites atomic.Int64 // number of writes that are queued or being committed
	// oldestQueuedTick is the tick at which the oldest pending write was queued. lastProgressTick
	// is the tick at which the disk last made progress, or at which a write entered an empty queue,
	// whichever is later. Both are valid only while pendingWrites is above 0.
	oldestQueuedTick, lastProgressTick atomic.Int64
	bytesPerSecond                     atomic.Int64
	lateReplicaCount                   atomic.Int64
	largeCommitBytes                   atomic.Int64 // size of the running commit if it has a large entry

	lastBackgroundWorkCount uint64 // result of the Progress function at the latest tick

	// The bytes written and the time spent writing since bytesPerSecond was last computed. Only the
	// LogWriter uses these fields.
	throughputWindowBytes, throughputWindowMillis int64
}

const (
	// throughputSampleBytesMin is the size of the smallest write batch used to measure disk
	// throughput. A smaller batch would measure only fsync latency.
	throughputSampleBytesMin = 256 << 10
	// throughputWindowMillisMin is how much write time must accumulate before the disk throughput
	// is computed again.
	throughputWindowMillisMin = 100
	// lateReplicasForOverload is the number of replicas that must be behind on processing their
	// ticks for the node to count as overloaded. A smaller number may only be waiting for the disk.
	lateReplicasForOverload = 64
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
	if p := b.Progress(); p != b.lastBackgroundWorkCount {
		b.lastBackgroundWorkCount = p
		b.lastProgressTick.Store(now)
	}
}

// Log estimates how many ticks it would take to persist a vote. It returns how long the oldest
// pending log write has waited since the LogWriter finished its previous batch. Any earlier wait
// does not count, because a vote skips ahead of the writes that are left over from earlier batches.
func (b *Backlog) Log() int {
	if b == nil || b.pendingWrites.Load() == 0 {
		return 0
	}
	return int(b.nowTicks.Load() - b.oldestQueuedTick.Load())
}

// Stalled returns the number of ticks for which writes have been pending without disk progress.
//
// A large entry shows no progress until all of it is written, so its time is divided by the number of
// ordinary entries that it equals. Otherwise a slow disk would depose each leader that writes it, and
// the client would send it again without end.
func (b *Backlog) Stalled() int {
	if b == nil || b.pendingWrites.Load() == 0 {
		return 0
	}

	parts := 1 + b.largeCommitBytes.Load()/raftcore.OrdinaryEntryBytesMax
	return int((b.nowTicks.Load() - b.lastProgressTick.Load()) / parts)
}

// Overloaded reports whether the node is short of CPU time: when the latest tick arrived, many replicas
// had not yet processed the previous one.
func (b *Backlog) Overloaded() bool {
	return b != nil && b.lateReplicaCount.Load() >= lateReplicasForOverload
}

func (b *Backlog) recordLateReplicas(count int) {
	if b != nil {
		b.lateReplicaCount.Store(int64(count))
	}
}

// Pace returns the disk's recent write throughput in bytes per second, or 0 if it is unknown. Only
// the time spent writing counts.
func (b *Backlog) Pace() int64 {
	if b == nil {
		return 0
	}
	return b.bytesPerSecond.Load()
}

// recordWriteQueued counts a write that was sent to the LogWriter, and returns the current tick.
func (b *Backlog) recordWriteQueued() int64 {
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

// recordWriteStarted records that the LogWriter has dequeued a write. queuedAtTick is the tick at
// which the write was queued.
func (b *Backlog) recordWriteStarted(queuedAtTick int64) {
	if b != nil {
		b.oldestQueuedTick.Store(queuedAtTick)
	}
}

// recordLargeCommit records that the LogWriter starts a commit with a large entry.
func (b *Backlog) recordLargeCommit(bytes int) {
	if b != nil {
		b.largeCommitBytes.Store(int64(bytes))
	}
}

// recordWritesFinished records that a commit of the given number of writes has completed. It
// restarts the wait time for the writes that are still queued.
func (b *Backlog) recordWritesFinished(writes int) {
	if b == nil {
		return
	}

	now := b.nowTicks.Load()
	b.oldestQueuedTick.Store(now)
	b.lastProgressTick.Store(now)
	b.largeCommitBytes.Store(0) // after lastProgressTick, which Stalled reads second

	// Decrement pendingWrites last. Once it is 0, a concurrent recordWriteQueued call sets
	// oldestQueuedTick and lastProgressTick. The Store calls above must not overwrite those values.
	b.pendingWrites.Add(-int64(writes))
}

// nowMillis returns the monotonic time in milliseconds, or 0 if there is no clock. It is used to
// measure the disk's throughput.
func (b *Backlog) nowMillis() int64 {
	if b == nil || b.Clock == nil {
		return 0
	}
	return b.Clock.SteadyMillis()
}

// recordThroughput adds a completed write batch to the disk throughput measurement. startMillis is
// the result of nowMillis before the write.
func (b *Backlog) recordThroughput(bytes int, startMillis int64) {
	if b == nil || b.Clock == nil || bytes < throughputSampleBytesMin {
		return
	}

	b.throughputWindowBytes += int64(bytes)
	b.throughputWindowMillis += b.nowMillis() - startMillis
	if b.throughputWindowMillis >= throughputWindowMillisMin {
		b.bytesPerSecond.Store(b.throughputWindowBytes * 1000 / b.throughputWindowMillis)
		b.throughputWindowBytes = 0
		b.throughputWindowMillis = 0
	}
}
