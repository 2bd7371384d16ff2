package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	trialTimeMax = 14 * time.Minute
	// recoveryTimeMax is the time that a client has to continue after an event. It exceeds the
	// clients' default request timeouts and session timeouts.
	recoveryTimeMax = time.Minute
	// goodRoundsMin consecutive rounds include a commit that began after the event, even if the
	// first round began earlier and another one aborts on purpose.
	goodRoundsMin = 3
	// initialRecords is the length of each input partition at the start. A recreated topic stays
	// shorter, so that the consumers' old positions are out of range.
	initialRecords = 500
)

// trial runs one event on a new cluster.
type trial struct {
	clusterConfig
	system        string
	event         event
	rolesByClient map[string][]string
	log           *log.Logger

	cluster cluster
	admin   admin
	feeder  feeder
	drivers []*driver
	cells   []*cell
}

func names(cells []*cell) []string {
	var all []string
	for _, c := range cells {
		all = append(all, c.name)
	}
	return all
}

func (t *trial) cellsIn(roles ...string) []*cell {
	return slices.DeleteFunc(slices.Clone(t.cells), func(c *cell) bool { return !slices.Contains(roles, c.role) })
}

func (t *trial) topics() []string { return append(names(t.cellsIn(producerRoles...)), inputTopic) }

// run returns the result of each cell. An error means that the trial could not be carried out. It
// calls onEventDone when the rest of the trial needs little CPU time.
func (t *trial) run(ctx context.Context, onEventDone func()) (_ *results, err error) {
	ctx, cancel := context.WithTimeout(ctx, trialTimeMax)
	defer cancel()

	if err := t.createCluster(ctx); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, t.cluster.close()) }()

	// The feeder shares the admin client.
	t.admin.Client, err = newClient(t.brokerAddrs, kgo.AllowIdempotentProduceCancellation())
	if err != nil {
		return nil, err
	}
	defer t.admin.Close()
	t.feeder.client = t.admin.Client

	var stopped map[*cell]string
	err = t.start(ctx)
	if err == nil {
		stopped, err = t.runClients(ctx, onEventDone)
	}
	for _, d := range t.drivers {
		err = errors.Join(err, d.close())
	}
	if err != nil {
		return nil, err
	}

	return t.audit(ctx, stopped)
}

func (t *trial) createCluster(ctx context.Context) (err error) {
	t.brokerAddrs, err = reserveAddrs()
	err = errors.Join(err, os.RemoveAll(t.dir), os.MkdirAll(t.dir, 0o755))
	if err != nil {
		return err
	}

	create := newMultiraftdCluster
	if t.system == systemKafka {
		create = newKafkaCluster
	}
	t.cluster, err = create(ctx, t.clusterConfig)
	return err
}

// start starts the nodes and the drivers, and creates the topics and coordinators.
func (t *trial) start(ctx context.Context) error {
	t.log.Println("starting")
	for id := 1; id <= nodeCount; id++ {
		if err := t.cluster.start(id); err != nil {
			return err
		}
	}

	for _, client := range clients {
		if t.rolesByClient[client] == nil {
			continue
		}

		d, err := startDriver(t.clusterConfig, client)
		if err != nil {
			return err
		}

		t.drivers = append(t.drivers, d)
		for _, role := range t.rolesByClient[client] {
			t.cells = append(t.cells, d.cells[client+"-"+role])
		}
	}

	if err := waitFor(ctx, "the brokers", func() error { return t.admin.checkBrokers(ctx) }); err != nil {
		return err
	}
	if err := t.cluster.waitHealthy(ctx); err != nil {
		return err
	}
	if err := t.admin.createTopics(ctx, t.topics()); err != nil {
		return err
	}

	for _, c := range t.cellsIn(roleShare) {
		if err := t.admin.startShareGroupAtEarliest(ctx, c.name); err != nil {
			return err
		}
	}

	// Both systems create their coordinators on first use, which some clients do not wait for.
	if _, err := t.leaders(ctx); err != nil {
		return err
	}
	if err := t.fenceProducers(ctx); err != nil {
		return err
	}
	return t.waitHealthy(ctx)
}

// waitForPartitions waits until check accepts the test's partitions in the metadata of every node.
func (t *trial) waitForPartitions(ctx context.Context, what string, check func(partitionState) error) error {
	topics := t.topics()
	return t.waitForMetadata(ctx, what, topics, func(topic string, p partitionState) error {
		if !slices.Contains(topics, topic) {
			return nil
		}
		return check(p)
	})
}

// waitForMetadata waits until admin.checkPartitions succeeds on every node.
func (t *trial) waitForMetadata(
	ctx context.Context, what string, topics []string, check func(string, partitionState) error,
) error {
	return waitFor(ctx, what, func() error {
		for node := 1; node <= nodeCount; node++ {
			if err := t.admin.checkPartitions(ctx, node, topics, check); err != nil {
				return err
			}
		}
		return nil
	})
}

func (t *trial) waitHealthy(ctx context.Context) error {
	err := t.waitForMetadata(ctx, "all replicas", t.topics(), func(_ string, p partitionState) error {
		return require(p.Leader > 0 && len(p.ISR) == nodeCount, "the leader is %d and the ISR %v", p.Leader, p.ISR)
	})
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, stepTimeMax)
	defer cancel()
	return t.cluster.waitHealthy(ctx)
}

// leaders returns the node of each partition leader and coordinator that the clients use.
func (t *trial) leaders(ctx context.Context) (map[string]int32, error) {
	var nodes map[string]int32
	err := waitFor(ctx, "leaders and coordinators", func() (err error) {
		nodes, err = t.admin.coordinators(ctx, names(t.cells))
		if err != nil {
			return err
		}

		return t.admin.checkPartitions(ctx, 1, t.topics(), func(topic string, p partitionState) error {
			nodes[fmt.Sprintf("leader of %s/%d", topic, p.Partition)] = p.Leader
			return require(p.Leader > 0, "there is no leader")
		})
	})
	return nodes, err
}

func (t *trial) fenceProducers(ctx context.Context) error {
	return waitForCells(ctx, "new producer epochs", t.cellsIn(transactionalRoles...), func(c *cell) error {
		return t.admin.fence(ctx, c.name)
	})
}

// runClients fires the event while the clients run. It returns the cells that did not continue,
// each with a description.
func (t *trial) runClients(ctx context.Context, onEventDone func()) (map[*cell]string, error) {
	initial, err := t.feeder.write(ctx, initialRecords)
	if err != nil {
		return nil, err
	}
	if err := waitFor(ctx, "a redirect", func() error { return t.admin.checkRedirect(ctx) }); err != nil {
		return nil, err
	}

	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	running.Go(func() { cancel(t.feed(ctx)) })
	for _, c := range t.cells {
		running.Go(func() { c.run(ctx, cmp.Or(t.event.transactionTimeout, trialTimeMax)) })
	}

	err = waitForCells(ctx, "the clients", t.cells, func(c *cell) error { return t.checkProgress(ctx, c, initial) })
	if err == nil {
		err = t.hold(ctx, beforeCommit, roleOpen)
	}
	if err == nil {
		t.log.Println("all clients work; the event begins")
		err = t.event.fire(t, ctx)
	}
	if err != nil {
		return nil, errors.Join(err, context.Cause(ctx))
	}

	t.log.Println("the event is over")
	onEventDone()
	return t.waitForRecovery(ctx)
}

func (t *trial) feed(ctx context.Context) error {
	for ctx.Err() == nil {
		if _, err := t.feeder.write(ctx, 1); err != nil {
			return err
		}
		sleep(ctx, roundPause)
	}
	return nil
}

// hold stops the producers in the given roles at a point of their round until the event is over.
func (t *trial) hold(ctx context.Context, point int32, roles ...string) error {
	cells := t.cellsIn(roles...)
	for _, c := range cells {
		c.holdAt.Store(point)
	}

	return waitForCells(ctx, "producers to pause", cells, func(c *cell) error {
		if !c.isHeld.Load() {
			return errors.New("still running")
		}
		if point == betweenRounds {
			return nil
		}
		return t.admin.checkTransactionState(ctx, c.name, "Ongoing")
	})
}

// checkProgress fails unless a producer has completed enough rounds, or a consumer has read and
// committed or acknowledged the given records.
func (t *trial) checkProgress(ctx context.Context, c *cell, records span) error {
	if !c.isConsumer() {
		return require(c.goodRounds.Load() >= goodRoundsMin, "does not write")
	}
	if c.countRead(records.numbers) < len(records.numbers) {
		return errors.New("does not read all partitions")
	}
	if c.role == roleShare {
		return t.admin.checkAcknowledged(ctx, c.name, records.endOffset)
	}
	return t.admin.checkCommitted(ctx, c.name, records.endOffset)
}

func (t *trial) waitForRecovery(ctx context.Context) (map[*cell]string, error) {
	latest, err := t.feeder.write(ctx, 1)
	if err != nil {
		return nil, err
	}

	pending := map[*cell]string{}
	for _, c := range t.cells {
		pending[c] = ""
		c.goodRounds.Store(0)
		c.holdAt.Store(nowhere)
	}

	deadline := time.Now().Add(recoveryTimeMax)
	for len(pending) > 0 && time.Now().Before(deadline) && ctx.Err() == nil {
		sleep(ctx, roundPause)
		for c := range pending { // The order does not matter.
			switch err := t.checkProgress(ctx, c, latest); {
			case err == nil:
				delete(pending, c)
				c.holdAt.Store(betweenRounds)
			case c.isConsumer():
				pending[c] = err.Error() + ": " + c.describeErrors()
			default:
				pending[c] = c.describeErrors()
			}
		}
	}
	return pending, context.Cause(ctx)
}

// audit checks the records and transactional offsets of all cells after the drivers have exited.
func (t *trial) audit(ctx context.Context, stopped map[*cell]string) (*results, error) {
	if err := t.fenceProducers(ctx); err != nil {
		return nil, err
	}
	if err := readBack(ctx, t.brokerAddrs, t.cellsIn(producerRoles...)); err != nil {
		return nil, err
	}

	groupOffsets := map[*cell]int{}
	err := waitForCells(ctx, "stable offsets", t.cellsIn(transactionalRoles...), func(c *cell) (err error) {
		groupOffsets[c], err = t.admin.stableOffset(ctx, c.name)
		return err
	})
	if err != nil {
		return nil, err
	}

	all := newResults()
	for _, c := range t.cells {
		if c.isConsumer() {
			c.ledger.expectConsumed(initialRecords * partitions)
		}

		carriedOver := c.ledger.takeCarriedOver()
		got, detail := c.ledger.check()
		if got == outcomeOK && c.sendsOffsets() {
			got, detail = c.ledger.checkOffset(groupOffsets[c])
		}
		reason, hasStopped := stopped[c]
		if carriedOver != nil && got == outcomeOK {
			got, detail = outcomeExposes, fmt.Sprintf("the aborted records %v %s", carriedOver, carriedOverSuffix)
			if hasStopped {
				detail += errorSeparator + reason
			}
		}
		if hasStopped && got == outcomeOK {
			got, detail = outcomeStops, reason
		}
		if got != outcomeOK {
			t.log.Printf("%s %s: %s", c.name, got, detail)
		}

		all.versions[c.driver.client] = c.driver.version
		all.cells[cellKey{t.system, t.event.name, c.driver.client, c.role}] = []result{{got, detail}}
	}

	t.log.Println("finished; the logs are in", t.dir)
	return all, all.save(filepath.Join(t.dir, "results.txt"))
}
