package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/cloudvolume"
)

const (
	coldAckWaitMax         = time.Second
	coldFailoverAckWaitMax = 10 * time.Second

	electionsWonMetric    = "multiraft_replica_leader_starts_total"
	transfersMetric       = "multiraft_replica_transfers_total"
	failedTransfersMetric = "multiraft_replica_transfers_failed_total"
	stallTransfersMetric  = "multiraft_replica_stall_handovers_total"
	failedAppendsPrefix   = "multiraft_router_appends_failed_total/"
)

// coldPhase is a period of the cold scenario. It lasts for its share of the run, and until its event
// has ended.
type coldPhase struct {
	name       string
	isFailover bool
	event      func(context.Context) (measurements string, err error) // may be nil
}

// runPhase runs a phase under load, prints its measurements and records its violations. It returns
// an error only if the scenario cannot continue.
func (c *coldCluster) runPhase(ctx context.Context, p coldPhase) error {
	duration := c.phaseTime
	if p.isFailover {
		duration = coldFailoverTime
	}

	diskBefore, err := c.volumes[1].Stats()
	if err != nil {
		return err
	}

	var measurements string
	var eventEnded time.Time
	began := time.Now()
	err = c.load.sendWhileRunning(ctx, func() error {
		measurements = c.runEvent(ctx, p)
		eventEnded = time.Now()
		return sleepWithContext(ctx, duration-time.Since(began))
	})
	if err != nil {
		return err
	}

	elapsed := time.Since(began)
	diskAfter, err := c.volumes[1].Stats()
	if err != nil {
		return err
	}

	latencies := c.load.latencies(began, time.Now())
	c.quietP99 = cmp.Or(c.quietP99, percentile(latencies, 99))
	counts, err := c.takeCounterIncreases(ctx)
	if err != nil {
		return err
	}

	line := fmt.Sprintf("%s: %-16s %4.0f s: %s, max %d ms; %d elections, %d planned transfers", coldScenarioName,
		p.name, elapsed.Seconds(), c.formatP99(latencies), percentile(latencies, 100).Milliseconds(),
		counts.unplannedElections(), counts.plannedTransfers())
	line += "; node 1: " + formatDiskLoad(diskBefore, diskAfter, elapsed)
	if measurements != "" {
		line += fmt.Sprintf("; in the first %s: %s, %s", formatSeconds(eventEnded.Sub(began)),
			c.formatP99(c.load.latencies(began, eventEnded)), measurements)
	}
	fmt.Println(line)

	c.violations = append(c.violations, p.findViolations(percentile(latencies, 100), counts)...)
	return c.checkDataSize(p)
}

func (c *coldCluster) runEvent(ctx context.Context, p coldPhase) string {
	if p.event == nil {
		return ""
	}

	ctx, cancel := context.WithTimeout(ctx, coldEventTimeMax)
	defer cancel()

	measurements, err := p.event(ctx)
	if err != nil {
		c.violations = append(c.violations, fmt.Errorf("%s: %w", p.name, err))
	}
	return measurements
}

func (c *coldCluster) formatP99(sorted []time.Duration) string {
	p99 := percentile(sorted, 99)
	return fmt.Sprintf("p99 %.1f ms (%.1f x quiet)", p99.Seconds()*1000, float64(p99)/float64(c.quietP99))
}

func formatDiskLoad(before, after cloudvolume.Stats, elapsed time.Duration) string {
	rate := func(count int64) float64 { return float64(count) / elapsed.Seconds() }
	return fmt.Sprintf("%.0f reads/s (%.0f MB/s), %.0f writes/s (%.0f MB/s)",
		rate(after.Reads-before.Reads), rate(after.ReadBytes-before.ReadBytes)/1e6,
		rate(after.Writes-before.Writes), rate(after.WrittenBytes-before.WrittenBytes)/1e6)
}

func (c *coldCluster) checkDataSize(p coldPhase) error {
	stats, err := c.readVolumeStats()
	for id, s := range stats { // The order does not matter.
		if s.UsedBytes < coldDataBytesMin {
			c.violations = append(c.violations, fmt.Errorf("%s: node %d stores %d MiB, want at least %d MiB",
				p.name, id, s.UsedBytes>>20, coldDataBytesMin>>20))
		}
	}
	return err
}

func (p coldPhase) findViolations(longestWait time.Duration, counts counterIncreases) (all []error) {
	// These errors send a client to the new leader, so a planned transfer also causes them.
	redirects := []string{"not_leader", "no_leader"}
	waitMax := coldAckWaitMax
	if p.isFailover {
		redirects = append(redirects, "outcome_unknown")
		waitMax = coldFailoverAckWaitMax
	}

	if longestWait >= waitMax {
		all = append(all, fmt.Errorf("%s: a write waited %v, want less than %v", p.name, longestWait, waitMax))
	}
	if n := counts.unplannedElections(); n > 0 && !p.isFailover {
		all = append(all, fmt.Errorf("%s: %d elections without a fault, %d of them started by a stalled disk",
			p.name, n, counts[stallTransfersMetric]))
	}

	// A Kafka client retries most rejections silently, so only the nodes' counters show them.
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		reason, isFailure := strings.CutPrefix(name, failedAppendsPrefix)
		if isFailure && counts[name] > 0 && !slices.Contains(redirects, reason) {
			all = append(all, fmt.Errorf("%s: %d writes rejected with %s", p.name, counts[name], reason))
		}
	}
	return all
}

// counterIncreases holds the growth of the nodes' counters in one phase.
type counterIncreases map[string]int

// plannedTransfers excludes the transfers with which a node reacts to its stalled disk.
func (c counterIncreases) plannedTransfers() int {
	return max(0, c[transfersMetric]-c[failedTransfersMetric]-c[stallTransfersMetric])
}

func (c counterIncreases) unplannedElections() int {
	return max(0, c[electionsWonMetric]-c.plannedTransfers())
}

// takeCounterIncreases returns the increases since its last call. It waits for two equal readings, so
// that a transfer and its election are counted in the same phase.
func (c *coldCluster) takeCounterIncreases(ctx context.Context) (counts counterIncreases, err error) {
	var metricsByPID map[int]map[string]float64
	err = c.poll(ctx, "no leader changes", func() (bool, error) {
		previous := counts
		counts = counterIncreases{}
		metricsByPID = map[int]map[string]float64{}

		for id := 1; id <= 3; id++ {
			pid := c.PID(id)
			if pid == 0 {
				continue
			}

			metrics, err := c.Metrics(ctx, id)
			if err != nil {
				return false, err
			}

			metricsByPID[pid] = metrics
			for name, value := range metrics { // The order does not matter.
				counts[name] += int(value - c.metricsByPID[pid][name])
			}
		}

		return previous != nil && previous[electionsWonMetric] == counts[electionsWonMetric] &&
			previous[transfersMetric] == counts[transfersMetric], counts.checkComplete()
	})

	c.metricsByPID = metricsByPID
	return counts, err
}

// checkComplete keeps a missing metric from turning a check off.
func (c counterIncreases) checkComplete() error {
	for _, name := range []string{
		electionsWonMetric, transfersMetric, failedTransfersMetric, stallTransfersMetric,
		failedAppendsPrefix + "overloaded",
	} {
		if _, ok := c[name]; !ok {
			return fmt.Errorf("the nodes have no metric %s", name)
		}
	}
	return nil
}
