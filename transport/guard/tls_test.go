package guard

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
	"github.com/multiraftd/multiraftd/test/testkit/memnet"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

// testCerts holds the TLS configs of a test server and its clients.
type testCerts struct{ server, client *tls.Config }

// newTestCerts issues certificates that are valid on the caller's clock, whether real or fake.
func newTestCerts() (*testCerts, error) {
	until := time.Now().Add(time.Hour)
	ca, root, err := issue.NewAuthority(until)
	if err != nil {
		return nil, err
	}

	node, err := ca.Node(1, []string{"127.0.0.1"}, until)
	if err != nil {
		return nil, err
	}

	pair, err := tls.X509KeyPair(node.Cert, node.Key)
	if err != nil {
		return nil, err
	}

	der, _ := pem.Decode(root.Cert)
	cert, err := x509.ParseCertificate(der.Bytes)
	if err != nil {
		return nil, err
	}

	roots := x509.NewCertPool()
	roots.AddCert(cert)
	common := &tls.Config{
		Certificates: []tls.Certificate{pair},
		NextProtos:   []string{"h2"},
		MinVersion:   tls.VersionTLS13,
	}

	server := common.Clone()
	client := common.Clone()
	server.ClientAuth = tls.RequireAndVerifyClientCert
	server.ClientCAs = roots
	client.RootCAs = roots
	client.ServerName = "127.0.0.1"
	return &testCerts{server, client}, nil
}

const tlsSubtestPrefix = "TestLimitsApplyWithTLS/"

// configureTLS enables TLS for the server if the test is a subtest of TestLimitsApplyWithTLS or has
// "Handshake" in its name.
func (s *testServer) configureTLS() {
	s.handshakeTimeout = testTimeout
	if !strings.HasPrefix(s.t.Name(), tlsSubtestPrefix) && !strings.Contains(s.t.Name(), "Handshake") {
		return
	}

	var err error
	s.certs, err = newTestCerts()
	s.must(err)
	if strings.HasSuffix(s.t.Name(), stalledSubtestSuffix) {
		s.handshakeTimeout = 50 * time.Millisecond
	}
}

// connect dials the server from the given loopback address, with TLS if the server uses it.
func (s *testServer) connect(from string) (net.Conn, error) {
	conn, err := testkit.NetworkOf(s.t).From(from).Dial(s.ctx, s.addr)
	if err != nil || s.certs == nil {
		return conn, err
	}
	return tls.Client(conn, s.certs.client), nil // the handshake runs on the first write
}

func (s *testServer) dialFrom(from string, settings ...http2.Setting) (*guardtest.Client, error) {
	conn, err := s.connect(from)
	if err != nil {
		return nil, err
	}
	return guardtest.NewClient(conn, settings...), nil
}

// callEcho sends a message of n bytes through a real gRPC client and checks the echo.
func (s *testServer) callEcho(n int) error {
	conn, err := grpc.NewClient("passthrough:///"+s.addr, grpc.WithTransportCredentials(s.credentials()),
		grpc.WithContextDialer(testkit.NetworkOf(s.t).Dial),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30)))
	s.must(err)
	defer func() { s.must(conn.Close()) }()

	answer := new(wrapperspb.BytesValue)
	if err := conn.Invoke(s.ctx, testMethod, wrapperspb.Bytes(make([]byte, n)), answer); err != nil {
		return err
	}
	if len(answer.GetValue()) != n {
		s.t.Errorf("echo response has %d bytes, want %d", len(answer.GetValue()), n)
	}
	return nil
}

func (s *testServer) credentials() credentials.TransportCredentials {
	if s.certs == nil {
		return insecure.NewCredentials()
	}
	return credentials.NewTLS(s.certs.client)
}

func (s *testServer) recordHandshakeError(host string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if host != "127.0.0.1" {
		s.t.Errorf("handshake error reported for host %q, want 127.0.0.1", host)
	}
	s.handshakeErrors = append(s.handshakeErrors, err)
}

func (s *testServer) handshakeError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(s.handshakeErrors...)
}

func TestLimitsApplyWithTLS(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*testing.T){
		"oldest upload":  TestPartialMessageLimitClosesOldest,
		"tiny pieces":    TestPartialMessageLimitCountsOverhead,
		"given back":     TestPartialMessageIsReleasedOnStreamEnd,
		"calls":          TestStreamLimitGuaranteesStreamsPerConn,
		"connections":    TestConnectionLimits,
		"too often":      TestConnectionRateLimitPerHost,
		"resets":         TestStreamResetLimitBlocksHost,
		"takes nothing":  TestWriteTimeoutClosesConnection,
		"sever":          TestCloseConnectionEndsItsCalls,
		"missing limits": TestZeroLimitsRejectEverything,
		"offences":       TestViolationLimitBlocksHost,
		"closed uploads": TestPartialMessageEvictionCountsAsViolation,
		"above":          TestOverflowAdmitsOperatorsAndNodes,
		"goodbye":        TestOverflowEvictsIdleConnection,
		"compressed":     TestCompressedCallsSucceed,
		"inflated":       TestDecompressedSizeIsLimited,
	} {
		t.Run(name, test)
	}
}

const stalledSubtestSuffix = "_stalls"

func TestHandshakeFailureIsCounted(t *testing.T) {
	hello := clientHello(t)
	for name, tc := range map[string]struct {
		send   []byte
		why    string
		counts uint64
	}{
		"garbage": {[]byte("\x16\x03\x01\x00\x05garbage"), "tls: ", 1},
		"no_TLS": {[]byte("GET / HTTP/1.1\r\n\r\n"),
			"first record does not look like a TLS handshake", 1},
		"half_a_hello" + stalledSubtestSuffix: {hello[:len(hello)/2], "i/o timeout", 1},
		"nothing" + stalledSubtestSuffix:      {nil, "i/o timeout", 1},
		"an_endless_hello":                    {oversizedClientHello(), "TLS handshake exceeds", 1},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				s := startEchoServer(t, veryHighLimits())
				conn, err := testkit.NetworkOf(t).Dial(s.ctx, s.addr)
				s.must(err)
				defer conn.Close()

				_, _ = conn.Write(tc.send) // the server may not read all of an oversized handshake
				if tc.send != nil && !strings.HasSuffix(name, stalledSubtestSuffix) {
					testkit.Eventually(s.t, "the failed handshake is counted", func() bool {
						return s.counters.Handshakes.Load() > 0
					})
					s.must(conn.Close())
				} else {
					_, _ = io.Copy(io.Discard, conn) // wait until the server closes the connection
				}

				testkit.Eventually(s.t, "the failure is reported", func() bool { return s.handshakeError() != nil })
				if err := s.handshakeError(); !strings.Contains(err.Error(), tc.why) ||
					s.counters.Handshakes.Load() != tc.counts {
					t.Errorf("handshake error = %v with %d failures counted, want %q with %d",
						err, s.counters.Handshakes.Load(), tc.why, tc.counts)
				}
				s.must(s.callEcho(1000))
			})
		})
	}
}

// oversizedClientHello returns valid TLS records with a ClientHello of the largest size that
// crypto/tls accepts.
func oversizedClientHello() (b []byte) {
	for range 8 {
		b = append(b, "\x16\x03\x01\x20\x00"...)
		b = append(b, make([]byte, 8<<10)...)
	}
	copy(b[5:], "\x01\x00\xff\xff")
	return b
}

// clientHello returns the first bytes that a real TLS client sends.
func clientHello(t *testing.T) []byte {
	c, err := newTestCerts()
	if err != nil {
		t.Fatal(err)
	}

	near, far := memnet.Pipe()
	defer far.Close()

	go func() { _ = tls.Client(near, c.client).Handshake() }() // returns when far is closed
	b := make([]byte, 4096)
	n, err := far.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	return b[:n]
}

func TestHandshakeIgnoresPortProbe(t *testing.T) {
	s := startEchoServer(t, veryHighLimits())
	conn, err := testkit.NetworkOf(t).Dial(s.ctx, s.addr)
	s.must(err)
	s.must(conn.Close())
	testkit.Eventually(s.t, "the connection is closed and its host is remembered", func() bool {
		s.Listener.mu.Lock()
		defer s.Listener.mu.Unlock()
		return s.hosts["127.0.0.1"] != nil && len(s.conns) == 0
	})

	if n := s.counters.Handshakes.Load(); n != 0 || s.handshakeError() != nil {
		t.Errorf("after a TCP probe: %d handshake failures and error %v, want 0 and nil", n, s.handshakeError())
	}
}

func TestHandshakeExplainsPlaintextRejection(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		s := startEchoServer(t, veryHighLimits())
		s.certs = nil // the test clients now use plaintext; the server still requires TLS
		err := s.callEcho(10)
		if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), tlsRequiredMessage) {
			t.Errorf("plaintext call = %v, want Unavailable with %q", err, tlsRequiredMessage)
		}

		testkit.Eventually(s.t, "plaintext is reported", func() bool {
			return errors.Is(s.handshakeError(), errPlaintext)
		})
	})
}

// This test uses real sockets, because only a TCP reset discards data that the client has not read.
func TestHandshakeAlertReachesClient(t *testing.T) {
	s := startEchoServer(t, veryHighLimits())
	bare := s.certs.client.Clone()
	bare.Certificates = nil
	s.certs = &testCerts{client: bare}

	// The client must receive the TLS alert, not a TCP reset. A server that closed too early would
	// cause a reset only sometimes, so repeat the call.
	for range 20 {
		if err := s.callEcho(10); err == nil || !strings.Contains(err.Error(), "certificate required") {
			t.Fatalf("call without a client certificate = %v, want a \"certificate required\" error", err)
		}
	}
}

func TestHandshakeRequiresHTTP2(t *testing.T) {
	s := startEchoServer(t, veryHighLimits())
	other := s.certs.client.Clone()
	other.NextProtos = nil
	conn, err := testkit.NetworkOf(t).Dial(s.ctx, s.addr)
	s.must(err)

	c := tls.Client(conn, other)
	defer conn.Close()

	s.must(c.HandshakeContext(s.ctx))
	testkit.Eventually(s.t, "the handshake has failed", func() bool {
		return errors.Is(s.handshakeError(), errNoHTTP2) || s.counters.Handshakes.Load() > 0
	})
	s.must(conn.Close())
	testkit.Eventually(s.t, "missing HTTP/2 is reported", func() bool {
		return errors.Is(s.handshakeError(), errNoHTTP2)
	})
}
