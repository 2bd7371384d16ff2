package fsync

import (
	"fmt"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

func recordsPerSecond(r *result) float64 { return r.RecordsPerS }

// markdown returns a table with one row per system. A row shows the medians over all rounds, and
// the first system's throughput relative to that row's system.
func markdown(title string, all []harness.Series[result]) string {
	var table harness.Table
	for i, s := range all {
		ratio := ""
		if i > 0 {
			ratio = all[0].FormatRatioTo(s, recordsPerSecond)
		}

		table.Add(s.Label(),
			s.FormatMedian(recordsPerSecond),
			s.FormatMedian(func(r *result) float64 { return r.MBPerS }),
			s.FormatMedian(func(r *result) float64 { return r.LatencyMillis.P50 }),
			s.FormatMedian(func(r *result) float64 { return r.LatencyMillis.P99 }),
			s.FormatMedian(func(r *result) float64 { return r.readMBPerS }),
			s.FormatMedian(func(r *result) float64 { return r.cpuMicrosPerRecord }),
			s.FormatMedian(func(r *result) float64 { return r.memoryMB }),
			ratio)
	}

	return table.Markdown(title, "System", "Records/s", "MB/s", "p50, ms", "p99, ms", "Consume, MB/s",
		"CPU, µs per record", "Memory, MB", all[0].Name+" / system (95% interval)")
}

// readVersions returns the version of the Kafka client, and that of Apache Kafka if it is measured.
func readVersions(o *options) (versions []string, err error) {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == "github.com/twmb/franz-go" {
				versions = append(versions, "franz-go "+m.Version)
			}
		}
	}
	if slices.Equal(o.systems, []string{harness.Multiraftd}) {
		return versions, nil
	}

	pattern := filepath.Join(harness.KafkaJARDir(o.binDir), "kafka_*.jar")
	found, err := filepath.Glob(pattern)
	if err != nil {
		return nil, err
	}
	if len(found) != 1 {
		return nil, fmt.Errorf("%d files match %s, want 1; run make bench CASE=fsync", len(found), pattern)
	}
	return append(versions, strings.TrimSuffix(filepath.Base(found[0]), ".jar")), nil
}
