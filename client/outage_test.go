package client

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// unusedAddrs returns n local addresses without a listener.
func unusedAddrs(t *testing.T, n int) (addrs []string) {
	t.Helper()
	for range n {
		addrs = append(addrs, testkit.ReserveAddr(t))
	}
	return addrs
}

func openTestClient(t *testing.T, cfg Config) *Client {
	t.Helper()
	c, err := Open(onTestNetwork(t, cfg))
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

func TestUnreachableErrorListsAddresses(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		addrs := unusedAddrs(t, 3)
		c := openTestClient(t, Config{
			Addrs:              addrs,
			UnreachableTimeout: time.Nanosecond,
			Logger:             slog.New(slog.DiscardHandler),
		})

		_, err := c.ListTopics(testContext(t))
		want := "no node is reachable: " + strings.Join(addrs, ", ") +
			": connection refused; check that the nodes are running"
		if !errors.Is(err, ErrUnreachable) || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "desc =") {
			t.Errorf("ListTopics() = %v, want ErrUnreachable containing %q and no raw gRPC status", err, want)
		}
	})
}

// lateContext reports an expired deadline once expired is set, but is done only when the embedded
// context is. A real context is in that state until its timer has fired.
type lateContext struct {
	context.Context
	expired atomic.Bool
}

func (c *lateContext) Deadline() (time.Time, bool) { return time.Unix(1, 0), c.expired.Load() }

func TestDeadlineDuringBackoffKeepsUnreachableError(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		inner, cancel := context.WithCancel(testContext(t))
		defer cancel()

		ctx := &lateContext{Context: inner}
		failAttempt := func(
			context.Context, string, any, any, *grpc.ClientConn, grpc.UnaryInvoker, ...grpc.CallOption,
		) error {
			if ctx.expired.Swap(true) {
				cancel()
				return status.Error(codes.DeadlineExceeded, "context deadline exceeded")
			}
			time.AfterFunc(500*time.Millisecond, cancel) // much later than the first retry is due
			return status.Error(codes.Unavailable, "connection refused")
		}

		c := openTestClient(t, Config{
			Addrs:       unusedAddrs(t, 1),
			DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(failAttempt)},
		})
		if _, err := c.ListTopics(ctx); !errors.Is(err, ErrUnreachable) {
			t.Errorf("ListTopics() with a deadline during backoff = %v, want ErrUnreachable", err)
		}
	})
}

func TestOutageIsLoggedPeriodically(t *testing.T) {
	var log bytes.Buffer
	c := openTestClient(t, Config{Addrs: []string{"a:1", "b:1"}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	refused := errorFromStatus("x", status.Error(codes.Unavailable,
		`connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:1: connect: connection refused"`))
	lines := func(want int, last string) {
		t.Helper()
		if n := strings.Count(log.String(), "\n"); n != want || !strings.Contains(log.String(), last) {
			t.Errorf("outage log has %d lines, want %d and the text %q:\n%s", n, want, last, log.String())
		}
	}

	at := testStartTime
	c.addressBook.markFailed("a:1", at, refused)
	c.rpcClient.logOutage("describe t", at.Add(time.Hour)) // logs nothing: b:1 has not failed yet
	lines(0, "")
	c.addressBook.markFailed("b:1", at, refused)
	c.rpcClient.logOutage("describe t", at.Add(outageLogDelay-1))
	lines(0, "")
	c.rpcClient.logOutage("describe t", at.Add(outageLogDelay))
	lines(1, `call="describe t" for=3s asked="a:1, b:1: connection refused"`)
	c.rpcClient.logOutage("describe t", at.Add(outageLogDelay+outageLogInterval-1))
	lines(1, "")
	c.rpcClient.logOutage("describe t", at.Add(outageLogDelay+outageLogInterval))
	lines(2, "")
	c.addressBook.markHealthy("a:1")
	c.rpcClient.logOutage("", at)
	c.rpcClient.logOutage("", at)
	lines(3, "the cluster is reachable again")
}

func TestErrorResponseEndsOutage(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		c.addressBook.markFailed(cluster.Addrs()[0], testStartTime, &Error{})
		if _, err := c.Describe(testContext(t), "t", false); !errors.Is(err, UnknownTopic) {
			t.Fatalf("Describe(missing topic) = %v, want UnknownTopic", err)
		}
		if since, due, _ := c.addressBook.nextOutageLogEvent(testStartTime.Add(time.Hour)); !since.IsZero() || due {
			t.Errorf("nextOutageLogEvent() after an error response = since %v, due %v, want no outage", since, due)
		}
	})
}

func TestClientSkipsAddressWithoutClientAPI(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		lis, err := testkit.NetworkOf(t).Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}

		peer := grpc.NewServer() // serves no client API, like a node's port for Raft traffic
		go func() { _ = peer.Serve(lis) }()
		defer peer.Stop()

		wrong := lis.Addr().String()
		alone := openTestClient(t, Config{Addrs: []string{wrong}})
		_, err = alone.ListTopics(testContext(t))
		if err == nil || errors.Is(err, ErrUnreachable) ||
			!strings.Contains(err.Error(), wrong+" is not the client address of a node") ||
			!strings.Contains(err.Error(), "peer address") {
			t.Errorf("ListTopics() on a peer address = %v, want a \"not the client address\" error with a peer "+
				"address hint, not ErrUnreachable", err)
		}

		cluster, direct := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		if _, err := direct.AppendOnce(testContext(t), "t", 0, Record{Value: []byte("x")}); err != nil {
			t.Fatal(err)
		}

		for _, addrs := range [][]string{{wrong, cluster.Addrs()[0]}, {cluster.Addrs()[0], wrong}} {
			both := openTestClient(t, Config{Addrs: addrs})
			r, err := both.NewReader(testContext(t), "t", ReadConfig{})
			if err != nil {
				t.Fatalf("NewReader() with a peer address and a client address failed: %v", err)
			}

			r.leaderNodeID = 0 // make the Reader forget the leader, as during an election
			if rec, err := r.Next(testContext(t)); err != nil || string(rec.Value) != "x" {
				t.Errorf("Next() with a peer address and a client address = %v, %v, want value x", rec, err)
			}
			if err := r.Close(); err != nil {
				t.Error(err)
			}
		}

		cluster.StopNode(1)
		down := openTestClient(t, Config{
			Addrs:              append([]string{wrong}, cluster.Addrs()...),
			UnreachableTimeout: time.Nanosecond,
			Logger:             slog.New(slog.DiscardHandler),
		})

		want := wrong + ": unknown service"
		if _, err := down.ListTopics(testContext(t)); !errors.Is(err, ErrUnreachable) ||
			!strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "connection refused") {
			t.Errorf("ListTopics() with a peer address and a stopped node = %v, want ErrUnreachable containing %q "+
				"and \"connection refused\"", err, want)
		}
	})
}

func TestReaderSkipsRecordsDeletedByRetention(t *testing.T) {
	cluster, c := startCluster(t, 1)
	cluster.CreateTopic("t", 1)
	for i := range 6 {
		if _, err := c.AppendOnce(testContext(t), "t", 0, Record{Value: []byte{byte('a' + i)}}); err != nil {
			t.Fatal(err)
		}
	}

	for _, skips := range []bool{false, true} {
		r, err := c.NewReader(testContext(t), "t", ReadConfig{ResponseBytes: 1})
		if err != nil {
			t.Fatal(err)
		}

		var from, next int64
		if skips {
			r.SkipTruncated(func(f, n int64) { from, next = f, n })
		}

		first, err := r.Next(testContext(t))
		if err != nil {
			t.Fatal(err)
		}

		// Simulate a slow reader that is disconnected while retention deletes records.
		r.disconnect()
		cluster.Truncate("t", 0)
		cluster.Truncate("t", 0)

		second, err := r.Next(testContext(t))
		if !skips && !errors.Is(err, OffsetOutOfRange) {
			t.Errorf("Next() after offset %d and a truncation = %v, %v, want OffsetOutOfRange",
				first.Offset, second, err)
		}
		if skips && (err != nil || from != first.Offset+1 || next != from+1 || second.Offset != next) {
			t.Errorf("Next() with SkipTruncated = offset %d, %v, gap [%d, %d), want offset %d, gap [%d, %d)",
				second.Offset, err, from, next, first.Offset+2, first.Offset+1, first.Offset+2)
		}
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	}
}
