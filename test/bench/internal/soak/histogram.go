package soak

import (
	"math"
	"sync"
	"time"
)

const (
	// Bucket i holds latencies of up to bucketGrowthFactor^i microseconds. The last bucket ends at
	// about one hour.
	bucketGrowthFactor = 1.01
	bucketCount        = 2220
)

// histogram counts latencies in buckets of exponentially growing width.
type histogram [bucketCount]int64

func (h *histogram) add(other *histogram) {
	for i, n := range other {
		h[i] += n
	}
}

func (h *histogram) count() (total int64) {
	for _, n := range h {
		total += n
	}
	return total
}

// quantileMillis returns quantile q of the latencies, overstated by at most 1%. It returns infinity
// for an empty histogram, so that an interval without any acknowledgment counts as slow.
func (h *histogram) quantileMillis(q float64) float64 {
	remaining := max(1, int64(math.Ceil(q*float64(h.count()))))
	for i, n := range h {
		remaining -= n
		if remaining <= 0 {
			return math.Pow(bucketGrowthFactor, float64(i)) / 1000
		}
	}
	return math.Inf(1)
}

// latencyRecorder collects the latencies since the last sample. It is safe for concurrent use.
type latencyRecorder struct {
	mu     sync.Mutex
	window histogram
}

func (r *latencyRecorder) record(latency time.Duration) {
	bucket := int(math.Ceil(math.Log(float64(max(1, latency.Microseconds()))) / math.Log(bucketGrowthFactor)))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.window[min(bucket, bucketCount-1)]++
}

// takeWindow returns the latencies recorded since the previous call, and starts a new histogram.
func (r *latencyRecorder) takeWindow() *histogram {
	r.mu.Lock()
	defer r.mu.Unlock()
	window := r.window
	r.window = histogram{}
	return &window
}
