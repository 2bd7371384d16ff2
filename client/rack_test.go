package client

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/client/clienttest"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const rackTestRecordCount = 100

// rackFixture is a cluster whose nodes 1, 2 and 3 are in the racks a, b and c. Node 1 leads the
// only partition of topic "t", which holds rackTestRecordCount records.
type rackFixture struct {
	cluster *clienttest.Cluster
	client  *Client
	log     strings.Builder

	mu             sync.Mutex
	requests       []*multiraftv1.ReadRequest
	servingNodeIDs []uint64 // the nodes that sent batches, in order and without consecutive duplicates
	// failAfterResponses, if positive, makes each stream from node 3 fail after that many responses
	// that contain batches.
	failAfterResponses int
	// skipRedirectDelays lets the nodes redirect the Reader immediately, even if it is backing off
	// after a failed redirect. It removes redirect_after_ms from the read requests.
	skipRedirectDelays bool
}

func newRackFixture(t *testing.T, rack string, options ...grpc.DialOption) *rackFixture {
	t.Helper()
	f := &rackFixture{}
	f.cluster, _ = startClusterWithRecords(t, 3, rackTestRecordCount)
	for i, name := range []string{"a", "b", "c"} {
		f.cluster.SetRack(uint64(i+1), name)
	}

	cfg := Config{Addrs: f.cluster.Addrs(), Logger: slog.New(slog.NewTextHandler(&f.log, nil)),
		DialOptions: append(options, grpc.WithChainStreamInterceptor(f.intercept))}
	c, err := OpenInRack(onTestNetwork(t, cfg), rack)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})

	f.client = c
	c.nodeProber.timeout = time.Hour // so that health checks do not time out on a slow test machine
	return f
}

func (f *rackFixture) intercept(
	ctx context.Context,
	desc *grpc.StreamDesc,
	conn *grpc.ClientConn,
	method string,
	open grpc.Streamer,
	opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	s, err := open(ctx, desc, conn, method, opts...)
	if err != nil || method != multiraftv1.LogService_Read_FullMethodName {
		return s, err
	}
	node := slices.IndexFunc(f.cluster.Addrs(), func(addr string) bool {
		return strings.HasSuffix(conn.Target(), addr)
	}) + 1
	return &observedReadStream{ClientStream: s, fixture: f, node: uint64(node)}, nil
}

type observedReadStream struct {
	grpc.ClientStream
	fixture            *rackFixture
	node               uint64
	batchResponseCount int // number of responses that contained batches
}

func (s *observedReadStream) SendMsg(m any) error {
	f := s.fixture
	req := m.(*multiraftv1.ReadRequest)
	f.mu.Lock()
	f.requests = append(f.requests, req)
	if f.skipRedirectDelays {
		req.RedirectAfterMs = 0
	}
	f.mu.Unlock()
	return s.ClientStream.SendMsg(m)
}

func (s *observedReadStream) RecvMsg(m any) error {
	if err := s.ClientStream.RecvMsg(m); err != nil || len(m.(*multiraftv1.ReadResponse).GetBatches()) == 0 {
		return err
	}

	f := s.fixture
	f.mu.Lock()
	defer f.mu.Unlock()

	s.batchResponseCount++
	if s.node == 3 && f.failAfterResponses > 0 && s.batchResponseCount > f.failAfterResponses {
		return status.Error(codes.Unavailable, "connection broken")
	}

	f.servingNodeIDs = slices.Compact(append(f.servingNodeIDs, s.node))
	return nil
}

func (f *rackFixture) wantServingNodes(t *testing.T, want ...uint64) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Equal(f.servingNodeIDs, want) {
		t.Errorf("nodes that served the reads = %v, want %v", f.servingNodeIDs, want)
	}
}

func TestRackReaderUsesReplicaInRack(t *testing.T) {
	for _, tt := range []struct {
		name, rack  string
		wantSource  uint64
		wantWarning string
	}{
		{name: "no rack", wantSource: 1},
		{name: "leader's rack", rack: "a", wantSource: 1},
		{name: "follower's rack", rack: "c", wantSource: 3},
		{name: "unknown rack", rack: "x", wantSource: 1, wantWarning: `rack=x known="a b c"`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				f := newRackFixture(t, tt.rack)
				wantReadRange(t, newTestReader(t, f.client, ReadConfig{}), 0, rackTestRecordCount)
				wantReadRange(t, newTestReader(t, f.client, ReadConfig{From: Offset(17), To: Offset(42)}), 17, 42)
				f.wantServingNodes(t, tt.wantSource)

				log := f.log.String()
				if !strings.Contains(log, tt.wantWarning) || strings.Count(log, "\n") != min(len(tt.wantWarning), 1) {
					t.Errorf("client log = %q, want only the warning %q, once (no output if empty)",
						log, tt.wantWarning)
				}
			})
		})
	}
}

func TestRackMustBeUTF8(t *testing.T) {
	if _, err := OpenInRack(Config{Addrs: []string{"127.0.0.1:1"}}, "\xff"); err == nil {
		t.Error("OpenInRack(invalid UTF-8) succeeded, want an error")
	}
}

func TestConsumerReadsFromReplicaInRack(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		f := newRackFixture(t, "c")
		k, err := f.client.NewConsumer(testContext(t), "g", []string{"t"}, ConsumerConfig{ToEnd: true})
		if err != nil {
			t.Fatal(err)
		}

		for want := range int64(rackTestRecordCount) {
			if rec, err := k.Next(testContext(t)); err != nil || rec.Offset != want {
				t.Errorf("Next() = offset %d, %v, want offset %d", rec.Offset, err, want)
			}
		}

		if _, err := k.Next(testContext(t)); !errors.Is(err, io.EOF) {
			t.Errorf("Next() after the last record = %v, want io.EOF", err)
		}
		if err := k.Close(); err != nil {
			t.Error(err)
		}
		f.wantServingNodes(t, 3)
	})
}

// After any error from a follower, the Reader falls back to the leader. That includes errors that
// would be fatal if the leader returned them. A follower's errors do not count against
// RetryTimeout.
func TestRackReaderUsesLeaderAfterFollowerError(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		for _, fault := range []clienttest.Fault{
			clienttest.NoLeader, clienttest.Behind, clienttest.Denied, clienttest.BreakBefore,
		} {
			f := newRackFixture(t, "c")
			var injected atomic.Bool
			f.cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
				if call.Node != 3 {
					return clienttest.None
				}
				injected.Store(true)
				return fault
			})

			wantReadRange(t, newTestReader(t, f.client, ReadConfig{RetryTimeout: time.Nanosecond}), 0,
				rackTestRecordCount)
			f.wantServingNodes(t, 1)
			if !injected.Load() {
				t.Errorf("fault %d was not injected, want the reader to try follower 3", fault)
			}
		}
	})
}

// failingReadStream is a read stream that fails after its first response. It imitates a replica
// that is not in sync with the leader. Such a replica ends the stream of a client that has set a
// rack, instead of waiting.
type failingReadStream struct {
	grpc.ClientStream
	err               error
	sentFirstResponse bool
}

func (s *failingReadStream) RecvMsg(m any) error {
	if s.sentFirstResponse {
		return s.err
	}
	s.sentFirstResponse = true
	return s.ClientStream.RecvMsg(m)
}

// A Reader with a rack waits for a leader even after RetryTimeout has passed, just as a Reader
// without a rack does. In this test, a replica accepts the stream and then ends it with NoLeader or
// NotLeader.
func TestRackReaderWaitsForLeader(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		for _, reason := range []Reason{NoLeader, NotLeader} {
			refusal, err := status.New(codes.Unavailable, "not in sync").WithDetails(&errdetails.ErrorInfo{
				Reason: string(reason),
				Domain: errorDomain,
			})
			if err != nil {
				t.Fatal(err)
			}

			refusalsLeft := 2
			refuse := func(
				ctx context.Context,
				desc *grpc.StreamDesc,
				conn *grpc.ClientConn,
				method string,
				open grpc.Streamer,
				opts ...grpc.CallOption,
			) (grpc.ClientStream, error) {
				s, err := open(ctx, desc, conn, method, opts...)
				if err != nil || refusalsLeft == 0 {
					return s, err
				}
				refusalsLeft--
				return &failingReadStream{ClientStream: s, err: refusal.Err()}, nil
			}

			f := newRackFixture(t, "a", grpc.WithChainStreamInterceptor(refuse))
			wantReadRange(t, newTestReader(t, f.client, ReadConfig{Follow: true, RetryTimeout: time.Nanosecond}), 0,
				rackTestRecordCount)
		}
	})
}

func TestRackReaderResumesOnLeader(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		f := newRackFixture(t, "c")
		f.failAfterResponses = 1
		wantReadRange(t, newTestReader(t, f.client, ReadConfig{ResponseBytes: 1}), 0, rackTestRecordCount)
		if len(f.servingNodeIDs) < 2 || f.servingNodeIDs[0] != 3 || f.servingNodeIDs[1] != 1 {
			t.Errorf("nodes that served the reads = %v, want follower 3 and then leader 1", f.servingNodeIDs)
		}
	})
}

func TestRackReaderRetriesFollowerAfterDelay(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		f := newRackFixture(t, "c")
		f.failAfterResponses = 1
		f.skipRedirectDelays = true
		wantReadRange(t, newTestReader(t, f.client, ReadConfig{ResponseBytes: 1}), 0, rackTestRecordCount)
		f.wantServingNodes(t, 3)
		if want := 2 * f.cluster.Batches("t", 0); len(f.requests) != want {
			t.Errorf("%d read requests, want %d: one redirect and one read per batch", len(f.requests), want)
		}
	})
}

func TestRedirectDelayBacksOff(t *testing.T) {
	var s readRedirectState
	now := time.Unix(1000, 0)
	node := &multiraftv1.NodeAddress{NodeId: 3}
	wantDelay := func(millis uint32) {
		t.Helper()
		if got := s.remainingBackoffMillis(now); got != millis {
			t.Errorf("remainingBackoffMillis() = %d, want %d", got, millis)
		}
		now = now.Add(time.Duration(millis+1) * time.Millisecond)
	}

	wantDelay(0)
	for _, millis := range []uint32{5000, 10000, 20000, 40000, 60000, 60000} {
		s.followRedirect(node, now)
		s.abandonTargetReplica(now)
		wantDelay(millis)
	}

	s.followRedirect(node, now)
	now = now.Add(redirectDelayMax)
	s.abandonTargetReplica(now)
	wantDelay(5000)

	// Simulate nodes that redirect the Reader to each other. After the third consecutive redirect,
	// the Reader declines further redirects for 10 seconds.
	for _, millis := range []uint32{0, 0, 10000} {
		s.followRedirect(node, now)
		wantDelay(millis)
	}
}

// dataDroppingConn discards the data that it receives while isDropping is set.
type dataDroppingConn struct {
	net.Conn
	isDropping *atomic.Bool
}

func (c dataDroppingConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.isDropping.Load() {
			return n, err
		}
	}
}

func TestRackReaderLeavesUnresponsiveFollower(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		var f *rackFixture
		var muted, probeTimedOut atomic.Bool
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := testkit.NetworkOf(t).Dial(ctx, addr)
			if err != nil || addr != f.cluster.Addrs()[2] {
				return conn, err
			}
			return dataDroppingConn{conn, &muted}, nil
		}

		// Shorten the timeout only for health checks of the muted node, so that the checks of other
		// nodes do not time out on a slow machine.
		shortenProbe := func(
			ctx context.Context,
			method string,
			req, reply any,
			conn *grpc.ClientConn,
			call grpc.UnaryInvoker,
			opts ...grpc.CallOption,
		) error {
			if method != healthv1.Health_Check_FullMethodName ||
				!strings.HasSuffix(conn.Target(), f.cluster.Addrs()[2]) {
				return call(ctx, method, req, reply, conn, opts...)
			}
			if !muted.Load() {
				return nil
			}

			ctx, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
			defer cancel()

			err := call(ctx, method, req, reply, conn, opts...)
			probeTimedOut.Store(status.Code(err) == codes.DeadlineExceeded)
			return err
		}

		f = newRackFixture(t, "c", grpc.WithContextDialer(dial), grpc.WithChainUnaryInterceptor(shortenProbe))
		f.client.nodeProber.interval = 10 * time.Millisecond
		producer := newTestProducer(t, f.client, "t", ProducerConfig{})
		r := newTestReader(t, f.client, ReadConfig{Follow: true})
		wantReadRange(t, r, 0, rackTestRecordCount)

		muted.Store(true)
		appendNumberedRecords(t, producer, 0, 1)
		if rec, err := r.Next(testContext(t)); err != nil || rec.Offset != rackTestRecordCount {
			t.Fatalf("Next() with an unresponsive follower = offset %d, %v, want offset %d",
				rec.Offset, err, rackTestRecordCount)
		}

		f.wantServingNodes(t, 3, 1)
		if !probeTimedOut.Load() {
			t.Error("the Reader left the follower, but no health check timed out")
		}
	})
}
