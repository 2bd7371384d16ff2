package disk

import (
	"time"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// The disk is idle once the journal has grown by at most idleBytesMax in each maintenanceInterval for
// idleTimeMin. The allowance is for writes that never stop, such as offset commits.
const (
	idleBytesMax = 64 << 10
	idleTimeMin  = 3 * time.Second
)

// idleDetector infers from the end of the journal whether clients are writing. The zero value is ready
// to use, and treats its first sample as a write.
type idleDetector struct {
	sampledEnd journal.Position
	busyAt     time.Time
}

// sample must be called once per maintenanceInterval.
func (d *idleDetector) sample(end journal.Position, now time.Time) {
	if d.hasGrown(end) {
		d.busyAt = now
	}
	d.sampledEnd = end
}

// isIdle also considers the writes since the last sample.
func (d *idleDetector) isIdle(end journal.Position, now time.Time) bool {
	return !d.hasGrown(end) && now.Sub(d.busyAt) >= idleTimeMin
}

// hasGrown is always true after the start of a new segment.
func (d *idleDetector) hasGrown(end journal.Position) bool { return end > d.sampledEnd+idleBytesMax }
