package actors

import (
	"math"

	"github.com/multiraftd/multiraftd/actors/recent"
	"github.com/multiraftd/multiraftd/raftcore"
)

// recentPublisher fills a partition's recent.Records. It keeps entries only while there are readers,
// and each for one to two election timeouts at most.
type recentPublisher struct {
	*sharedState

	ticksWithReaders int // how long readers are still assumed to exist
	// At the next sweep, the entries before sweepEnd are dropped.
	ticksUntilSweep int
	sweepEnd        raftcore.Offset
}

// keep must follow the application of each entry.
func (p *recentPublisher) keep(at raftcore.Position, data []byte) {
	if p.cfg.Status.watches.hadReaders.Load() {
		p.ticksWithReaders = p.cfg.ElectionTicks
	}
	if p.compacted != nil && p.ticksWithReaders > 0 {
		p.cfg.Status.recent.Keep(p.compacted, at, data)
	}
}

// publish lets consumers see the applied entries, and reports whether they can read new records.
func (p *recentPublisher) publish() bool {
	return p.compacted != nil && p.cfg.Status.recent.Publish(p.compacted)
}

func (p *recentPublisher) advanceTicks(ticks int) {
	p.ticksWithReaders = max(0, p.ticksWithReaders-ticks)
	if p.ticksUntilSweep -= ticks; p.ticksUntilSweep <= 0 {
		p.cfg.Status.recent.DropBefore(p.sweepEnd)
		_, p.sweepEnd = p.stateMachine.Bounds()
		p.ticksUntilSweep = p.cfg.ElectionTicks
	}
}

// resetRecent makes consumers use only the store until the next entry is applied.
func (m *sharedState) resetRecent() { m.cfg.Status.recent.Reset(m.cfg.RecentBudget) }

// dropRecentEntries frees the entries of a replica that gets no more ticks.
func (m *sharedState) dropRecentEntries() { m.cfg.Status.recent.DropBefore(math.MaxInt64) }

// Recent returns the replica's last applied records. Callers may only read it.
func (b *PublishedStatus) Recent() *recent.Records { return &b.recent }

// ConsumerBounds is like StoredBounds, but has the last stable offset and the high watermark of the
// applied entries, which a consumer may have seen in Recent. It is Current if its log start is.
func (b *PublishedStatus) ConsumerBounds() StoredBounds {
	bounds := b.StoredBounds()
	if logStart, lastStable, highWatermark, ok := b.recent.Bounds(); ok {
		bounds.LastStable, bounds.HighWatermark = lastStable, highWatermark
		bounds.Current = logStart == bounds.LogStart
	}
	return bounds
}

// CanReadAcknowledged reports whether a read from the given offset sees all records that this replica
// has acknowledged.
func (b *PublishedStatus) CanReadAcknowledged(from raftcore.Offset, isReadCommitted bool) bool {
	l := &b.watches
	l.mu.Lock()
	isStored, isApplying := l.writesInFlight == 0, l.isApplying
	l.mu.Unlock()

	return isStored || !isApplying && b.recent.CanRead(from, isReadCommitted)
}
