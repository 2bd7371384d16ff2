package kafka

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	multiraftd = harness.Multiraftd
	kafka      = harness.Kafka
	kafkaFsync = "kafka-fsync" // Kafka with an fsync per batch, which runs only the write cases
	baseline   = "baseline"    // another build of multiraftd

	scaleMax = 10
)

// options holds the command's flags.
type options struct {
	binDir, binary, baselineBinary, profileDir string
	resultsFile, chartFile                     string
	systems, cases                             []string
	// Results files of earlier runs to report on; set only with -report.
	reportFiles []string

	rounds   int
	scale    scaleFactor
	warmup   time.Duration
	peakRate float64 // peak throughput in records/s; 0 makes the "latency" case measure it
}

func parseFlags(args []string) (*options, error) {
	o := new(options)
	f := harness.NewFlags("kafka", &o.binDir)
	f.AllowArgs = true
	f.Systems(&o.systems, multiraftd, kafka, kafkaFsync)
	f.List(&o.cases, "cases", caseNames(), "cases to run", caseNames()...)
	f.Short("-rounds=1", "-scale=0.1", "-warmup=4s",
		"-cases=produce-1KiB,consume,light-produce,light-consume,e2e,tail,keys,latency")
	report := f.Bool("report", false, "measure nothing, and report the results files that follow the flags; "+
		"a later file replaces the cases of earlier ones")
	f.StringVar(&o.binary, "multiraftd", "", "multiraftd binary to measure instead of the one in -bin")
	f.StringVar(&o.baselineBinary, "baseline", "", "another multiraftd binary to compare with")
	f.StringVar(&o.profileDir, "profile", "",
		"directory for CPU profiles of the multiraftd nodes, which are taken in additional runs")
	f.StringVar(&o.resultsFile, "out", "bin/kafka-comparison-"+time.Now().Format("20060102-150405")+".json",
		"results file, which is rewritten after every case")
	f.StringVar(&o.chartFile, "chart", "bin/kafka-comparison.svg",
		"chart file, which is written if multiraftd and a peer have results")
	f.Rounds(&o.rounds, 5, "rounds per case")
	f.Float64Var((*float64)(&o.scale), "scale", 1, "factor for the record counts and durations of all measurements")
	f.DurationVar(&o.warmup, "warmup", time.Minute, "warm-up of each new cluster")
	f.Float64Var(&o.peakRate, "peak", 0,
		"peak rate of the case latency, in records/s (default: the lowest peak of the measured systems)")
	if err := f.Parse(args); err != nil {
		return nil, err
	}

	if o.baselineBinary != "" {
		o.systems = append(o.systems, baseline)
	}

	o.reportFiles = f.Args()
	switch {
	case *report && f.NArg() == 0:
		return nil, errors.New("-report requires at least one results file")
	case !*report && f.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q", f.Arg(0))
	case o.warmup < 0 || !(o.peakRate >= 0):
		return nil, errors.New("-warmup and -peak must not be negative")
	case !(o.scale > 0 && o.scale <= scaleMax):
		return nil, fmt.Errorf("-scale must be above 0 and at most %d", scaleMax)
	}

	return o, nil
}

// Run runs the benchmark with the given command-line arguments.
func Run(ctx context.Context, args []string) error {
	o, err := parseFlags(args)
	if err != nil {
		return err
	}

	var all results
	if len(o.reportFiles) > 0 {
		all, err = readResults(o.reportFiles)
	} else {
		all, err = runCases(ctx, o)
	}

	// A run takes many minutes, so the finished cases are reported even after a failure.
	fmt.Print(all.markdown())
	if chart := all.chart(); chart != "" {
		log.Printf("writing the chart to %s", o.chartFile)
		err = errors.Join(err, os.WriteFile(o.chartFile, []byte(chart), 0o644))
	}
	return err
}
