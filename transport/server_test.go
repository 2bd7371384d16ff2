package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

func newRaftGRPCClient(t *testing.T, n *testNode) raftv1.RaftServiceClient {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+n.Addr().String(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), withTestDialer(t))
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
	})
	return raftv1.NewRaftServiceClient(conn)
}

func wantCode(t *testing.T, err error, want codes.Code) {
	t.Helper()
	if status.Code(err) != want {
		t.Errorf("RPC returned %v, want code %v", err, want)
	}
}

// openExchange opens a raw Exchange stream, sends the messages, and returns the first response.
func openExchange(
	t *testing.T, c raftv1.RaftServiceClient, ms ...*raftv1.ExchangeRequest,
) (stream exchangeClient, response *raftv1.ExchangeResponse, err error) {
	t.Helper()
	stream, err = c.Exchange(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	for _, m := range ms {
		if err := stream.Send(m); err != nil && !errors.Is(err, io.EOF) {
			t.Fatalf("Send on the Exchange stream = %v, want nil or EOF", err)
		}
	}

	response, err = stream.Recv()
	return stream, response, err
}

func handshakeMessage(h *raftv1.Handshake) *raftv1.ExchangeRequest {
	return &raftv1.ExchangeRequest{Message: &raftv1.ExchangeRequest_Handshake{Handshake: h}}
}

func frameMessage(f *raftv1.Frame) *raftv1.ExchangeRequest {
	return &raftv1.ExchangeRequest{Message: &raftv1.ExchangeRequest_Frame{Frame: f}}
}

func TestServerServesOnlyProbeBeforeStart(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newUnstartedNode(t, Config{})
		resp, err := Probe(t.Context(), n.Addr().String(), nil, withTestDialer(t))
		if err != nil || resp.GetState() != raftv1.StoreState_STORE_STATE_EMPTY {
			t.Fatalf("Probe before Start = %v, %v, want STORE_STATE_EMPTY", resp, err)
		}

		c := newRaftGRPCClient(t, n)
		_, err = c.AppendEntries(t.Context(), &raftv1.AppendEntriesRequest{})
		wantCode(t, err, codes.Unavailable)
		_, err = c.RequestVote(t.Context(), &raftv1.RequestVoteRequest{})
		wantCode(t, err, codes.Unavailable)
		_, _, err = openExchange(t, c, handshakeMessage(handshakeFrom(testIdentity(2, 1, "b"), nil)))
		wantCode(t, err, codes.Unavailable)
	})
}

// This test uses a real socket, to cover the default dialer.
func TestProbeOfClosedPortIsUnavailable(t *testing.T) {
	_, err := Probe(t.Context(), testkit.ReserveAddr(t), nil)
	if err == nil || status.Code(errors.Unwrap(err)) != codes.Unavailable {
		t.Fatalf("Probe(closed port) = %v, want Unavailable", err)
	}
}

func TestExchangeEndsOnRejectedHandshake(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newStartedNode(t, testIdentity(1, 1, "a"), Config{LookupNode: lookupOnlyNode3})
		c := newRaftGRPCClient(t, n)
		if _, answer, err := openExchange(t, c,
			handshakeMessage(handshakeFrom(testIdentity(2, 5, "b"), nil))); err != nil ||
			answer.GetHandshake().GetStoreId() != "store-1" {
			t.Fatalf("Exchange with a valid handshake = %v, %v, want a handshake from store-1", answer, err)
		}

		for _, r := range refusedHandshakes {
			testkit.Step(t, r.name, func(t *testing.T) {
				before := n.Counters().RejectionCount(r.want)
				frame := &raftv1.Frame{
					Header:    r.h.GetHeader(),
					Envelopes: []*raftv1.Envelope{newEnvelope(typeVote, 1, 1, 0)},
				}
				_, _, err := openExchange(t, c, handshakeMessage(r.h), frameMessage(frame))
				wantCode(t, err, errorStatusMappings[errorStatusMappingIndex(r.want)].code)
				if got := n.Counters().RejectionCount(r.want); got != before+1 {
					t.Errorf("RejectionCount(%v) = %d, want %d", r.want, got, before+1)
				}
			})
		}

		if got := n.envelopes(); len(got) != 0 {
			t.Errorf("envelopes delivered after rejected handshakes = %v, want none", got)
		}
	})
}

func TestExchangeEndsOnInvalidMessage(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		id := testIdentity(2, 1, "b")
		foreign := id.header()
		foreign.StartNumber++
		for _, c := range []struct {
			name string
			m    *raftv1.ExchangeRequest
			want codes.Code
		}{
			{"a frame with another incarnation's header",
				frameMessage(&raftv1.Frame{Header: foreign}), codes.FailedPrecondition},
			{"a frame without header", frameMessage(&raftv1.Frame{}), codes.FailedPrecondition},
			{"a second handshake", handshakeMessage(handshakeFrom(id, nil)), codes.InvalidArgument},
			{"nothing", &raftv1.ExchangeRequest{}, codes.InvalidArgument},
		} {
			testkit.Step(t, c.name, func(t *testing.T) {
				n := newStartedNode(t, testIdentity(1, 1, "a"), Config{})
				stream, _, err := openExchange(t, newRaftGRPCClient(t, n), handshakeMessage(handshakeFrom(id, nil)),
					c.m)
				for err == nil {
					_, err = stream.Recv()
				}
				wantCode(t, err, c.want)
			})
		}

		n := newStartedNode(t, testIdentity(1, 1, "a"), Config{})
		_, _, err := openExchange(t, newRaftGRPCClient(t, n), frameMessage(&raftv1.Frame{Header: id.header()}))
		wantCode(t, err, codes.InvalidArgument)
	})
}

func TestExchangeHandshakeTimeout(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newStartedNode(t, testIdentity(1, 1, "a"), Config{HandshakeTimeout: time.Nanosecond})
		// HandshakeTimeout also sets gRPC's connection timeout, and no real connection could be opened
		// in 1 ns. Call awaitHandshake directly with a fake stream instead.
		x := &inboundStream{t: n.Transport, localNode: n.localNode.Load()}
		stream := &blockingStream{ctx: t.Context(), unblock: make(chan struct{})}
		_, err := x.awaitHandshake(stream)
		close(stream.unblock)
		if !errors.Is(err, ErrHandshakeTimeout) {
			t.Fatalf("awaitHandshake on a stalled stream = %v, want ErrHandshakeTimeout", err)
		}
	})
}

// blockingStream is a stream whose Recv blocks until unblock is closed.
type blockingStream struct {
	exchangeServer
	ctx     context.Context
	unblock chan struct{}
}

func (s *blockingStream) Context() context.Context { return s.ctx }

func (s *blockingStream) Recv() (*raftv1.ExchangeRequest, error) {
	<-s.unblock
	return nil, io.EOF
}

func TestExchangeSupersedesOlderStream(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newStartedNode(t, testIdentity(1, 1, "a"), Config{})
		c := newRaftGRPCClient(t, n)
		first, _, err := openExchange(t, c, handshakeMessage(handshakeFrom(testIdentity(2, 5, "b"), nil)))
		if err != nil {
			t.Fatal(err)
		}

		again, _, err := openExchange(t, c, handshakeMessage(handshakeFrom(testIdentity(2, 6, "c"), nil)))
		if err != nil {
			t.Fatal(err)
		}

		_, err = first.Recv()
		wantCode(t, err, codes.Aborted)
		id := testIdentity(2, 6, "c")
		if err := again.Send(frameMessage(&raftv1.Frame{
			Header:    id.header(),
			Envelopes: []*raftv1.Envelope{newEnvelope(typeVote, 1, 7, 0)},
		})); err != nil {
			t.Fatal(err)
		}

		testkit.Eventually(t, "the envelope arrives", func() bool { return len(n.envelopes()) == 1 })
	})
}

func TestUnaryCallRejectsSecondNodeProcess(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newStartedNode(t, testIdentity(1, 1, "a"), Config{LookupNode: lookupOnlyNode3})
		c := newRaftGRPCClient(t, n)
		if _, _, err := openExchange(t, c, handshakeMessage(handshakeFrom(testIdentity(2, 5, "b"), nil))); err != nil {
			t.Fatal(err)
		}

		header := func(node, start uint64, boot string) *raftv1.Header {
			id := testIdentity(node, start, boot)
			return id.header()
		}

		for _, call := range []struct {
			name string
			h    *raftv1.Header
			want codes.Code
		}{
			{"the incarnation that holds the Exchange", header(2, 5, "b"), codes.OK},
			{"a later one", header(2, 6, "c"), codes.Aborted},
			{"an earlier one", header(2, 4, "a"), codes.Aborted},
			{"a node without Exchange", header(4, 1, "d"), codes.OK},
			{"an incarnation older than registered", header(3, 7, "d"), codes.FailedPrecondition},
			{"this node itself", header(1, 1, "a"), codes.FailedPrecondition},
			{"no header", nil, codes.InvalidArgument},
		} {
			testkit.Step(t, call.name, func(t *testing.T) {
				_, err := c.AppendEntries(t.Context(), &raftv1.AppendEntriesRequest{Header: call.h, Term: 1})
				wantCode(t, err, call.want)
				_, err = c.RequestVote(t.Context(), &raftv1.RequestVoteRequest{Header: call.h, Term: 1})
				wantCode(t, err, call.want)
			})
		}

		if got := n.Counters().UnaryRPCsAccepted.Load(); got != 4 {
			t.Errorf("UnaryRPCsAccepted = %d, want 4", got)
		}
	})
}

func TestExchangeRejectsOversizedFrame(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newStartedNode(t, testIdentity(1, 1, "a"), Config{EnvelopeBytesMax: bulkEnvelopeBytesMin})
		id := testIdentity(2, 1, "b")
		f := &raftv1.Frame{Header: id.header(), Envelopes: []*raftv1.Envelope{newEnvelope(typeAppend, 1, 1, 2<<20)}}
		stream, _, err := openExchange(t, newRaftGRPCClient(t, n), handshakeMessage(handshakeFrom(id, nil)),
			frameMessage(f))
		for err == nil {
			_, err = stream.Recv()
		}
		wantCode(t, err, codes.ResourceExhausted)
	})
}

func TestServerLimitsConnectionsPerHost(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newStartedNode(t, testIdentity(1, 1, "a"), Config{})
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second) // only guards against a hang
		defer cancel()

		dial := func(from string) *guardtest.Client {
			conn, err := testkit.NetworkOf(t).From(from).Dial(ctx, n.Addr().String())
			testkit.Must(t, err)

			c := guardtest.NewClient(conn)
			// Ignore the error: the server may have closed the connection for exceeding the limit.
			t.Cleanup(func() { _ = c.Close() })
			return c
		}

		answered := func(s *guardtest.ReceivedFrames) bool { return s.PingAckCount == 1 }
		var open []*guardtest.Client
		for range connectionsPerHostMax {
			open = append(open, dial("127.0.0.2"))
		}

		for i, c := range append(open, dial("127.0.0.1")) {
			if err := errors.Join(c.Ping(), c.Await(ctx, answered)); err != nil {
				t.Fatalf("ping on connection %d, within the per-host limit, failed: %v", i, err)
			}
		}

		if err := dial("127.0.0.2").Await(ctx, func(s *guardtest.ReceivedFrames) bool { return s.Closed }); err != nil {
			t.Fatalf("connection above the per-host limit was not closed: %v", err)
		}
		if got := n.Counters().ListenerRejections.Connections.Load(); got != 1 {
			t.Errorf("%d connections refused, want 1", got)
		}
	})
}

// warningCounter is a log handler that counts the records at warning level or above.
type warningCounter struct {
	slog.Handler
	n atomic.Int64
}

func (w *warningCounter) Enabled(context.Context, slog.Level) bool { return true }

func (w *warningCounter) Handle(_ context.Context, r slog.Record) error {
	if r.Level >= slog.LevelWarn {
		w.n.Add(1)
	}
	return nil
}

func TestRejectionWarningsAreRateLimited(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		w := &warningCounter{Handler: slog.DiscardHandler}
		n := newUnstartedNode(t, Config{Logger: slog.New(w)})
		began := time.Now()
		for i := range 1000 {
			n.logRejectedHandshake(2, fmt.Errorf("reason %d", i))
		}

		if most := 1 + int64(time.Since(began)/handshakeWarningInterval); w.n.Load() < 1 || w.n.Load() > most {
			t.Errorf("1000 rejected handshakes logged %d warnings, want 1 to %d", w.n.Load(), most)
		}
	})
}

func TestExchangeLimitsUnknownPeers(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newStartedNode(t, testIdentity(1, 1, "a"), Config{LookupNode: lookupOnlyNode3})
		c := newRaftGRPCClient(t, n)
		shake := func(node uint64) (end func(), err error) {
			ctx, cancel := context.WithCancel(t.Context())
			t.Cleanup(cancel)
			stream, err := c.Exchange(ctx)
			if err == nil {
				err = stream.Send(handshakeMessage(withEarlierBootIDs(handshakeFrom(testIdentity(node, 9, "c"), nil),
					"b")))
			}
			if err == nil {
				_, err = stream.Recv()
			}
			return cancel, err
		}

		var last func()
		for node := range uint64(unknownPeersMax) {
			end, err := shake(100 + node)
			if err != nil {
				t.Fatalf("handshake of unknown peer %d, within unknownPeersMax, failed: %v", node, err)
			}
			last = end
			if node+1 == streamsPerConnMax/2 {
				c = newRaftGRPCClient(t, n) // use a new connection to stay within streamsPerConnMax
			}
		}

		c = newRaftGRPCClient(t, n)
		_, err := shake(99)
		wantCode(t, err, codes.ResourceExhausted)
		if _, err := shake(3); err != nil {
			t.Errorf("handshake of a registered node at unknownPeersMax failed: %v", err)
		}

		last()
		testkit.Eventually(t, "a handshake is accepted", func() bool {
			_, err := shake(99)
			return err == nil
		})

		seen := n.localNode.Load().peerIdentities
		seen.mu.Lock()
		defer seen.mu.Unlock()

		if len(seen.lastIdentityByNode) != unknownPeersMax+1 {
			t.Errorf("%d peer identities are tracked, want only the %d connected peers",
				len(seen.lastIdentityByNode), unknownPeersMax+1)
		}
	})
}

func TestPeerLimitsMatchDocs(t *testing.T) {
	page, err := os.ReadFile("../docs/limits.md")
	if err != nil {
		t.Fatal(err)
	}

	row := fmt.Sprintf("\n| Connections to the peer address | %d, %d per host |", connectionsMax, connectionsPerHostMax)
	if !strings.Contains(string(page), row) {
		t.Errorf("docs/limits.md lacks the row %s", row)
	}
}
