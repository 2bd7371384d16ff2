package node

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// openClientWithReadHook opens a client that passes each of its Read streams through wrap.
func openClientWithReadHook(
	t *testing.T, c *proxiedCluster, wrap func(grpc.ClientStream) grpc.ClientStream,
) *client.Client {
	intercept := func(
		ctx context.Context,
		d *grpc.StreamDesc,
		conn *grpc.ClientConn,
		method string,
		open grpc.Streamer,
		opts ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		s, err := open(ctx, d, conn, method, opts...)
		if err != nil || method != multiraftv1.LogService_Read_FullMethodName {
			return s, err
		}
		return wrap(s), nil
	}

	return openClient(t, client.Config{
		Addrs:       clientAddrs(c.testCluster),
		DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(intercept)},
	})
}

// failAfterOneResponseStream is a gRPC stream that simulates a broken connection. It delivers one
// response, and then calls beforeFailure and fails.
type failAfterOneResponseStream struct {
	grpc.ClientStream
	beforeFailure func()
	hasReceived   bool
}

func (s *failAfterOneResponseStream) RecvMsg(m any) error {
	if s.hasReceived {
		s.beforeFailure()
		return status.Error(codes.Unavailable, "the test broke the connection")
	}
	s.hasReceived = true
	return s.ClientStream.RecvMsg(m)
}

// A Reader must not miss a key that is overwritten and compacted while the Reader reconnects.
func testReaderOnCompactedTopic(t *testing.T, c *proxiedCluster) {
	l := newCompactedTestTopic(t, c, "reader", 3)
	l.appendKeyValues("a=1", "b=1", "c=1", "d=1")
	var between time.Time
	broken := openClientWithReadHook(t, c, func(s grpc.ClientStream) grpc.ClientStream {
		if !between.IsZero() {
			return s
		}

		return &failAfterOneResponseStream{ClientStream: s, beforeFailure: func() {
			between = time.Now().Add(2 * time.Millisecond)
			testkit.Eventually(t, "time passes", func() bool { return time.Now().After(between) })
			l.appendKeyValues("a=2", "a=3", "c=2")
			l.awaitCompacted(3)
		}}
	})

	if got := l.read(broken, client.ReadConfig{}); got != l.expectedCompactedRecords() || between.IsZero() {
		t.Errorf("read %s (reconnected: %t), want %s after a reconnect",
			got, !between.IsZero(), l.expectedCompactedRecords())
	}

	for _, x := range []struct {
		cfg  client.ReadConfig
		keys string
	}{
		{client.ReadConfig{From: client.Offset(2)}, "dac"},
		{client.ReadConfig{From: client.Offset(2), ResponseBytes: 1}, "dac"},
		{client.ReadConfig{From: client.Time(between)}, "ac"},
		{client.ReadConfig{To: client.Offset(1)}, ""},
		{client.ReadConfig{To: client.Offset(5)}, "bd"},
		{client.ReadConfig{To: client.Offset(1), EndMayMove: true}, "bdac"},
	} {
		var want []client.Record
		for _, key := range x.keys {
			want = append(want, l.latestByKey[string(key)])
		}
		if got := l.read(c.client, x.cfg); got != formatKeyValueRecords(want) {
			t.Errorf("read(%+v) = %s, want the latest records of keys %q", x.cfg, got, x.keys)
		}
	}
}

// A Consumer must get a key's latest value even if the key is overwritten and compacted between the
// Consumer's joining its consumer group and its first read.
func testConsumerOnCompactedTopic(t *testing.T, c *proxiedCluster) {
	l := newCompactedTestTopic(t, c, "consumer", 3)
	l.appendKeyValues("a=1", "b=1")
	compacted, resume := context.WithCancel(t.Context())
	delayed := openClientWithReadHook(t, c, func(s grpc.ClientStream) grpc.ClientStream {
		<-compacted.Done()
		return s
	})
	k, err := delayed.NewConsumer(c.ctx, "g", []string{l.name}, client.ConsumerConfig{ToEnd: true})
	must(t, err)
	l.appendKeyValues("a=2", "a=3")
	l.awaitCompacted(3)
	resume()
	var got []client.Record

	for err == nil {
		var r client.Consumed
		r, err = k.Next(c.ctx)
		if err == nil {
			got = append(got, r.Record)
		}
	}

	must(t, k.Close())
	if !errors.Is(err, io.EOF) || formatKeyValueRecords(got) != l.expectedCompactedRecords() {
		t.Errorf("consumed %s, %v; want %s", formatKeyValueRecords(got), err, l.expectedCompactedRecords())
	}

	position := func() (p *multiraftv1.ConsumerPosition) {
		// Retry, because the response has no lag while the coordinator cannot reach the partition's
		// leader.
		testkit.Eventually(t, "the lag is measured", func() bool {
			group, err := c.client.DescribeConsumerGroup(c.ctx, "g")
			must(t, err)
			p = group.GetPositions()[0]
			return p.Lag != nil
		})
		return p
	}

	p := position()
	if p.GetCommitted() != 4 || p.GetLag() != 0 {
		t.Errorf("consumer position after reading all records = %v, want committed offset 4 and lag 0", p)
	}

	// A consumer group may commit an offset whose record was compacted away. Its lag in
	// milliseconds is then measured from the next remaining record.
	must(t, c.client.CommitOffsets(c.ctx, "g", &multiraftv1.OffsetToCommit{TopicId: p.GetTopicId(), Offset: 0}))
	p = position()
	if p.GetLag() != 4 || p.GetLagMs() <= 0 {
		t.Errorf("consumer position at a compacted offset = %v, want lag 4 and a positive time lag", p)
	}
}
