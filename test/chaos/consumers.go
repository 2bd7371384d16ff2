package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	consumerScenarioTopic       = "shared"
	groupMemberCount            = 6
	consumerScenarioProduceRate = 2000            // records per second, over all partitions
	nodeDowntime                = 2 * time.Second // how long a killed node stays down
	roundsPerConsumerKill       = 3               // one consumer is killed every this many rounds
)

// runConsumerGroupScenario has a consumer group read a topic that is being written, while the
// group's coordinator node is killed repeatedly. That node also leads a third of the partitions.
// Some group members are killed too.
func runConsumerGroupScenario(ctx context.Context, st *scenarioEnv) (result string, err error) {
	return withConsumerGroup(ctx, st, func(c *cluster, g *consumerGroup) (string, error) {
		return g.killCoordinatorRepeatedly(ctx, c, st)
	})
}

// withConsumerGroup starts a cluster and a classic-protocol consumer group that reads a topic,
// calls body, and then stops both.
func withConsumerGroup(
	ctx context.Context, st *scenarioEnv, body func(*cluster, *consumerGroup) (string, error),
) (result string, err error) {
	c, addrs, err := st.newKafkaCluster()
	if err != nil {
		return "", err
	}
	defer c.close(&err)

	if err := c.start(ctx); err != nil {
		return "", err
	}
	if _, err := c.runMrctl(ctx, "topic", "create", consumerScenarioTopic, "--partitions", fmt.Sprint(st.partitions*2),
		"--replicas", "3"); err != nil {
		return "", err
	}

	g := &consumerGroup{
		brokerAddrs:   strings.Join(addrs, ","),
		checker:       newConsumerReadChecker(st.partitions * 2),
		members:       map[int]*exec.Cmd{},
		groupProtocol: classicProtocol,
	}
	defer g.killAll()

	for range groupMemberCount {
		if err := g.addMember(); err != nil {
			return "", err
		}
	}
	return body(c, g)
}

// consumerGroup manages the running member processes of a consumer group.
type consumerGroup struct {
	brokerAddrs    string
	checker        *consumerReadChecker
	members        map[int]*exec.Cmd
	membersStarted int
	groupProtocol  string // group protocol for new members
	outputReaders  sync.WaitGroup
}

func (g *consumerGroup) addMember() error {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(),
		consumerProcessEnvVar+"="+g.brokerAddrs+" "+consumerScenarioTopic+" "+g.groupProtocol)
	cmd.Stderr = os.Stderr

	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("starting a member: %w", err)
	}

	g.membersStarted++
	id := g.membersStarted
	g.members[id] = cmd
	g.outputReaders.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			g.checker.handleMemberOutputLine(id, lines.Text())
		}
	})
	return nil
}

// killOldestMember sends SIGKILL to the oldest member, which therefore cannot send LeaveGroup.
func (g *consumerGroup) killOldestMember() error {
	id, cmd := g.popOldestMember()
	logProgress("member %d is killed", id)
	if err := cmd.Process.Kill(); err != nil {
		return err
	}
	_ = cmd.Wait() // Wait only returns "signal: killed".
	return nil
}

// stopOldestMember makes the oldest member leave the consumer group cleanly.
func (g *consumerGroup) stopOldestMember() error {
	id, cmd := g.popOldestMember()
	logProgress("member %d leaves", id)
	return errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait())
}

// popOldestMember removes the oldest member from g.members and returns it.
func (g *consumerGroup) popOldestMember() (id int, cmd *exec.Cmd) {
	id = g.membersStarted
	for other := range g.members { // Map iteration order does not affect the minimum.
		id = min(id, other)
	}
	cmd = g.members[id]
	delete(g.members, id)
	return id, cmd
}

func (g *consumerGroup) killAll() {
	for len(g.members) > 0 {
		if err := g.killOldestMember(); err != nil {
			logProgress("%v", err)
			return
		}
	}
	g.outputReaders.Wait()
}

// killCoordinatorRepeatedly kills the consumer group's coordinator node once per round, while
// records are produced. It returns the scenario's one-line summary.
func (g *consumerGroup) killCoordinatorRepeatedly(ctx context.Context, c *cluster, st *scenarioEnv) (string, error) {
	total, err := g.produceWhileRunning(ctx, st, func(cl *kgo.Client) error {
		for round := 1; round <= st.nodeKillRounds; round++ {
			if err := g.killCoordinator(ctx, c, cl, round); err != nil {
				return err
			}
		}
		return nil
	})

	r := g.checker
	return fmt.Sprintf("%d members of a group read %d partitions while the node that coordinates it was killed %d "+
		"times, and %d members: of %d records 0 lost, 0 out of order, 0 read again that were committed, "+
		"%d read again that were not; longest stop of all %v, of one partition %v",
		groupMemberCount, len(r.partitions), st.nodeKillRounds, g.membersStarted-groupMemberCount, total,
		r.recordsRead-total, r.longestGapBetweenReads.Round(time.Millisecond),
		r.longestPartitionReadGap.Round(time.Millisecond)), err
}

// produceWhileRunning produces records while body runs, and then waits until the consumer group has
// read them all.
func (g *consumerGroup) produceWhileRunning(
	ctx context.Context, st *scenarioEnv, body func(*kgo.Client) error,
) (total int64, err error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(g.brokerAddrs, ",")...),
		kgo.DefaultProduceTopic(consumerScenarioTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return 0, err
	}
	defer cl.Close()

	w := &offsetAsValueProducer{cl: cl, producedByPartition: make([]int64, st.partitions*2)}
	writing, stop := context.WithCancel(ctx)
	defer stop()

	var done sync.WaitGroup
	done.Go(func() { w.run(writing) })
	if err := body(cl); err != nil {
		return 0, err
	}

	stop()
	done.Wait()
	if err := errors.Join(cl.Flush(ctx), w.err()); err != nil {
		return 0, err
	}

	err = waitUntil(ctx, "everything is read", func() (bool, error) {
		read, err := g.checker.readOffsetsByPartition()
		for p, n := range read {
			if n < w.producedByPartition[p] {
				return false, err
			}
		}
		return true, err
	})

	_, wrong := g.checker.readOffsetsByPartition()
	return w.ackedRecords.Load(), errors.Join(err, wrong)
}

// killCoordinator kills and restarts the consumer group's coordinator node. Once every
// roundsPerConsumerKill rounds, it also kills the oldest member and starts a new one.
func (g *consumerGroup) killCoordinator(ctx context.Context, c *cluster, cl *kgo.Client, round int) error {
	if err := sleepWithContext(ctx, nodeDowntime); err != nil {
		return err
	}

	id, err := coordinatorNode(ctx, cl)
	if err != nil {
		return err
	}

	logProgress("round %d: node %d, which coordinates the group, is killed", round, id)
	if _, err := c.Kill(id); err != nil {
		return err
	}

	if round%roundsPerConsumerKill == 0 {
		if err := errors.Join(g.killOldestMember(), g.addMember()); err != nil {
			return err
		}
	}

	if err := sleepWithContext(ctx, nodeDowntime); err != nil {
		return err
	}
	if err := c.Start(id); err != nil {
		return err
	}
	if err := c.waitHealthy(ctx); err != nil {
		return err
	}

	back := time.Now()
	return waitUntil(ctx, "all partitions are read again", func() (bool, error) {
		return g.checker.allPartitionsReadSince(back)
	})
}

func coordinatorNode(ctx context.Context, cl *kgo.Client) (id int, err error) {
	err = waitUntil(ctx, "the group has a coordinator", func() (bool, error) {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorKey = consumerGroupName
		req.CoordinatorKeys = []string{consumerGroupName}
		resp, err := cl.Request(ctx, req)
		if err != nil {
			return false, err
		}

		found := resp.(*kmsg.FindCoordinatorResponse)
		if len(found.Coordinators) > 0 {
			found.NodeID = found.Coordinators[0].NodeID
		}

		id = int(found.NodeID)
		return id > 0, nil
	})
	return id, err
}

// offsetAsValueProducer produces records whose value is their expected offset. Value and offset
// match if there is no other producer and no record is duplicated.
type offsetAsValueProducer struct {
	cl                  *kgo.Client
	producedByPartition []int64
	ackedRecords        atomic.Int64
	mu                  sync.Mutex
	produceErr          error
}

func (w *offsetAsValueProducer) run(ctx context.Context) {
	tick := time.NewTicker(time.Second / 100)
	defer tick.Stop()

	for p := 0; ; {
		for range consumerScenarioProduceRate / 100 {
			p = (p + 1) % len(w.producedByPartition)
			w.cl.Produce(context.Background(),
				&kgo.Record{Partition: int32(p), Value: fmt.Append(nil, w.producedByPartition[p])}, w.onProduced)
			w.producedByPartition[p]++
		}

		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (w *offsetAsValueProducer) onProduced(r *kgo.Record, err error) {
	if err == nil && string(r.Value) != fmt.Sprint(r.Offset) {
		err = fmt.Errorf("record %s of partition %d is at offset %d", r.Value, r.Partition, r.Offset)
	}

	if err != nil {
		w.mu.Lock()
		w.produceErr = errors.Join(w.produceErr, err)
		w.mu.Unlock()
		return
	}

	w.ackedRecords.Add(1)
}

func (w *offsetAsValueProducer) err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.produceErr
}
