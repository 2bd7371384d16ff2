package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"
)

const (
	// settleTime lets the clients run into each intermediate state of an event.
	settleTime  = 2 * time.Second
	restartsMax = 3 * nodeCount
)

type event struct {
	name, title string
	// fire causes the event, and fails unless the cluster confirms that the event happened.
	fire                               func(*trial, context.Context) error
	producerExpiry, transactionTimeout time.Duration
}

var events = []event{
	{name: "restart", title: "Rolling restart", fire: (*trial).restartNodes},
	{name: "kill", title: "Leader and coordinator killed", fire: (*trial).killNodes},
	{name: "move", title: "Replica move and leader transfer", fire: (*trial).moveReplicas},
	{name: "recreate", title: "Topic deleted and created again", fire: (*trial).recreateTopics},
	{name: "expire", title: "Producer state expired", fire: (*trial).expireProducers, producerExpiry: 10 * time.Second},
	{name: "delete-records", title: "Records deleted past the consumer", fire: (*trial).deleteRecords},
	{name: "timeout", title: "Transaction timed out", fire: (*trial).timeOut, transactionTimeout: 15 * time.Second},
}

// hasCell reports whether a client takes part in the event in a role. Share consumers skip the
// events that affect only producers.
func (e event) hasCell(client, role string) bool {
	return role != roleShare || slices.Contains(shareClients,
		client) && e.producerExpiry == 0 && e.transactionTimeout == 0
}

func (t *trial) restartNodes(ctx context.Context) error { return t.cycleNodes(ctx, t.cluster.stop) }

func (t *trial) killNodes(ctx context.Context) error { return t.cycleNodes(ctx, t.cluster.kill) }

// cycleNodes takes down each node in turn, until every leader and coordinator has been hit.
func (t *trial) cycleNodes(ctx context.Context, takeDown func(id int) error) error {
	spared, err := t.leaders(ctx)
	if err != nil {
		return err
	}

	for i := 0; i < nodeCount || len(spared) > 0; i++ {
		if i == restartsMax {
			return fmt.Errorf("%d restarts did not hit %v", i, spared)
		}

		current, err := t.leaders(ctx)
		if err != nil {
			return err
		}

		id := i%nodeCount + 1
		maps.DeleteFunc(spared, func(name string, _ int32) bool { return int(current[name]) == id })
		if err := t.cycleNode(ctx, id, takeDown); err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) cycleNode(ctx context.Context, id int, takeDown func(id int) error) error {
	t.log.Println("taking down node", id)
	if err := takeDown(id); err != nil {
		return err
	}

	err := waitFor(ctx, "the failover", func() error {
		return t.admin.checkPartitions(ctx, id%nodeCount+1, t.topics(), func(_ string, p partitionState) error {
			isReplaced := p.Leader > 0 && !slices.Contains(p.ISR, int32(id))
			return require(isReplaced, "the leader is %d and the ISR %v", p.Leader, p.ISR)
		})
	})
	if err != nil {
		return err
	}
	sleep(ctx, settleTime)

	if err := t.cluster.start(id); err != nil {
		return err
	}
	if err := t.waitHealthy(ctx); err != nil {
		return err
	}

	sleep(ctx, settleTime)
	return nil
}

// moveReplicas removes each replica of each partition once. Three nodes leave room for a move only
// at replication factor 2. The last step changes only the leader.
func (t *trial) moveReplicas(ctx context.Context) error {
	for _, shifts := range [][]int32{{0, 1}, {1, 2}, {2, 0}, {2, 0, 1}, {0, 1, 2}} {
		replicas := func(partition int32) []int32 {
			var nodes []int32
			for _, shift := range shifts {
				nodes = append(nodes, (partition+shift)%nodeCount+1)
			}
			return nodes
		}

		t.log.Println("moving partition 0 to", replicas(0))
		if err := t.moveTo(ctx, replicas); err != nil {
			return err
		}
		sleep(ctx, settleTime)
	}
	return t.waitHealthy(ctx)
}

func (t *trial) moveTo(ctx context.Context, replicas func(partition int32) []int32) error {
	if err := t.admin.reassign(ctx, t.topics(), replicas); err != nil {
		return err
	}

	err := t.waitForPartitions(ctx, "the reassignment", func(p partitionState) error {
		isDone := slices.Equal(p.Replicas, replicas(p.Partition)) && len(p.ISR) == len(p.Replicas)
		return require(isDone, "the replicas are %v and the ISR %v", p.Replicas, p.ISR)
	})
	if err != nil {
		return err
	}

	if err := t.admin.electPreferredLeaders(ctx, t.topics()); err != nil {
		return err
	}
	return t.waitForPartitions(ctx, "the preferred leaders", func(p partitionState) error {
		return require(p.Leader == replicas(p.Partition)[0], "the leader is %d", p.Leader)
	})
}

// pauseAndReadBack pauses the running producers, and reads their records before they are deleted.
func (t *trial) pauseAndReadBack(ctx context.Context) error {
	if err := t.hold(ctx, betweenRounds, roleIdempotent, roleBusy); err != nil {
		return err
	}
	return readBack(ctx, t.brokerAddrs, t.cellsIn(roleIdempotent, roleBusy))
}

func (t *trial) recreateTopics(ctx context.Context) error {
	if err := t.pauseAndReadBack(ctx); err != nil {
		return err
	}
	for _, c := range t.cellsIn(roleOpen) {
		c.withLock(func() { c.ledger.markDeleted(slices.Concat(c.ledger.transactions...)) })
	}
	for _, c := range t.cellsIn(transactionalRoles...) {
		c.withLock(func() { c.ledger.oldInputTransactions = len(c.ledger.transactions) })
	}

	return t.feeder.replaceTopic(func(last span) error {
		err := waitForCells(ctx, "the consumers", t.cellsIn(consumerRoles...), func(c *cell) error {
			return t.checkProgress(ctx, c, last)
		})
		if err != nil {
			return err
		}

		topics := t.topics()
		if err := t.admin.deleteTopics(ctx, topics); err != nil {
			return err
		}
		err = t.waitForMetadata(ctx, "the deletion", nil, func(topic string, _ partitionState) error {
			return require(!slices.Contains(topics, topic), "still exists")
		})
		if err != nil {
			return err
		}
		sleep(ctx, settleTime)

		if err := t.admin.createTopics(ctx, topics); err != nil {
			return err
		}
		return t.waitHealthy(ctx)
	})
}

func (t *trial) expireProducers(ctx context.Context) error {
	idle := t.cellsIn(roleIdempotent, roleBusy)
	checkStates := func(c *cell, want int) error {
		got, err := t.admin.countProducerStates(ctx, c.name)
		return cmp.Or(err, require(got == want, "%d partitions have producer state", got))
	}

	err := waitForCells(ctx, "producer state", idle, func(c *cell) error { return checkStates(c, partitions) })
	if err != nil {
		return err
	}
	if err := t.hold(ctx, betweenRounds, roleIdempotent, roleBusy); err != nil {
		return err
	}

	// multiraftd expires producer state only in a partition that receives writes.
	return waitFor(ctx, "the expiry", func() error {
		sleep(ctx, settleTime)

		_, err := writeMarkers(ctx, t.brokerAddrs, names(t.cellsIn(producerRoles...)))
		for _, c := range idle {
			err = cmp.Or(err, checkStates(c, 0))
		}
		return err
	})
}

func (t *trial) deleteRecords(ctx context.Context) error {
	if err := t.pauseAndReadBack(ctx); err != nil {
		return err
	}
	for _, c := range t.cellsIn(roleIdempotent, roleBusy) {
		if err := t.admin.deleteRecords(ctx, c.name, -1); err != nil {
			return err
		}
	}

	// Suspending the processes stops prefetching too. The feeder's next writes complete the fetches
	// that are already waiting.
	if err := t.signalDrivers(syscall.SIGSTOP); err != nil {
		return err
	}
	sleep(ctx, settleTime)

	unread, err := t.feeder.write(ctx, 1)
	if err != nil {
		return err
	}
	if _, err := t.feeder.write(ctx, 1); err != nil { // A consumer that resets to the end skips these.
		return err
	}
	if err := t.admin.deleteRecords(ctx, inputTopic, unread.endOffset); err != nil {
		return err
	}

	// A follower of multiraftd can apply the deletion shortly after the leader has responded.
	sleep(ctx, settleTime)
	if err := t.signalDrivers(syscall.SIGCONT); err != nil {
		return err
	}
	sleep(ctx, settleTime)

	for _, c := range t.cellsIn(consumerRoles...) {
		if c.countRead(unread.numbers) > 0 {
			return fmt.Errorf("%s has read one of the deleted records %v", c.name, unread.numbers)
		}
		c.withLock(func() { c.ledger.markDeleted(numberRange(0, slices.Max(unread.numbers)+1)) })
	}
	return nil
}

func (t *trial) signalDrivers(signal syscall.Signal) error {
	var err error
	for _, d := range t.drivers {
		err = errors.Join(err, d.cmd.Process.Signal(signal))
	}
	return err
}

// timeOut lets all transactions time out. The next call is a send in roleBusy, and the commit in
// roleOpen.
func (t *trial) timeOut(ctx context.Context) error {
	if err := t.hold(ctx, betweenSends, roleBusy); err != nil {
		return err
	}

	return waitForCells(ctx, "the timeouts", t.cellsIn(transactionalRoles...), func(c *cell) error {
		return t.admin.checkTransactionState(ctx, c.name, "CompleteAbort")
	})
}
