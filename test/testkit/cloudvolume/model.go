package cloudvolume

import (
	"slices"
	"time"
)

// Model describes the speed of a volume. Reads and writes share the limits.
type Model struct {
	Latency        time.Duration
	IOPS           int
	BytesPerSecond int
}

// GeneralPurpose is the speed of a typical network-attached SSD without provisioned IOPS.
var GeneralPurpose = Model{Latency: time.Millisecond, IOPS: 3000, BytesPerSecond: 125e6}

// burstDurationMax limits the unused capacity that an idle volume saves up.
const burstDurationMax = 50 * time.Millisecond

// throttle serves operations in their order of arrival.
type throttle struct {
	Model
	opsUsedUntil, bytesUsedUntil time.Time
}

// schedule returns the completion time of an operation that arrives now.
func (t *throttle) schedule(now time.Time, bytes int) time.Time {
	burstStart := now.Add(-burstDurationMax)
	transferTime := time.Duration(bytes) * time.Second / time.Duration(t.BytesPerSecond)
	t.opsUsedUntil = latest(t.opsUsedUntil, burstStart).Add(time.Second / time.Duration(t.IOPS))
	t.bytesUsedUntil = latest(t.bytesUsedUntil, burstStart).Add(transferTime)

	return latest(now.Add(t.Latency), t.opsUsedUntil, t.bytesUsedUntil)
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }
