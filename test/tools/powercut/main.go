package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/multiraftd/multiraftd/test/tools/powercut/forgetful"
)

// asDisk, as the first argument, makes the program serve a disk in the directory that follows.
const asDisk = "disk"

type options struct {
	bin     string
	rounds  int
	load    time.Duration
	systems []system
	results string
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
	if len(args) == 2 && args[0] == asDisk {
		return forgetful.Serve(args[1], os.Stdin, os.Stdout)
	}
	o, err := parse(args)
	if err != nil {
		return err
	}
	return compare(ctx, o, os.Stdout, os.Stderr)
}

func parse(args []string) (o options, err error) {
	f := flag.NewFlagSet("powercut", flag.ContinueOnError)
	f.StringVar(&o.bin, "bin", "bin", "directory with multiraftd and mrctl, and with Apache Kafka in peers/kafka")
	f.IntVar(&o.rounds, "rounds", 20, "how often the power of each system is cut, earlier runs included")
	f.StringVar(&o.results, "results", "bin/powercut.jsonl", "results file for all power cuts: a run resumes where the previous one ended; remove the file to start over")
	f.DurationVar(&o.load, "load", 10*time.Second, "the longest load before a cut; the shortest is half of it")
	list := f.String("systems", "multiraftd,kafka-flush,kafka-default", "which systems")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	for name := range strings.SplitSeq(*list, ",") {
		i := slices.IndexFunc(systems, func(s system) bool { return s.name == name })
		if i < 0 {
			return o, fmt.Errorf("there is no system %q", name)
		}
		o.systems = append(o.systems, systems[i])
	}
	if o.rounds < 1 || o.load <= 0 {
		return o, fmt.Errorf("want -rounds 1 and a positive -load at least, not %d and %v", o.rounds, o.load)
	}
	return o, nil
}

// sum totals a system's outcomes over all rounds.
type sum struct {
	outcome
	rounds, withLoss int
}

// compare runs power cuts on all systems in rounds, until each has had o.rounds including earlier
// runs. If ctx is done, it stops early and prints the results so far.
func compare(ctx context.Context, o options, out, progress io.Writer) error {
	done, err := readResults(o.results)
	if err != nil {
		return err
	}
	failed := 0
	for round := 1; round <= o.rounds; round++ {
		for _, s := range o.systems {
			if done.of(s.name).rounds >= round || ctx.Err() != nil {
				continue
			}
			got, err := cutOnce(ctx, o, s)
			if ctx.Err() != nil {
				break
			}
			fmt.Fprintf(progress, "%s, round %d: %s: %s\n", time.Now().Format(time.TimeOnly), round, s.name, told(got, err))
			if err != nil {
				failed++
			} else if err := done.add(s.name, got); err != nil {
				return err
			}
		}
	}
	printSums(out, o.systems, done)
	if failed > 0 {
		return fmt.Errorf("%d rounds failed, and are not in the table: the same command again makes up for them", failed)
	}
	return nil
}

func printSums(out io.Writer, systems []system, done *results) {
	fmt.Fprintf(out, "| System | Power cuts | Acknowledged | Lost | Cuts with a loss | Doubled |\n|---|---|---|---|---|---|\n")
	for _, s := range systems {
		x := done.of(s.name)
		fmt.Fprintf(out, "| %s | %d | %d | %d | %d | %d |\n", s.name, x.rounds, x.acknowledged, x.lost, x.withLoss, x.doubled)
	}
}

func (s *sum) add(o outcome) {
	s.rounds++
	s.acknowledged, s.lost, s.doubled = s.acknowledged+o.acknowledged, s.lost+o.lost, s.doubled+o.doubled
	if o.lost > 0 {
		s.withLoss++
	}
}

func told(o outcome, err error) string {
	if err != nil {
		return "failed: " + err.Error()
	}
	return fmt.Sprintf("%d acknowledged, %d of them lost, %d doubled", o.acknowledged, o.lost, o.doubled)
}
