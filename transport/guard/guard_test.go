package guard

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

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
		t.Fatalf("%d connections closed below PartialMessageBytesMax, want 0", n)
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
		t.Errorf("%d connections closed for exceeding PartialMessageBytesMax, want 2", n)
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
	reset := s.sendPartialMessage(c, 1000, 600)
	half := s.sendPartialMessage(c, 1000, 600)
	whole := s.sendPartialMessage(c, 1000, 600)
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
	s.must(c.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool {
		return strings.HasPrefix(seen.StreamOutcomes[over], "8 ")
	}))
	s.must(c.Send(over, make([]byte, 5000), false))
	testkit.Eventually(s.t, "the partial message is released", func() bool {
		return s.partialMessageBytes.Load() < 1000
	})
	s.must(c.Send(small, make([]byte, 400), true))
	testkit.Eventually(s.t, "no partial message is held", func() bool { return s.partialMessageBytes.Load() == 0 })
}

func TestStreamLimitGuaranteesStreamsPerConn(t *testing.T) {
	limits := veryHighLimits()
	limits.StreamsMax = 20
	limits.GuaranteedStreamsPerConn = 2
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

	testkit.Eventually(s.t, "all streams are in use", func() bool {
		return s.openStreamCount.Load() == int64(limits.StreamsMax)
	})

	// Although the stream limit is reached, another connection can still make calls one at a time.
	for range 10 {
		s.must(s.callEcho(10))
	}

	if n := s.counters.Calls.Load(); n != 10 {
		t.Errorf("%d calls refused, want 10", n)
	}

	s.must(greedy.Reset(1))
	testkit.Eventually(s.t, "a stream is free", func() bool {
		return s.openStreamCount.Load() < int64(limits.StreamsMax)
	})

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
		"in all": {Limits{ConnectionsMax: 3, ConnectionsPerHostMax: 3},
			[]string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}, "127.0.0.4"},
		"from one host": {Limits{ConnectionsMax: 9, ConnectionsPerHostMax: 2},
			[]string{"127.0.0.1", "127.0.0.2", "127.0.0.2"}, "127.0.0.2"},
	} {
		t.Run(name, func(t *testing.T) {
			limits := veryHighLimits()
			limits.ConnectionsMax = tc.limits.ConnectionsMax
			limits.ConnectionsPerHostMax = tc.limits.ConnectionsPerHostMax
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
				t.Errorf("%d connections refused, want 1", n)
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
	limits.ConnectionsPerHostMax = 3
	limits.ConnectsPerSecond = 1e-9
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
	limits.StreamResetBurst = 10
	limits.StreamResetsPerSecond = 1e-9
	s := startEchoServer(t, limits)
	reset := func(c *guardtest.Client, n int) {
		for range n {
			id, err := c.OpenStream(testMethod)
			s.must(err)
			s.must(c.Reset(id))
		}
	}

	first := s.dial()
	second := s.dial()
	reset(first, 6)
	s.must(first.Ping())
	s.must(first.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool { return seen.PingAckCount == 1 }))
	reset(second, 4)
	s.must(second.Ping())
	s.must(second.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool { return seen.PingAckCount == 1 }))
	reset(second, 1)
	s.must(second.Await(s.ctx, isClosed))
	if n := s.counters.Resets.Load(); n != 1 {
		t.Errorf("%d connections closed for too many stream resets, want 1", n)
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
	}{
		{0, 10, 0},
		{0, 1, -1},
		{time.Second, 1, 0},
		{time.Hour, 11, -1},
		{0, 100, -10},
		{5 * time.Second, 0, 0},
		{2500 * time.Millisecond, 4, 1},
	} {
		now = now.Add(step.after)
		a.refill(2, 10, now)
		if ok := a.spend(step.n, 10); ok != (step.left >= 0) || a.tokens != step.left {
			t.Errorf("step %d: spend(%d) = %v with %v tokens left, want %v with %v",
				i, step.n, ok, a.tokens, step.left >= 0, step.left)
		}
	}
}

func TestListenerEvictsIdleHosts(t *testing.T) {
	limits := veryHighLimits()
	limits.ConnectionsPerHostMax = 2
	limits.ConnectsPerSecond = 1e-9
	l := newTestListener(nil, limits)
	stays := newConn(nil, l, "connected")
	if !l.admitConn(stays) {
		t.Fatal("admitConn(first connection) = false, want true")
	}

	for i := range idleHostEvictionThreshold + 10 {
		c := newConn(nil, l, fmt.Sprint(i))
		if !l.admitConn(c) {
			t.Fatalf("admitConn(host %d) = false, want true", i)
		}

		l.removeConn(c)
		l.mu.Lock()

		// The Listener discards a host's state only after the host's rate limit buckets have
		// refilled. Simulate that refill for every host except host 7, which must therefore be
		// kept.
		l.hosts[c.host].connectBucket.tokens = 2
		if i == 7 {
			l.hosts[c.host].connectBucket.tokens = 1
		}
		l.mu.Unlock()
	}

	if n := len(l.hosts); n > idleHostEvictionThreshold || l.hosts["connected"] == nil || l.hosts["7"] == nil {
		t.Errorf(
			"after eviction: %d hosts, connected host %v, rate-limited host %v, want at most %d "+
				"hosts with both kept", n, l.hosts["connected"], l.hosts["7"], idleHostEvictionThreshold)
	}
}

func TestIPv6AddressesInOnePrefixShareHost(t *testing.T) {
	for addr, want := range map[string]string{
		"10.1.2.3:80":            "10.1.2.3",
		"[::ffff:10.1.2.3]:80":   "10.1.2.3",
		"[2001:db8:1:2:3::4]:80": "2001:db8:1:2::/64",
		"[fe80::1%eth0]:80":      "fe80::/64",
	} {
		a, err := net.ResolveTCPAddr("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		if got := HostOf(a); got != want {
			t.Errorf("HostOf(%s) = %s, want %s", addr, got, want)
		}
	}

	if got := HostOf(&net.UnixAddr{Name: "@", Net: "unix"}); got != "@" {
		t.Errorf("HostOf(Unix address @) = %s, want @", got)
	}
}

func TestWriteTimeoutClosesConnection(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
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
			t.Fatal("the call was not canceled after its write blocked for longer than WriteTimeout")
		}
	})
}

func TestCloseConnectionEndsItsCalls(t *testing.T) {
	s := startEchoServer(t, veryHighLimits())
	c := s.dial()
	s.sendPartialMessage(c, 1000, 500)
	testkit.Eventually(s.t, "the call arrives", func() bool { return len(s.receivedCallContexts()) == 1 })
	if host := ClientHost(s.receivedCallContexts()[0]); host != "127.0.0.1" {
		t.Errorf("ClientHost = %q, want 127.0.0.1", host)
	}
	if !CloseConnection(s.receivedCallContexts()[0]) {
		t.Error("CloseConnection(context of an open call) = false, want true")
	}

	s.must(c.Await(s.ctx, isClosed))
	if CloseConnection(t.Context()) || ClientHost(t.Context()) != "" {
		t.Error("CloseConnection or ClientHost found a connection in a context that has none")
	}
	if n := s.counters.Severed.Load(); n != 1 {
		t.Errorf("Severed counter = %d, want 1", n)
	}
}

func TestZeroLimitsRejectEverything(t *testing.T) {
	for name, zero := range map[string]func(*Limits){
		"Connections":        func(l *Limits) { l.ConnectionsMax = 0 },
		"ConnectionsPerHost": func(l *Limits) { l.ConnectionsPerHostMax = 0 },
		"Streams": func(l *Limits) {
			l.StreamsMax = 0
			l.GuaranteedStreamsPerConn = 0
		},
		"PartialBytes": func(l *Limits) { l.PartialMessageBytesMax = 0 },
		"WriteTimeout": func(l *Limits) { l.WriteTimeout = 0 },
	} {
		limits := veryHighLimits()
		zero(&limits)
		if err := startEchoServer(t, limits).callEcho(100_000); err == nil {
			t.Errorf("call with a zero %s limit succeeded, want an error", name)
		}
	}
}

func TestCountersHaveUniqueLabels(t *testing.T) {
	c := new(Counters)
	c.Calls.Add(3)
	seen := map[string]uint64{}
	c.Each("x", func(name, label, value, help string, v uint64) {
		if name != "x_shed_total" || label != "what" || help == "" {
			t.Errorf("Each reported %s{%s} with help %q, want x_shed_total{what} with help text", name, label, help)
		}
		seen[value] += v
	})

	if len(seen) != 8 || seen["call"] != 3 {
		t.Errorf("counters by label value = %v, want 8 values with call:3", seen)
	}
}
