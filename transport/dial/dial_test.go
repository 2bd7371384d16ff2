package dial

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/memnet"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestNodeConnDialsAddressUnchanged(t *testing.T) {
	for _, addr := range []string{
		"127.0.0.1:7081", "node-1:7081", "[::1]:7081", "[fe80::1%eth0]:7081", "unix:7081", "a?b:7081", "a#b:7081",
		"%41:7081", "/a:7081",
	} {
		dialled := make(chan string, 1)
		dial := func(_ context.Context, addr string) (net.Conn, error) {
			select {
			case dialled <- addr:
			default: // only the first attempt is checked
			}
			return nil, errors.New("refused")
		}

		conn, err := NewNodeConn(addr, grpc.WithContextDialer(dial),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Errorf("NewNodeConn(%q) failed: %v", addr, err)
			continue
		}

		conn.Connect()
		if got := <-dialled; got != addr {
			t.Errorf("NewNodeConn(%q) dialed %q, want the address unchanged", addr, got)
		}
		must(t, conn.Close())
	}
}

func TestNodeConnResolvesNameOnReconnect(t *testing.T) {
	names := useFakeDNS(t, [4]byte{127, 0, 0, 1})
	first, addr := startHealthServer(t, "127.0.0.1:0")
	_, port, err := net.SplitHostPort(addr)
	must(t, err)

	conn, err := NewNodeConn(net.JoinHostPort("node-1.test", port),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: time.Millisecond, Multiplier: 1, MaxDelay: time.Millisecond},
			MinConnectTimeout: time.Second,
		}))
	must(t, err)
	defer func() { must(t, conn.Close()) }()

	// gRPC's own resolver repeats a DNS lookup only after 30 s. This timeout is shorter, so that
	// the test cannot pass by waiting for that lookup.
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	_, err = healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{})
	must(t, err)

	// A call can complete before the connection reports that it is ready.
	testkit.Eventually(t, "the connection is ready", func() bool { return conn.GetState() == connectivity.Ready })
	first.Stop()
	conn.WaitForStateChange(ctx, connectivity.Ready)
	startHealthServer(t, net.JoinHostPort("127.0.0.2", port))
	names.addrs.Store(&[][4]byte{{127, 0, 0, 2}})
	_, err = healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{}, grpc.WaitForReady(true))
	must(t, err)
}

// startHealthServer starts a gRPC health server on addr and returns it with its actual address.
func startHealthServer(t *testing.T, addr string) (*grpc.Server, string) {
	t.Helper()
	lis, err := net.Listen("tcp", addr)
	must(t, err)
	s := grpc.NewServer()
	healthv1.RegisterHealthServer(s, health.NewServer())
	go func() { _ = s.Serve(lis) }() // if Serve fails, the test's calls to this server fail
	t.Cleanup(s.Stop)
	return s, lis.Addr().String()
}

// fakeDNSServer is a fake DNS server that returns the same addresses for every name.
type fakeDNSServer struct{ addrs atomic.Pointer[[][4]byte] }

// fakeDNSAddr is the address of the fakeDNSServer of the running test, if it has one.
var fakeDNSAddr atomic.Pointer[string]

// Replace net.DefaultResolver only once, not per test. A lookup can outlive its test, and would
// race with the replacement.
func init() {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		addr := fakeDNSAddr.Load()
		if addr == nil {
			return nil, errors.New("this test has no DNS server")
		}
		return new(net.Dialer).DialContext(ctx, "udp", *addr)
	}}
}

// useFakeDNS starts a fakeDNSServer and makes the default resolver use it for the duration of the
// test.
func useFakeDNS(t *testing.T, ips ...[4]byte) *fakeDNSServer {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	must(t, err)
	n := &fakeDNSServer{}
	n.addrs.Store(&ips)
	go n.answerQueries(conn)
	fakeDNSAddr.Store(new(conn.LocalAddr().String()))
	t.Cleanup(func() {
		fakeDNSAddr.Store(nil)
		must(t, conn.Close())
	})
	return n
}

func (n *fakeDNSServer) answerQueries(conn net.PacketConn) {
	buf := make([]byte, 512)
	for {
		size, from, err := conn.ReadFrom(buf)
		if err != nil {
			return // ReadFrom fails once the test has closed the socket
		}

		var m dnsmessage.Message
		if m.Unpack(buf[:size]) != nil || len(m.Questions) != 1 {
			continue
		}

		m.Response = true
		m.Additionals = nil
		if q := m.Questions[0]; q.Type == dnsmessage.TypeA {
			for _, ip := range *n.addrs.Load() {
				m.Answers = append(m.Answers, dnsmessage.Resource{
					Header: dnsmessage.ResourceHeader{Name: q.Name, Type: q.Type, Class: q.Class},
					Body:   &dnsmessage.AResource{A: ip},
				})
			}
		}

		if reply, err := m.Pack(); err == nil {
			_, _ = conn.WriteTo(reply, from) // the resolver retries if the reply is lost
		}
	}
}

func TestDialSplitsTimeoutAcrossAddresses(t *testing.T) {
	useFakeDNS(t, [4]byte{127, 0, 0, 1}, [4]byte{127, 0, 0, 2}, [4]byte{127, 0, 0, 3})
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Hour)
	defer cancel()

	reachable, peer := net.Pipe()
	defer peer.Close()

	var timeouts []time.Duration
	conn, err := dialFirstReachable(ctx, "node.test:7071", func(ctx context.Context, _, _ string) (net.Conn, error) {
		deadline, _ := ctx.Deadline()
		timeouts = append(timeouts, time.Until(deadline).Round(time.Hour))
		if len(timeouts) == 3 {
			return reachable, nil
		}
		return nil, context.DeadlineExceeded
	})
	must(t, err)

	// Each attempt gets an equal share of the time left. The attempts here use none of it.
	if want := []time.Duration{2 * time.Hour, 3 * time.Hour, 6 * time.Hour}; !slices.Equal(timeouts, want) {
		t.Errorf("timeouts = %v, want %v", timeouts, want)
	}
	must(t, conn.Close())
}

func TestNodeConnUsesHostAsTLSServerName(t *testing.T) {
	asked := make(chan string, 1)
	near, far := memnet.Pipe()
	go func() {
		_ = tls.Server(far, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			asked <- hello.ServerName
			return nil, errors.New("that was all")
		}}).Handshake() // fails on purpose after capturing the server name
	}()

	conn, err := NewNodeConn("node-1.test:7071", grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{})),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return near, nil }))
	must(t, err)
	conn.Connect()
	if name := <-asked; name != "node-1.test" {
		t.Errorf("TLS server name = %q, want node-1.test", name)
	}
	must(t, conn.Close())
}
