package kafka

import (
	"context"
	"errors"
	"fmt"
	"log"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	// operationTimeout is the time limit for one measurement or for preparing one benchmark case,
	// with -scale 1.
	operationTimeout = 10 * time.Minute

	// The servers are idle when together they use at most idleCoresMax during idleInterval.
	idleInterval = 250 * time.Millisecond
	idleCoresMax = 0.3
	idleWaitMax  = 10 * time.Second

	// warmupRoundScale is the size of each case's unrecorded first round, relative to the others.
	warmupRoundScale = 0.5
)

// runner runs the benchmark cases one after another, and owns their clusters.
type runner struct {
	*options
	// One cluster per system. They keep running between benchmark cases, so that they stay warmed
	// up.
	longLivedClusters []*cluster
	caseClusters      []*cluster // clusters that only the current benchmark case uses; closed when it ends
	currentResult     *caseResult
}

// runCases runs the selected benchmark cases, and rewrites the results file after each case.
func runCases(ctx context.Context, o *options) (all results, err error) {
	if err := all.write(o.resultsFile); err != nil {
		return all, err
	}

	log.Printf("writing the results to %s", o.resultsFile)
	r := &runner{options: o}
	for _, c := range allCases {
		if !slices.Contains(o.cases, c.name) || ctx.Err() != nil {
			continue
		}

		start := time.Now()
		r.currentResult = &caseResult{Name: c.name, Started: start.UTC().Truncate(time.Second), Scale: float64(o.scale)}
		caseErr := withDiskLimit(ctx, func(ctx context.Context) error { return r.runCase(ctx, c) })
		caseErr = errors.Join(caseErr, closeClusters(&r.caseClusters))
		if caseErr != nil {
			// The next case gets new clusters, because the failure may have left these unusable.
			caseErr = errors.Join(caseErr, closeClusters(&r.longLivedClusters))
			r.currentResult.Error = caseErr.Error()
			log.Printf("case %s FAILED: %v", c.name, caseErr)
			err = errors.Join(err, fmt.Errorf("case %s failed: %w", c.name, caseErr))
		}

		log.Printf("case %s took %.0f s", c.name, time.Since(start).Seconds())
		all.add(*r.currentResult)
		err = errors.Join(err, all.write(o.resultsFile))
	}

	return all, errors.Join(err, context.Cause(ctx), closeClusters(&r.longLivedClusters))
}

func (r *runner) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, max(r.scale, 1).duration(operationTimeout)+time.Duration(len(r.systems))*r.warmup)
}

func (r *runner) runCase(ctx context.Context, c benchmarkCase) error {
	prepareCtx, cancel := r.withTimeout(ctx)
	defer cancel()

	if err := deleteTopics(prepareCtx, r.longLivedClusters); err != nil {
		return fmt.Errorf("deleting the previous case's topics: %w", err)
	}

	steps, err := c.prepare(prepareCtx, r)
	if err != nil {
		return err
	}

	runs := pairStepsWithClusters(steps)
	for _, run := range runs {
		if _, err := r.measure(ctx, run, "warm-up", r.scale*warmupRoundScale); err != nil {
			return err
		}
	}

	for round := 1; round <= r.rounds; round++ {
		for _, run := range runs {
			m, err := r.measure(ctx, run, fmt.Sprint("round ", round), r.scale)
			if err != nil {
				return err
			}
			r.currentResult.record(run.cluster.Name, run.step.name, m)
		}

		// Reverse the order in each round, so that a drift in the machine's speed affects all
		// systems alike.
		slices.Reverse(runs)
	}

	for _, run := range runs {
		if r.profileDir != "" && run.cluster.Name == multiraftd {
			if err := r.saveCPUProfiles(ctx, run); err != nil {
				return err
			}
		}
	}

	return nil
}

// stepRun pairs a step (one measurement of a benchmark case) with a cluster to run it on.
type stepRun struct {
	step         benchmarkStep
	cluster      *cluster
	lastDuration time.Duration
}

func pairStepsWithClusters(steps []benchmarkStep) (runs []*stepRun) {
	for _, s := range steps {
		for _, c := range s.clusters {
			runs = append(runs, &stepRun{step: s, cluster: c})
		}
	}
	return runs
}

// measure waits until the servers are idle, takes one measurement, and logs its results.
func (r *runner) measure(ctx context.Context, run *stepRun, round string, s scaleFactor) (metrics, error) {
	ctx, cancel := r.withTimeout(ctx)
	defer cancel()

	if err := r.awaitIdleServers(ctx); err != nil {
		return nil, err
	}

	var m metrics
	start := time.Now()
	othersCPU, err := harness.MeasureCPU(r.pidsExcept(run.cluster), func() (err error) {
		m, err = run.step.measure(ctx, run.cluster, s)
		return err
	})
	name := r.runName(run) + ", " + round
	if err != nil {
		return nil, fmt.Errorf("%s: %s: %w", run.cluster.Name, name, err)
	}

	run.lastDuration = time.Since(start)
	m[otherClustersCPU] = othersCPU.Seconds() / run.lastDuration.Seconds()
	run.cluster.Logf("%s: %s", name, m)
	return m, nil
}

func (r *runner) runName(run *stepRun) string {
	if run.step.name == "" {
		return r.currentResult.Name
	}
	return r.currentResult.Name + "-" + run.step.name
}

// awaitIdleServers flushes dirty pages and waits until the servers are idle, so that leftover work
// from the previous measurement does not slow down the next. It gives up after idleWaitMax, because
// a cluster with thousands of partitions may never be idle. The results then show the background
// CPU use in the metric otherClustersCPU.
func (r *runner) awaitIdleServers(ctx context.Context) error {
	syscall.Sync()
	for range idleWaitMax / idleInterval {
		used, err := harness.MeasureCPU(r.pidsExcept(nil), func() error { return harness.Sleep(ctx, idleInterval) })
		if err != nil || used.Seconds() <= idleCoresMax*idleInterval.Seconds() {
			return err
		}
	}
	return nil
}

func (r *runner) pidsExcept(excluded *cluster) (pids []int) {
	for _, c := range slices.Concat(r.longLivedClusters, r.caseClusters) {
		if c != excluded {
			pids = append(pids, c.PIDs...)
		}
	}
	return pids
}

// saveCPUProfiles repeats a measurement while it saves a CPU profile of every node. The metrics of
// that measurement are discarded.
func (r *runner) saveCPUProfiles(ctx context.Context, run *stepRun) error {
	profileSeconds := max(1, int(run.lastDuration.Seconds()))
	profiled, prefix := *run, filepath.Join(r.profileDir, r.runName(run))
	profiled.step.measure = func(ctx context.Context, c *cluster, s scaleFactor) (m metrics, err error) {
		err = c.SaveCPUProfilesDuring(ctx, profileSeconds, prefix, func() (err error) {
			m, err = run.step.measure(ctx, c, s)
			return err
		})
		return m, err
	}

	_, err := r.measure(ctx, &profiled, "profiled", r.scale)
	return err
}

func microsPerRecord(cpu time.Duration, records int) float64 {
	return float64(cpu.Microseconds()) / float64(records)
}
