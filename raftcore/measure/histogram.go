package measure

import "sync/atomic"

// bucketCount is the number of buckets in a histogram, excluding the overflow bucket.
const bucketCount = 20

// Inclusive upper bounds of the buckets. Durations are in nanoseconds.
var (
	durationBucketBounds = [bucketCount]uint64{
		10e3, 25e3, 50e3, 100e3, 250e3, 500e3, 1e6, 2.5e6, 5e6, 10e6, 25e6, 50e6, 100e6, 250e6, 500e6, 1e9, 2.5e9,
		5e9, 10e9, 30e9,
	}
	countBucketBounds = [bucketCount]uint64{
		1, 2, 3, 4, 6, 8, 12, 16, 24, 32, 48, 64, 96, 128, 256, 512, 1024, 4096, 16384, 65536,
	}
	sizeBucketBounds = [bucketCount]uint64{
		64, 128, 256, 512, 1 << 10, 2 << 10, 4 << 10, 8 << 10, 16 << 10, 32 << 10, 64 << 10, 128 << 10,
		256 << 10, 512 << 10,
		1 << 20, 2 << 20, 4 << 20, 8 << 20, 16 << 20, 32 << 20,
	}
)

// histogramBuckets is the storage shared by all histogram types. countPerBucket[i] counts the
// values in (bounds[i-1], bounds[i]], and the last element counts the values above all bounds.
type histogramBuckets struct {
	observationSum atomic.Uint64
	countPerBucket [bucketCount + 1]atomic.Uint64
}

func (c *histogramBuckets) record(bounds *[bucketCount]uint64, v, times uint64) {
	lo, hi := 0, bucketCount
	for lo < hi {
		if mid := (lo + hi) / 2; bounds[mid] < v {
			lo = mid + 1
		} else {
			hi = mid
		}
	}

	c.countPerBucket[lo].Add(times)
	c.observationSum.Add(v * times)
}

// Reading is a snapshot of a histogram. Recording takes no lock, so Sum may be off by a few
// concurrent observations. Count is always the total of Counts.
type Reading struct {
	Unit   string    // OpenTelemetry unit: "s", "By", or "" for a plain count
	Bounds []float64 // inclusive upper bounds, ascending
	Counts []uint64  // one per bound, followed by the overflow bucket
	Sum    float64
}

// Count returns the number of observations.
func (r Reading) Count() (n uint64) {
	for _, c := range r.Counts {
		n += c
	}
	return n
}

func (c *histogramBuckets) snapshot(unit string, bounds *[bucketCount]uint64, divisor float64) Reading {
	r := Reading{
		Unit:   unit,
		Bounds: make([]float64, bucketCount),
		Counts: make([]uint64, bucketCount+1),
		Sum:    float64(c.observationSum.Load()) / divisor,
	}

	for i, b := range bounds {
		r.Bounds[i] = float64(b) / divisor
	}

	for i := range c.countPerBucket {
		r.Counts[i] = c.countPerBucket[i].Load()
	}
	return r
}

// Durations is a histogram of durations, recorded in nanoseconds and read in seconds.
type Durations struct{ buckets histogramBuckets }

// Observe records one duration. A negative value, as from a clock that stepped back, counts as 0.
func (d *Durations) Observe(nanos int64) { d.ObserveN(nanos, 1) }

// ObserveN records the same duration n times.
func (d *Durations) ObserveN(nanos int64, n int) {
	d.buckets.record(&durationBucketBounds, uint64(max(0, nanos)), uint64(max(0, n)))
}

// Read returns a snapshot of the histogram.
func (d *Durations) Read() Reading { return d.buckets.snapshot("s", &durationBucketBounds, 1e9) }

// Counts is a histogram of item counts, such as batch sizes.
type Counts struct{ buckets histogramBuckets }

// Observe records one count.
func (c *Counts) Observe(n int) { c.buckets.record(&countBucketBounds, uint64(max(0, n)), 1) }

// Read returns a snapshot of the histogram.
func (c *Counts) Read() Reading { return c.buckets.snapshot("", &countBucketBounds, 1) }

// Bytes is a histogram of sizes in bytes.
type Bytes struct{ buckets histogramBuckets }

// Observe records one size.
func (b *Bytes) Observe(n int) { b.buckets.record(&sizeBucketBounds, uint64(max(0, n)), 1) }

// Read returns a snapshot of the histogram.
func (b *Bytes) Read() Reading { return b.buckets.snapshot("By", &sizeBucketBounds, 1) }
