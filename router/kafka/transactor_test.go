package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	v1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// This file tests the Go client's transactions. A Kafka client reads the results.

// transactorFixture gives one subtest access to a shared cluster. The subtest uses one name for its
// transactional ID, its consumer group and its output topic. That topic has two partitions.
type transactorFixture struct {
	*cluster
	name string
}

var errRejectedByTest = errors.New("rejected by the test")

func (f *transactorFixture) newTransactor(c *client.Client, cfg client.TransactorConfig) *client.Transactor {
	f.t.Helper()
	t, err := c.NewTransactor(f.ctx, f.name, cfg)
	must(f.t, err)
	f.t.Cleanup(t.Close)
	return t
}

// write appends value to both partitions, and waits until it is stored.
func (f *transactorFixture) write(tx *client.Tx, value string) error {
	for partition := range 2 {
		ticket, err := tx.Append(f.ctx, f.name, partition, client.Record{Value: []byte(value)})
		if err == nil {
			_, err = ticket.Wait(f.ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// runTransaction runs a transaction that writes value to both partitions. If the callback is not
// nil, it is called inside the transaction, after the write.
func (f *transactorFixture) runTransaction(t *client.Transactor, value string, then func(*client.Tx) error) error {
	return t.Do(f.ctx, func(tx *client.Tx) error {
		if err := f.write(tx, value); err != nil || then == nil {
			return err
		}
		return then(tx)
	})
}

// wantTransactionError checks that err matches want. err must match no other of ErrAborted,
// ProducerFenced and OutcomeUnknown.
func (f *transactorFixture) wantTransactionError(err, want error) {
	f.t.Helper()
	for _, result := range []error{client.ErrAborted, client.ProducerFenced, client.OutcomeUnknown} {
		if errors.Is(err, result) != (result == want) {
			f.t.Fatalf("the transaction returned %v, want an error that matches only %v", err, want)
		}
	}
}

// committedValues returns the committed values of each partition. It first commits the value "last"
// to each partition with t, so that it knows where to stop reading. The result omits that value.
func (f *transactorFixture) committedValues(t *client.Transactor) (byPartition [2][]string) {
	f.t.Helper()
	must(f.t, f.runTransaction(t, "last", nil))
	for partition := range byPartition {
		records := f.readUntilValue(f.name, int32(partition), kgo.ReadCommitted(), "last")
		for _, r := range records[:len(records)-1] {
			_, value, _ := strings.Cut(r, ":")
			byPartition[partition] = append(byPartition[partition], value)
		}
	}
	return byPartition
}

func (f *transactorFixture) wantCommitted(t *client.Transactor, want ...string) {
	f.t.Helper()
	if got := f.committedValues(t); !slices.Equal(got[0], want) || !slices.Equal(got[1], want) {
		f.t.Errorf("committed values per partition = %q, want %q in each", got, want)
	}
}

// newInputConsumer creates an input topic that holds the given values, and returns a Consumer for
// that topic.
func (f *transactorFixture) newInputConsumer(
	t *client.Transactor, cfg client.ConsumerConfig, values ...string,
) *client.Consumer {
	f.t.Helper()
	f.createTopic(f.name+"-in", 1)
	f.appendInput(values...)
	k, err := t.NewConsumer(f.ctx, f.name, []string{f.name + "-in"}, cfg)
	must(f.t, err)
	f.t.Cleanup(func() { must(f.t, k.Close()) })
	return k
}

func (f *transactorFixture) appendInput(values ...string) {
	f.t.Helper()
	for _, v := range values {
		_, err := f.goClient.AppendOnce(f.ctx, f.name+"-in", 0, client.Record{Value: []byte(v)})
		must(f.t, err)
	}
}

func (f *transactorFixture) wantNextValue(k *client.Consumer, want string) {
	f.t.Helper()
	if r, err := k.Next(f.ctx); err != nil || string(r.Value) != want {
		f.t.Fatalf("the consumer returned %q and %v, want %q", r.Value, err, want)
	}
}

func (f *transactorFixture) wantCommittedOffset(want int64) {
	f.t.Helper()
	g, err := f.goClient.DescribeConsumerGroup(f.ctx, f.name)
	must(f.t, err)
	if len(g.GetPositions()) != 1 || g.GetPositions()[0].GetCommitted() != want {
		f.t.Fatalf("the positions are %v, want the committed offset %d", g.GetPositions(), want)
	}
}

// clientWithHook returns a client that calls hook after each successful unary call of method. The
// caller receives the hook's error.
func (f *transactorFixture) clientWithHook(method string, hook func() error) *client.Client {
	return f.Client(client.Config{DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(
		func(
			ctx context.Context,
			called string,
			req, resp any,
			conn *grpc.ClientConn,
			invoke grpc.UnaryInvoker,
			opts ...grpc.CallOption,
		) error {
			if err := invoke(ctx, called, req, resp, conn, opts...); err != nil || called != method {
				return err
			}
			return hook()
		})}})
}

func TestTransactor(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	withTraceHeaders := func(cfg *node.Config) { cfg.Tracing.Headers = true }
	run := func(t *testing.T, shared *cluster, name string, test func(*transactorFixture)) {
		f := &transactorFixture{
			&cluster{Cluster: shared.Cluster, t: t, ctx: testkit.Context(t), goClient: shared.goClient},
			name,
		}
		f.createTopic(name, 2)
		test(f)
	}

	t.Run("healthy", func(t *testing.T) {
		testkit.WithFakeClock(t, func(t *testing.T) {
			shared := startCluster(t, 3, withTraceHeaders)
			for name, test := range map[string]func(*transactorFixture){ // order does not matter
				"abort":       testTransactorAborts,
				"fencing":     testTransactorFencing,
				"timeout":     testTransactorTimeout,
				"recreated":   testTransactorRecreatedTopic,
				"callers":     testTransactorConcurrentUse,
				"rewind":      testTransactorRewindsConsumer,
				"from-end":    testAbortRewindsNewConsumer,
				"unknown":     testTransactorOutcomeUnknown,
				"membership":  testTransactorChecksMembership,
				"rebalance":   testTransactorDelaysRebalance,
				"trace":       testTransactorTrace,
				"kafka-trace": testKafkaTransactionTrace,
			} {
				testkit.Step(t, name, func(t *testing.T) { run(t, shared, name, test) })
			}
		})
	})

	// This case stops a node, so it has its own cluster.
	t.Run("failover", func(t *testing.T) {
		testkit.WithFakeClock(t, func(t *testing.T) {
			c := startCluster(t, 3, withTraceHeaders)
			c.awaitCoordinators()
			run(t, c, "failover", testTransactorFailover)
		})
	})
}

func testTransactorAborts(f *transactorFixture) {
	t := f.newTransactor(f.goClient, client.TransactorConfig{Producer: client.ProducerConfig{Compression: client.Zstd}})
	must(f.t, t.Do(f.ctx, func(*client.Tx) error { return nil }))
	var ended *client.Tx
	must(f.t, f.runTransaction(t, "first", func(tx *client.Tx) error {
		ended = tx
		return nil
	}))
	if err := f.write(ended, "late"); !errors.Is(err, client.ErrClosed) {
		f.t.Errorf("Append() after the transaction ended = %v, want ErrClosed", err)
	}

	f.wantTransactionError(f.runTransaction(t, "error", func(*client.Tx) error { return errRejectedByTest }),
		client.ErrAborted)
	f.wantTransactionError(f.runTransaction(t, "ignored error", func(tx *client.Tx) error {
		_, _ = tx.Append(f.ctx, f.name, 7, client.Record{}) // the partition does not exist
		return nil
	}), client.ErrAborted)

	ctx, cancel := context.WithCancel(f.ctx)
	f.wantTransactionError(t.Do(ctx, func(tx *client.Tx) error {
		defer cancel()
		return f.write(tx, "canceled")
	}), client.ErrAborted)
	func() {
		defer func() {
			if r := recover(); r != errRejectedByTest {
				f.t.Errorf("recover() after a panic in the transaction = %v, want %v", r, errRejectedByTest)
			}
		}()
		must(f.t, f.runTransaction(t, "panic", func(*client.Tx) error { panic(errRejectedByTest) }))
	}()
	f.wantCommitted(t, "first")
}

func testTransactorFencing(f *transactorFixture) {
	old := f.newTransactor(f.goClient, client.TransactorConfig{})
	var successor *client.Transactor
	f.wantTransactionError(f.runTransaction(old, "zombie", func(*client.Tx) error {
		successor = f.newTransactor(f.goClient, client.TransactorConfig{})
		return nil
	}), client.ProducerFenced)
	f.wantTransactionError(f.runTransaction(old, "zombie", nil), client.ProducerFenced)

	// A third producer fences successor before it writes.
	f.newTransactor(f.goClient, client.TransactorConfig{})
	f.wantTransactionError(f.runTransaction(successor, "zombie", nil), client.ProducerFenced)
	f.wantCommitted(f.newTransactor(f.goClient, client.TransactorConfig{}))
}

// The Transactor stays usable after a transaction times out. The timeout can be detected either by
// the commit or by a further append.
func testTransactorTimeout(f *transactorFixture) {
	t := f.newTransactor(f.goClient, client.TransactorConfig{Timeout: 100 * time.Millisecond})
	for _, appendsAgain := range []bool{false, true} {
		err := t.Do(f.ctx, func(tx *client.Tx) error {
			ticket, err := tx.Append(f.ctx, f.name, 0, client.Record{Value: []byte("slow")})
			must(f.t, err)
			offset, err := ticket.Wait(f.ctx)
			if err != nil {
				// On a slow machine, the transaction can time out before its first record is
				// stored.
				return err
			}

			testkit.Eventually(f.t, "the abort marker is stored", func() bool {
				d, err := f.goClient.Describe(f.ctx, f.name, true, 0)
				return err == nil && d.GetPartitions()[0].GetHighWatermark() > offset+1
			})
			if appendsAgain {
				_, err = tx.Append(f.ctx, f.name, 0, client.Record{Value: []byte("too late")})
			}
			return err
		})

		f.wantTransactionError(err, client.ErrAborted)
		if !strings.Contains(err.Error(), "timed out") {
			f.t.Errorf("Do() past the transaction timeout = %v, want an error containing \"timed out\"", err)
		}
	}
	f.wantCommitted(f.newTransactor(f.goClient, client.TransactorConfig{}))
}

// awaitTopicReplaced waits until the topic's name resolves to another ID than deletedID on every
// node. A node whose metadata lags would still describe the deleted topic, or append to it.
func (f *transactorFixture) awaitTopicReplaced(deletedID uint64) {
	f.t.Helper()
	for _, id := range f.IDs() {
		conn, err := dialGRPC(f.t, f.Configs[id].ClientAddr, insecure.NewCredentials())
		must(f.t, err)
		f.t.Cleanup(func() { must(f.t, conn.Close()) })
		testkit.Eventually(f.t, "the node describes the new topic", func() bool {
			d, err := v1.NewLogServiceClient(conn).Describe(f.ctx, &v1.DescribeRequest{
				Topic: &v1.DescribeRequest_Name{Name: f.name},
			})
			return err == nil && d.GetTopicId() != deletedID
		})
	}
}

func testTransactorRecreatedTopic(f *transactorFixture) {
	t := f.newTransactor(f.goClient, client.TransactorConfig{})
	err := f.runTransaction(t, "old topic", func(tx *client.Tx) error {
		deletedID, err := f.goClient.DeleteTopicNow(f.ctx, f.name)
		must(f.t, err)
		f.createTopic(f.name, 2)
		f.awaitTopicReplaced(deletedID)
		_, err = tx.Append(f.ctx, f.name, 0, client.Record{Value: []byte("old transaction")})
		return err
	})

	f.wantTransactionError(err, client.ErrAborted)
	if !errors.Is(err, client.UnknownTopic) {
		f.t.Errorf("transaction on a recreated topic = %v, want UnknownTopic", err)
	}
	f.wantCommitted(t)
}

// Two goroutines run transactions on one Transactor, each with many batches in flight. The records
// of different transactions must not interleave.
func testTransactorConcurrentUse(f *transactorFixture) {
	const transactions, records = 3, 20
	t := f.newTransactor(f.goClient, client.TransactorConfig{Producer: client.ProducerConfig{BatchBytes: 100}})
	var callers sync.WaitGroup
	for caller := range 2 {
		callers.Go(func() {
			for n := range transactions {
				if err := t.Do(f.ctx, func(tx *client.Tx) (err error) {
					for i := 0; i < records && err == nil; i++ {
						_, err = tx.Append(f.ctx, f.name, 0, client.Record{Value: fmt.Append(nil, caller, n, i)})
					}
					return err
				}); err != nil {
					f.t.Error(err)
				}
			}
		})
	}

	callers.Wait()
	got := f.committedValues(t)[0]
	if len(got) != 2*transactions*records {
		f.t.Fatalf("the transactions committed %d records, want %d: %q", len(got), 2*transactions*records, got)
	}

	for i, value := range got {
		if want := fmt.Sprint(strings.TrimSuffix(got[i-i%records], "0"), i%records); value != want {
			f.t.Fatalf("record %d is %q, want %q", i, value, want)
		}
	}
}

func testTransactorRewindsConsumer(f *transactorFixture) {
	t := f.newTransactor(f.goClient, client.TransactorConfig{})
	k := f.newInputConsumer(t, client.ConsumerConfig{ToEnd: true}, "a", "b", "c")
	f.wantNextValue(k, "a")
	must(f.t, f.runTransaction(t, "a", nil))
	f.wantCommittedOffset(1)

	readRest := func(result error) error {
		return f.runTransaction(t, "bc", func(*client.Tx) error {
			f.wantNextValue(k, "b")
			f.wantNextValue(k, "c")
			if _, err := k.Next(f.ctx); !errors.Is(err, io.EOF) {
				f.t.Fatalf("Next() after the last record = %v, want io.EOF", err)
			}
			return result
		})
	}

	f.wantTransactionError(readRest(errRejectedByTest), client.ErrAborted)
	f.wantCommittedOffset(1)
	must(f.t, readRest(nil))
	f.wantCommittedOffset(3)
	if k.Commit(f.ctx) == nil {
		f.t.Error("Consumer.Commit() outside a transaction succeeded, want an error")
	}
	f.wantCommitted(t, "a", "bc")
}

// After an abort, the consumer must receive the aborted transaction's input again, even if it has
// no committed offset. Rewinding to ConsumerConfig.From, which is the end of the log here, would
// skip that input.
func testAbortRewindsNewConsumer(f *transactorFixture) {
	t := f.newTransactor(f.goClient, client.TransactorConfig{})
	k := f.newInputConsumer(t, client.ConsumerConfig{From: client.End()})
	var first client.Consumed
	n := 0
	testkit.Eventually(f.t, "the consumer has started", func() (err error) {
		n++
		f.appendInput(fmt.Sprint(n))
		ctx, cancel := context.WithTimeout(f.ctx, 100*time.Millisecond)
		defer cancel()
		first, err = k.Next(ctx)
		return err
	})

	f.wantTransactionError(t.Do(f.ctx, func(*client.Tx) error { return errRejectedByTest }), client.ErrAborted)
	f.wantNextValue(k, string(first.Value))
}

func testTransactorOutcomeUnknown(f *transactorFixture) {
	var beforeLosingResponse func()
	c := f.clientWithHook(v1.TransactionService_EndTransaction_FullMethodName, func() error {
		hook := beforeLosingResponse
		beforeLosingResponse = nil
		if hook == nil {
			return nil
		}
		hook()
		return status.Error(codes.Unavailable, "the response was lost")
	})

	t := f.newTransactor(c, client.TransactorConfig{})
	k := f.newInputConsumer(t, client.ConsumerConfig{}, "a", "b", "c")

	f.wantNextValue(k, "a")
	beforeLosingResponse = func() {}

	// The first EndTransaction response is lost, and the client's retry succeeds.
	must(f.t, f.runTransaction(t, "a", nil))

	f.wantNextValue(k, "b")
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()

	beforeLosingResponse = cancel
	f.wantTransactionError(t.Do(ctx, func(tx *client.Tx) error { return f.write(tx, "b") }), client.OutcomeUnknown)

	f.wantNextValue(k, "c")
	var successor *client.Transactor

	// The commit succeeds, but its response is lost and a new producer fences the retry. The client
	// therefore cannot learn the outcome.
	f.wantTransactionError(t.Do(f.ctx, func(tx *client.Tx) error {
		// Set the hook only now, because the Transactor first repeats the previous commit.
		beforeLosingResponse = func() { successor = f.newTransactor(f.goClient, client.TransactorConfig{}) }
		return f.write(tx, "c")
	}), client.OutcomeUnknown)

	f.wantTransactionError(f.runTransaction(t, "zombie", nil), client.ProducerFenced)
	f.wantCommitted(successor, "a", "b", "c")
}

// A member that was removed from its consumer group cannot commit offsets for the records that it
// had received.
func testTransactorChecksMembership(f *transactorFixture) {
	t := f.newTransactor(f.goClient, client.TransactorConfig{})
	k := f.newInputConsumer(t, client.ConsumerConfig{}, "a")
	f.wantNextValue(k, "a")
	g, err := f.goClient.DescribeConsumerGroup(f.ctx, f.name)
	must(f.t, err)

	conn, err := dialGRPC(f.t, f.Configs[1].ClientAddr, insecure.NewCredentials())
	must(f.t, err)
	defer func() { must(f.t, conn.Close()) }()

	_, err = v1.NewConsumerServiceClient(conn).ConsumerHeartbeat(f.ctx, &v1.ConsumerHeartbeatRequest{
		Group:       f.name,
		MemberId:    g.GetMembers()[0].GetMemberId(),
		MemberEpoch: -1,
	})
	must(f.t, err)
	err = f.runTransaction(t, "removed", nil)
	f.wantTransactionError(err, client.ErrAborted)
	if !errors.Is(err, client.ConsumerReplaced) {
		f.t.Errorf("transaction of a removed group member = %v, want ConsumerReplaced", err)
	}

	f.wantNextValue(k, "a")
	must(f.t, f.runTransaction(t, "a", nil))
	f.wantCommitted(t, "a")
}

// A rebalance must not move a partition to another consumer while an open transaction includes
// records that were consumed from that partition.
func testTransactorDelaysRebalance(f *transactorFixture) {
	input := f.name + "-in"
	f.createTopic(input, 2)
	appendToBoth := func(value string) {
		for partition := range 2 {
			_, err := f.goClient.AppendOnce(f.ctx, input, partition, client.Record{Value: []byte(value)})
			must(f.t, err)
		}
	}

	t := f.newTransactor(f.goClient, client.TransactorConfig{})
	revoked, reportRevoked := context.WithCancel(f.ctx)
	defer reportRevoked()

	observed, err := f.Client(client.Config{DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(
		func(
			ctx context.Context,
			method string,
			req, resp any,
			conn *grpc.ClientConn,
			invoke grpc.UnaryInvoker,
			opts ...grpc.CallOption,
		) error {
			err := invoke(ctx, method, req, resp, conn, opts...)
			r, ok := resp.(*v1.ConsumerHeartbeatResponse)
			if ok && len(r.GetReads()) == 1 && len(r.GetReads()[0].GetPartitions()) == 1 {
				reportRevoked()
			}
			return err
		})}}).NewTransactor(f.ctx, f.name+"-first", client.TransactorConfig{})
	must(f.t, err)
	defer observed.Close()

	join := func(t *client.Transactor) *client.Consumer {
		k, err := t.NewConsumer(f.ctx, f.name, []string{input}, client.ConsumerConfig{})
		must(f.t, err)
		f.t.Cleanup(func() { must(f.t, k.Close()) })
		return k
	}

	appendToBoth("a")
	first := join(observed)
	f.wantNextValue(first, "a")
	f.wantNextValue(first, "a")

	second := join(t)
	<-revoked.Done()
	must(f.t, f.runTransaction(observed, "a", nil))
	appendToBoth("b")
	f.wantNextValue(first, "b")
	f.wantNextValue(second, "b")
}

// A transaction survives a new partition leader, and the loss of its coordinator's node.
func testTransactorFailover(f *transactorFixture) {
	t := f.newTransactor(f.goClient, client.TransactorConfig{})
	k := f.newInputConsumer(t, client.ConsumerConfig{}, "a")
	f.wantNextValue(k, "a")
	var coordinator raftcore.NodeID
	must(f.t, f.runTransaction(t, "before", func(tx *client.Tx) error {
		// The consumer group and the transactional ID have the same name, so they have the same
		// coordinator.
		groups, err := f.goClient.ListConsumerGroups(f.ctx)
		must(f.t, err)
		coordinator = raftcore.NodeID(groups[slices.IndexFunc(groups, func(g *v1.ConsumerGroupSummary) bool {
			return g.GetGroup() == f.name
		})].GetCoordinator())
		for _, leader := range []raftcore.NodeID{coordinator%3 + 1, coordinator} {
			_, err = f.goClient.TransferLeader(f.ctx, f.name, 0, uint64(leader))
			must(f.t, err)
			must(f.t, f.write(tx, "moved"))
		}

		f.Stop(coordinator)
		return f.write(tx, "after")
	}))

	f.wantCommittedOffset(1)
	// The stopped node may be node 1, which the Kafka client needs as its seed broker.
	f.Start(coordinator)
	f.wantCommitted(t, "before", "moved", "moved", "after")
}
