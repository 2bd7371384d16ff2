package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/multiraftd/multiraftd/test/tools/powercut/forgetful"
)

// diskServerSubcommand is the first argument that makes this program serve the simulated disk. The
// second argument is the disk's directory.
const diskServerSubcommand = "disk"

type options struct {
	binDir          string
	rounds          int
	kafkaRoundsMax  int
	loadDurationMax time.Duration
	systems         []systemUnderTest
	resultsPath     string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "powercut:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 2 && args[0] == diskServerSubcommand {
		return forgetful.Serve(args[1], os.Stdin, os.Stdout)
	}
	o, err := parseFlags(args)
	if err != nil {
		return err
	}
	return compareSystems(ctx, o, os.Stdout, os.Stderr)
}

func parseFlags(args []string) (o options, err error) {
	f := flag.NewFlagSet("powercut", flag.ContinueOnError)
	f.StringVar(&o.binDir, "bin", "bin", "directory with multiraftd and mrctl, and with Apache Kafka in kafka/server")
	f.IntVar(&o.rounds, "rounds", 20, "how often the power of each system is cut, earlier runs included")
	f.IntVar(&o.kafkaRoundsMax, "kafka-rounds", math.MaxInt, "limit of -rounds for Apache Kafka")
	f.StringVar(&o.resultsPath, "results", "bin/powercut.jsonl",
		"results file for all power cuts: a run resumes where the previous one ended; remove the file to start over")
	f.DurationVar(&o.loadDurationMax, "load", 10*time.Second,
		"the longest load before a cut; the shortest is half of it")

	list := f.String("systems",
		"multiraftd,multiraftd-sealing,multiraftd-reusing,multiraftd-converting,kafka-flush,kafka-default", "which systems")
	if err := f.Parse(args); err != nil {
		return o, err
	}

	for name := range strings.SplitSeq(*list, ",") {
		i := slices.IndexFunc(systemsUnderTest, func(s systemUnderTest) bool { return s.name == name })
		if i < 0 {
			return o, fmt.Errorf("there is no system %q", name)
		}
		o.systems = append(o.systems, systemsUnderTest[i])
	}

	if o.rounds < 1 || o.loadDurationMax <= 0 {
		return o, fmt.Errorf("want -rounds 1 and a positive -load at least, not %d and %v", o.rounds, o.loadDurationMax)
	}
	return o, nil
}

// systemTotals sums the outcomes of all power cuts of one system under test.
type systemTotals struct {
	recordCounts
	rounds, roundsWithLoss int
}

// compareSystems tests each system in o.systems with o.rounds power cuts, and prints the totals. It
// skips the rounds that are already in the results file. If ctx is done, it stops early and prints
// the results so far.
func compareSystems(ctx context.Context, o options, out, progress io.Writer) error {
	done, err := readResults(o.resultsPath)
	if err != nil {
		return err
	}

	failed := 0
	for round := 1; round <= o.rounds; round++ {
		for _, s := range o.systems {
			if done.totalsFor(s.name).rounds >= round || s.isKafka() && round > o.kafkaRoundsMax || ctx.Err() != nil {
				continue
			}

			got, err := runPowerCutRound(ctx, o, s)
			if ctx.Err() != nil {
				break
			}

			fmt.Fprintf(progress, "%s, round %d: %s: %s\n",
				time.Now().Format(time.TimeOnly), round, s.name, describeRound(got, err))
			if err != nil {
				failed++
			} else if err := done.add(s.name, got); err != nil {
				return err
			}
		}
	}

	printTotals(out, o.systems, done)
	if failed > 0 {
		err = fmt.Errorf("%d rounds failed, and are not in the table", failed)
	}
	return errors.Join(err, checkDurability(o.systems, done), ctx.Err())
}

// checkDurability fails unless multiraftd acknowledged records and kept each of them exactly once.
func checkDurability(systems []systemUnderTest, done *resultsFile) error {
	var faults []error
	for _, s := range systems {
		x := done.totalsFor(s.name)
		if !s.isKafka() && (x.acknowledged == 0 || x.lost > 0 || x.duplicated > 0) {
			faults = append(faults, fmt.Errorf("%s: %s", s.name, describeRound(x.recordCounts, nil)))
		}
	}
	return errors.Join(faults...)
}

func printTotals(out io.Writer, systems []systemUnderTest, done *resultsFile) {
	fmt.Fprintf(out,
		"| System | Power cuts | Acknowledged | Lost | Cuts with a loss | Doubled |\n|---|---|---|---|---|---|\n")
	for _, s := range systems {
		x := done.totalsFor(s.name)
		fmt.Fprintf(out, "| %s | %d | %d | %d | %d | %d |\n",
			s.name, x.rounds, x.acknowledged, x.lost, x.roundsWithLoss, x.duplicated)
	}
}

func (s *systemTotals) add(o recordCounts) {
	s.rounds++
	s.acknowledged = s.acknowledged + o.acknowledged
	s.lost = s.lost + o.lost
	s.duplicated = s.duplicated + o.duplicated
	if o.lost > 0 {
		s.roundsWithLoss++
	}
}

func describeRound(o recordCounts, err error) string {
	if err != nil {
		return "failed: " + err.Error()
	}
	return fmt.Sprintf("%d acknowledged, %d of them lost, %d doubled", o.acknowledged, o.lost, o.duplicated)
}
