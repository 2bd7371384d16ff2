package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/client"
	v1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// transactionFixture gives one subtest access to a node that all subtests share. The subtest uses
// name as its transactional ID, its consumer group name and its topic name. The topic has one
// partition.
type transactionFixture struct {
	t       *testing.T
	ctx     context.Context
	cluster *nodes.Cluster
	client  *client.Client
	name    string
}

func TestTransactionFaults(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster := nodes.Start(t, 1)
		c := cluster.Client(client.Config{})
		for name, test := range map[string]func(*transactionFixture){ // the order does not matter
			"start-offset": testConsumerCommitsStartOffset,
			"lost-abort":   testAbortIsNotRepeated,
			"lost-commit":  testTransactorEndsUnconfirmedCommit,
			"withheld":     testRebalanceWaitsForOpenTransaction,
			"old-reader":   testOldReaderFailsAtOpenTransaction,
		} {
			testkit.Step(t, name, func(t *testing.T) {
				f := &transactionFixture{t, testkit.Context(t), cluster, c, name}
				_, _, err := c.CreateTopic(f.ctx, name, 1, 1)
				testkit.Must(t, err)
				test(f)
			})
		}
	})
}

// newTransactor returns a Transactor whose transactions do not time out during the test.
func (f *transactionFixture) newTransactor(interceptors ...grpc.UnaryClientInterceptor) *client.Transactor {
	t, err := f.newClient(interceptors...).NewTransactor(f.ctx, f.name, client.TransactorConfig{Timeout: time.Hour})
	testkit.Must(f.t, err)
	f.t.Cleanup(t.Close)
	return t
}

func (f *transactionFixture) newClient(interceptors ...grpc.UnaryClientInterceptor) *client.Client {
	return f.cluster.Client(client.Config{
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(interceptors...)},
	})
}

func (f *transactionFixture) appendOutsideTransaction() {
	_, err := f.client.AppendOnce(f.ctx, f.name, 0, client.Record{})
	testkit.Must(f.t, err)
}

func (f *transactionFixture) describeConsumerGroup() *v1.DescribeConsumerGroupResponse {
	g, err := f.client.DescribeConsumerGroup(f.ctx, f.name)
	testkit.Must(f.t, err)
	return g
}

// A transactional Consumer that starts at End commits the offset at which it starts reading.
// Otherwise, after an aborted transaction, the partition's next consumer would start at the new end
// and skip the unprocessed records.
func testConsumerCommitsStartOffset(f *transactionFixture) {
	f.appendOutsideTransaction()
	t := f.newTransactor()
	k, err := t.NewConsumer(f.ctx, f.name, []string{f.name}, client.ConsumerConfig{From: client.End()})
	testkit.Must(f.t, err)
	var first client.Consumed
	testkit.Eventually(f.t, "the consumer has started", func() (err error) {
		f.appendOutsideTransaction()
		ctx, cancel := context.WithTimeout(f.ctx, 100*time.Millisecond)
		defer cancel()
		first, err = k.Next(ctx)
		return err
	})

	if err := t.Do(f.ctx, func(*client.Tx) error {
		return errors.New("rejected")
	}); !errors.Is(err, client.ErrAborted) {
		f.t.Errorf("Do(failing callback) = %v, want ErrAborted", err)
	}

	testkit.Must(f.t, k.Close())
	if at := f.describeConsumerGroup().GetPositions(); len(at) != 1 || at[0].GetCommitted() != first.Offset {
		f.t.Errorf("consumer group positions after the abort = %v, want one with committed offset %d", at, first.Offset)
	}
}

// appendInTransaction appends a record to tx, and waits until it is stored.
func (f *transactionFixture) appendInTransaction(tx *client.Tx) error {
	ticket, err := tx.Append(f.ctx, f.name, 0, client.Record{})
	if err == nil {
		_, err = ticket.Wait(f.ctx)
	}
	return err
}

// AbortTransaction must not retry after a lost response, because a second attempt could abort the
// producer's next transaction.
func testAbortIsNotRepeated(f *transactionFixture) {
	attempts := 0
	operator := f.newClient(func(
		ctx context.Context,
		method string,
		req, resp any,
		conn *grpc.ClientConn,
		invoke grpc.UnaryInvoker,
		opts ...grpc.CallOption,
	) error {
		err := invoke(ctx, method, req, resp, conn, opts...)
		if method == v1.TransactionAdminService_AbortTransaction_FullMethodName && (err == nil || attempts > 0) {
			attempts++
			if attempts == 1 {
				return status.Error(codes.Unavailable, "the response was lost")
			}
		}
		return err
	})

	err := f.newTransactor().Do(f.ctx, func(tx *client.Tx) error {
		testkit.Must(f.t, f.appendInTransaction(tx))
		if err := operator.AbortTransaction(f.ctx, f.name); !errors.Is(err, client.OutcomeUnknown) || attempts != 1 {
			f.t.Errorf("AbortTransaction() with a lost response = %v after %d attempts, want OutcomeUnknown after 1",
				err, attempts)
		}
		return nil
	})
	if !errors.Is(err, client.ErrAborted) {
		f.t.Errorf("Do() interrupted by AbortTransaction = %v, want ErrAborted", err)
	}
}

// If a commit request never reaches the coordinator, the Transactor must end the transaction in the
// background. The Consumer must then return the record again, without waiting for another call to
// Do.
func testTransactorEndsUnconfirmedCommit(f *transactionFixture) {
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()

	t := f.newTransactor(func(
		ctx context.Context,
		method string,
		req, resp any,
		conn *grpc.ClientConn,
		invoke grpc.UnaryInvoker,
		opts ...grpc.CallOption,
	) error {
		if method == v1.TransactionService_EndTransaction_FullMethodName &&
			req.(*v1.EndTransactionRequest).GetCommit() {
			cancel()
			return status.Error(codes.Canceled, "the request was lost")
		}
		return invoke(ctx, method, req, resp, conn, opts...)
	})

	f.appendOutsideTransaction()
	k, err := t.NewConsumer(f.ctx, f.name, []string{f.name}, client.ConsumerConfig{})
	testkit.Must(f.t, err)
	defer func() { testkit.Must(f.t, k.Close()) }()

	_, err = k.Next(f.ctx)
	testkit.Must(f.t, err)
	if err := t.Do(ctx, f.appendInTransaction); !errors.Is(err, client.OutcomeUnknown) {
		f.t.Fatalf("Do() with a lost commit request = %v, want OutcomeUnknown", err)
	}
	if r, err := k.Next(f.ctx); err != nil || r.Offset != 0 {
		f.t.Errorf("Next() after the lost commit = offset %d, %v, want offset 0 again", r.Offset, err)
	}
}

func (f *transactionFixture) dial() *grpc.ClientConn {
	conn, err := grpc.NewClient(f.cluster.Configs[1].ClientAddr, nodes.DialOption(f.t),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	testkit.Must(f.t, err)
	f.t.Cleanup(func() { testkit.Must(f.t, conn.Close()) })
	return conn
}

func (f *transactionFixture) topicID() uint64 {
	topic, err := f.client.Describe(f.ctx, f.name, false)
	testkit.Must(f.t, err)
	return topic.GetTopicId()
}

// A consumer group must not be reported as stable while the coordinator withholds a partition from
// a new member. The coordinator does that while an open transaction may change the partition's
// committed offset.
//
// This matters for a Consumer of an earlier release, which ignores awaits_stable_offsets in the
// heartbeat response. With ConsumerConfig.ToEnd, it would see the stable state and exit without
// reading the partition.
func testRebalanceWaitsForOpenTransaction(f *transactionFixture) {
	// This first commit retries until the consumer group's coordinator is ready.
	testkit.Must(f.t, f.client.CommitOffsets(f.ctx, f.name, &v1.OffsetToCommit{TopicId: f.topicID()}))
	conn := f.dial()
	transactions := v1.NewTransactionServiceClient(conn)
	started, err := transactions.InitTransactions(f.ctx, &v1.InitTransactionsRequest{
		TransactionalId: f.name,
		TimeoutMs:       3_600_000,
	})
	testkit.Must(f.t, err)

	req := &v1.ConsumerHeartbeatRequest{
		Group:            f.name,
		MemberId:         "member",
		Topics:           []string{f.name},
		ReleaseTimeoutMs: 60_000,
	}

	heartbeat := func(wantTopics int) {
		f.t.Helper()
		resp, err := v1.NewConsumerServiceClient(conn).ConsumerHeartbeat(f.ctx, req)
		req.MemberEpoch = resp.GetMemberEpoch()
		if err != nil || len(resp.GetReads()) != wantTopics {
			f.t.Fatalf("ConsumerHeartbeat() = %v, %v, want partitions of %d topics", resp, err, wantTopics)
		}
	}

	wantState := func(want v1.ConsumerGroupState) {
		f.t.Helper()
		if got := f.describeConsumerGroup().GetState(); got != want {
			f.t.Errorf("consumer group state = %v, want %v", got, want)
		}
	}

	heartbeat(1)
	_, err = transactions.CommitTransactionOffsets(f.ctx, &v1.CommitTransactionOffsetsRequest{
		TransactionalId: f.name,
		Producer:        started.GetProducer(),
		Commit: &v1.CommitOffsetsRequest{
			Group:       f.name,
			MemberId:    req.GetMemberId(),
			MemberEpoch: req.GetMemberEpoch(),
			Offsets:     []*v1.OffsetToCommit{{TopicId: f.topicID()}},
		},
	})
	testkit.Must(f.t, err)

	// The consumer group is still stable. Offsets that an open transaction has committed delay a
	// rebalance only when the partition moves to a new member.
	wantState(v1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE)
	req.MemberEpoch = -1
	heartbeat(0)
	req.MemberId = "successor"
	req.MemberEpoch = 0
	heartbeat(0)
	wantState(v1.ConsumerGroupState_CONSUMER_GROUP_STATE_RECONCILING)
	_, err = transactions.EndTransaction(f.ctx, &v1.EndTransactionRequest{
		TransactionalId: f.name,
		Producer:        started.GetProducer(),
		Commit:          true,
	})
	testkit.Must(f.t, err)
	wantState(v1.ConsumerGroupState_CONSUMER_GROUP_STATE_RECONCILING)
	heartbeat(1)
	wantState(v1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE)
}

// A read by an old client must fail when it reaches an open transaction. Otherwise the client would
// mistake the last stable offset for the end of the partition. An old client is one that does not
// set takes_gaps (support for offsets without records) in its read requests.
func testOldReaderFailsAtOpenTransaction(f *transactionFixture) {
	f.appendOutsideTransaction()
	log := v1.NewLogServiceClient(f.dial())
	testkit.Must(f.t, f.newTransactor().Do(f.ctx, func(tx *client.Tx) error {
		testkit.Must(f.t, f.appendInTransaction(tx))
		f.appendOutsideTransaction()
		for _, tt := range []struct {
			req         *v1.ReadRequest
			wantBatches int
			want        codes.Code // codes.Unknown means that the stream ends normally, with io.EOF
		}{
			{&v1.ReadRequest{From: &v1.ReadRequest_Offset{}}, 1, codes.FailedPrecondition},
			{&v1.ReadRequest{From: &v1.ReadRequest_Offset{}, ToOffset: new(int64(3))}, 1, codes.FailedPrecondition},
			{&v1.ReadRequest{From: &v1.ReadRequest_Offset{Offset: 2}}, 0, codes.FailedPrecondition},
			{&v1.ReadRequest{From: &v1.ReadRequest_Offset{}, ToOffset: new(int64(1))}, 1, codes.Unknown},
			{&v1.ReadRequest{From: &v1.ReadRequest_Offset{}, TakesGaps: true}, 1, codes.Unknown},
		} {
			tt.req.TopicId = f.topicID()
			stream, err := log.Read(f.ctx, tt.req)
			batches := 0
			for err == nil {
				var resp *v1.ReadResponse
				resp, err = stream.Recv()
				batches += len(resp.GetBatches())
			}

			if batches != tt.wantBatches || status.Code(err) != tt.want {
				f.t.Errorf("Read(%v) = %d batches, %v, want %d batches, code %v",
					tt.req, batches, err, tt.wantBatches, tt.want)
			}
		}
		return nil
	}))
}
