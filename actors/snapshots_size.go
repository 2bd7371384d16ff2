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
	reusesLeft     int
}

// get returns the measured size plus the estimated growth since then. It falls back on the estimate
// if the measurement is partial, which includes one that failed.
func (c *cachedSize) get(estimatedBytes uint64, measure func() (store.StoredSize, error)) (store.StoredSize, error) {
	var err error
	drift := max(estimatedBytes, c.estimatedBytes) - min(estimatedBytes, c.estimatedBytes)
	if c.reusesLeft > 0 && drift <= c.estimatedBytes/sizeDriftDivisor {
		c.reusesLeft--
	} else {
		c.measured, err = measure()
		c.estimatedBytes = estimatedBytes
		c.reusesLeft = sizeReusesMax
	}

	size := c.measured
	size.Bytes += estimatedBytes - min(estimatedBytes, c.estimatedBytes)
	if size.Partial {
		size.Bytes = max(size.Bytes, estimatedBytes)
	}

	return size, err
}
