package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/multiraftd/multiraftd/test/trial"
)

// options holds the command-line flags.
type options struct {
	binDir    string
	rounds    int
	duration  time.Duration
	warmup    time.Duration
	workloads []workload
	systems   []benchmarkedSystem
	// If consumersToRestart is positive, the command measures a rolling restart of a consumer group
	// with this many members, and runs no workloads.
	consumersToRestart int
}

func main() {
	o, err := parseFlags(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}

	if err == nil {
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
		if o.consumersToRestart > 0 {
			err = compareConsumerRestarts(ctx, o, os.Stdout, os.Stderr)
		} else {
			err = compareSystems(ctx, o, os.Stdout, os.Stderr)
		}
		stop()
	}

	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

func parseFlags(args []string) (options, error) {
	var o options
	f := flag.NewFlagSet("compare", flag.ContinueOnError)
	f.StringVar(&o.binDir, "bin", "bin",
		"directory with multiraftd, mrctl and mrbench, and with the other systems in peers/")
	f.IntVar(&o.rounds, "rounds", 4, "how often each system runs under each workload")
	f.DurationVar(&o.duration, "duration", 3*time.Second, "how long to append, each time")
	f.DurationVar(&o.warmup, "warmup", 20*time.Second,
		"how long the same load runs before, uncounted, on systems that are reached by Kafka's protocol: "+
			"Java compiles as it runs")
	f.IntVar(&o.consumersToRestart, "restarts", 0,
		"instead of workloads: restart so many consumers of a group one after the other, here and on Apache Kafka")

	workloadNames := f.String("workloads", joinNames(workloads), "which workloads; also "+joinNames(kafkaWorkloads))
	systemNames := f.String("systems", joinNames(systems),
		"which systems; also "+joinNames(kafkaSystems)+". The others are compared with the first")
	if err := f.Parse(args); err != nil {
		return options{}, err
	}
	if o.rounds < 1 || o.duration <= 0 || o.warmup < 0 {
		return options{}, fmt.Errorf("want -rounds 1 and a positive -duration at least, not %d and %v",
			o.rounds, o.duration)
	}

	var errs [2]error
	o.workloads, errs[0] = selectByName(slices.Concat(workloads, kafkaWorkloads), *workloadNames)
	o.systems, errs[1] = selectByName(slices.Concat(systems, kafkaSystems), *systemNames)
	return o, errors.Join(errs[:]...)
}

// displayNamer is a workload or a benchmarkedSystem. Command-line flags select both by their
// display name.
type displayNamer interface{ displayName() string }

func joinNames[T displayNamer](all []T) string {
	list := make([]string, len(all))
	for i, one := range all {
		list[i] = one.displayName()
	}
	return strings.Join(list, ",")
}

// selectByName returns the elements named in a comma-separated list, in the list's order.
func selectByName[T displayNamer](all []T, list string) (chosen []T, err error) {
	for name := range strings.SplitSeq(list, ",") {
		i := slices.IndexFunc(all, func(one T) bool { return one.displayName() == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no %q; there are %s", name, joinNames(all))
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

// errRunsFailed is returned if any benchmark run has failed. It has no details, because each
// failure was printed when it happened.
var errRunsFailed = errors.New("some runs failed; see the tables for counts")

// compareSystems runs all workloads and prints a table for each, followed by notes on the systems.
// A failed run is reported and counted, and the other runs continue.
func compareSystems(ctx context.Context, o options, out, progress io.Writer) error {
	versions, err := readVersions(filepath.Join(o.binDir, thirdPartyBinSubdir), o.systems)
	if err != nil {
		return err
	}

	begun := time.Now()
	failed := false
	for _, w := range o.workloads {
		t := newTable(w, o.systems)
		fmt.Fprintf(out, "## %s: %s; %d rounds of %v\n\n", w.name, w, o.rounds, o.duration)
		err := trial.RunInRotatingOrder(o.rounds, len(t.rows), func(round, at int) error {
			s := t.rows[at].system
			f, err := s.run(ctx, s.runParamsFor(o, w))
			if ctx.Err() != nil {
				return ctx.Err()
			}

			t.rows[at].addResult(f, err)
			failed = failed || err != nil
			fmt.Fprintf(progress, "%4.0f s  %s, round %d: %s: %s\n",
				time.Since(begun).Seconds(), w.name, round+1, s.name, formatOutcome(f, err))
			return nil
		})
		if err != nil {
			return err
		}
		t.print(out)
	}

	printNotes(out, o.systems, versions)
	if failed {
		return errRunsFailed
	}
	return nil
}

func formatOutcome(f trial.Results, err error) string {
	if err != nil {
		return "failed: " + err.Error()
	}
	return fmt.Sprintf("%.0f records/s, p50 %s ms", f.RecordsPerS, trial.FormatSignificantDigits(f.Latency.P50))
}
