package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/netns"
)

const (
	linksScenarioName = "links"

	// linkStallMax is how long one faulty link may delay any client.
	linkStallMax = 10 * time.Second
	// aclExpiry is longer than a node trusts ACLs that it cannot confirm.
	aclExpiry = 35 * time.Second
	// firstRoundTimeMax includes the start of the JVM, and the creation of the registry's topic.
	firstRoundTimeMax  = time.Minute
	lightLoadPerSecond = 12_000
	// largeRecordsPerSecond makes each record larger than a jumbo frame.
	largeRecordsPerSecond = 1_200_000
)

// linkFault is a fault of some links. They are given by the roles of their nodes: 0 is the metadata
// leader, and the other nodes follow it in ID order.
type linkFault struct {
	name  string
	apply func(a, b int) error
	links [][2]int
	// outlastsACLs repeats the check after aclExpiry.
	outlastsACLs bool
}

func runLinksScenario(ctx context.Context, st *scenarioEnv) (string, error) {
	return st.runLinkFaults(ctx, 3, lightLoadPerSecond, func(c *routedCluster) (faults []linkFault) {
		for _, link := range [][2]int{{0, 1}, {2, 0}, {1, 2}} {
			links := [][2]int{link}
			faults = append(faults,
				linkFault{"cut", c.network.Cut, links, true},
				linkFault{"one-way", c.network.CutOneWay, links, false},
				linkFault{"rejecting", c.network.Reject, links, false},
				linkFault{"forgetful", c.network.Forget, links, false})
		}
		return faults
	})
}

// runWeakLinksScenario has links that accept a peer connection, and still fail.
func runWeakLinksScenario(ctx context.Context, st *scenarioEnv) (string, error) {
	return st.runLinkFaults(ctx, 3, largeRecordsPerSecond, func(c *routedCluster) []linkFault {
		throttle := func(a, b int) error { return c.network.Throttle(a, b, 64) }
		blockClientPort := func(from, to int) error { return c.network.BlockPort(from, to, routedBasePort+to) }
		return []linkFault{
			{"blocked client port", blockClientPort, [][2]int{{1, 0}}, false},
			{"MTU black hole", c.network.DropLargePackets, [][2]int{{0, 1}}, false},
			{"64 KiB/s", throttle, [][2]int{{0, 2}}, false},
		}
	})
}

func runTwoLinksScenario(ctx context.Context, st *scenarioEnv) (string, error) {
	return st.runLinkFaults(ctx, 5, lightLoadPerSecond, func(c *routedCluster) (faults []linkFault) {
		for _, links := range [][][2]int{{{0, 1}, {0, 2}}, {{0, 1}, {1, 2}}, {{0, 1}, {2, 3}}} {
			faults = append(faults, linkFault{"two cuts", c.network.Cut, links, true})
		}
		return faults
	})
}

// linkTrial measures the faults of one cluster.
type linkTrial struct {
	*routedCluster
	prober        *prober
	load          *timedLoad
	slowestClient time.Duration
	faultNames    []string
	stallByFault  map[string]time.Duration
}

func (st *scenarioEnv) runLinkFaults(
	ctx context.Context, size, bytesPerSecond int, listFaults func(*routedCluster) []linkFault,
) (result string, err error) {
	err = st.withRoutedCluster(ctx, "cluster", size, netns.JumboMTU, func(c *routedCluster) (err error) {
		t := &linkTrial{routedCluster: c, stallByFault: map[string]time.Duration{}}
		if t.prober, err = c.startProber(ctx, st.binDir); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, t.prober.close()) }()

		if _, err := t.prober.runRound(ctx, firstRoundTimeMax); err != nil {
			return fmt.Errorf("without a fault: %w", err)
		}
		if t.load, err = c.startTimedLoad(ctx, bytesPerSecond); err != nil {
			return err
		}

		faults := listFaults(c)
		for i := 0; i < len(faults) && err == nil; i++ {
			if err = t.runFault(ctx, faults[i]); err != nil {
				err = errors.Join(fmt.Errorf("%s %v: %w", faults[i].name, faults[i].links, err), c.network.Heal())
			}
		}

		records, loadErr := t.load.finish(ctx)
		if err := errors.Join(err, loadErr); err != nil {
			return err
		}

		result = t.summary(len(faults), records+len(t.prober.acknowledged))
		return c.checkReadOnce(ctx, probeTopic, t.prober.acknowledged)
	})
	return result, err
}

func (t *linkTrial) runFault(ctx context.Context, f linkFault) error {
	status, err := t.status(ctx)
	if err != nil {
		return err
	}

	began := time.Now()
	nodeInRole := func(role int) int { return (status.MetadataLeader-1+role)%t.size + 1 }
	for _, link := range f.links {
		logProgress("%s: link from node %d to node %d", f.name, nodeInRole(link[0]), nodeInRole(link[1]))
		if err := f.apply(nodeInRole(link[0]), nodeInRole(link[1])); err != nil {
			return err
		}
	}

	checkTimes := []time.Duration{0, linkStallMax}
	if f.outlastsACLs {
		checkTimes[1] = aclExpiry
	}
	for _, at := range checkTimes {
		if err := sleepWithContext(ctx, at-time.Since(began)); err != nil {
			return err
		}

		took, err := t.prober.runRound(ctx, linkStallMax)
		if err != nil {
			return fmt.Errorf("%v after the fault: %w", at, err)
		}
		t.slowestClient = max(t.slowestClient, took)
	}

	if err := t.heal(ctx); err != nil {
		return err
	}
	return t.recordStall(f.name, t.load.longestStall(began))
}

func (t *linkTrial) recordStall(fault string, stall time.Duration) error {
	if stall > linkStallMax {
		return fmt.Errorf("writes stalled for %v, want at most %v", stall, linkStallMax)
	}

	if _, ok := t.stallByFault[fault]; !ok {
		t.faultNames = append(t.faultNames, fault)
	}
	t.stallByFault[fault] = max(t.stallByFault[fault], stall)
	return nil
}

func (t *linkTrial) summary(faults, records int) string {
	var stalls []string
	for _, name := range t.faultNames {
		stalls = append(stalls, name+" "+formatSeconds(t.stallByFault[name]))
	}
	return fmt.Sprintf("%d faults; the slowest new client took %s; longest write stall: %s; %d records read back once",
		faults, formatSeconds(t.slowestClient), strings.Join(stalls, ", "), records)
}
