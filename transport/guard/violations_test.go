package guard

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

// testService has one unary and two streaming methods. The method Hold keeps its first message in
// memory until the client cancels the call.
var testService = grpc.ServiceDesc{
	ServiceName: "any.Known",
	HandlerType: (*any)(nil),
	Methods: []grpc.MethodDesc{{
		MethodName: "Call",
		Handler: func(_ any, _ context.Context, dec func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			m := new(wrapperspb.BytesValue)
			return m, dec(m)
		},
	}},
	Streams: []grpc.StreamDesc{
		{
			StreamName:    "Stream",
			ClientStreams: true,
			ServerStreams: true,
			Handler: func(_ any, stream grpc.ServerStream) error {
				for {
					if err := stream.RecvMsg(new(wrapperspb.BytesValue)); errors.Is(err, io.EOF) {
						return nil
					} else if err != nil {
						return err
					}
				}
			},
		},
		{StreamName: "Hold", ServerStreams: true, Handler: func(_ any, stream grpc.ServerStream) error {
			err := stream.RecvMsg(new(wrapperspb.BytesValue))
			if err == nil {
				<-stream.Context().Done()
			}
			return err
		}},
	},
}

// callAndCheckStatus calls path with a valid message if validMessage is true, and otherwise with an
// undecodable one. It checks the resulting status.
func (s *testServer) callAndCheckStatus(c *guardtest.Client, path string, validMessage bool) {
	s.t.Helper()
	id, err := c.OpenStream(path)
	s.must(err)

	// gRPC status 13 is INTERNAL
	message := []byte{0xff}
	status := "13 "
	if validMessage {
		message, status = nil, "0 "
	}

	// Ignore a Send error: it means that the server closed the connection, and then Await returns
	// too.
	_ = c.Send(id, append(guardtest.GRPCLengthPrefix(false, len(message)), message...), true)
	s.must(c.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool {
		if end, ok := seen.StreamOutcomes[id]; ok && !strings.HasPrefix(end, status) {
			s.t.Errorf("call to %s: status = %q, want prefix %q", path, end, status)
		}
		return seen.Closed || seen.StreamOutcomes[id] != ""
	}))
}

func TestViolationLimitBlocksHost(t *testing.T) {
	t.Parallel()
	endless := make([]hpack.HeaderField, 700)
	for i := range endless {
		// Sensitive keeps HPACK from compressing the repeated field, so the encoded headers are
		// really large.
		endless[i] = hpack.HeaderField{Name: "x-many", Value: strings.Repeat("x", 100), Sensitive: true}
	}

	for name, offend := range map[string]func(*testServer, *guardtest.Client){
		"no message": func(s *testServer, c *guardtest.Client) {
			s.callAndCheckStatus(c, "/any.Known/Call", false)
		},
		"no message, in a stream": func(s *testServer, c *guardtest.Client) {
			s.callAndCheckStatus(c, "/any.Known/Stream", false)
		},
		"headers without an end": func(s *testServer, c *guardtest.Client) {
			// The server may close the connection during the write.
			_, _ = c.OpenStream(testMethod, endless...)
			s.must(c.Await(s.ctx, isClosed))
		},
		"pings": func(s *testServer, c *guardtest.Client) {
			for range 5 {
				_ = c.Ping() // the server may already have closed the connection
			}
			s.must(c.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool {
				return seen.Closed && strings.HasPrefix(seen.GoAwayReason, "ENHANCE_YOUR_CALM")
			}))
		},
		"what is not taken": func(s *testServer, c *guardtest.Client) {
			before := len(s.receivedCallContexts())
			s.sendPartialMessage(c, 1000, 500)
			testkit.Eventually(s.t, "the call arrives", func() bool {
				return len(s.receivedCallContexts()) == before+1
			})
			CloseConnection(s.receivedCallContexts()[before])
			s.must(c.Await(s.ctx, isClosed))
		},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				limits := veryHighLimits()
				limits.ProtocolViolationBurst = 3
				limits.ProtocolViolationsPerSecond = 1e-9
				s := startEchoServer(t, limits)
				first := s.dial()
				for range 3 {
					offend(s, s.dial())
				}

				// The client can receive the error before the server has recorded the violation.
				testkit.Eventually(t, "three violations are recorded", func() bool {
					s.Listener.mu.Lock()
					defer s.Listener.mu.Unlock()
					return s.hosts["127.0.0.1"].violationBucket.tokens < 1
				})

				s.callAndCheckStatus(first, "/any.Known/Call", true)
				// The host has used exactly its ProtocolViolationBurst of 3, so it may still open a new
				// connection.
				s.callAndCheckStatus(s.dial(), "/any.Known/Stream", true)

				last := s.dial()
				offend(s, last)
				s.must(last.Await(s.ctx, isClosed))
				s.must(s.dial().Await(s.ctx, isClosed))
				if n := s.counters.Offences.Load(); n == 0 {
					t.Error("Offences counter = 0 after too many protocol violations, want at least 1")
				}

				s.callAndCheckStatus(first, "/any.Known/Call", true) // existing connections keep working
				other, err := s.dialFrom("127.0.0.2")
				s.must(err)
				defer other.Close()
				s.callAndCheckStatus(other, "/any.Known/Call", true)
			})
		})
	}
}

func TestPartialMessageEvictionCountsAsViolation(t *testing.T) {
	limits := veryHighLimits()
	// Each partial message below counts as 1,061 bytes: 800 of data, the 5-byte prefix, and 128 of
	// overhead for each of its 2 frames. Only one such message fits within the limit.
	limits.PartialMessageBytesMax = 2000
	limits.ProtocolViolationBurst = 1
	limits.ProtocolViolationsPerSecond = 1e-9

	s := startEchoServer(t, limits)
	first := s.dial()
	second := s.dial()
	s.sendPartialMessage(first, 4000, 800)

	// This second message exceeds the memory limit, so the server must close the first connection.
	s.sendPartialMessage(second, 4000, 800)
	s.must(first.Await(s.ctx, isClosed))
	third := s.dial()
	s.sendPartialMessage(third, 4000, 800)
	s.must(second.Await(s.ctx, isClosed))
	s.must(s.dial().Await(s.ctx, isClosed))
}
