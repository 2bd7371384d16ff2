package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/multiraftd/multiraftd/test/sim/planted"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// Exit codes.
const (
	exitCodeViolation = 1 // a seed violated an invariant, or the run failed
	exitCodeUsage     = 2
)

type options struct {
	sweep                                 sweep.Options
	seed                                  uint64
	verbose                               bool
	runAsSweepWorker, runMutationSelfTest bool
	// overloadScenarioPartitions is the number of partitions in the overload scenario. With 0, the
	// overload scenario does not run.
	overloadScenarioPartitions int
}

// runSeed runs the scenarios that the options select.
func (o options) runSeed(seed uint64, logLine func(string)) sweep.Result {
	if o.sweep.LikelyScenarioOnly {
		return runLikelyScenario(o.sweep.MutationName, seed, logLine)
	}
	if o.sweep.MirrorOnly {
		return runMirrorScenario(seed, logLine)
	}
	if o.sweep.RegistryOnly {
		return runRegistryScenario(seed, logLine)
	}
	if o.sweep.QueuesOnly {
		return runQueueScenario(seed, logLine)
	}
	if o.sweep.QuiescedOnly {
		return runQuiescedReadScenario(seed, logLine)
	}
	if o.sweep.TieringOnly {
		return runTieringScenario(seed, logLine)
	}
	if o.sweep.StoreOnly {
		return runStoreScenario(seed)
	}
	return runSeed(seed, logLine)
}

func main() {
	o, err := parseFlags(os.Args[1:], os.Stderr)
	if err != nil {
		os.Exit(exitCodeUsage)
	}

	if o.sweep.MutationName != "" && !o.runMutationSelfTest {
		if err := planted.Activate(o.sweep.MutationName); err != nil {
			fmt.Fprintln(os.Stderr, "mrsim:", err)
			os.Exit(exitCodeUsage)
		}
	}

	switch {
	case o.runAsSweepWorker:
		// Ignore Ctrl-C, which the terminal sends to the workers too. The parent process stops a
		// worker by closing its stdin.
		signal.Ignore(os.Interrupt)
		err = sweep.RunSeedRequestLoop(os.Stdin, os.Stdout, func(seed uint64) sweep.Result {
			return o.runSeed(seed, nil)
		})
	case o.runMutationSelfTest:
		err = sweep.CheckMutationsDetected(o.sweep, os.Stdout)
	case o.seed != 0:
		err = replaySeed(o, os.Stdout)
	default:
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		err = sweep.Run(ctx, o.sweep, os.Stdout, os.Stderr)
		stop()
	}

	if err != nil {
		fmt.Fprintln(os.Stdout, err) // scripts grep for this last line of a failed run
		os.Exit(exitCodeViolation)
	}
}

func parseFlags(args []string, errOut io.Writer) (options, error) {
	o := options{sweep: sweep.Options{FaultNames: faultNames[:]}}
	fs := flag.NewFlagSet("mrsim", flag.ContinueOnError)
	fs.SetOutput(errOut)
	fs.Uint64Var(&o.sweep.SeedCount, "seeds", 100, "how many seeds to run")
	fs.Uint64Var(&o.sweep.FirstSeed, "from", 1, "the first of them")
	fs.Uint64Var(&o.seed, "seed", 0, "run this seed alone")
	fs.BoolVar(&o.verbose, "v", false, "with -seed: log each event")
	fs.IntVar(&o.sweep.WorkerCount, "jobs", runtime.NumCPU(), "processes that run at once")
	fs.DurationVar(&o.sweep.SeedTimeout, "seed-timeout", sweep.SeedTimeoutDefault,
		"in a sweep: at this interval, fail a seed that has used as much CPU time or is blocked")
	fs.BoolVar(&o.runMutationSelfTest, "selftest", false, "plant each bug of test/sim/planted in turn and look for it")
	fs.StringVar(&o.sweep.MutationName, "bug", "",
		"activate this planted bug; with -selftest, check only these (comma-separated)")
	o.sweep.MutationShard.AddFlags(fs)
	fs.StringVar(&o.sweep.SeedCacheFile, "seed-cache", "",
		"with -selftest: remember in this file which seed finds each bug, and try that seed first")
	fs.IntVar(&o.overloadScenarioPartitions, "crowd", 0,
		"with -seed: run a crowd with so many partitions instead, on nodes that are busy for a while")
	fs.BoolVar(&o.sweep.MirrorOnly, "mirror", false, "run only the short mirror scenario, for every seed")
	fs.BoolVar(&o.sweep.RegistryOnly, "registry", false, "run only the short schema registry scenario, for every seed")
	fs.BoolVar(&o.sweep.QueuesOnly, "queues", false, "run only the short queue scenario, for every seed")
	fs.BoolVar(&o.sweep.TieringOnly, "tiering", false, "run only a scenario with tiered topics, for every seed")
	fs.BoolVar(&o.sweep.QuiescedOnly, "quiesced", false, "run only the short quiesced read scenario, for every seed")
	fs.BoolVar(&o.sweep.StoreOnly, "store", false, "run only the short scenario of one store, for every seed")
	fs.BoolVar(&o.runAsSweepWorker, "worker", false, "run the seeds named on standard input (used by mrsim itself)")
	fs.BoolVar(&o.sweep.LikelyScenarioOnly, "likely", false,
		"with -worker: run only the scenario that is likely to detect -bug (used by mrsim itself)")
	if err := fs.Parse(args); err != nil {
		return o, err
	}

	var invalid error
	switch {
	case fs.NArg() > 0:
		invalid = fmt.Errorf("mrsim: unexpected argument %q", fs.Arg(0))
	case o.sweep.WorkerCount < 1:
		invalid = fmt.Errorf("mrsim: -jobs %d: at least 1", o.sweep.WorkerCount)
	case o.sweep.SeedCount == 0:
		invalid = errors.New("mrsim: -seeds 0: at least 1")
	case o.overloadScenarioPartitions < 0 || o.overloadScenarioPartitions > 0 && o.seed == 0:
		invalid = errors.New("mrsim: -crowd needs -seed, and at least one partition")
	case o.overloadScenarioPartitions > 0 && o.sweep.MirrorOnly:
		invalid = errors.New("mrsim: -crowd and -mirror cannot be combined")
	case o.sweep.RegistryOnly && (o.overloadScenarioPartitions > 0 || o.sweep.MirrorOnly):
		invalid = errors.New("mrsim: -registry cannot be combined with -crowd or -mirror")
	case o.sweep.QueuesOnly && (o.overloadScenarioPartitions > 0 || o.sweep.MirrorOnly || o.sweep.RegistryOnly):
		invalid = errors.New("mrsim: -queues cannot be combined with -crowd, -mirror or -registry")
	case o.sweep.StoreOnly &&
		(o.overloadScenarioPartitions > 0 || o.sweep.MirrorOnly || o.sweep.RegistryOnly || o.sweep.QueuesOnly):
		invalid = errors.New("mrsim: -store cannot be combined with another scenario")
	case o.sweep.TieringOnly && (o.overloadScenarioPartitions > 0 || o.sweep.MirrorOnly || o.sweep.RegistryOnly ||
		o.sweep.QueuesOnly || o.sweep.StoreOnly):
		invalid = errors.New("mrsim: -tiering cannot be combined with another scenario")
	case o.sweep.QuiescedOnly && (o.overloadScenarioPartitions > 0 || o.sweep.MirrorOnly || o.sweep.RegistryOnly ||
		o.sweep.QueuesOnly || o.sweep.StoreOnly || o.sweep.TieringOnly):
		invalid = errors.New("mrsim: -quiesced cannot be combined with another scenario")
	case o.sweep.LikelyScenarioOnly && !o.runAsSweepWorker:
		invalid = errors.New("mrsim: -likely needs -worker")
	case o.verbose && o.seed == 0:
		invalid = errors.New("mrsim: -v needs -seed: the trace of one run is long enough")
	}

	if invalid != nil {
		fmt.Fprintln(errOut, invalid)
	}
	return o, invalid
}

// replaySeed runs one seed in this process and, with -v, prints its event log.
func replaySeed(o options, out io.Writer) error {
	buffered := bufio.NewWriter(out)
	var logLine func(string)
	if o.verbose {
		logLine = func(line string) { fmt.Fprintln(buffered, line) }
	}

	began := time.Now()
	var r sweep.Result
	if o.overloadScenarioPartitions > 0 {
		r = runOverloadScenario(o.seed, o.overloadScenarioPartitions, logLine)
	} else {
		r = o.runSeed(o.seed, logLine)
	}

	o.sweep.FirstSeed = o.seed
	t := sweep.NewResultTotals(o.sweep)
	t.Add(r)
	fmt.Fprintf(buffered, "seed %d: trace %016x\n", r.Seed, r.TraceHash)
	t.Print(buffered, time.Since(began))
	if err := buffered.Flush(); err != nil {
		return err
	}
	return t.Err()
}
