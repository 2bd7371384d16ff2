package load

import "time"

// Stats holds the throughput and latency statistics of a run. MBPerS counts record values only,
// and 1 MB is 10^6 bytes.
type Stats struct {
	Records         uint64           `json:"records"`
	ElapsedSeconds  float64          `json:"seconds"`
	RecordsPerS     float64          `json:"records_per_s"`
	MBPerS          float64          `json:"mb_per_s"`
	Batches         uint64           `json:"batches"`
	RecordsPerBatch float64          `json:"records_per_batch"`
	LatencyMillis   LatencyQuantiles `json:"latency_ms"`
	FailedRecords   uint64           `json:"errors"`
	// ScheduleLagMillis is the longest time by which a client was late in sending a record, given
	// the target rate. It is nil without a target rate.
	ScheduleLagMillis *float64 `json:"behind_ms,omitempty"`
}

// LatencyQuantiles holds quantiles of the time from a record's Append to its acknowledgment, in
// milliseconds.
type LatencyQuantiles struct {
	P50  float64 `json:"p50"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p99_9"`
	Max  float64 `json:"max"`
}

// Stats computes the throughput and latency statistics. valueBytes is the size of each record
// value.
func (r *Result) Stats(valueBytes int) *Stats {
	n := float64(r.AckedRecords)
	seconds := r.Elapsed.Seconds()
	return &Stats{
		Records:         r.AckedRecords,
		ElapsedSeconds:  seconds,
		RecordsPerS:     divideOrZero(n, seconds),
		MBPerS:          divideOrZero(n*float64(valueBytes)/1e6, seconds),
		Batches:         r.AckedBatches,
		RecordsPerBatch: divideOrZero(n, float64(r.AckedBatches)),
		FailedRecords:   r.FailedRecords,
		LatencyMillis: LatencyQuantiles{
			toMillis(r.latencyHistogram.quantile(0.5)),
			toMillis(r.latencyHistogram.quantile(0.99)),
			toMillis(r.latencyHistogram.quantile(0.999)),
			toMillis(r.latencyHistogram.maxSample),
		},
	}
}

func toMillis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// divideOrZero returns a/b, or 0 if b is 0.
func divideOrZero(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}
