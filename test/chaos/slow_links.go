package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/netns"
)

const (
	steadyScenarioName = "steady"

	networkFaultTime = 25 * time.Second
	// heavyLoadPerSecond is more than a node at slowNodeMegabits can receive.
	heavyLoadPerSecond  = 1_200_000
	steadyLoadPerSecond = 300_000
	slowNodeMegabits    = 10
	// After slowNodeRecoveryMax, no write may take longer than normalLatencyMax.
	slowNodeRecoveryMax = 20 * time.Second
	normalLatencyMax    = 500 * time.Millisecond
	distantRoundTrip    = 80 * time.Millisecond
)

type networkFault struct {
	name  string
	apply func(context.Context) error
}

// networkFaults returns the faults of the lossy scenario, which affect the links of one node.
func (c *routedCluster) networkFaults(id int) []networkFault {
	n, peer := c.network, id%c.size+1
	onAllLinks := func(fault func(a, b int) error) func(context.Context) error {
		return func(context.Context) error { return c.forEachPeer(id, fault) }
	}

	return []networkFault{
		{"no fault", func(context.Context) error { return nil }},
		{"node isolated", onAllLinks(n.Cut)},
		{"node cannot dial", onAllLinks(n.Reject)},
		{"all connections forgotten", func(context.Context) error {
			return errors.Join(n.Forget(1, 2), n.Forget(1, 3), n.Forget(2, 3))
		}},
		{"flapping link", func(ctx context.Context) (err error) {
			for range 4 {
				err = errors.Join(err, n.Cut(id, peer), sleepWithContext(ctx, 2*time.Second),
					n.Heal(), sleepWithContext(ctx, 3*time.Second))
			}
			return err
		}},
		{"5% loss and 30 ms", onAllLinks(func(a, b int) error {
			return errors.Join(n.Lose(a, b, 5), n.Delay(a, b, 30*time.Millisecond))
		})},
		{"20% loss", onAllLinks(func(a, b int) error { return n.Lose(a, b, 20) })},
	}
}

// prepareLeader ends any demotion, and makes node 1 the leader of its share of the load.
func (c *routedCluster) prepareLeader(ctx context.Context) error {
	for id := 1; id <= c.size; id++ {
		if _, err := c.runMrctl(ctx, "node", "demote", fmt.Sprint(id), "--cancel"); err != nil {
			return err
		}
	}

	for p := range c.partitions() {
		if _, err := c.runMrctl(ctx, "partition", "transfer-leader", timedTopic, fmt.Sprint(p),
			"--to", fmt.Sprint(p%c.size+1)); err != nil {
			return err
		}
	}
	return sleepWithContext(ctx, time.Second)
}

// withLoad runs measure on three nodes under load, and then checks the records.
func (st *scenarioEnv) withLoad(
	ctx context.Context, name string, bytesPerSecond int, measure func(*routedCluster, *timedLoad) (string, error),
) (result string, err error) {
	err = st.withRoutedCluster(ctx, name, 3, netns.EthernetMTU, func(c *routedCluster) error {
		load, err := c.startTimedLoad(ctx, bytesPerSecond)
		if err != nil {
			return err
		}

		result, err = measure(c, load)
		err = errors.Join(err, c.heal(ctx))
		records, loadErr := load.finish(ctx)
		result += fmt.Sprintf("; %d records read back once", records)
		return errors.Join(err, loadErr)
	})
	return result, err
}

func runLossyScenario(ctx context.Context, st *scenarioEnv) (string, error) {
	return st.withLoad(ctx, "cluster", steadyLoadPerSecond, func(c *routedCluster, load *timedLoad) (string, error) {
		var stalls []string
		for _, f := range c.networkFaults(1) {
			if err := c.prepareLeader(ctx); err != nil {
				return "", err
			}

			began := time.Now()
			if err := errors.Join(f.apply(ctx), sleepWithContext(ctx, networkFaultTime-time.Since(began)),
				c.heal(ctx)); err != nil {
				return "", fmt.Errorf("%s: %w", f.name, err)
			}

			stall := load.longestStall(began)
			logProgress("%s: the longest write stall is %s", f.name, formatSeconds(stall))
			if stall > linkStallMax {
				return "", fmt.Errorf("%s: writes stalled for %v, want at most %v", f.name, stall, linkStallMax)
			}
			stalls = append(stalls, f.name+" "+formatSeconds(stall))
		}
		return "longest write stall: " + strings.Join(stalls, ", "), nil
	})
}

func runSlowNodeScenario(ctx context.Context, st *scenarioEnv) (string, error) {
	return st.withLoad(ctx, "cluster", heavyLoadPerSecond, func(c *routedCluster, load *timedLoad) (string, error) {
		if err := c.prepareLeader(ctx); err != nil {
			return "", err
		}

		began := time.Now()
		if err := errors.Join(c.network.LimitRate(1, slowNodeMegabits),
			sleepWithContext(ctx, 3*slowNodeRecoveryMax)); err != nil {
			return "", err
		}

		recovery := load.timeUntilNormal(began, normalLatencyMax)
		result := fmt.Sprintf("longest write stall %s; latency normal again after %s",
			formatSeconds(load.longestStall(began)), formatSeconds(recovery))
		if recovery > slowNodeRecoveryMax {
			return "", fmt.Errorf("%s, want at most %v", result, slowNodeRecoveryMax)
		}

		// Without leaderships, the node may keep up again. Health then has only a note about it.
		health, err := c.MrctlCommand(ctx, "cluster", "health").CombinedOutput()
		if !regexp.MustCompile("node 1 is (slow|demoted)").Match(health) {
			return "", errors.Join(err, fmt.Errorf("health does not name the slow node:\n%s", health))
		}
		return result, nil
	})
}

// runSteadyScenario runs its two clusters at the same time.
func runSteadyScenario(ctx context.Context, st *scenarioEnv) (string, error) {
	var results [2]string
	var errs [2]error
	var clusters sync.WaitGroup
	for i, roundTrip := range []time.Duration{0, distantRoundTrip} {
		clusters.Go(func() {
			results[i], errs[i] = st.withLoad(ctx, fmt.Sprint("cluster-", roundTrip), steadyLoadPerSecond,
				func(c *routedCluster, _ *timedLoad) (string, error) {
					return fmt.Sprintf("a zone %v away: no demotion in %v", roundTrip, st.steadyDuration),
						c.checkNoDemotion(ctx, roundTrip, st.steadyDuration)
				})
		})
	}

	clusters.Wait()
	return strings.Join(results[:], "; "), errors.Join(errs[:]...)
}

// checkNoDemotion can poll rarely, because a demotion lasts for minutes.
func (c *routedCluster) checkNoDemotion(ctx context.Context, roundTrip, duration time.Duration) error {
	if roundTrip > 0 {
		if err := c.forEachPeer(1, func(a, b int) error { return c.network.Delay(a, b, roundTrip) }); err != nil {
			return err
		}
	}

	for began := time.Now(); time.Since(began) < duration; {
		if err := sleepWithContext(ctx, 10*time.Second); err != nil {
			return err
		}

		status, err := c.status(ctx)
		if err != nil {
			return err
		}
		for _, n := range status.Nodes {
			if n.Demoted {
				return fmt.Errorf("with a zone %v away, node %d is demoted after %v",
					roundTrip, n.ID, time.Since(began))
			}
		}
	}
	return nil
}
