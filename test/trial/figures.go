package trial

import (
	"cmp"
	"encoding/json"
	"fmt"
)

// Results holds the results of one benchmark run. A MB is 10^6 bytes of record values. Latency is
// the time from appending a record to its acknowledgement.
type Results struct {
	Records     uint64  `json:"records"`
	RecordsPerS float64 `json:"records_per_s"`
	MBPerS      float64 `json:"mb_per_s"`
	Errors      uint64  `json:"errors"`
	Latency     struct {
		P50 float64 `json:"p50"`
		P99 float64 `json:"p99"`
	} `json:"latency_ms"`
	// These fields are optional. MemoryMB is the average memory per server at the end of the load.
	// CPUMicrosPerRecord is the CPU time of all servers per record. ReadMBPerS is the throughput of
	// reading all records back.
	MemoryMB           float64 `json:"-"`
	CPUMicrosPerRecord float64 `json:"-"`
	ReadMBPerS         float64 `json:"-"`
	// WriteAmplification is the number of bytes that one node wrote to disk per byte of record
	// values. It is 0 if unknown.
	WriteAmplification float64 `json:"-"`
}

// ParseReport parses the JSON report of `mrbench append`, `mrbench read` or a load generator in
// test/tools/peers. It fails if the load had errors or no throughput.
func ParseReport(output []byte) (Results, error) {
	var report struct{ Append, Read *Results }
	if err := json.Unmarshal(output, &report); err != nil {
		return Results{}, fmt.Errorf("reading the report of a load: %w", err)
	}

	f := cmp.Or(report.Append, report.Read, &Results{})
	if f.Errors > 0 || f.RecordsPerS == 0 {
		return Results{}, fmt.Errorf("%d records not acknowledged, %.0f records/s", f.Errors, f.RecordsPerS)
	}
	return *f, nil
}
