package admin

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

type options struct {
	binDir, baseline, profileDir string
	selectors                    []string
	rounds                       int
	scale                        float64
	sampleTime, warmUpTime       time.Duration
	usesKafka, listsCases        bool
}

func parseFlags(args []string) (o options, err error) {
	f := harness.NewFlags("admin", &o.binDir)
	selectors := f.String("cases", allCases, "suites and cases to run, separated by commas, or all, or goals")
	f.BoolVar(&o.listsCases, "list", false, "print the selected suites and cases instead of running them")
	f.Rounds(&o.rounds, 1, "samples of each case, system and size")
	f.Float64Var(&o.scale, "scale", 1, "factor for all sizes")
	f.BoolVar(&o.usesKafka, "kafka", true, "also measure Apache Kafka")
	f.StringVar(&o.baseline, "baseline", "", "also measure the multiraftd binary `PATH`, with the mrctl beside it")
	f.DurationVar(&o.sampleTime, "sample", 150*time.Millisecond, "time for which one sample repeats an operation")
	f.DurationVar(&o.warmUpTime, "warm-up", time.Minute, "Kafka's warm-up, divided among its cases and both sizes")
	f.StringVar(&o.profileDir, "profiles", "", "save the nodes' CPU profiles of each case at the large size in `DIR`")
	f.Short("-kafka=false", "-scale=0.1", "-sample=10ms")
	if err := f.Parse(args); err != nil {
		return o, err
	}

	if !(o.scale > 0) {
		return o, errors.New("-scale must be positive")
	}
	if o.baseline != "" {
		for _, binary := range []string{o.baseline, mrctlBeside(o.baseline)} {
			if _, err := exec.LookPath(binary); err != nil {
				return o, fmt.Errorf("-baseline: %w", err)
			}
		}
	}

	o.selectors = strings.Split(*selectors, ",")
	return o, checkSelectors(o.selectors)
}

// Run runs the benchmark with the given command-line arguments. After a case has failed, the others
// still run.
func Run(ctx context.Context, args []string) (err error) {
	o, err := parseFlags(args)
	if err != nil {
		return err
	}

	selected := slices.DeleteFunc(slices.Clone(suites), func(s suite) bool { return s.selectCases(o.selectors) == nil })
	if o.listsCases {
		for _, s := range selected {
			names := convert(s.selectCases(o.selectors), func(c benchCase) string { return c.name })
			fmt.Printf("%s\n  %s\n", suiteTitle(s, o.scale), strings.Join(names, "\n  "))
		}
		return nil
	}

	r := &runner{options: o}
	if err := r.startKafka(ctx, selected); err != nil {
		return err
	}
	if r.kafka != nil {
		defer func() { err = errors.Join(err, r.kafka.close()) }()
	}

	var rows []row
	for i, s := range selected {
		results, suiteErr := r.runSuite(ctx, s, i == len(selected)-1)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if suiteErr != nil {
			err = errors.Join(err, fmt.Errorf("suite %s: %w", s.name, suiteErr))
		}

		suiteRows := convert(s.selectCases(o.selectors), results.row)
		fmt.Print(formatRows(suiteTitle(s, o.scale), suiteRows, o.baseline != ""))
		rows = append(rows, suiteRows...)
	}

	fmt.Print(formatFindings(rows), formatGoals(rows))
	return err
}

func suiteTitle(s suite, scale float64) string {
	sizes := s.sizes(scale)
	return fmt.Sprintf("%s: %d and %d %s", s.name, sizes[0], sizes[1], s.unit)
}
