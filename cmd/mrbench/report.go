package main

import (
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
)

// benchReport is the output of one benchmark run. Sections that do not apply to the subcommand
// (append, read or mixed) are nil.
type benchReport struct {
	Command      string            `json:"command"`
	Topic        string            `json:"topic"`
	Workload     workloadParams    `json:"load"`
	AppendStats  *load.Stats       `json:"append,omitempty"`
	Stalls       *load.StallReport `json:"stops,omitempty"`
	ReadStats    *readStats        `json:"read,omitempty"`
	CPU          *cpuUsage         `json:"client_cpu,omitempty"`
	Verification *verifyResult     `json:"verify,omitempty"`
}

// workloadParams records the benchmark parameters, which are needed to compare results.
type workloadParams struct {
	DurabilityMode     string  `json:"durable"`
	Partitions         int     `json:"partitions"`
	ReplicationFactor  int     `json:"replicas"`
	RecordBytes        int     `json:"record_bytes,omitempty"`
	BatchBytes         int     `json:"batch_bytes,omitempty"`
	LingerMillis       float64 `json:"linger_ms"`
	TextPayload        bool    `json:"text,omitempty"`
	Compression        string  `json:"compression,omitempty"`
	Clients            int     `json:"clients"`
	InFlightRecordsMax int     `json:"window,omitempty"`
	AppendRPCMode      string  `json:"mode,omitempty"`
	TargetRecordsPerS  float64 `json:"rate"` // records per second; 0 means no rate limit
}

type readStats struct {
	Records        uint64  `json:"records"`
	ElapsedSeconds float64 `json:"seconds"`
	RecordsPerS    float64 `json:"records_per_s"`
	MBPerS         float64 `json:"mb_per_s"`
	// ConsumerCatchUpMillis is the time from the end of producing until the last record was read.
	// Only the mixed command sets it.
	ConsumerCatchUpMillis float64 `json:"caught_up_ms"`
}

type cpuUsage struct {
	CPUSeconds       float64 `json:"seconds"`
	MicrosPerRecord  float64 `json:"us_per_record"`
	AverageCoresUsed float64 `json:"cores"`
}

func toMillis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// divideOrZero returns a/b, or 0 if b is 0.
func divideOrZero(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

func newReport(j *benchJob) benchReport {
	d := workloadParams{
		DurabilityMode:    "majority-fsync",
		Partitions:        j.topic.partitionCount,
		ReplicationFactor: j.topic.replicationFactor,
		Clients:           j.clientCount,
	}

	if j.commandName != "read" {
		d.RecordBytes = j.valueBytes
		d.BatchBytes = j.batchBytes
		d.LingerMillis = toMillis(j.linger)
		d.TextPayload, d.Compression = j.useTextPayload, j.compression.String()
		d.InFlightRecordsMax = j.inFlightRecordsMax / j.clientCount * j.clientCount
		d.AppendRPCMode = j.appendRPCMode
		d.TargetRecordsPerS = j.recordsPerSecond
	}

	return benchReport{Command: j.commandName, Topic: j.options.topic, Workload: d}
}

// isEmpty reports whether nothing was measured.
func (r *benchReport) isEmpty() bool { return r.AppendStats == nil && r.ReadStats == nil }

func (r *benchReport) setWorkloadResult(j *benchJob, res *load.Result, cpu time.Duration) {
	if res == nil {
		return
	}

	r.AppendStats = res.Stats(j.valueBytes)
	if j.recordsPerSecond > 0 {
		behind := toMillis(res.MaxScheduleLag)
		r.AppendStats.ScheduleLagMillis = &behind
	}

	r.Stalls = res.Stalls
	r.setCPUUsage(cpu, res.AckedRecords, res.Elapsed)
}

func (r *benchReport) setCPUUsage(cpuUsed time.Duration, records uint64, elapsed time.Duration) {
	r.CPU = &cpuUsage{
		CPUSeconds:       cpuUsed.Seconds(),
		MicrosPerRecord:  divideOrZero(float64(cpuUsed)/1e3, float64(records)),
		AverageCoresUsed: divideOrZero(float64(cpuUsed), float64(elapsed)),
	}
}

func (r *benchReport) setReadStats(counter *countingSink, elapsed time.Duration) {
	n := counter.records.Load()
	seconds := elapsed.Seconds()
	r.ReadStats = &readStats{
		Records:        n,
		ElapsedSeconds: seconds,
		RecordsPerS:    divideOrZero(float64(n), seconds),
		MBPerS:         divideOrZero(float64(counter.bytes.Load())/1e6, seconds),
	}
}

func (r *benchReport) print(w io.Writer, format string) error {
	if format == "json" {
		enc := json.NewEncoder(w)
		enc.SetEscapeHTML(false)
		return enc.Encode(r)
	}
	tw := tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)
	r.writeText(tw)
	return tw.Flush()
}

func (r *benchReport) writeText(w io.Writer) {
	d := r.Workload
	fmt.Fprintf(w, "%s\ttopic=%s partitions=%d replicas=%d durable=%s clients=%d",
		r.Command, r.Topic, d.Partitions, d.ReplicationFactor, d.DurabilityMode, d.Clients)
	if r.Command != "read" {
		rate := "unlimited"
		if d.TargetRecordsPerS > 0 {
			rate = fmt.Sprintf("%g/s", d.TargetRecordsPerS)
		}
		fmt.Fprintf(w, " window=%d record=%dB batch=%dB linger=%gms mode=%s rate=%s text=%v compression=%s",
			d.InFlightRecordsMax, d.RecordBytes, d.BatchBytes, d.LingerMillis, d.AppendRPCMode, rate,
			d.TextPayload, d.Compression)
	}

	fmt.Fprintln(w)
	if a := r.AppendStats; a != nil {
		writeAppendStats(w, a)
	}
	if s := r.Stalls; s != nil {
		writeStalls(w, s)
	}
	if c := r.CPU; c != nil {
		fmt.Fprintf(w, "client CPU\t%.2f s, %.3f us/record, %.2f cores\n",
			c.CPUSeconds, c.MicrosPerRecord, c.AverageCoresUsed)
	}

	if rd := r.ReadStats; rd != nil {
		fmt.Fprintf(w, "read\t%d records in %.2f s: %.0f records/s, %.2f MB/s\n",
			rd.Records, rd.ElapsedSeconds, rd.RecordsPerS, rd.MBPerS)
		if r.Command == "mixed" {
			fmt.Fprintf(w, "caught up\tconsumers read the last record %.1f ms after the producers finished\n",
				rd.ConsumerCatchUpMillis)
		}
	}

	if v := r.Verification; v != nil {
		v.writeText(w)
	}
}

func writeAppendStats(w io.Writer, a *load.Stats) {
	fmt.Fprintf(w, "appended\t%d records in %.2f s: %.0f records/s, %.2f MB/s\n",
		a.Records, a.ElapsedSeconds, a.RecordsPerS, a.MBPerS)
	fmt.Fprintf(w, "batches\t%d, averaging %.1f records each\n", a.Batches, a.RecordsPerBatch)
	l := a.LatencyMillis
	fmt.Fprintf(w, "latency ms\tp50 %.3f  p99 %.3f  p99.9 %.3f  max %.3f\n", l.P50, l.P99, l.P999, l.Max)
	if a.ScheduleLagMillis != nil {
		fmt.Fprintf(w, "behind\tproducers fell up to %.1f ms behind the schedule set by --rate\n", *a.ScheduleLagMillis)
	}
	fmt.Fprintf(w, "errors\t%d records not acknowledged\n", a.FailedRecords)
}

func (v *verifyResult) writeText(w io.Writer) {
	result := "OK"
	if v.failed() {
		result = "FAILED"
	}
	fmt.Fprintf(w, "verify\t%s: %d acknowledged, %d missing, %d duplicated, %d changed, %d reordered; "+
		"%d records stored but not acknowledged, %d records from other producers\n",
		result, v.AckedRecords, v.MissingRecords, v.DuplicatedRecords, v.ModifiedRecords, v.ReorderedRecords,
		v.FailedButStoredRecords, v.RecordsFromOtherProducers)
}

func writeStalls(w io.Writer, s *load.StallReport) {
	fmt.Fprintf(w, "longest stall\t%.1f ms without an acknowledgment from any partition",
		s.LongestOverall.DurationMillis)
	if len(s.LongestByPartition) > 0 {
		p := s.LongestByPartition[0]
		fmt.Fprintf(w, "; the longest stall of a single partition was %.1f ms (partition %d, at %s)",
			p.DurationMillis, p.Partition, p.StartedAt.Format("15:04:05.000"))
	}
	fmt.Fprintln(w)
}
