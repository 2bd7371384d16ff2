package actors

import "github.com/multiraftd/multiraftd/raftcore/store"

const (
	// sizeReusesMax limits the age of a measurement, because the estimate misses some changes.
	sizeReusesMax = 64
	// A measurement is also repeated once the estimate has changed by 1/sizeDriftDivisor.
	sizeDriftDivisor = 8
)

// cachedSize keeps a replica's measured size between the attempts to send a refused snapshot.
// Measuring scans megabytes of the store's index. The zero value holds no measurement.
type cachedSize struct {
	measured       store.StoredSize
	estimatedBytes uint64 // at the time of the measurement
	usesLeft       int
}

// get returns the measured size plus the estimated growth since then. It falls back on the estimate
// if the measurement is partial, which includes one that failed.
func (c *cachedSize) get(estimatedBytes uint64, measure func() (store.StoredSize, error)) (store.StoredSize, error) {
	var err error
	if c.isStale(estimatedBytes) {
		var measured store.StoredSize
		measured, err = measure()
		*c = newCachedSize(measured, estimatedBytes)
	}

	return c.use(estimatedBytes), err
}

func newCachedSize(measured store.StoredSize, estimatedBytes uint64) cachedSize {
	return cachedSize{measured, estimatedBytes, 1 + sizeReusesMax}
}

func (c *cachedSize) isStale(estimatedBytes uint64) bool {
	drift := max(estimatedBytes, c.estimatedBytes) - min(estimatedBytes, c.estimatedBytes)
	return c.usesLeft == 0 || drift > c.estimatedBytes/sizeDriftDivisor
}

// use is like get for a measurement that is not stale.
func (c *cachedSize) use(estimatedBytes uint64) store.StoredSize {
	c.usesLeft--
	size := c.measured
	size.Bytes += estimatedBytes - min(estimatedBytes, c.estimatedBytes)
	if size.Partial {
		size.Bytes = max(size.Bytes, estimatedBytes)
	}

	return size
}
