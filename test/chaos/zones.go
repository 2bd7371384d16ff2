package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	rackTestRecordsPerSecond = 2000
	deadNodeReplaceDelay     = 10 * time.Second
	rebalanceDelay           = 5 * time.Second
	// writeStallMax is the longest time for which the loss of a rack may stop a partition's writes.
	writeStallMax = 3 * time.Second
	// rackDowntime is how long a killed rack stays down. It exceeds writeStallMax, so the test
	// passes only if writes resume while the rack is still down.
	rackDowntime = writeStallMax + time.Second
)

var rackNames = []string{"a", "b", "c"}

// rackOf returns the rack of a node: a for nodes 1 and 4, b for 2 and 5, and c for 3 and 6.
func rackOf(node int) string { return rackNames[(node-1)%len(rackNames)] }

func nodesInRack(rack string) []int {
	first := slices.Index(rackNames, rack) + 1
	return []int{first, first + len(rackNames)}
}

// newSixNodeCluster returns an unstarted cluster of three bootstrap nodes and three nodes that may
// join, and the Kafka addresses of all six.
func (st *scenarioEnv) newSixNodeCluster(
	withRacks bool, commonFlags ...string,
) (c *cluster, kafkaAddrs []string, err error) {
	port, err := localcluster.FreePorts(6)
	if err != nil {
		return nil, nil, err
	}

	flags := map[int][]string{}
	for id := 1; id <= 6; id++ {
		kafkaAddrs = append(kafkaAddrs, fmt.Sprintf("127.0.0.1:%d", port+id-1))
		flags[id] = []string{"--kafka-addr", kafkaAddrs[id-1]}
		if withRacks {
			flags[id] = append(flags[id], "--rack", rackOf(id))
		}
	}

	l, err := localcluster.New(localcluster.Config{
		Bin:          st.binDir,
		Dir:          st.dir,
		Nodes:        3,
		JoiningNodes: 3,
		NodeFlags:    flags,
		Flags:        append(commonFlags, "--rebalance-after", rebalanceDelay.String()),
	})
	if err != nil {
		return nil, nil, err
	}
	return &cluster{l, st.dir}, kafkaAddrs, nil
}

func (c *cluster) joinThreeNodes(ctx context.Context) error {
	for id := 4; id <= 6; id++ {
		if err := c.joinNode(ctx, id, 1); err != nil {
			return err
		}
	}
	return nil
}

// multiRackCluster is a cluster of six nodes in three racks.
type multiRackCluster struct {
	*cluster
	// groupCount is the number of Raft groups, whose IDs run from 1 to groupCount. The partitions
	// of the test's only topic are created last, so the last partition has the highest ID.
	groupCount int
}

// runZonesScenario tests the loss of a rack, in a cluster with racks a, b and c. It keeps rack c
// down until the other racks have replaced its replicas. After rack c returns, it waits until the
// replicas are spread over all racks again. It then kills each rack in turn.
func runZonesScenario(ctx context.Context, st *scenarioEnv) (result string, err error) {
	nodes, _, err := st.newSixNodeCluster(true, "--replace-after", deadNodeReplaceDelay.String())
	if err != nil {
		return "", err
	}

	c := &multiRackCluster{cluster: nodes}
	defer c.close(&err)

	if err := c.start(ctx); err != nil {
		return "", err
	}
	if err := c.joinThreeNodes(ctx); err != nil {
		return "", err
	}
	if err := errors.Join(c.waitForCoordinators(ctx), c.waitHealthy(ctx)); err != nil {
		return "", err
	}

	l, err := c.startLoad(ctx, "zones", st.partitions, "--size", "16", "--rate", fmt.Sprint(rackTestRecordsPerSecond),
		"--window", fmt.Sprint(rollingInFlightWindow))
	if err != nil {
		return "", err
	}

	parts, err := c.describeTopic(ctx, "zones")
	if err != nil {
		return "", err
	}

	c.groupCount = int(parts[len(parts)-1].Group)
	steps, err := c.runRackFailures(ctx)
	if err != nil {
		return "", err
	}

	r, err := l.stopAndVerify()
	if err != nil {
		return "", err
	}

	worst := r.Stops.Partitions[0]
	result = fmt.Sprintf("6 nodes in 3 racks, %d Raft groups, %d records/s: %s; %d records verified, 0 missing, "+
		"duplicated, changed or reordered; longest stall of a partition %.0f ms",
		c.groupCount, rackTestRecordsPerSecond, formatStepDurations(steps, worst), r.Verify.Acknowledged, worst.Millis)
	if worst.duration() > writeStallMax {
		return "", fmt.Errorf("writes to partition %d stalled for more than %v at %s: %s",
			worst.Partition, writeStallMax, worst.At.Format(time.TimeOnly), result)
	}
	return result, nil
}

// formatStepDurations lists the duration of each test step, and marks the step in which the
// longest append stall began. It omits the other steps' stalls, because the load generator
// (mrbench) records only a limited number of stalls.
func formatStepDurations(steps []timedStep, longest appendStall) string {
	var all []string
	for _, s := range steps {
		text := s.description + " in " + formatSeconds(s.endedAt.Sub(s.startedAt))
		if !longest.At.Before(s.startedAt) && longest.At.Before(s.endedAt) {
			text += " (with the longest stall)"
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

// waitForCoordinators waits until a new cluster, which has no topics yet, has created its
// coordinators (the Raft groups that store consumer group and transaction state).
func (c *multiRackCluster) waitForCoordinators(ctx context.Context) error {
	return waitUntil(ctx, "the coordinators exist", func() (bool, error) {
		voters, err := c.votersOf(ctx, 2)
		if err != nil && strings.Contains(err.Error(), "UNKNOWN_GROUP") {
			return false, nil
		}
		return len(voters) > 0, err
	})
}

// runRackFailures kills and restarts the racks in several steps. The first step leaves rack c down.
// Every other step ends with a healthy cluster that can survive the loss of any one rack.
func (c *multiRackCluster) runRackFailures(ctx context.Context) (steps []timedStep, err error) {
	if err := c.waitRackLossTolerated(ctx); err != nil {
		return nil, err
	}

	for _, s := range []struct {
		description string
		run         func(ctx context.Context, rack string) error
		rack        string
	}{
		{"killed and replaced", c.killRackUntilReplaced, "c"},
		{"restarted and refilled", c.restartRack, "c"},
		{"killed and restarted", c.killAndRestartRack, "a"},
		{"killed and restarted", c.killAndRestartRack, "b"},
		{"killed and restarted", c.killAndRestartRack, "c"},
	} {
		step := timedStep{description: fmt.Sprintf("rack %s %s", s.rack, s.description), startedAt: time.Now()}
		if err := s.run(ctx, s.rack); err != nil {
			return nil, fmt.Errorf("%s: %w", step.description, err)
		}
		step.endedAt = time.Now()
		steps = append(steps, step)
		logProgress("%s", step.description)
	}

	return steps, nil
}

// killRackUntilReplaced kills a rack's nodes, and waits until their replicas have been replaced in
// the other two racks. Each Raft group then has two of its three voters in one rack. The function
// does not wait for the metadata Raft group. That group cannot replace its dead voter, because all
// four remaining nodes are already its voters.
func (c *multiRackCluster) killRackUntilReplaced(ctx context.Context, rack string) error {
	if err := c.killRack(ctx, rack); err != nil {
		return err
	}
	return c.waitForVoters(ctx, 2, "has three voters outside rack "+rack,
		func(votersByRack map[string]int, voters int) bool {
			return voters == 3 && votersByRack[rack] == 0
		})
}

func (c *multiRackCluster) killAndRestartRack(ctx context.Context, rack string) error {
	if err := c.killRack(ctx, rack); err != nil {
		return err
	}
	if err := sleepWithContext(ctx, rackDowntime); err != nil {
		return err
	}
	return c.restartRack(ctx, rack)
}

func (c *multiRackCluster) killRack(ctx context.Context, rack string) error {
	nodes := nodesInRack(rack)
	return errors.Join(c.killNode(ctx, nodes[0]), c.killNode(ctx, nodes[1]))
}

func (c *multiRackCluster) restartRack(ctx context.Context, rack string) error {
	nodes := nodesInRack(rack)
	if err := errors.Join(c.Start(nodes[0]), c.Start(nodes[1])); err != nil {
		return err
	}
	return c.waitRackLossTolerated(ctx)
}

// waitRackLossTolerated waits until the cluster is healthy, and every Raft group would keep a
// majority after the loss of any one rack. It counts the voters per rack itself, so that it does
// not have to trust the cluster's health report for that.
func (c *multiRackCluster) waitRackLossTolerated(ctx context.Context) error {
	err := c.waitForVoters(ctx, 1, "can lose any rack", func(votersByRack map[string]int, voters int) bool {
		return !slices.ContainsFunc(rackNames, func(rack string) bool { return 2*votersByRack[rack] >= voters })
	})
	if err != nil {
		return err
	}
	return c.waitHealthy(ctx)
}

// waitForVoters waits until isMet is true for the voters of every Raft group whose ID is at least
// firstGroup. A firstGroup of 2 skips the metadata Raft group, whose ID is 1. Each attempt checks
// all these Raft groups again.
func (c *multiRackCluster) waitForVoters(
	ctx context.Context, firstGroup int, condition string, isMet func(votersByRack map[string]int, voters int) bool,
) error {
	var group int
	var voters []int
	err := waitUntil(ctx, "every Raft group "+condition, func() (_ bool, err error) {
		for group = firstGroup; group <= c.groupCount; group++ {
			voters, err = c.votersOf(ctx, group)
			if err != nil {
				return false, err
			}

			votersByRack := map[string]int{}
			for _, n := range voters {
				votersByRack[rackOf(n)]++
			}

			if !isMet(votersByRack, len(voters)) {
				// Wait a second before the next attempt. Each attempt runs mrctl once per Raft
				// group, which takes CPU time away from the cluster.
				return false, errors.Join(c.UnexpectedExitError(), sleepWithContext(ctx, time.Second))
			}
		}
		return true, nil
	})
	if err != nil {
		return fmt.Errorf("waiting until Raft group %d %s (its voters are %v): %w", group, condition, voters, err)
	}
	return nil
}

// votersOf returns the nodes that vote in a Raft group according to its leader, or nil if no leader
// has responded.
func (c *cluster) votersOf(ctx context.Context, group int) ([]int, error) {
	var g struct {
		Replicas []struct {
			Role   string
			Voters []int
		}
	}

	err := c.runMrctlJSON(ctx, &g, "group", "describe", fmt.Sprint(group))
	for _, r := range g.Replicas {
		if r.Role == "leader" {
			return r.Voters, nil
		}
	}
	return nil, err
}
