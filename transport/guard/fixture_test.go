package guard

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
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
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testTimeout = 30 * time.Second // only guards against a hang

// veryHighLimits returns limits that no test reaches. Each test lowers the limit that it checks.
func veryHighLimits() Limits {
	return Limits{
		ConnectionsMax:              1000,
		ConnectionsPerHostMax:       1000,
		StreamResetBurst:            1000,
		ProtocolViolationBurst:      1000,
		ConnectsPerSecond:           1e6,
		StreamResetsPerSecond:       1e6,
		ProtocolViolationsPerSecond: 1e6,
		StreamsMax:                  1 << 20,
		GuaranteedStreamsPerConn:    1,
		PartialMessageBytesMax:      1 << 40,
		MessageBytesMax:             1 << 30,
		DecompressedBytesMax:        1 << 40,
		WriteTimeout:                time.Hour,
	}
}

var (
	errTestTooManyCalls = status.Error(codes.ResourceExhausted, "too many calls")
	errTestNoMemory     = status.Error(codes.ResourceExhausted, "no room to inflate")
)

func newTestListener(l net.Listener, limits Limits) *Listener {
	return Listen(l, Config{
		Limits:          limits,
		TooManyCallsErr: errTestTooManyCalls,
		NoMemoryErr:     errTestNoMemory,
		Counters:        new(Counters),
	})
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
	lis, err := testkit.NetworkOf(t).Listen("127.0.0.1:0")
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
	s.configureTLS()

	if s.certs != nil {
		// Copy the server's config now, because some tests later replace s.certs to change only the
		// client.
		config := s.certs.server
		opts = append(opts, grpc.Creds(s.Credentials(func() *tls.Config { return config }, s.recordHandshakeError)),
			grpc.ConnectionTimeout(s.handshakeTimeout))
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
			t.Errorf(
				"after Stop, the listener counts %d partial message bytes, %d streams and %d connections, "+
					"want 0 each", p, n, len(s.conns))
		}

		for name, h := range s.hosts {
			if h.connCount != 0 {
				t.Errorf("after Stop, the listener counts %d connections from %s, want 0", h.connCount, name)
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
		s.must(c.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool {
			return seen.WindowIncrementByStream[id] >= int64(announced)
		}))
	}

	s.must(c.Send(id, make([]byte, sent), false))
	testkit.Eventually(s.t, "the server has read the bytes", func() bool {
		return s.partialMessageBytes.Load() >= before+int64(sent) || s.counters.Uploads.Load() > 0
	})
	return id
}

func isClosed(seen *guardtest.ReceivedFrames) bool { return seen.Closed }

func (s *testServer) receivedCallContexts() []context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.callContexts
}
