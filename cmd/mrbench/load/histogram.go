package load

import (
	"math/bits"
	"time"
)

const (
	// subBucketBits sets the resolution of the histogram. Each power of two is split into 2^7 = 128
	// buckets, for a relative error below 1/128.
	subBucketBits = 7
	// maxDurationBits sets the range of the histogram: durations of 2^40 ns (18 minutes) and more
	// share the last bucket.
	maxDurationBits = 40
	// bucketCount is the total number of histogram buckets. Each duration below 256 ns has a bucket
	// of its own.
	bucketCount = (maxDurationBits-subBucketBits)<<subBucketBits + 1<<subBucketBits + 1
)

// histogram counts durations in log-linear buckets. Recording a value never allocates.
type histogram struct {
	bucketCounts []uint64
	sampleCount  uint64
	maxSample    time.Duration
}

func newHistogram() *histogram { return &histogram{bucketCounts: make([]uint64, bucketCount)} }

func (h *histogram) record(d time.Duration) {
	d = max(d, 0)
	h.maxSample = max(h.maxSample, d)
	h.bucketCounts[bucketIndex(uint64(d))]++
	h.sampleCount++
}

func bucketIndex(v uint64) int {
	shift := max(bits.Len64(v)-subBucketBits-1, 0)
	return min(shift<<subBucketBits+int(v>>shift), bucketCount-1)
}

// bucketUpperEdge returns the largest value that falls in a bucket.
func bucketUpperEdge(bucket int) uint64 {
	shift := max(bucket>>subBucketBits-1, 0)
	first := uint64(bucket - shift<<subBucketBits)
	return (first+1)<<shift - 1
}

// quantile returns the upper edge of the bucket that contains the q-quantile, or the largest sample
// if that is lower. It never understates the true quantile.
func (h *histogram) quantile(q float64) time.Duration {
	rank := uint64(q*float64(h.sampleCount) + 0.999999)
	seen := uint64(0)
	for i, n := range h.bucketCounts[:bucketCount-1] {
		seen += n
		if seen >= rank && seen > 0 {
			return min(time.Duration(bucketUpperEdge(i)), h.maxSample)
		}
	}
	return h.maxSample
}

func (h *histogram) merge(other *histogram) {
	for i, n := range other.bucketCounts {
		h.bucketCounts[i] += n
	}
	h.sampleCount += other.sampleCount
	h.maxSample = max(h.maxSample, other.maxSample)
}
