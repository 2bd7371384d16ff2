package grpc

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
)

// loadResults holds the results of one benchmark run. A MB is 10^6 bytes of record values. Latency is
// the time from appending a record to its acknowledgement.
type loadResults struct {
	Records     uint64  `json:"records"`
	RecordsPerS float64 `json:"records_per_s"`
	MBPerS      float64 `json:"mb_per_s"`
	Errors      uint64  `json:"errors"`
	Latency     struct {
		P50 float64 `json:"p50"`
		P99 float64 `json:"p99"`
	} `json:"latency_ms"`
	// These fields are optional. MemoryMB is the average memory per server at the end of the load.
	// CPUMicrosPerRecord is the CPU time of all servers per record.
	MemoryMB           float64 `json:"-"`
	CPUMicrosPerRecord float64 `json:"-"`
	// WriteAmplification is the number of bytes that one node wrote to disk per byte of record
	// values. It is 0 if unknown.
	WriteAmplification float64 `json:"-"`
}

// parseReport parses the JSON report of `mrbench append` or `mrbench read`. It fails if the load
// had errors or no throughput.
func parseReport(output []byte) (loadResults, error) {
	var report struct{ Append, Read *loadResults }
	if err := json.Unmarshal(output, &report); err != nil {
		return loadResults{}, fmt.Errorf("reading the report of a load: %w", err)
	}

	f := cmp.Or(report.Append, report.Read, &loadResults{})
	if f.Errors > 0 || f.RecordsPerS == 0 {
		return loadResults{}, fmt.Errorf("%d records not acknowledged, %.0f records/s", f.Errors, f.RecordsPerS)
	}
	return *f, nil
}

// runLoadGenerator runs a load generator to completion and parses its report.
func runLoadGenerator(cmd *exec.Cmd) (loadResults, error) {
	output, err := cmd.Output()
	name := filepath.Base(cmd.Path)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return loadResults{}, fmt.Errorf("%s: %w: %s", name, err, exit.Stderr)
	}
	if err != nil {
		return loadResults{}, fmt.Errorf("%s: %w", name, err)
	}

	f, err := parseReport(output)
	if err != nil {
		return loadResults{}, fmt.Errorf("%s: %w", name, err)
	}
	return f, nil
}
