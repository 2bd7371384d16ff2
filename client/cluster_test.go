package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/client/clienttest"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// startOtherCluster starts a second cluster at addrs. Its topic "users" has the same ID as topic
// "t" in the first cluster.
func startOtherCluster(t *testing.T, addrs ...string) *clienttest.Cluster {
	t.Helper()
	cluster, err := clienttest.StartOn(testkit.NetworkOf(t).Listen, "another", addrs...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	cluster.CreateTopic("users", 1)
	return cluster
}

// wantWrongCluster checks that err is WrongCluster and that its message names both clusters.
func wantWrongCluster(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, WrongCluster) {
		t.Fatalf("request to a different cluster returned %v, want WrongCluster", err)
	}

	for _, words := range []string{
		`belongs to cluster "another"`,
		`for cluster "6f1b0a52-`,
		"addresses now belong to a different cluster",
	} {
		if !strings.Contains(err.Error(), words) {
			t.Errorf("error %q does not contain %q", err, words)
		}
	}
}

func TestProducerFailsOnWrongCluster(t *testing.T) {
	for name, cfg := range map[string]ProducerConfig{"on a stream": {}, "in unary calls": {Unary: true}} {
		t.Run(name, func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				cluster, c := startCluster(t, 3)
				cluster.CreateTopic("t", 1)
				p := newTestProducer(t, c, "t", cfg)
				appendNumberedRecords(t, p, 0, 10)
				cluster.Close()

				// Wait for the disconnect. Otherwise the next record could be sent on a connection to
				// the stopped cluster and fail with OutcomeUnknown.
				awaitDisconnect(t, p)
				users := startOtherCluster(t, cluster.Addrs()...)
				for range 2 {
					_, err := appendOneRecord(t, p)
					wantWrongCluster(t, err)
				}
				wantNumberedRecords(t, users, "users", 0, 0)
			})
		})
	}
}

// awaitDisconnect waits until p has noticed that all its connections are closed.
func awaitDisconnect(t *testing.T, p *Producer) {
	t.Helper()
	p.client.mu.Lock()
	conns := slices.Collect(maps.Values(p.client.rpcClient.connsByAddr))
	p.client.mu.Unlock()

	for _, conn := range conns {
		if !conn.WaitForStateChange(testContext(t), connectivity.Ready) {
			t.Fatal("connection is still ready after its node stopped, want it disconnected")
		}
	}

	p.mu.Lock()
	senders := slices.Collect(maps.Values(p.sendersByAddr))
	p.mu.Unlock()

	for _, sender := range senders {
		if s, ok := sender.(*streamSender); ok {
			<-s.ctx.Done()
		}
	}
}

func appendOneRecord(t *testing.T, p *Producer) (int64, error) {
	t.Helper()
	ticket, err := p.Append(testContext(t), 0, Record{Value: []byte("an order")})
	if err != nil {
		t.Fatal(err)
	}
	return ticket.Wait(testContext(t))
}

func TestReaderFailsOnWrongCluster(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startClusterWithRecords(t, 3, 10)
		r := newTestReader(t, c, ReadConfig{Follow: true})
		wantReadRange(t, r, 0, 10)
		cluster.Close()

		users := startOtherCluster(t, cluster.Addrs()...)
		other, err := Open(onTestNetwork(t, Config{Addrs: users.Addrs()}))
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()

		appendNumberedRecords(t, newTestProducer(t, other, "users", ProducerConfig{}), 0, 20)
		rec, err := r.Next(testContext(t))
		if err == nil {
			t.Fatalf("Next() from a different cluster = %q at offset %d, want an error", rec.Value, rec.Offset)
		}

		wantWrongCluster(t, err)
		_, err = c.ListTopics(testContext(t))
		wantWrongCluster(t, err)
	})
}

func TestClientSkipsOtherClustersAddress(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startClusterWithRecords(t, 3, 10)
		cluster.StopNode(1)
		users := startOtherCluster(t, cluster.Addrs()[0])
		p := newTestProducer(t, c, "t", ProducerConfig{})

		// Repeat, so that the round-robin order puts each address first at some point.
		for i := range 12 {
			cluster.MoveLeader("t", 0, uint64(2+i%2))
			if _, err := appendOneRecord(t, p); err != nil {
				t.Fatal(err)
			}
			r := newTestReader(t, c, ReadConfig{From: Offset(int64(10 + i))})
			if rec, err := r.Next(testContext(t)); err != nil || string(rec.Value) != "an order" {
				t.Fatalf("Next() = %q, %v, want \"an order\"", rec.Value, err)
			}
		}

		elections := 5
		cluster.SetFault(func(clienttest.Call) clienttest.Fault {
			if elections == 0 {
				return clienttest.None
			}
			elections--
			return clienttest.NoLeader
		})

		if _, err := c.AppendOnce(testContext(t), "t", 0, Record{}); err != nil || elections != 0 {
			t.Errorf("AppendOnce() = %v with %d NoLeader faults left, want nil with 0 left", err, elections)
		}
		wantNumberedRecords(t, users, "users", 0, 0)
	})
}

func TestClientPicksClusterThatHasTheTopic(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, _ := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		users := startOtherCluster(t, testkit.ReserveAddr(t))
		for i, addrs := range [][]string{
			slices.Concat(cluster.Addrs(), users.Addrs()),
			slices.Concat(users.Addrs(), cluster.Addrs()),
		} {
			c, err := Open(onTestNetwork(t, Config{Addrs: addrs}))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()

			if _, err := appendOneRecord(t, newTestProducer(t, c, "t", ProducerConfig{})); err != nil {
				t.Errorf("address order %d: append failed: %v", i, err)
			}
			if _, err := c.Describe(testContext(t), "users", false); !errors.Is(err, UnknownTopic) {
				t.Errorf("address order %d: Describe(topic of the other cluster) = %v, want UnknownTopic", i, err)
			}
		}
		wantNumberedRecords(t, users, "users", 0, 0)
	})
}

func TestConcurrentCallsReachOnlyOneCluster(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, _ := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		users := startOtherCluster(t, testkit.ReserveAddr(t))
		for range 50 {
			c, err := Open(onTestNetwork(t, Config{Addrs: []string{cluster.Addrs()[0], users.Addrs()[0]}}))
			if err != nil {
				t.Fatal(err)
			}

			var names sync.Map
			var calls sync.WaitGroup
			for range 4 {
				calls.Go(func() {
					topics, err := c.ListTopics(testContext(t))
					if err != nil {
						t.Error(err)
						return
					}
					names.Store(topics[0].GetName(), true)
				})
			}

			calls.Wait()
			if _, orders := names.Load("t"); orders {
				if _, both := names.Load("users"); both {
					t.Fatal("concurrent ListTopics calls on one client reached two clusters, want one")
				}
			}

			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A retried CreateTopic call must not create the topic in a second cluster. In this test, the
// response to the Client's first request is lost, and the next address belongs to another cluster.
func TestRetryNeverWritesToSecondCluster(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, _ := startCluster(t, 1)
		users := startOtherCluster(t, testkit.ReserveAddr(t))
		lost := false
		lose := func(
			ctx context.Context,
			method string,
			req, reply any,
			conn *grpc.ClientConn,
			call grpc.UnaryInvoker,
			opts ...grpc.CallOption,
		) error {
			if method != multiraftv1.AdminService_CreateTopic_FullMethodName || lost {
				return call(ctx, method, req, reply, conn, opts...)
			}

			lost = true
			// Send the request without opts. The client then never sees the response header, and so
			// does not learn the cluster ID from it.
			if err := call(ctx, method, req, reply, conn); err != nil {
				return err
			}
			return status.Error(codes.Unavailable, "the answer is lost")
		}

		c, err := Open(onTestNetwork(t, Config{
			Addrs:       []string{cluster.Addrs()[0], users.Addrs()[0]},
			DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(lose)},
		}))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()

		_, _, err = c.CreateTopic(testContext(t), "new", 1, 1)
		if !lost || !errors.Is(err, WrongCluster) {
			t.Errorf("CreateTopic() = %v (first response dropped: %v), want WrongCluster after a dropped response",
				err, lost)
		}
		if n := len(cluster.Topics()) + len(users.Topics()); n != 2 {
			t.Errorf("after CreateTopic the clusters have topics %v and %v, want 2 in total",
				cluster.Topics(), users.Topics())
		}
	})
}

// A node of an earlier release ignores unknown request fields, so it must receive no change.
func TestClientRefusesEarlierRelease(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, _ := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		c := openIntercepted(t, cluster, func(method string) error {
			if method == multiraftv1.AdminService_DescribeRegistry_FullMethodName {
				return status.Error(codes.Unimplemented, "unknown method DescribeRegistry")
			}
			return nil
		})

		_, _, err := c.CreateTopic(testContext(t), "new", 1, 1)
		if !errors.Is(err, UpgradeIncomplete) || !strings.Contains(err.Error(), "before 0.6.0") {
			t.Errorf("CreateTopic() = %v, want UpgradeIncomplete that names the release", err)
		}
		if topics, err := c.ListTopics(testContext(t)); err != nil || len(topics) != 1 {
			t.Errorf("ListTopics() = %v, %v, want only topic t", topics, err)
		}
	})
}

// openIntercepted returns a Client that calls before ahead of each unary RPC. If before returns an
// error, the RPC fails with it and is not sent.
func openIntercepted(t *testing.T, cluster *clienttest.Cluster, before func(method string) error) *Client {
	intercept := func(
		ctx context.Context, method string, req, reply any,
		conn *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		if err := before(method); err != nil {
			return err
		}
		return call(ctx, method, req, reply, conn, opts...)
	}

	c, err := Open(onTestNetwork(t, Config{
		Addrs:       cluster.Addrs(),
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(intercept)},
	}))
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, c.Close()) })
	return c
}

func TestClientRejectsNodeThatMissedRecovery(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		for _, tt := range []struct {
			recovery uint64
			accepted bool
		}{{0, true}, {7, true}, {0, false}, {6, false}, {7, true}, {8, true}, {7, false}} {
			cluster.SetRecovery(tt.recovery)
			_, err := c.ClusterStatus(t.Context())
			if (err == nil) != tt.accepted || err != nil && !errors.Is(err, WrongCluster) {
				t.Errorf(
					"ClusterStatus() from a node at recovery %d = %v, "+
						"want accepted = %v (WrongCluster if rejected)", tt.recovery, err, tt.accepted)
			}
		}
	})
}
