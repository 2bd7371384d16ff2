package guard

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/transport/guard/guardtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testTimeout = 30 * time.Second // only guards against a hang

// veryHighLimits returns limits that no test reaches. Each test lowers the limit that it checks.
func veryHighLimits() Limits {
	return Limits{ConnectionsMax: 1000, ConnectionsPerHostMax: 1000, StreamResetBurst: 1000, ProtocolViolationBurst: 1000, ConnectsPerSecond: 1e6, StreamResetsPerSecond: 1e6, ProtocolViolationsPerSecond: 1e6,
		StreamsMax: 1 << 20, GuaranteedStreamsPerConn: 1, PartialMessageBytesMax: 1 << 40, MessageBytesMax: 1 << 30, DecompressedBytesMax: 1 << 40, WriteTimeout: time.Hour}
}

var (
	errTestTooManyCalls = status.Error(codes.ResourceExhausted, "too many calls")
	errTestNoMemory     = status.Error(codes.ResourceExhausted, "no room to inflate")
)

func newTestListener(l net.Listener, limits Limits) *Listener {
	return Listen(l, Config{Limits: limits, TooManyCallsErr: errTestTooManyCalls, NoMemoryErr: errTestNoMemory, Counters: new(Counters)})
}

// testServer is a gRPC server behind a Listener. It accepts any method and echoes each message.
type testServer struct {
	*Listener
	t             *testing.T
	ctx           context.Context
	addr          string
	responseBytes int // if positive, the size of each response instead of an echo
	mu            sync.Mutex
	callContexts  []context.Context // contexts of the calls received

	certs            *testCerts // nil means plaintext
	handshakeTimeout time.Duration
	handshakeErrors  []error // errors of failed TLS handshakes
}

func startEchoServer(t *testing.T, limits Limits) *testServer {
	t.Helper()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return startEchoServerOn(t, newTestListener(lis, limits))
}

// startEchoServerOn is like startEchoServer, but uses a Listener that the caller has configured.
func startEchoServerOn(t *testing.T, l *Listener) *testServer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	s := &testServer{Listener: l, t: t, ctx: ctx, addr: l.Addr().String()}
	opts := append(s.ServerOptions(), grpc.UnknownServiceHandler(s.echoMessages), grpc.WaitForHandlers(true))
	if s.configureTLS(); s.certs != nil {
		// Copy the server's config now, because some tests later replace s.certs to change only the
		// client.
		config := s.certs.server
		opts = append(opts, grpc.Creds(s.Credentials(func() *tls.Config { return config }, s.recordHandshakeError)), grpc.ConnectionTimeout(s.handshakeTimeout))
	}
	g := grpc.NewServer(opts...)
	WrapServiceRegistrar(g).RegisterService(&testService, s)
	var loop sync.WaitGroup
	loop.Go(func() {
		if err := g.Serve(s.Listener); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		cancel()
		g.Stop()
		loop.Wait()
		if p, n := s.partialMessageBytes.Load(), s.openStreamCount.Load(); p != 0 || n != 0 || len(s.conns) != 0 {
			t.Errorf("at the end %d bytes are held, %d streams and %d connections counted", p, n, len(s.conns))
		}
		for name, h := range s.hosts {
			if h.connCount != 0 {
				t.Errorf("at the end %d connections of %s are counted", h.connCount, name)
			}
		}
	})
	return s
}

func (s *testServer) echoMessages(_ any, stream grpc.ServerStream) error {
	s.mu.Lock()
	s.callContexts = append(s.callContexts, stream.Context())
	s.mu.Unlock()
	for {
		m := new(wrapperspb.BytesValue)
		if err := stream.RecvMsg(m); err != nil {
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		}
		if s.responseBytes > 0 {
			m.Value = make([]byte, s.responseBytes)
		}
		if err := stream.SendMsg(m); err != nil {
			return err
		}
	}
}

func (s *testServer) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *testServer) dial(settings ...http2.Setting) *guardtest.Client {
	s.t.Helper()
	c, err := s.dialFrom("127.0.0.1", settings...)
	s.must(err)
	s.t.Cleanup(func() { _ = c.Close() }) // the server may already have closed it
	return c
}

const testMethod = "/any.Service/Method"

// sendPartialMessage starts a call and sends an incomplete message. The parameter announced is the
// length in the message's prefix, and sent is the number of bytes that actually follow. It returns
// after the server has read those bytes.
func (s *testServer) sendPartialMessage(c *guardtest.Client, announced, sent int) (id uint32) {
	s.t.Helper()
	before := s.partialMessageBytes.Load()
	id, err := c.OpenStream(testMethod)
	s.must(err)
	s.must(c.Send(id, guardtest.GRPCLengthPrefix(false, announced), false))
	// A message above 64 KiB exceeds the initial HTTP/2 flow-control window, so wait until the
	// server enlarges the window.
	if announced > 1<<16 {
		s.must(c.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool { return seen.WindowIncrementByStream[id] >= int64(announced) }))
	}
	s.must(c.Send(id, make([]byte, sent), false))
	testkit.Eventually(s.t, "the server has read the bytes", func() bool {
		return s.partialMessageBytes.Load() >= before+int64(sent) || s.counters.Uploads.Load() > 0
	})
	return id
}

func isClosed(seen *guardtest.ReceivedFrames) bool { return seen.Closed }

func TestPartialMessageLimitClosesOldest(t *testing.T) {
	limits := veryHighLimits()
	limits.PartialMessageBytesMax = 3 << 20
	s := startEchoServer(t, limits)
	var cs []*guardtest.Client
	// Each connection sends just under 1 MiB, so that the total stays within the limit even with
	// the per-frame overhead.
	for range 3 {
		c := s.dial()
		s.sendPartialMessage(c, 8<<20, 1<<20-30_000)
		cs = append(cs, c)
	}
	s.must(s.callEcho(10_000))
	if n := s.counters.Uploads.Load(); n != 0 {
		t.Fatalf("%d connections closed below the limit", n)
	}
	s.sendPartialMessage(s.dial(), 8<<20, 1<<20-30_000)
	s.must(cs[0].Await(s.ctx, isClosed))
	// While this 1 MiB message arrives, the total exceeds PartialMessageBytesMax again. The server
	// must close cs[1], which now has the oldest incomplete message.
	s.must(s.callEcho(1 << 20))
	s.must(cs[1].Await(s.ctx, isClosed))
	s.must(cs[2].Ping())
	s.must(cs[2].Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool { return seen.PingAckCount == 1 }))
	if n := s.counters.Uploads.Load(); n != 2 {
		t.Errorf("%d connections closed, want 2", n)
	}
}

func TestPartialMessageLimitCountsOverhead(t *testing.T) {
	limits := veryHighLimits()
	limits.PartialMessageBytesMax = 64 << 10
	s := startEchoServer(t, limits)
	c := s.dial()
	id, err := c.OpenStream(testMethod)
	s.must(err)
	s.must(c.Send(id, guardtest.GRPCLengthPrefix(false, 10_000), false))
	// Send one-byte frames, whose overhead exceeds the limit. Ignore the error, because the server
	// is expected to close the connection.
	_ = c.SendInFrames(id, make([]byte, 9_000), 1, false)
	s.must(c.Await(s.ctx, isClosed))
}

func TestPartialMessageIsReleasedOnStreamEnd(t *testing.T) {
	s := startEchoServer(t, veryHighLimits())
	c := s.dial()
	reset, half, whole := s.sendPartialMessage(c, 1000, 600), s.sendPartialMessage(c, 1000, 600), s.sendPartialMessage(c, 1000, 600)
	s.must(c.Reset(reset))
	s.must(c.Send(half, nil, true)) // half-close the stream in the middle of the message
	s.must(c.Send(whole, make([]byte, 400), false))
	testkit.Eventually(s.t, "no partial message is held", func() bool { return s.partialMessageBytes.Load() == 0 })
	// Memory must also be released when the server ends a call in the middle of a message. The
	// stream "over" announces an oversized message, so the server rejects it. The stream "small"
	// must keep working.
	small := s.sendPartialMessage(c, 1000, 600)
	over, err := c.OpenStream(testMethod)
	s.must(err)
	s.must(c.Send(over, append(guardtest.GRPCLengthPrefix(false, 1<<30+1), make([]byte, 5000)...), false))
	s.must(c.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool { return strings.HasPrefix(seen.StreamOutcomes[over], "8 ") }))
	s.must(c.Send(over, make([]byte, 5000), false))
	testkit.Eventually(s.t, "the partial message is released", func() bool { return s.partialMessageBytes.Load() < 1000 })
	s.must(c.Send(small, make([]byte, 400), true))
	testkit.Eventually(s.t, "no partial message is held", func() bool { return s.partialMessageBytes.Load() == 0 })
}

func TestStreamLimitGuaranteesStreamsPerConn(t *testing.T) {
	limits := veryHighLimits()
	limits.StreamsMax, limits.GuaranteedStreamsPerConn = 20, 2
	s := startEchoServer(t, limits)
	greedy := s.dial()
	open := func() uint32 {
		id, err := greedy.OpenStream(testMethod)
		s.must(err)
		return id
	}
	for i := range limits.StreamsMax {
		open()
		testkit.Eventually(s.t, "the call arrives", func() bool { return len(s.receivedCallContexts()) == i+1 })
	}
	for range 10 {
		id := open()
		s.must(greedy.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool {
			return strings.HasPrefix(seen.StreamOutcomes[id], "8 too many calls")
		}))
	}
	testkit.Eventually(s.t, "all streams are in use", func() bool { return s.openStreamCount.Load() == int64(limits.StreamsMax) })
	// Although the stream limit is reached, another connection can still make calls one at a time.
	for range 10 {
		s.must(s.callEcho(10))
	}
	if n := s.counters.Calls.Load(); n != 10 {
		t.Errorf("%d calls refused, want 10", n)
	}
	s.must(greedy.Reset(1))
	testkit.Eventually(s.t, "a stream is free", func() bool { return s.openStreamCount.Load() < int64(limits.StreamsMax) })
	before := len(s.receivedCallContexts())
	open()
	testkit.Eventually(s.t, "the call arrives", func() bool { return len(s.receivedCallContexts()) == before+1 })
}

func TestConnectionLimits(t *testing.T) {
	for name, tc := range map[string]struct {
		limits Limits
		hosts  []string // source addresses of the accepted connections
		many   string   // source address of one more connection, which exceeds the limit
	}{
		"in all":        {Limits{ConnectionsMax: 3, ConnectionsPerHostMax: 3}, []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}, "127.0.0.4"},
		"from one host": {Limits{ConnectionsMax: 9, ConnectionsPerHostMax: 2}, []string{"127.0.0.1", "127.0.0.2", "127.0.0.2"}, "127.0.0.2"},
	} {
		t.Run(name, func(t *testing.T) {
			limits := veryHighLimits()
			limits.ConnectionsMax, limits.ConnectionsPerHostMax = tc.limits.ConnectionsMax, tc.limits.ConnectionsPerHostMax
			s := startEchoServer(t, limits)
			dial := func(from string) *guardtest.Client {
				c, err := s.dialFrom(from)
				s.must(err)
				// Ignore the error: the server may have closed the connection for exceeding the
				// limit.
				t.Cleanup(func() { _ = c.Close() })
				return c
			}
			answers := func(c *guardtest.Client) {
				s.must(c.Ping())
				s.must(c.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool { return seen.PingAckCount == 1 }))
			}
			var taken []*guardtest.Client
			for _, from := range tc.hosts {
				taken = append(taken, dial(from))
				answers(taken[len(taken)-1])
			}
			s.must(dial(tc.many).Await(s.ctx, isClosed))
			if n := s.counters.Connections.Load(); n != 1 {
				t.Errorf("%d refused, want 1", n)
			}
			s.must(taken[len(taken)-1].Close())
			testkit.Eventually(s.t, "the closed connection is released", func() bool {
				s.Listener.mu.Lock()
				defer s.Listener.mu.Unlock()
				return len(s.conns) == len(tc.hosts)-1
			})
			answers(dial(tc.many))
		})
	}
}

func TestConnectionRateLimitPerHost(t *testing.T) {
	limits := veryHighLimits()
	limits.ConnectionsPerHostMax, limits.ConnectsPerSecond = 3, 1e-9
	s := startEchoServer(t, limits)
	for range limits.ConnectionsPerHostMax {
		c := s.dial()
		s.must(c.Ping())
		s.must(c.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool { return seen.PingAckCount == 1 }))
		s.must(c.Close())
	}
	s.must(s.dial().Await(s.ctx, isClosed))
	other, err := s.dialFrom("127.0.0.2")
	s.must(err)
	defer other.Close()
	s.must(other.Ping())
	s.must(other.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool { return seen.PingAckCount == 1 }))
}

func TestStreamResetLimitBlocksHost(t *testing.T) {
	limits := veryHighLimits()
	limits.StreamResetBurst, limits.StreamResetsPerSecond = 10, 1e-9
	s := startEchoServer(t, limits)
	reset := func(c *guardtest.Client, n int) {
		for range n {
			id, err := c.OpenStream(testMethod)
			s.must(err)
			s.must(c.Reset(id))
		}
	}
	first, second := s.dial(), s.dial()
	reset(first, 6)
	s.must(first.Ping())
	s.must(first.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool { return seen.PingAckCount == 1 }))
	reset(second, 4)
	s.must(second.Ping())
	s.must(second.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool { return seen.PingAckCount == 1 }))
	reset(second, 1)
	s.must(second.Await(s.ctx, isClosed))
	if n := s.counters.Resets.Load(); n != 1 {
		t.Errorf("%d connections closed for it", n)
	}
	// The host has exceeded its limit on canceled calls. Its first connection must stay open, but
	// new connections must be refused.
	s.must(first.Ping())
	s.must(first.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool { return seen.PingAckCount == 2 }))
	s.must(s.dial().Await(s.ctx, isClosed))
	other, err := s.dialFrom("127.0.0.2")
	s.must(err)
	defer other.Close()
	reset(other, 10)
	s.must(other.Ping())
	s.must(other.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool { return seen.PingAckCount == 1 }))
	// The stream is already closed, so resetting it again must not count toward the host's limit.
	s.must(other.Reset(1))
	s.must(other.Ping())
	s.must(other.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool { return seen.PingAckCount == 2 }))
}

func TestTokenBucketRefillsAndGoesNegative(t *testing.T) {
	now := time.Now()
	a := tokenBucket{tokens: 10, refilledAt: now}
	for i, step := range []struct {
		after time.Duration
		n     int
		left  float64
	}{{0, 10, 0}, {0, 1, -1}, {time.Second, 1, 0}, {time.Hour, 11, -1}, {0, 100, -10}, {5 * time.Second, 0, 0}, {2500 * time.Millisecond, 4, 1}} {
		now = now.Add(step.after)
		a.refill(2, 10, now)
		if ok := a.spend(step.n, 10); ok != (step.left >= 0) || a.tokens != step.left {
			t.Errorf("step %d: %v with %v left, want %v", i, ok, a.tokens, step.left)
		}
	}
}

func TestListenerEvictsIdleHosts(t *testing.T) {
	limits := veryHighLimits()
	limits.ConnectionsPerHostMax, limits.ConnectsPerSecond = 2, 1e-9
	l := newTestListener(nil, limits)
	stays := newConn(nil, l, "connected")
	if !l.admitConn(stays) {
		t.Fatal("it does not get in")
	}
	for i := range idleHostEvictionThreshold + 10 {
		c := newConn(nil, l, fmt.Sprint(i))
		if !l.admitConn(c) {
			t.Fatalf("host %d does not get in", i)
		}
		l.removeConn(c)
		l.mu.Lock()
		// The Listener discards a host's state only after the host's rate limit buckets have
		// refilled. Simulate that refill for every host except host 7, which must therefore be
		// kept.
		if l.hosts[c.host].connectBucket.tokens = 2; i == 7 {
			l.hosts[c.host].connectBucket.tokens = 1
		}
		l.mu.Unlock()
	}
	if n := len(l.hosts); n > idleHostEvictionThreshold || l.hosts["connected"] == nil || l.hosts["7"] == nil {
		t.Errorf("%d hosts are known: %v, %v", n, l.hosts["connected"], l.hosts["7"])
	}
}

func TestIPv6AddressesInOnePrefixShareHost(t *testing.T) {
	for addr, want := range map[string]string{
		"10.1.2.3:80": "10.1.2.3", "[::ffff:10.1.2.3]:80": "10.1.2.3", "[2001:db8:1:2:3::4]:80": "2001:db8:1:2::/64", "[fe80::1%eth0]:80": "fe80::/64",
	} {
		a, err := net.ResolveTCPAddr("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		if got := HostOf(a); got != want {
			t.Errorf("%s is %s, want %s", addr, got, want)
		}
	}
	if got := HostOf(&net.UnixAddr{Name: "@", Net: "unix"}); got != "@" {
		t.Errorf("got %s", got)
	}
}

func TestWriteTimeoutClosesConnection(t *testing.T) {
	limits := veryHighLimits()
	limits.WriteTimeout = 50 * time.Millisecond
	s := startEchoServer(t, limits)
	// The response exceeds the kernel's socket buffers. The client never reads, so the server's
	// write blocks.
	s.responseBytes = 64 << 20
	conn, err := s.connect("127.0.0.1")
	s.must(err)
	defer conn.Close()
	_, err = conn.Write([]byte(http2.ClientPreface))
	s.must(err)
	fr := http2.NewFramer(conn, nil)
	s.must(fr.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 30}))
	s.must(fr.WriteWindowUpdate(0, 1<<30))
	// block holds the HPACK-encoded headers of a gRPC call: :method, :scheme, :path, :authority and
	// content-type.
	block := "\x83\x86\x04\x09/any.S/Me\x01\x07hostile\x0f\x10\x10application/grpc"
	s.must(fr.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte(block), EndHeaders: true}))
	s.must(fr.WriteData(1, false, guardtest.GRPCLengthPrefix(false, 0)))
	testkit.Eventually(s.t, "the call arrives", func() bool { return len(s.receivedCallContexts()) == 1 })
	select {
	case <-s.receivedCallContexts()[0].Done():
	case <-s.ctx.Done():
		t.Fatal("the call was not canceled")
	}
}

func (s *testServer) receivedCallContexts() []context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.callContexts
}

func TestCloseConnectionEndsItsCalls(t *testing.T) {
	s := startEchoServer(t, veryHighLimits())
	c := s.dial()
	s.sendPartialMessage(c, 1000, 500)
	testkit.Eventually(s.t, "the call arrives", func() bool { return len(s.receivedCallContexts()) == 1 })
	if host := ClientHost(s.receivedCallContexts()[0]); host != "127.0.0.1" {
		t.Errorf("it comes from %q", host)
	}
	if !CloseConnection(s.receivedCallContexts()[0]) {
		t.Error("the connection is not known")
	}
	s.must(c.Await(s.ctx, isClosed))
	if CloseConnection(t.Context()) || ClientHost(t.Context()) != "" {
		t.Error("a call without connection has one")
	}
	if n := s.counters.Severed.Load(); n != 1 {
		t.Errorf("counted %d times", n)
	}
}

func TestZeroLimitsRejectEverything(t *testing.T) {
	for name, zero := range map[string]func(*Limits){
		"Connections":        func(l *Limits) { l.ConnectionsMax = 0 },
		"ConnectionsPerHost": func(l *Limits) { l.ConnectionsPerHostMax = 0 },
		"Streams":            func(l *Limits) { l.StreamsMax, l.GuaranteedStreamsPerConn = 0, 0 },
		"PartialBytes":       func(l *Limits) { l.PartialMessageBytesMax = 0 },
		"WriteTimeout":       func(l *Limits) { l.WriteTimeout = 0 },
	} {
		limits := veryHighLimits()
		zero(&limits)
		if err := startEchoServer(t, limits).callEcho(100_000); err == nil {
			t.Errorf("%s: a call got through", name)
		}
	}
}

func TestCountersHaveUniqueLabels(t *testing.T) {
	c := new(Counters)
	c.Calls.Add(3)
	seen := map[string]uint64{}
	c.Each("x", func(name, label, value, help string, v uint64) {
		if name != "x_shed_total" || label != "what" || help == "" {
			t.Errorf("%s{%s}: %q", name, label, help)
		}
		seen[value] += v
	})
	if len(seen) != 8 || seen["call"] != 3 {
		t.Errorf("got %v", seen)
	}
}
