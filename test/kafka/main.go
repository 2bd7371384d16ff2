package main

import (
	"context"
	"embed"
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
)

//go:embed known
var knownFailureFiles embed.FS

const outputFile = "output.log" // the file that stores a test suite's output

// options holds the command-line flags.
type options struct {
	binDir      string
	shortMode   bool
	suites      []suite
	testPattern string
}

func main() {
	o, err := parseFlags(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	if err == nil {
		err = checkOnlyLoopbackInterface()
	}
	if err == nil {
		err = runAll(ctx, o, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "test-kafka:", err)
		os.Exit(1)
	}
}

func parseFlags(args []string) (o options, err error) {
	flags := flag.NewFlagSet("kafka", flag.ContinueOnError)
	flags.StringVar(&o.binDir, "bin", "bin", "directory with the binaries built by make test-kafka")
	flags.BoolVar(&o.shortMode, "short", false, "only what is quick")
	flags.StringVar(&o.testPattern, "run", "", "only the tests that match this pattern of go test")

	names := flags.String("suites", "", "some of "+strings.Join(suiteNames(), ",")+"; empty = all")
	if err := flags.Parse(args); err != nil {
		return o, err
	}

	o.suites, err = selectSuites(*names)
	if err != nil {
		return o, err
	}

	o.binDir, err = filepath.Abs(o.binDir)
	return o, err
}

func suiteNames() []string {
	list := make([]string, len(suites))
	for i, s := range suites {
		list[i] = s.name
	}
	return list
}

func selectSuites(list string) ([]suite, error) {
	if list == "" {
		return suites, nil
	}

	var chosen []suite
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(suiteNames(), name)
		if i < 0 {
			return nil, fmt.Errorf("there is no suite %q; there are %s", name, strings.Join(suiteNames(), ", "))
		}
		chosen = append(chosen, suites[i])
	}

	return chosen, nil
}

// errUnexpectedResults means that a suite's results do not match its list of expected failures. It
// has no details, because runAll has already printed them.
var errUnexpectedResults = errors.New("some tests did not end as listed")

// runAll runs the suites in order, each on its own cluster, and prints their results.
func runAll(ctx context.Context, o options, out io.Writer) error {
	var table strings.Builder
	found := false
	for _, s := range o.suites {
		if s.skipWhenShort && o.shortMode {
			continue
		}

		begun := time.Now()
		v, err := s.run(ctx, o)
		if ctx.Err() != nil {
			return fmt.Errorf("stopped in %s: %w", s.name, ctx.Err())
		}
		if err != nil {
			v.addUnexpectedResult("%v", err)
		}

		fmt.Fprintf(out, "== %s (%s), %.0f s\n", s.name, s.description, time.Since(begun).Seconds())
		for _, f := range v.unexpectedResults {
			fmt.Fprintln(out, "  ", f)
		}

		if len(v.unexpectedResults) > 0 {
			found = true
			fmt.Fprintf(out, "   suite output and node logs: %s\n", filepath.Join(o.binDir, "kafka", "run", s.name))
		}

		fmt.Fprintf(&table, "%-20s %4d passed, %3d failed as listed, %3d skipped, %3d findings\n",
			s.name, v.passed, v.failedAsExpected, v.skipped, len(v.unexpectedResults))
	}

	fmt.Fprint(out, "\n", &table)
	if found {
		return errUnexpectedResults
	}
	return nil
}

// run runs the suite on a new cluster and compares the outcomes with the expected failures.
func (s suite) run(ctx context.Context, o options) (v suiteResult, err error) {
	list, err := readKnownFailures(knownFailureFiles, s.name)
	if err != nil {
		return v, err
	}

	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()

	r, err := newFixture(ctx, o, list, s)
	if err != nil {
		return v, err
	}

	all, err := s.testRunner.runTests(ctx, r, s.name)
	return compareOutcomes(all, list, !o.shortMode && o.testPattern == ""), errors.Join(err, r.close())
}
