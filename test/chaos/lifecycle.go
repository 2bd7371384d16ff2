package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	peakRateMeasureTime  = 5 * time.Second
	replaceDeadNodeAfter = 10 * time.Second
	concurrentMoves      = 4
	operationTimeout     = "120s" // mrctl's --timeout: how long it waits without progress
)

// runResizeScenario grows a cluster from three nodes to five, removes two of the original nodes,
// and then kills a node permanently. The resizing happens under a load of half the cluster's peak
// rate.
func runResizeScenario(ctx context.Context, st *scenarioEnv) (result string, err error) {
	c, err := st.newCluster(3, 3, "--replace-after", replaceDeadNodeAfter.String())
	if err != nil {
		return "", err
	}
	defer c.close(&err)

	if err := c.start(ctx); err != nil {
		return "", err
	}

	peak, err := c.measurePeakRate(ctx, st.partitions, peakRateMeasureTime)
	if err != nil {
		return "", err
	}

	logProgress("peak: %.0f records/s", peak)
	l, err := c.startLoad(ctx, "life", st.partitions, "--size", "16", "--rate", fmt.Sprint(int(peak/2)),
		"--window", "65536")
	if err != nil {
		return "", err
	}

	resize := &clusterResizer{c}
	steps, err := resize.growAndShrink(ctx, st.partitions)
	if err != nil {
		return "", err
	}

	r, err := l.stopAndVerify()
	if err != nil {
		return "", err
	}

	replaced, err := resize.killAndReplace(ctx, st.partitions)
	if err != nil {
		return "", err
	}

	worst := r.Stops.Partitions[0]
	return fmt.Sprintf("peak %.0f records/s of 16 B; 3 -> 5 -> 3 nodes under %.0f/s (%.0f %% of it): %s; "+
		"%d records verified, 0 missing, doubled, changed or reordered; "+
		"longest stop: all %.0f ms, one partition %.0f ms; %s",
		peak, r.Append.PerSecond, 100*r.Append.PerSecond/peak, formatSteps(steps, r.Stops.Listed),
		r.Verify.Acknowledged, r.Stops.All.Millis, worst.Millis, replaced), nil
}

// clusterResizer grows and shrinks a cluster, and replaces a lost node.
type clusterResizer struct{ *cluster }

// timedStep records when one cluster operation ran, so that pauses in appends can be attributed to
// that operation.
type timedStep struct {
	description        string
	startedAt, endedAt time.Time
}

// growAndShrink joins two nodes, moves every partition, and removes two of the original nodes.
func (c *clusterResizer) growAndShrink(ctx context.Context, partitions int) (steps []timedStep, err error) {
	for _, s := range []struct {
		what string
		do   func() error
	}{
		{"two joined", func() error { return errors.Join(c.joinNode(ctx, 4, 1), c.joinNode(ctx, 5, 1)) }},
		{fmt.Sprintf("%d partitions moved", partitions), func() error {
			return c.movePartitionsToNewNodes(ctx, "life", partitions)
		}},
		{"two of the first drained, stopped and removed", func() error { return c.removeOriginalNodes(ctx) }},
	} {
		from := time.Now()
		if err := s.do(); err != nil {
			return nil, err
		}
		steps = append(steps, timedStep{s.what, from, time.Now()})
		logProgress("%s", s.what)
	}
	return steps, nil
}

// formatSteps lists each step's duration, and the longest pause in one partition's appends that
// began during the step.
func formatSteps(steps []timedStep, stalls []appendStall) string {
	var all []string
	for _, s := range steps {
		longest := 0.0
		for _, one := range stalls {
			if !one.At.Before(s.startedAt) && one.At.Before(s.endedAt) {
				longest = max(longest, one.Millis)
			}
		}
		all = append(all, fmt.Sprintf("%s in %s (a partition stood still for up to %.0f ms)",
			s.description, formatSeconds(s.endedAt.Sub(s.startedAt)), longest))
	}
	return strings.Join(all, ", ")
}

// movePartitionsToNewNodes moves replicas of every partition to nodes 4 and 5, a few partitions at
// a time.
func (c *clusterResizer) movePartitionsToNewNodes(ctx context.Context, topic string, partitions int) error {
	moves := make(chan int, partitions)
	for p := range partitions {
		moves <- p
	}

	close(moves)
	ends := make(chan error, concurrentMoves)
	for range concurrentMoves {
		go func() {
			var err error
			for p := range moves {
				err = errors.Join(err, c.movePartition(ctx, topic, p))
			}
			ends <- err
		}()
	}

	var err error
	for range concurrentMoves {
		err = errors.Join(err, <-ends)
	}
	return err
}

// joinNode starts node id, makes it join the cluster through seedNode, and waits until it is a
// member.
func (c *cluster) joinNode(ctx context.Context, id, seedNode int) error {
	if err := c.Join(id, c.PeerAddr(seedNode)); err != nil {
		return err
	}
	err := c.waitForLogMessage(ctx, id, fmt.Sprintf("as node %d", id))
	logProgress("node %d has joined", id)
	return err
}

// movePartition moves one or two of a partition's three replicas to nodes 4 and 5.
func (c *clusterResizer) movePartition(ctx context.Context, topic string, p int) error {
	old := []int{1, 2, 3}
	new := []int{4, 5}
	to := []int{new[p%2], old[p%3], old[(p+1)%3]}
	if p%3 == 0 {
		to[1] = new[(p+1)%2]
	}

	_, err := c.runMrctl(ctx, "partition", "move", topic, fmt.Sprint(p), "--to", formatIDList(to),
		"--timeout", operationTimeout)
	return err
}

// removeOriginalNodes drains and removes nodes 1 and 2.
func (c *clusterResizer) removeOriginalNodes(ctx context.Context) error {
	for id := 1; id <= 2; id++ {
		if err := c.decommission(ctx, id); err != nil {
			return err
		}
	}

	if err := c.waitForReplicaPlacement(ctx, "life", 3, 3, 4, 5); err != nil {
		return err
	}
	return c.waitHealthy(ctx)
}

// decommission drains, stops and removes a node, following the documented procedure.
func (c *clusterResizer) decommission(ctx context.Context, id int) error {
	n := fmt.Sprint(id)
	if _, err := c.runMrctl(ctx, "node", "drain", n, "--timeout", operationTimeout); err != nil {
		return err
	}

	logProgress("node %d is drained", id)
	if _, err := c.runMrctl(ctx, "node", "can-stop", n); err != nil {
		return err
	}
	if code, err := c.Stop(id); code != 0 || err != nil {
		return fmt.Errorf("node %d ended with %d: %w:\n%s", id, code, err, c.LogTail(id))
	}

	if _, err := c.runMrctl(ctx, "node", "remove", n); err != nil {
		return err
	}
	logProgress("node %d is removed", id)
	return nil
}

// killAndReplace joins node 6, kills node 3 permanently, and waits until the controller has
// replaced its replicas.
func (c *clusterResizer) killAndReplace(ctx context.Context, partitions int) (string, error) {
	if err := c.joinNode(ctx, 6, 4); err != nil {
		return "", err
	}

	l, err := c.startLoad(ctx, "after", partitions, "--size", "16", "--rate", fmt.Sprint(rollingRecordsPerSecond),
		"--window", fmt.Sprint(rollingInFlightWindow))
	if err != nil {
		return "", err
	}

	killed, err := c.Kill(3)
	if err != nil {
		return "", err
	}

	logProgress("killing node 3 permanently")
	for _, topic := range []string{"life", "after"} {
		if err := c.waitForReplicaPlacement(ctx, topic, 3, 4, 5, 6); err != nil {
			return "", err
		}
	}

	took := time.Since(killed)
	logProgress("its replicas are replaced")
	r, err := l.stopAndVerify()
	if err != nil {
		return "", err
	}
	if _, err := c.runMrctl(ctx, "node", "remove", "3", "--force"); err != nil {
		return "", err
	}

	return fmt.Sprintf("a permanently killed node was replaced automatically %s after the kill (--replace-after %s), "+
		"%d more records verified, longest partition outage %.0f ms",
		formatSeconds(took), replaceDeadNodeAfter, r.Verify.Acknowledged,
		r.Stops.Partitions[0].Millis), c.waitHealthy(ctx)
}
