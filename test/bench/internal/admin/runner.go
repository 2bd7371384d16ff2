package admin

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const profileSeconds = 3

// runner runs the suites. Kafka serves all of them, because it needs a long time to warm up.
type runner struct {
	options
	kafka         *system // nil if no case needs Kafka
	warmUpPerCase time.Duration
}

func (r *runner) startKafka(ctx context.Context, selected []suite) (err error) {
	var caseCount int
	for _, s := range selected {
		caseCount += len(s.casesOn(harness.Kafka, s.selectCases(r.selectors)))
	}

	isSource := slices.ContainsFunc(selected, func(s suite) bool { return s.needsSource })
	if !r.usesKafka || caseCount == 0 && !isSource {
		return nil
	}

	r.warmUpPerCase = r.warmUpTime / time.Duration(2*max(1, caseCount))
	r.kafka, err = startSystem(ctx, harness.Config{
		Name: harness.Kafka, BinDir: r.binDir, UseApacheKafka: true,
		KafkaSettings: kafkaSettings, KafkaJVMOptions: kafkaJVMOptions,
	}, false)
	return err
}

// suiteRun is one suite in progress.
type suiteRun struct {
	*runner
	suite    suite
	selected []benchCase
	measured []*fixture // at most one of them is running at any time
	source   *fixture   // keeps running
	started  []*system
	results  results
}

// runSuite returns the samples that it has taken, even with an error.
func (r *runner) runSuite(ctx context.Context, s suite, isLast bool) (results, error) {
	run := &suiteRun{runner: r, suite: s, selected: s.selectCases(r.selectors), results: results{}}
	err := sequence(run.startSystems, run.measureSizes)(ctx)
	for _, started := range run.started {
		err = errors.Join(err, started.close())
	}

	for _, f := range append(run.measured, run.source) {
		if f != nil && f.system == r.kafka && !isLast && ctx.Err() == nil {
			err = errors.Join(err, r.kafka.setPaused(false), f.deleteAll(ctx), f.settle(ctx))
		}
	}
	return run.results, errors.Join(err, run.results.failures())
}

func (r *suiteRun) startSystems(ctx context.Context) error {
	if r.kafka != nil {
		if err := r.kafka.setPaused(!r.suite.needsSource); err != nil {
			return err
		}
	}

	if r.suite.needsSource {
		source := r.kafka
		if source == nil {
			var err error
			if source, err = r.start(ctx, harness.Config{Name: "source", Servers: 1}); err != nil {
				return err
			}
		}
		r.source = &fixture{system: source}
	}

	configs := []harness.Config{{Name: harness.Multiraftd}}
	if r.baseline != "" {
		configs = append(configs, harness.Config{Name: baselineName, Binary: r.baseline})
	}
	for _, config := range configs {
		s, err := r.start(ctx, config)
		if err != nil {
			return err
		}
		r.measured = append(r.measured, &fixture{system: s, source: r.source})
	}

	if r.kafka != nil && r.suite.casesOn(harness.Kafka, r.selected) != nil {
		r.measured = append(r.measured, &fixture{system: r.kafka})
	}
	return nil
}

func (r *suiteRun) start(ctx context.Context, config harness.Config) (*system, error) {
	config.BinDir = r.binDir
	s, err := startSystem(ctx, config, r.suite.enforcesACLs)
	if err == nil {
		r.started = append(r.started, s)
	}
	return s, err
}

func (r *suiteRun) measureSizes(ctx context.Context) error {
	for sizeIndex, size := range r.suite.sizes(r.scale) {
		err := harness.RunInRotatingOrder(r.rounds, len(r.measured), func(round, arm int) error {
			f := r.measured[arm]
			if err := r.measureRound(ctx, f, sizeIndex, size); err != nil {
				if ctx.Err() == nil {
					f.Logf("%v; the end of the log of server %d:\n%s", err, f.entryNode, f.LogTail(f.entryNode))
				}
				return fmt.Errorf("%s, size %d, round %d: %w", f.Name, size, round+1, err)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}

	if r.profileDir != "" {
		return r.saveProfiles(ctx, r.measured[0])
	}
	return nil
}

func (r *suiteRun) measureRound(ctx context.Context, f *fixture, sizeIndex, size int) error {
	if err := r.switchTo(ctx, f); err != nil {
		return err
	}
	if f.size != size {
		if err := r.grow(ctx, f, size); err != nil {
			return err
		}
	}

	return measure(ctx, f, r.remainingCases(f), r.sampleTime, func(c benchCase, s sample, err error) {
		if err != nil {
			r.fail(f, c, err)
			return
		}
		r.results.add(seriesKey{c.name, f.Name}, sizeIndex, s)
	})
}

// remainingCases returns the cases of a system that have not failed on it.
func (r *suiteRun) remainingCases(f *fixture) []benchCase {
	return slices.DeleteFunc(r.suite.casesOn(f.Name, r.selected), func(c benchCase) bool {
		return r.results[seriesKey{c.name, f.Name}].err != nil
	})
}

func (r *suiteRun) fail(f *fixture, c benchCase, err error) {
	f.Logf("%s FAILED at size %d: %v", c.name, f.size, err)
	r.results.fail(seriesKey{c.name, f.Name}, err)
}

// switchTo pauses the other measured systems, and continues that of f.
func (r *suiteRun) switchTo(ctx context.Context, f *fixture) error {
	for _, other := range r.measured {
		if other != f && !other.isPaused {
			if err := other.setPaused(true); err != nil {
				return err
			}
		}
	}

	if err := f.setPaused(false); err != nil {
		return err
	}
	return f.settle(ctx)
}

// grow brings a fixture to a new size, and warms Kafka up at that size. multiraftd only runs each
// case once at the first size, which opens its connections.
func (r *suiteRun) grow(ctx context.Context, f *fixture, size int) error {
	f.Logf("suite %s: preparing %d %s", r.suite.name, size, r.suite.unit)
	previous := f.size
	f.size = size
	if err := r.suite.grow(ctx, f, previous); err != nil {
		return fmt.Errorf("preparing the fixture: %w", err)
	}

	var warmUpTime time.Duration
	switch {
	case f.system == r.kafka:
		warmUpTime = r.warmUpPerCase
	case previous > 0:
		return f.settle(ctx)
	}

	for _, c := range r.remainingCases(f) {
		if _, err := repeatWithRetries(ctx, f, c, warmUpTime); err != nil {
			r.fail(f, c, fmt.Errorf("warming up: %w", err))
		}
	}
	return f.settle(ctx)
}

func (r *suiteRun) saveProfiles(ctx context.Context, f *fixture) error {
	if err := r.switchTo(ctx, f); err != nil {
		return err
	}

	for _, c := range r.remainingCases(f) {
		prefix := filepath.Join(r.profileDir, strings.ReplaceAll(c.name, "/", "-"))
		err := f.SaveCPUProfilesDuring(ctx, profileSeconds, prefix, func() error {
			_, err := repeatWithRetries(ctx, f, c, profileSeconds*time.Second)
			return err
		})
		if err != nil {
			return fmt.Errorf("profiling %s: %w", c.name, err)
		}
	}
	return nil
}
