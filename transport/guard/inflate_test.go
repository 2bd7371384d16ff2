package guard

import (
	"bytes"
	"compress/gzip"
	"errors"
	"strings"
	"testing"

	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	grpcgzip "google.golang.org/grpc/encoding/gzip"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

func gzipped(t testing.TB, b []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if _, err := w.Write(b); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// sendGzipped starts a call, sends a compressed message on it, and returns the stream ID.
func (s *testServer) sendGzipped(c *guardtest.Client, path string, message []byte, last bool) uint32 {
	s.t.Helper()
	id, err := c.OpenStream(path, hpack.HeaderField{Name: "grpc-encoding", Value: "gzip"})
	s.must(err)
	s.must(c.Send(id, append(guardtest.GRPCLengthPrefix(true, len(message)), message...), last))
	return id
}

func (s *testServer) awaitCallStatus(c *guardtest.Client, id uint32) (outcome string) {
	s.t.Helper()
	s.must(c.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool {
		outcome = seen.StreamOutcomes[id]
		return outcome != "" || seen.Closed
	}))
	return outcome
}

func TestCompressedCallsSucceed(t *testing.T) {
	limits := veryHighLimits()
	limits.ProtocolViolationBurst = 3
	limits.ProtocolViolationsPerSecond = 1e-9
	s := startEchoServer(t, limits)
	conn, err := grpc.NewClient("passthrough:///"+s.addr, grpc.WithTransportCredentials(s.credentials()),
		grpc.WithDefaultCallOptions(grpc.UseCompressor(grpcgzip.Name)))
	s.must(err)
	defer func() { s.must(conn.Close()) }()

	for _, size := range []int{0, 1, 100, 1 << 20} {
		for range 5 {
			err := conn.Invoke(s.ctx, "/any.Known/Call", wrapperspb.Bytes(make([]byte, size)),
				new(wrapperspb.BytesValue))
			if err != nil {
				t.Fatalf("gzip call with %d bytes failed: %v", size, err)
			}
		}
	}

	s.must(s.callEcho(100))
}

func TestDecompressedSizeIsLimited(t *testing.T) {
	limits := veryHighLimits()
	limits.MessageBytesMax = 1 << 20
	limits.DecompressedBytesMax = 5 << 19
	s := startEchoServer(t, limits)
	message := func(size int) []byte {
		b, err := proto.Marshal(wrapperspb.Bytes(make([]byte, size)))
		s.must(err)
		return gzipped(t, b)
	}

	c := s.dial()
	if outcome := s.awaitCallStatus(c,
		s.sendGzipped(c, "/any.Known/Call", message(2<<20), true)); outcome !=
		"8 decompressed message exceeds the limit of 1048576 bytes" {
		t.Errorf("gzip call above MessageBytesMax: status = %q, want 8 (ResourceExhausted) with the size limit",
			outcome)
	}

	held := func(want int) {
		t.Helper()
		testkit.Eventually(s.t, "the inflated bytes are accounted for", func() bool {
			s.Listener.mu.Lock()
			defer s.Listener.mu.Unlock()
			return s.decompressedBytes >= want && (want > 0 || s.decompressedBytes == 0)
		})
	}

	held(0)
	// One host may reserve at most half of DecompressedBytesMax. The first large message fits in
	// that half, and a second one from the same host must be rejected.
	first := s.sendGzipped(c, "/any.Known/Hold", message(1<<20-100), true)
	held(1<<20 - 100)
	if outcome := s.awaitCallStatus(c,
		s.sendGzipped(c, "/any.Known/Hold", message(1<<20-100), true)); outcome != "8 no room to inflate" {
		t.Errorf("gzip call above the host's decompression budget: status = %q, want \"8 no room to inflate\"", outcome)
	}

	other, err := s.dialFrom("127.0.0.2")
	s.must(err)
	defer other.Close()

	if outcome := s.awaitCallStatus(other,
		s.sendGzipped(other, "/any.Known/Call", message(1<<19), true)); outcome != "0 " {
		t.Errorf("gzip call from another host: status = %q, want 0 (OK)", outcome)
	}

	s.must(c.Reset(first))
	held(0)
	if outcome := s.awaitCallStatus(c, s.sendGzipped(c, "/any.Known/Call", message(1<<20-100), true)); outcome != "0 " {
		t.Errorf("gzip call after the budget was released: status = %q, want 0 (OK)", outcome)
	}
	if n := s.counters.Inflated.Load(); n != 2 {
		t.Errorf("%d compressed messages rejected, want 2", n)
	}
}

func TestInvalidGzipCountsAsViolation(t *testing.T) {
	good := gzipped(t, []byte("some text"))
	for what, message := range map[string][]byte{"no gzip": make([]byte, 20), "half of it": good[:len(good)/2]} {
		t.Run(what, func(t *testing.T) {
			limits := veryHighLimits()
			limits.ProtocolViolationBurst = 1
			limits.ProtocolViolationsPerSecond = 1e-9
			s := startEchoServer(t, limits)
			c := s.dial()

			// gRPC status 13 is INTERNAL.
			outcome := s.awaitCallStatus(c, s.sendGzipped(c, "/any.Known/Call", message, true))
			if !strings.HasPrefix(outcome, "13 ") {
				t.Errorf("call with invalid gzip data: status = %q, want 13 (Internal)", outcome)
			}

			s.sendGzipped(c, "/any.Known/Call", message, true)
			s.must(c.Await(s.ctx, isClosed))
			s.must(s.dial().Await(s.ctx, isClosed))
		})
	}
}

func FuzzInflate(f *testing.F) {
	f.Add([]byte("some text"), uint16(0))
	f.Add(make([]byte, 70_000), uint16(3))
	f.Fuzz(func(t *testing.T, b []byte, damage uint16) {
		const most = 64 << 10
		for _, packed := range [][]byte{b, gzipped(t, b)} {
			if damage > 0 && len(packed) > 0 {
				packed[int(damage)%len(packed)] ^= byte(damage >> 8)
			}

			room := 0
			out, err := inflate(packed, most, func(n int) bool {
				room += n
				return room <= 2*most
			})
			if len(out) > room || room > 2*most && !errors.Is(err, errInflateNoMemory) ||
				err == nil && len(out) > most {
				t.Fatalf("inflate(%d bytes) = %d bytes, %v with %d reserved, want output within the reservation and "+
					"the limit %d, and errInflateNoMemory if a reservation is denied",
					len(packed), len(out), err, room, most)
			}
		}
	})
}
