package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	bankTopic         = "accounts"
	bankProducerCount = 6
	bankReaderCount   = 2

	// bankElectionTimeout is short, so that even a brief pause of a node causes an election, and
	// recovery from each fault takes less time.
	bankElectionTimeout = 300 * time.Millisecond
	pauseDurationMax    = 4 * bankElectionTimeout
	// faultsPerFullClusterKill is the interval, counted in injected faults, at which all nodes are
	// killed together. The remaining faults affect one node each.
	faultsPerFullClusterKill = 20
	// commitsBetweenFaults is how many commits must succeed after a fault before the next one.
	commitsBetweenFaults = 20
	// bankProgressTimeout limits the wait for transfers to commit after a fault, and the wait for
	// the last transactions to end.
	bankProgressTimeout = time.Minute
)

// bankWorkload is the workload of the transactions scenario. Its producers transfer money between
// accounts in Kafka transactions.
type bankWorkload struct {
	brokerAddrs   []string
	ledger        ledger
	stopProducing atomic.Bool

	commits, fencedProducerCount, interruptedCommits, abandonedTransactions atomic.Int64
}

// runTransactionsScenario moves money between accounts in transactions while nodes are killed and
// paused. The ledger, the test's own record of all transfers, checks everything that the consumers
// read.
func runTransactionsScenario(ctx context.Context, st *scenarioEnv) (result string, err error) {
	c, addrs, err := st.newKafkaCluster("--election-timeout", bankElectionTimeout.String())
	if err != nil {
		return "", err
	}
	defer c.close(&err)

	if err := c.start(ctx); err != nil {
		return "", err
	}
	if _, err := c.runMrctl(ctx, "topic", "create", bankTopic, "--partitions", fmt.Sprint(ledgerPartitionCount),
		"--replicas", "3"); err != nil {
		return "", err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	b := &bankWorkload{brokerAddrs: addrs}
	var producing, reading sync.WaitGroup
	defer reading.Wait()
	defer cancel(nil)

	startReader := func() {
		r := b.ledger.newReader()
		reading.Go(func() { cancelOnError(cancel, b.consumeTransfers(ctx, r)) })
	}
	for range bankReaderCount {
		startReader()
	}

	for i := range bankProducerCount {
		p := &transferProducer{bankWorkload: b, transactionalID: fmt.Sprint("bank-", i), txnProtocolVersion: 1 + i%2}
		producing.Go(func() { cancelOnError(cancel, p.run(ctx)) })
	}

	pauses, err := b.injectFaults(ctx, c, st.faultCount)
	cancelOnError(cancel, err)
	b.stopProducing.Store(true)
	producing.Wait()
	startReader() // Start one more reader after the last fault. It reads the topic from the start.
	cancelOnError(cancel, b.checkFinalState(ctx))
	if err := errors.Join(context.Cause(ctx), c.UnexpectedExitError()); err != nil {
		return "", err
	}

	cancel(nil)
	reading.Wait()
	sumChecks := 0
	for _, r := range b.ledger.readers {
		sumChecks += r.balanceCheckCount
	}

	return fmt.Sprintf("%d kills and %d pauses; %d transfers committed and %d aborted, with %d fenced zombies, "+
		"%d interrupted commits and %d abandoned producers: "+
		"the sum held at all %d reads; 0 lost, duplicated, torn or hanging, and 0 aborted ones visible",
		st.faultCount-pauses, pauses, b.ledger.countTransfers(transferCommitted),
		b.ledger.countTransfers(transferAborted), b.fencedProducerCount.Load(), b.interruptedCommits.Load(),
		b.abandonedTransactions.Load(), sumChecks), nil
}

// newKafkaClient returns a client that retries quickly, because faults follow each other within a
// second.
func (b *bankWorkload) newKafkaClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return newFastRetryClient(strings.Join(b.brokerAddrs, ","), opts...)
}

// injectFaults kills or pauses random nodes, and returns how many of the faults were pauses.
func (b *bankWorkload) injectFaults(ctx context.Context, c *cluster, faults int) (pauses int, err error) {
	for fault := 1; fault <= faults; fault++ {
		if err := b.waitForCommits(ctx, c); err != nil {
			return 0, err
		}

		switch node := 1 + rand.IntN(3); {
		case fault%faultsPerFullClusterKill == 0:
			logProgress("fault %d: killing all nodes after %d commits", fault, b.commits.Load())
			err = errors.Join(c.KillAll(), c.StartAll())
		case rand.IntN(2) == 0:
			logProgress("fault %d: killing node %d", fault, node)
			if _, err = c.Kill(node); err == nil {
				err = errors.Join(sleepWithContext(ctx, rand.N(bankElectionTimeout)), c.Start(node))
			}
		default:
			d := rand.N(pauseDurationMax)
			logProgress("fault %d: pausing node %d for %v", fault, node, d.Round(time.Millisecond))
			pauses++
			err = c.pause(ctx, node, d)
		}

		if err != nil {
			return 0, err
		}
	}
	return pauses, b.waitForCommits(ctx, c)
}

// pause stops a node's process for the given time.
func (c *cluster) pause(ctx context.Context, node int, d time.Duration) error {
	pid := c.PID(node)
	if pid == 0 {
		return fmt.Errorf("pausing node %d, which is not running: %w", node, c.UnexpectedExitError())
	}
	return errors.Join(syscall.Kill(pid, syscall.SIGSTOP), sleepWithContext(ctx, d), syscall.Kill(pid, syscall.SIGCONT))
}

// waitForCommits waits until every node accepts connections, and then until commitsBetweenFaults
// more transactions have committed.
func (b *bankWorkload) waitForCommits(ctx context.Context, c *cluster) error {
	ctx, cancel := context.WithTimeout(ctx, bankProgressTimeout)
	defer cancel()

	for _, addr := range b.brokerAddrs {
		err := waitUntil(ctx, "a node listens on "+addr, func() (bool, error) {
			return acceptsConnections(ctx, addr), c.UnexpectedExitError()
		})
		if err != nil {
			return err
		}
	}

	want := b.commits.Load() + commitsBetweenFaults
	return waitUntil(ctx, "transfers commit", func() (bool, error) {
		return b.commits.Load() >= want, c.UnexpectedExitError()
	})
}

func acceptsConnections(ctx context.Context, addr string) bool {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	return err == nil && conn.Close() == nil
}

// consumeTransfers passes the topic's committed records to r until ctx is done. It also passes the
// transaction markers, so that r sees the last offset of each partition.
func (b *bankWorkload) consumeTransfers(ctx context.Context, r *ledgerReader) error {
	cl, err := b.newKafkaClient(kgo.ConsumeTopics(bankTopic), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(bankElectionTimeout))
	if err != nil {
		return err
	}
	defer cl.Close()

	for {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("reading: %w", err)
		}

		for record := range fetches.RecordsAll() {
			if record.Attrs.IsControl() {
				record.Value = nil
			}
			if err := r.read(record.Partition, record.Offset, record.Value); err != nil {
				return err
			}
		}

		if err := r.checkBalancesSumToZero(); err != nil {
			return err
		}
	}
}

// checkFinalState waits until all transactions have ended and the readers have read everything. It
// then checks their reads against the test's own record of the transfers.
func (b *bankWorkload) checkFinalState(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, bankProgressTimeout)
	defer cancel()

	cl, err := b.newKafkaClient()
	if err != nil {
		return err
	}
	defer cl.Close()

	var ends [ledgerPartitionCount]int64
	var lastErr error
	if err := waitUntil(ctx, "all transactions end", func() (bool, error) {
		stable, stableErr := listEndOffsets(ctx, cl, true)
		high, highErr := listEndOffsets(ctx, cl, false)
		if ctx.Err() != nil {
			return false, ctx.Err()
		}
		ends = high
		lastErr = cmp.Or(stableErr, highErr, checkNoOpenTransactions(stable, high))
		return lastErr == nil, nil
	}); err != nil {
		return errors.Join(lastErr, err)
	}

	for _, r := range b.ledger.readers {
		err := waitUntil(ctx, fmt.Sprint("the readers reach the offsets ", ends), func() (bool, error) {
			return r.hasReached(ends), nil
		})
		if err != nil {
			return err
		}
	}

	return b.ledger.checkComplete()
}

func checkNoOpenTransactions(lastStable, highWatermarks [ledgerPartitionCount]int64) error {
	if lastStable != highWatermarks {
		return fmt.Errorf("hanging: the last stable offsets are %v, and the high watermarks are %v",
			lastStable, highWatermarks)
	}
	return nil
}

// listEndOffsets returns the last stable offset or the high watermark of each partition.
func listEndOffsets(
	ctx context.Context, cl *kgo.Client, lastStable bool,
) (ends [ledgerPartitionCount]int64, err error) {
	req := kmsg.NewPtrListOffsetsRequest()
	topic := kmsg.ListOffsetsRequestTopic{Topic: bankTopic}
	for p := range int32(ledgerPartitionCount) {
		topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{
			Partition:          p,
			CurrentLeaderEpoch: -1,
			Timestamp:          -1,
		})
	}

	req.Topics = append(req.Topics, topic)
	if lastStable {
		req.IsolationLevel = 1
	}

	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return ends, err
	}

	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			ends[p.Partition] = p.Offset
			err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}

	return ends, err
}
