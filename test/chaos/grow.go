package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	growPartitionsDefault   = 300
	growLoadRate            = 500 // records per second
	growRecordsPerPartition = 256 // written before the load starts
	growWarmup              = 3 * time.Second
	growBaselineDuration    = 15 * time.Second // how long latency is measured before the joins
	growPollInterval        = 2 * time.Second
	// growSettleDuration is how long no replica or leader may move before the cluster counts as
	// settled. The controller plans its rebalancing several times in this period.
	growSettleDuration = 4 * rebalanceDelay
	// growTolerancePercent applies to two checks. Each node's replica and leader counts must be
	// within this percentage of the average. The number of moved replicas may exceed the necessary
	// minimum by at most this percentage.
	growTolerancePercent = 10
)

// placementCounts holds the number of replicas and leaders on each node, according to the nodes'
// metrics. It covers the Raft groups of partitions and of coordinators.
type placementCounts struct {
	replicas, leaders []int // counts by node; leaders also counts the metadata Raft group's leader
	// replicasCreated counts all replicas that the nodes have ever created, including those removed
	// since.
	replicasCreated int
	leaderTransfers int // number of leadership transfers
}

// clusterGrowth records how a cluster changed after three nodes had joined it.
type clusterGrowth struct {
	before, after                        placementCounts
	joinedAt, lastMoveAt, lastTransferAt time.Time
	healthChecks, failedHealthChecks     int
}

// runGrowScenario joins three nodes to a cluster of three under load, and waits until the cluster
// has balanced itself.
func runGrowScenario(ctx context.Context, st *scenarioEnv) (result string, err error) {
	c, addrs, err := st.newSixNodeCluster(st.growWithRacks)
	if err != nil {
		return "", err
	}
	defer c.close(&err)

	if err := c.start(ctx); err != nil {
		return "", err
	}
	if _, err := c.runMrctl(ctx, "topic", "create", "grow", "--partitions", fmt.Sprint(st.growPartitions),
		"--replicas", "3"); err != nil {
		return "", err
	}

	p, err := newPacedProducer(addrs[:3], "grow", st.growPartitions)
	if err != nil {
		return "", err
	}
	defer p.client.Close()

	if err := p.sendToEachPartition(ctx, growRecordsPerPartition); err != nil {
		return "", err
	}

	var g clusterGrowth
	if err := p.sendWhileRunning(ctx, growLoadRate, func() error { return g.run(ctx, c) }); err != nil {
		return "", err
	}
	if err := errors.Join(p.verify(ctx), c.waitHealthy(ctx)); err != nil {
		return "", err
	}

	settledAt := g.lastChangeAt()
	return fmt.Sprintf("3 -> 6 nodes (racks: %t), %d partitions, %d records/s of %d B: "+
		"%d replicas moved (%d necessary) in %s, leaders even after %s (%d transfers), no move in the next %s; "+
		"replicas per node %v, leaders %v; produce latency before: %s; during: %s; after: %s; "+
		"%d of %d health checks failed; %d records verified, 0 missing, duplicated, changed or reordered",
		st.growWithRacks, st.growPartitions, growLoadRate, pacedRecordBytes, g.movedReplicaCount(),
		g.necessaryMoveCount(), formatSeconds(g.lastMoveAt.Sub(g.joinedAt)), formatSeconds(settledAt.Sub(g.joinedAt)),
		g.after.leaderTransfers-g.before.leaderTransfers, formatSeconds(growSettleDuration), g.after.replicas,
		g.after.leaders,
		p.formatLatency(g.joinedAt.Add(-growBaselineDuration), g.joinedAt), p.formatLatency(g.joinedAt, settledAt),
		p.formatLatency(settledAt, time.Now()),
		g.failedHealthChecks, g.healthChecks, p.sentRecords), nil
}

// run waits while the load runs on three nodes, joins three more nodes, and waits until replicas
// and leaders have stopped moving.
func (g *clusterGrowth) run(ctx context.Context, c *cluster) (err error) {
	if err := sleepWithContext(ctx, growWarmup+growBaselineDuration); err != nil {
		return err
	}

	g.before, err = c.countPlacement(ctx, 3)
	if err != nil {
		return err
	}

	g.after = g.before
	g.joinedAt = time.Now()
	if err := c.joinThreeNodes(ctx); err != nil {
		return err
	}

	for len(g.after.replicas) < 6 || !isBalanced(g.after.replicas) || !isBalanced(g.after.leaders) ||
		time.Since(g.lastChangeAt()) < growSettleDuration {
		if err := g.poll(ctx, c); err != nil {
			return fmt.Errorf("waiting for even counts (replicas %v, leaders %v): %w",
				g.after.replicas, g.after.leaders, err)
		}
		if 100*g.movedReplicaCount() > (100+growTolerancePercent)*g.necessaryMoveCount() {
			return fmt.Errorf("%d replicas were moved, but only %d moves are necessary; replicas per node: %v",
				g.movedReplicaCount(), g.necessaryMoveCount(), g.after.replicas)
		}
	}

	return nil
}

// poll waits for growPollInterval, and then records the placement and the cluster's health.
func (g *clusterGrowth) poll(ctx context.Context, c *cluster) error {
	if err := sleepWithContext(ctx, growPollInterval); err != nil {
		return err
	}

	now, err := c.countPlacement(ctx, 6)
	if err != nil {
		return errors.Join(err, c.UnexpectedExitError())
	}
	if now.replicasCreated != g.after.replicasCreated || !slices.Equal(now.replicas, g.after.replicas) {
		g.lastMoveAt = time.Now()
	}
	if now.leaderTransfers != g.after.leaderTransfers {
		g.lastTransferAt = time.Now()
	}

	g.after = now
	g.healthChecks++
	if g.healthChecks%5 == 0 {
		logProgress("%d replicas moved; replicas %v, leaders %v", g.movedReplicaCount(), now.replicas, now.leaders)
	}

	h, err := c.queryHealth(ctx)
	if err == nil && !h.Healthy {
		g.failedHealthChecks++
		logProgress("health: %s: %s", h.Reasons[0].What, h.Reasons[0].Why)
	}
	return err
}

func (g *clusterGrowth) lastChangeAt() time.Time {
	return slices.MaxFunc([]time.Time{g.lastMoveAt, g.lastTransferAt}, time.Time.Compare)
}

func (g *clusterGrowth) movedReplicaCount() int {
	return g.after.replicasCreated - g.before.replicasCreated
}

// necessaryMoveCount returns the minimum number of replica moves that balances the cluster. The
// cluster doubles from three nodes to six, so half of the replicas must move.
func (g *clusterGrowth) necessaryMoveCount() int { return sumOf(g.before.replicas) / 2 }

// countPlacement counts replicas and leaders from the metrics of nodes 1 to n. None of those nodes
// may have restarted, because a restart resets the metrics' counters.
func (c *cluster) countPlacement(ctx context.Context, n int) (p placementCounts, err error) {
	for id := 1; id <= n; id++ {
		m, err := c.Metrics(ctx, id)
		if err != nil {
			return p, err
		}

		replicas := int(m["multiraft_replicas"]) - 1 // exclude the node's metadata Raft group replica
		p.replicas = append(p.replicas, replicas)
		p.leaders = append(p.leaders, int(m["multiraft_replicas_leading"]))
		p.replicasCreated += replicas + int(m["multiraft_router_replicas_deleted_total"])
		p.leaderTransfers += int(m["multiraft_replica_transfers_total"])
	}
	return p, nil
}

// isBalanced reports whether every count is within growTolerancePercent of the average, or differs
// from it by less than one.
func isBalanced(counts []int) bool {
	total := sumOf(counts)
	n := len(counts)
	return total > 0 && !slices.ContainsFunc(counts, func(count int) bool {
		// deviation is |count - average| multiplied by n, which avoids fractions.
		deviation := max(count*n-total, total-count*n)
		return deviation >= n && 100*deviation > growTolerancePercent*total
	})
}

func sumOf(counts []int) (sum int) {
	for _, count := range counts {
		sum += count
	}
	return sum
}
