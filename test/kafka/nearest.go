package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
	"github.com/multiraftd/multiraftd/test/testkit/tcpproxy"
)

//go:embed FollowInRack.java
var javaRackReaderSource []byte

// Nodes 1 and 2 are in racks a and b. The consumers share rack c with nodes 3 and 4.
const (
	followerFetchTopic = "nearest"
	consumerRack       = "c"
	followerNode       = 3
	joiningNode        = 4

	sameRackPercentMin = 99
	// recordsToReadPerFault is how many new records the consumers must receive during a fault.
	// Producing them takes longer than four election timeouts, which is how long a follower without
	// a leader may keep serving consumers. The consumers must therefore switch to another replica
	// to receive them all.
	recordsToReadPerFault = 500
)

func addRacks(cfg *localcluster.Config) {
	cfg.JoiningNodes = 1
	for i, rack := range []string{"a", "b", consumerRack} {
		cfg.NodeFlags[i+1] = append(cfg.NodeFlags[i+1], "--rack", rack)
	}
}

// startProxies puts a proxy in front of followerNode's peer address, and one in front of
// joiningNode's Kafka address.
func (r *fixture) startProxies() (err error) {
	r.peerProxy, err = tcpproxy.Start(tcpproxy.Config{Target: r.cluster.PeerAddr(followerNode)})
	if err != nil {
		return err
	}

	r.cluster.SetAdvertisedPeerAddr(followerNode, r.peerProxy.Addr())
	addr := strings.Replace(kafkaAddr(joiningNode), "localhost", "127.0.0.1", 1)
	r.kafkaProxy, err = tcpproxy.Start(tcpproxy.Config{Target: addr})
	if err != nil {
		return err
	}

	r.cluster.SetNodeFlags(joiningNode, []string{
		"--rack", consumerRack, "--kafka-addr", addr, "--advertise-kafka", r.kafkaProxy.Addr(),
	})
	return nil
}

// followerFetchSuite checks that consumers with client.rack fetch from their own rack. It also
// checks that they neither skip nor repeat a record while the follower in that rack fails. It
// writes its measurements to figures.txt.
type followerFetchSuite struct{}

// rackAwareConsumer is a consumer program that prints "OFFSET KEY" for each record, from offset 0.
type rackAwareConsumer struct {
	name    string
	command []string
	// cannotFallBackToLeader is set for librdkafka 2.0, which does not return to the leader when
	// its connection to the follower fails. It is left out of the checks with such a fault.
	cannotFallBackToLeader bool
	process                *consumerProcess // the running consumer during the fault injection checks
}

// followerFetchRun is the state that the checks of followerFetchSuite share.
type followerFetchRun struct {
	*fixture
	// Prints "OFFSET KEY" for each acknowledged record, as the consumers do.
	producer          *consumerProcess
	clients           []*rackAwareConsumer
	measurementReport strings.Builder
}

func (followerFetchSuite) runTests(ctx context.Context, r *fixture, suite string) (testOutcomes, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // stops the clients

	goClients := filepath.Join(r.binDir, "kafka", "goclients")
	n := &followerFetchRun{fixture: r, clients: []*rackAwareConsumer{
		{
			name: "Java",
			command: []string{
				"java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(r.binDir, "kafka", "java", "*"),
				"FollowInRack.java", seedBrokers(), followerFetchTopic, consumerRack,
			},
		},
		{
			name: "librdkafka",
			command: []string{
				filepath.Join(r.binDir, "kafka", "librdkafka-follow"), seedBrokers(), followerFetchTopic, consumerRack,
			},
		},
		{
			name:                   "kcat",
			cannotFallBackToLeader: true,
			command: []string{
				"kcat", "-b", seedBrokers(), "-t", followerFetchTopic, "-p", "0", "-C", "-o", "0", "-u", "-q", "-X",
				"client.rack=" + consumerRack, "-X", "auto.offset.reset=error", "-f", `%o %k\n`,
			},
		},
		{name: "franz-go", command: []string{goClients, "follow", seedBrokers(), followerFetchTopic, consumerRack}},
	}}

	err := errors.Join(os.WriteFile(filepath.Join(r.dir, "FollowInRack.java"), javaRackReaderSource, 0o644),
		r.createTopic(ctx, followerFetchTopic), n.movePartitionTo(ctx, "1,2,3"), r.cluster.Start(joiningNode))
	if err == nil {
		n.producer, err = r.startConsumerProcess(ctx, "producer", goClients, "count", seedBrokers(), followerFetchTopic)
	}
	if err != nil {
		return nil, err
	}

	var checks clientCheckSuite
	for _, c := range n.clients {
		checks = append(checks, clientCheck{
			name: "FetchesFromOwnRack/" + c.name,
			run:  func(ctx context.Context, _ *fixture) error { return n.checkFetchesFromOwnRack(ctx, c) },
		})
	}

	outcomes, err := append(checks, n.faultChecks(ctx)...).runTests(ctx, r, suite)
	return outcomes, errors.Join(err,
		os.WriteFile(filepath.Join(r.dir, "figures.txt"), []byte(n.measurementReport.String()), 0o644))
}

// faultChecks returns one check for each injected fault. The checks share consumers that run until
// suiteCtx ends. They must run in order: the FollowerMoved check moves a replica to joiningNode,
// and the last two checks depend on that replica.
func (n *followerFetchRun) faultChecks(suiteCtx context.Context) (checks clientCheckSuite) {
	type step = func(context.Context) error
	add := func(name string, followerResponds bool, inject, heal step) {
		checks = append(checks, clientCheck{
			name: "SkipsAndRepeatsNothing/" + name,
			run: func(ctx context.Context, _ *fixture) error {
				n.clients = slices.DeleteFunc(n.clients, func(c *rackAwareConsumer) bool {
					return c.cannotFallBackToLeader && !followerResponds
				})
				if err := errors.Join(n.startClients(suiteCtx), n.awaitSameRackFetching(ctx)); err != nil {
					return err
				}
				return errors.Join(n.checkConsumersDuringFault(ctx, name, inject), heal(ctx),
					n.awaitSameRackFetching(ctx))
			},
		})
	}

	do := func(f func()) step {
		return func(context.Context) error {
			f()
			return nil
		}
	}

	transferTo := func(node string) step {
		return func(ctx context.Context) error {
			return n.mrctl(ctx, "partition", "transfer-leader", followerFetchTopic, "0", "--to", node)
		}
	}

	moveToJoiningNode := func(ctx context.Context) error { return n.movePartitionTo(ctx, "1,2,4") }
	kill := func(context.Context) error {
		_, err := n.cluster.Kill(joiningNode)
		return err
	}
	add("FollowerCutOff", true, do(n.peerProxy.Block), do(n.peerProxy.Unblock))
	add("FollowerMadeLeader", true, transferTo("3"), transferTo("1"))
	add("FollowerMoved", true, moveToJoiningNode, do(func() {}))
	add("FollowerKilled", false, kill, func(context.Context) error { return n.cluster.Start(joiningNode) })
	add("FollowerUnreachable", false, do(n.kafkaProxy.Block), do(n.kafkaProxy.Unblock))
	return checks
}

func (n *followerFetchRun) mrctl(ctx context.Context, args ...string) error {
	if out, err := n.cluster.MrctlCommand(ctx, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("mrctl %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

// movePartitionTo places the partition on the given nodes. The first one becomes the leader.
func (n *followerFetchRun) movePartitionTo(ctx context.Context, nodes string) error {
	return n.mrctl(ctx, "partition", "move", followerFetchTopic, "0", "--to", nodes)
}

func (n *followerFetchRun) startClients(ctx context.Context) (err error) {
	for _, c := range n.clients {
		if c.process == nil && err == nil {
			c.process, err = n.startConsumerProcess(ctx, c.name, c.command[0], c.command[1:]...)
		}
	}
	return err
}

// fetchedBytes returns the bytes that the given nodes have sent to consumers that set client.rack.
func (n *followerFetchRun) fetchedBytes(ctx context.Context, nodes ...int) (float64, error) {
	metrics, err := n.cluster.Metrics(ctx, nodes...)
	return metrics["multiraft_kafka_rack_fetched_bytes_total"], err
}

// checkFetchesFromOwnRack checks that a consumer fetches at least sameRackPercentMin percent of its
// bytes from its own rack. No other consumer runs during the check. The check ends when the
// consumer has read all existing records and recordsToReadPerFault new ones.
func (n *followerFetchRun) checkFetchesFromOwnRack(ctx context.Context, c *rackAwareConsumer) error {
	sameBefore, errSame := n.fetchedBytes(ctx, followerNode)
	otherBefore, errOther := n.fetchedBytes(ctx, 1, 2)
	p, err := n.startConsumerProcess(ctx, c.name+"-alone", c.command[0], c.command[1:]...)
	if err := errors.Join(errSame, errOther, err); err != nil {
		return err
	}
	if _, err := awaitRecords(ctx, n.producer.lineCount()+recordsToReadPerFault, p); err != nil {
		return err
	}

	same, errSame := n.fetchedBytes(ctx, followerNode)
	other, errOther := n.fetchedBytes(ctx, 1, 2)
	same = same - sameBefore
	other = other - otherBefore

	percent := 100 * same / (same + other)
	fmt.Fprintf(&n.measurementReport, "%s: %.2f%% of %.0f bytes from its own rack\n", c.name, percent, same+other)
	if same == 0 || percent < sameRackPercentMin {
		err = fmt.Errorf("fetched %.0f bytes from its own rack and %.0f from other racks", same, other)
	}
	return errors.Join(errSame, errOther, err)
}

func (n *followerFetchRun) processes() (all []*consumerProcess) {
	for _, c := range n.clients {
		all = append(all, c.process)
	}
	return all
}

// checkConsumersDuringFault injects a fault, and checks that all consumers keep receiving records.
func (n *followerFetchRun) checkConsumersDuringFault(
	ctx context.Context, name string, inject func(context.Context) error,
) error {
	before, err := n.fetchedBytes(ctx, 1, 2)
	injected := make(chan error, 1)

	// Inject the fault in the background, because a fault such as a replica move takes time, and
	// the consumers' pauses during that time must be measured too.
	go func() { injected <- inject(ctx) }()
	pauses, errRead := awaitRecords(ctx, n.producer.lineCount()+recordsToReadPerFault, n.processes()...)
	err = errors.Join(err, errRead, <-injected)

	after, errMetrics := n.fetchedBytes(ctx, 1, 2)
	fmt.Fprintf(&n.measurementReport, "%s: %.0f bytes from other racks; longest pause:", name, after-before)
	for i, c := range n.clients {
		fmt.Fprintf(&n.measurementReport, " %s %.2f s", c.name, pauses[i].Seconds())
	}

	fmt.Fprintln(&n.measurementReport)
	// Check that the fault made the consumers fall back to the leader, which is in another rack.
	// Two faults need not cause that:
	//   - With FollowerMadeLeader, the new leader is in the consumers' own rack.
	//   - With FollowerMoved, the leader may redirect them to the new replica immediately.
	if after == before && name != "FollowerMadeLeader" && name != "FollowerMoved" {
		err = errors.Join(err, errors.New("the fault had no effect: no consumer fetched from the leader"))
	}
	return errors.Join(err, errMetrics)
}

// awaitSameRackFetching waits until all consumers have read 100 new records without fetching from
// another rack.
func (n *followerFetchRun) awaitSameRackFetching(ctx context.Context) error {
	for {
		before, errBefore := n.fetchedBytes(ctx, 1, 2)
		_, errRead := awaitRecords(ctx, n.producer.lineCount()+100, n.processes()...)
		after, errAfter := n.fetchedBytes(ctx, 1, 2)
		if err := errors.Join(errBefore, errRead, errAfter); err != nil {
			return fmt.Errorf("waiting until the consumers fetch from their own rack: %w", err)
		}
		if after == before {
			return nil
		}
	}
}

// awaitRecords waits until each consumer has printed count records, and checks that it has printed
// each record once and in order. It returns each consumer's longest time without a new record.
func awaitRecords(ctx context.Context, count int, consumers ...*consumerProcess) (pauses []time.Duration, err error) {
	pauses = make([]time.Duration, len(consumers))
	counts := make([]int, len(consumers))
	progressAt := slices.Repeat([]time.Time{time.Now()}, len(consumers))
	if err = waitUntil(ctx, func() bool {
		for i, c := range consumers {
			pauses[i] = max(pauses[i], time.Since(progressAt[i]))
			if now := c.lineCount(); now > counts[i] {
				counts[i] = now
				progressAt[i] = time.Now()
			}
		}
		return slices.Min(counts) >= count
	}); err != nil {
		err = fmt.Errorf("the consumers have read %v of %d records: %w", counts, count, err)
	}

	for _, c := range consumers {
		lines := strings.Split(c.readStdout(), "\n")
		for i, line := range lines[:len(lines)-1] { // the last line is incomplete
			if line != fmt.Sprint(i, i) {
				return pauses, fmt.Errorf("%s: record %d has the offset and key %q", c.stdoutFile, i, line)
			}
		}
	}

	return pauses, err
}

func (m *consumerProcess) lineCount() int { return strings.Count(m.readStdout(), "\n") }
