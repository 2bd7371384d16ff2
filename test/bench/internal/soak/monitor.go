package soak

import (
	"context"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	samplePeriod           = 5 * time.Second
	samplesPerProgressLine = int(time.Minute / samplePeriod)
)

// monitor samples the workload for the run's duration, and reports its progress. It returns the
// samples taken after the warm-up.
func monitor(ctx context.Context, o *options, w *workload, csv io.Writer) (steady []sample, err error) {
	if _, err := fmt.Fprintln(csv, strings.Join(csvHeader[:], ",")); err != nil {
		return nil, err
	}

	fmt.Println("minute  records/s  p50 ms  p99 ms  txn p99 ms  memory MiB  disk MiB  goroutines  open files  group " +
		"lag  read_committed lag  server cores")
	var previous, lastPrinted sample
	var sincePrinted windowLatencies

	warmupSamples := int(o.warmup / samplePeriod)
	samples := int(o.duration / samplePeriod)
	for n := 1; n <= samples; n++ {
		if err := harness.Sleep(ctx, time.Until(w.start.Add(time.Duration(n)*samplePeriod))); err != nil {
			return nil, err
		}

		s, window, err := w.takeSample(ctx, previous)
		if err != nil {
			return nil, err
		}
		if _, err := fmt.Fprintln(csv, s.csvRow()); err != nil {
			return nil, err
		}

		previous = s
		sincePrinted.idempotent.add(&window.idempotent)
		sincePrinted.transactional.add(&window.transactional)
		if n%samplesPerProgressLine == 0 || n == samples {
			printProgress(s, lastPrinted, &sincePrinted)
			lastPrinted = s
			sincePrinted = windowLatencies{}
		}

		if n > warmupSamples {
			steady = append(steady, s)
		} else if n == warmupSamples {
			if err := w.saveHeapProfiles(ctx, o.profileDir, "warm"); err != nil {
				return nil, err
			}
		}
	}

	return steady, w.saveHeapProfiles(ctx, o.profileDir, "end")
}

func (s sample) csvRow() string {
	var fields []string
	for _, v := range s {
		fields = append(fields, strconv.FormatFloat(math.Round(v*100)/100, 'f', -1, 64))
	}
	return strings.Join(fields, ",")
}

// printProgress prints the rates and latencies since an earlier sample, and the other values of s.
func printProgress(s, earlier sample, latencies *windowLatencies) {
	fmt.Printf("%6.1f  %9.0f  %6.1f  %6.1f  %10.1f  %10.0f  %8.0f  %10.0f  %10.0f  %9.0f  %18.0f  %12.2f\n",
		s[elapsedSeconds]/60, s.rateSince(earlier, acknowledgedRecords),
		latencies.idempotent.quantileMillis(0.5), latencies.idempotent.quantileMillis(0.99),
		latencies.transactional.quantileMillis(0.99),
		s[memoryMiB], s[diskMiB], s[goroutines], s[openFiles], s[consumerGroupLag], s[readCommittedLag],
		s.rateSince(earlier, cpuSeconds))
}

// saveHeapProfiles saves a heap profile of each node, unless dir is empty.
func (w *workload) saveHeapProfiles(ctx context.Context, dir, phase string) error {
	for node := 1; dir != "" && node <= harness.ServerCount; node++ {
		file := filepath.Join(dir, fmt.Sprintf("heap-%s-node%d.prof", phase, node))
		if err := w.cluster.SaveProfile(ctx, node, "heap", file); err != nil {
			return err
		}
	}
	return nil
}
