package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// These constants set the load during a rolling restart. The rate is low enough that the producer's
// in-flight window never fills, so one stalled partition does not delay the others.
const (
	rollingRecordsPerSecond = 20000
	rollingInFlightWindow   = 1 << 20
	// pauseBetweenRestartSteps is the pause before each node shutdown and before each startup. It
	// keeps these events apart, so that each stall in appends has one clear cause.
	pauseBetweenRestartSteps = time.Second
)

// restartTimestamps records when a node was signaled, when it was started, and when the cluster was
// healthy again.
type restartTimestamps struct{ signaled, started, healthy time.Time }

// longestStallByPhase holds the longest pauses in a partition's appends during one rolling restart:
// while a node shut down, while a node started, and at any other time.
type longestStallByPhase struct{ shutdown, startup, steadyState time.Duration }

// runRollingRestartScenario restarts three nodes one by one under load, alternately with SIGTERM
// and with SIGKILL.
func runRollingRestartScenario(ctx context.Context, st *scenarioEnv) (result string, err error) {
	c, err := st.newCluster(3, 0)
	if err != nil {
		return "", err
	}
	defer c.close(&err)

	if err := c.start(ctx); err != nil {
		return "", err
	}

	var term, kill []longestStallByPhase
	for i := range st.rollingRestartsPerSignal {
		t, err := c.runRollingRestart(ctx, fmt.Sprintf("term-%d", i), st.partitions, c.stopGracefully)
		if err != nil {
			return "", err
		}

		k, err := c.runRollingRestart(ctx, fmt.Sprintf("kill-%d", i), st.partitions, c.killNode)
		if err != nil {
			return "", err
		}

		term = append(term, t)
		kill = append(kill, k)
	}

	return fmt.Sprintf("3 nodes restarted one after the other, %d partitions, %d records/s; "+
		"longest stop of a partition: SIGTERM %s; SIGKILL %s",
		st.partitions, rollingRecordsPerSecond, formatStalls(term), formatStalls(kill)), nil
}

// runRollingRestart restarts every node once under load. It calls stopNode to stop each node.
func (c *cluster) runRollingRestart(
	ctx context.Context, topic string, partitions int, stopNode func(context.Context, int) error,
) (w longestStallByPhase, err error) {
	l, err := c.startLoad(ctx, topic, partitions, "--size", "16", "--rate", fmt.Sprint(rollingRecordsPerSecond),
		"--window", fmt.Sprint(rollingInFlightWindow))
	if err != nil {
		return w, err
	}

	var all []restartTimestamps
	for id := 1; id <= 3; id++ {
		r, err := c.restart(ctx, id, stopNode)
		if err != nil {
			return w, err
		}
		all = append(all, r)
	}

	if err := sleepWithContext(ctx, pauseBetweenRestartSteps); err != nil {
		return w, err
	}

	r, err := l.stopAndVerify()
	if err != nil {
		return w, err
	}

	w = findLongestStallByPhase(r.Stops.Listed, all)
	logProgress("%s: longest stop at a node's end %v, at its start %v, else %v",
		topic, w.shutdown, w.startup, w.steadyState)
	_, err = c.runMrctl(ctx, "topic", "delete", topic)
	return w, err
}

func (c *cluster) restart(
	ctx context.Context, id int, stopNode func(context.Context, int) error,
) (r restartTimestamps, err error) {
	if err := sleepWithContext(ctx, pauseBetweenRestartSteps); err != nil {
		return r, err
	}

	r.signaled = time.Now()
	if err := stopNode(ctx, id); err != nil {
		return r, err
	}
	if err := sleepWithContext(ctx, pauseBetweenRestartSteps); err != nil {
		return r, err
	}

	r.started = time.Now()
	if err := c.Start(id); err != nil {
		return r, err
	}

	err = c.waitHealthy(ctx)
	r.healthy = time.Now()
	return r, err
}

func (c *cluster) stopGracefully(_ context.Context, id int) error {
	code, err := c.Stop(id)
	if err != nil {
		return err
	}
	if code != 0 || !strings.Contains(c.LogTail(id), "leadership handed over") {
		return fmt.Errorf("node %d ended with %d:\n%s", id, code, c.LogTail(id))
	}
	return nil
}

func (c *cluster) killNode(_ context.Context, id int) error {
	_, err := c.Kill(id)
	return err
}

// findLongestStallByPhase returns the longest stall during node shutdowns, during node startups,
// and outside both. A stall that overlaps both a shutdown and a startup counts toward the shutdown.
func findLongestStallByPhase(stalls []appendStall, restarts []restartTimestamps) (w longestStallByPhase) {
	for _, s := range stalls {
		longest := &w.steadyState
		for _, r := range restarts {
			switch until := s.At.Add(s.duration()); {
			case s.At.Before(r.started) && until.After(r.signaled):
				longest = &w.shutdown
			case s.At.Before(r.healthy) && until.After(r.started) && longest == &w.steadyState:
				longest = &w.startup
			}
		}
		*longest = max(*longest, s.duration())
	}
	return w
}

func formatStalls(all []longestStallByPhase) string {
	var ends, starts, calms []time.Duration
	for _, w := range all {
		ends = append(ends, w.shutdown)
		starts = append(starts, w.startup)
		calms = append(calms, w.steadyState)
	}
	return fmt.Sprintf("at a node's end %s, median %.0f ms (at its start %s, while nothing happens %s)",
		formatMillis(ends), medianMillis(ends), formatMillis(starts), formatMillis(calms))
}

// formatMillis formats stall durations. Zero is shown as "<20", because mrbench does not list
// stalls below 20 ms.
func formatMillis(ds []time.Duration) string {
	var all []string
	for _, d := range ds {
		if d == 0 {
			all = append(all, "<20")
		} else {
			all = append(all, fmt.Sprint(d.Milliseconds()))
		}
	}
	return strings.Join(all, "/") + " ms"
}

// medianMillis returns the median of ds in milliseconds.
func medianMillis(ds []time.Duration) float64 {
	ds = slices.Sorted(slices.Values(ds))
	return float64(ds[(len(ds)-1)/2]+ds[len(ds)/2]) / 2 / float64(time.Millisecond)
}
