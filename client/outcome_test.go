package client_test

import (
	"context"
	"errors"
	"net"
	"path"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/client"
	v1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

var errConnection = status.Error(codes.Unavailable, "the connection failed")

// A call reports a definite error only if none of its attempts had an effect.
func TestOutcomeOfFailedCalls(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster := nodes.Start(t, 1)
		c := cluster.Client(client.Config{})
		for name, test := range map[string]func(*transactionFixture){ // the order does not matter
			"abort-refused":   testAbortFindsCommit,
			"admin":           testChangeWithLostResponse,
			"no-effect":       testErrorsWithoutEffect,
			"delete":          testRetriedDeletions,
			"consumer-commit": testConsumerCommitOutcome,
			"no-connection":   testChangeWithoutConnection,
			"unsent-commit":   testUnsentConsumerCommit,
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

// onRPC returns an interceptor that passes each attempt of the named RPC to handle.
func onRPC(name string, handle func(send func() error) error) grpc.UnaryClientInterceptor {
	return func(
		ctx context.Context, method string, req, resp any,
		conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		send := func() error { return invoke(ctx, method, req, resp, conn, opts...) }
		if path.Base(method) != name {
			return send()
		}
		return handle(send)
	}
}

// replaceResponse replaces the first successful response of an RPC with the error response. For the
// next 7 s, attempts fail with later and are not sent, unless later is nil.
func (f *transactionFixture) replaceResponse(name string, response, later error) grpc.UnaryClientInterceptor {
	var replacedAt atomic.Pointer[time.Time]
	f.t.Cleanup(func() {
		if replacedAt.Load() == nil {
			f.t.Errorf("no %s response was replaced, want 1", name)
		}
	})

	return onRPC(name, func(send func() error) error {
		if at := replacedAt.Load(); at != nil && later != nil && time.Since(*at) < 7*time.Second {
			return later
		}

		err := send()
		if err != nil || replacedAt.Load() != nil {
			return err
		}

		replacedAt.Store(new(time.Now()))
		return response
	})
}

func (f *transactionFixture) nodeError(reason client.Reason, message string) error {
	info := &errdetails.ErrorInfo{Domain: "multiraft", Reason: string(reason)}
	st, err := status.New(codes.FailedPrecondition, message).WithDetails(info)
	testkit.Must(f.t, err)
	return st.Err()
}

func (f *transactionFixture) shortContext() context.Context {
	ctx, cancel := context.WithTimeout(f.ctx, time.Second)
	f.t.Cleanup(cancel)
	return ctx
}

// wantOutcome checks that err matches want, and whether it matches OutcomeUnknown.
func wantOutcome(t *testing.T, call string, err, want error, wantUnknown bool) {
	t.Helper()
	if !errors.Is(err, want) || errors.Is(err, client.OutcomeUnknown) != wantUnknown {
		t.Errorf("%s = %v, want %v (unknown outcome: %v)", call, err, want, wantUnknown)
	}
}

func testAbortFindsCommit(f *transactionFixture) {
	t := f.newTransactor(f.replaceResponse("EndTransaction", f.nodeError(client.NotAllowed, "denied"), nil))
	wantOutcome(f.t, "Do() that committed", t.Do(f.ctx, f.appendInTransaction), nil, false)
}

func testChangeWithLostResponse(f *transactionFixture) {
	for name, call := range map[string]func(*client.Client) error{ // the order does not matter
		"KeepDeletedTopics": func(c *client.Client) error { return c.KeepDeletedTopics(f.shortContext(), time.Hour) },
		"SetRebalancing":    func(c *client.Client) error { return c.SetRebalancing(f.shortContext(), true) },
		"CommitOffsets": func(c *client.Client) error {
			return c.CommitOffsets(f.shortContext(), f.name, &v1.OffsetToCommit{TopicId: f.topicID()})
		},
	} {
		testkit.Eventually(f.t, name+" is available", func() error { return call(f.client) })

		err := call(f.newClient(f.replaceResponse(name, errConnection, errConnection)))
		wantOutcome(f.t, name+" before an outage", err, context.DeadlineExceeded, true)

		err = call(f.newClient(f.replaceResponse(name, errConnection, f.nodeError(client.LoginFailed, "denied"))))
		if !errors.Is(err, client.OutcomeUnknown) || errors.Is(err, client.LoginFailed) {
			f.t.Errorf("%s with a rejected retry = %v, want only OutcomeUnknown", name, err)
		}
	}
}

func testErrorsWithoutEffect(f *transactionFixture) {
	_, err := f.newClient(f.replaceResponse("ListTopics", errConnection, errConnection)).ListTopics(f.shortContext())
	wantOutcome(f.t, "ListTopics() with a lost response", err, client.ErrUnreachable, false)

	t := f.newTransactor(onRPC("EndTransaction", func(func() error) error { return errConnection }))
	wantOutcome(f.t, "Do() with an unsent commit",
		t.Do(f.shortContext(), f.appendInTransaction), client.ErrAborted, false)
	t.Close()

	c := f.newClient(failFirstAttempt("CreateTopic", func() error { return f.nodeError(client.OutcomeUnknown, "") }))
	_, _, err = c.CreateTopic(f.ctx, f.name, 1, 1)
	wantOutcome(f.t, "retried CreateTopic(existing topic)", err, client.TopicExists, false)
}

// failFirstAttempt calls fail instead of sending the first attempt of an RPC.
func failFirstAttempt(name string, fail func() error) grpc.UnaryClientInterceptor {
	hasFailed := false
	return onRPC(name, func(send func() error) error {
		if hasFailed {
			return send()
		}
		hasFailed = true
		return fail()
	})
}

func testRetriedDeletions(f *transactionFixture) {
	testkit.Must(f.t, f.client.CommitOffsets(f.ctx, f.name, &v1.OffsetToCommit{TopicId: f.topicID()}))
	c := f.newClient(f.replaceResponse("DeleteConsumerGroup", errConnection, nil))
	wantOutcome(f.t, "DeleteConsumerGroup() with a lost response", c.DeleteConsumerGroup(f.ctx, f.name), nil, false)

	c = f.newClient(failFirstAttempt("DeleteTopic", func() error {
		_, err := f.client.DeleteTopic(f.ctx, f.name)
		testkit.Must(f.t, err)
		return errConnection
	}))

	_, err := c.DeleteTopic(f.ctx, f.name)
	wantOutcome(f.t, "DeleteTopic(topic that another client deleted)", err, client.UnknownTopic, false)
}

func testConsumerCommitOutcome(f *transactionFixture) {
	var deniesHeartbeats atomic.Bool
	c := f.newClient(f.replaceResponse("CommitOffsets", errConnection, errConnection),
		onRPC("ConsumerHeartbeat", func(send func() error) error {
			if deniesHeartbeats.Load() {
				return f.nodeError(client.NotAllowed, "denied")
			}
			return send()
		}))

	k, err := c.NewConsumer(f.ctx, f.name, []string{f.name}, client.ConsumerConfig{})
	testkit.Must(f.t, err)
	consumeAndCommit := func(ctx context.Context) error {
		f.appendOutsideTransaction()
		_, err := k.Next(f.ctx)
		testkit.Must(f.t, err)
		return k.Commit(ctx)
	}

	wantOutcome(f.t, "Commit() with a lost response",
		consumeAndCommit(f.shortContext()), context.DeadlineExceeded, true)
	testkit.Must(f.t, k.Commit(f.ctx))

	deniesHeartbeats.Store(true)
	wantOutcome(f.t, "Commit() before a denied heartbeat", consumeAndCommit(f.ctx), nil, false)
	wantOutcome(f.t, "Close()", k.Close(), client.NotAllowed, false)
}

// Connecting to a host that drops packets ends with a timeout, and not with a refusal.
func testChangeWithoutConnection(f *transactionFixture) {
	hang := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	})
	c, err := client.Open(client.Config{Addrs: []string{"127.0.0.1:1"}, DialOptions: []grpc.DialOption{hang}})
	testkit.Must(f.t, err)

	err = c.AbortTransaction(f.shortContext(), f.name)
	wantOutcome(f.t, "AbortTransaction()", err, context.DeadlineExceeded, false)
	testkit.Must(f.t, c.Close())
}

func testUnsentConsumerCommit(f *transactionFixture) {
	refuse := grpc.WithChainUnaryInterceptor(onRPC("CommitOffsets", func(func() error) error { return errConnection }))
	c := f.cluster.Client(client.Config{UnreachableTimeout: time.Second, DialOptions: []grpc.DialOption{refuse}})
	f.appendOutsideTransaction()
	k, err := c.NewConsumer(f.ctx, f.name, []string{f.name}, client.ConsumerConfig{})
	testkit.Must(f.t, err)
	_, err = k.Next(f.ctx)
	testkit.Must(f.t, err)

	wantOutcome(f.t, "Commit()", k.Commit(f.ctx), client.ErrUnreachable, false)
	wantOutcome(f.t, "Close()", k.Close(), client.ErrUnreachable, false)
}
