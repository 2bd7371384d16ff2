package transport

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// A snapshot transfer must complete although a proxy closes its connection 20 times, each time at a
// random chunk.
func TestSnapshotResumesAfterDisconnects(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(3, 1))
		proxy := listen(t, "127.0.0.1:0")
		t.Cleanup(func() { _ = proxy.Close() })
		var conns disconnectingProxy

		cuts := 0
		next := 1 + random.IntN(8)
		a := &snapshotAssembler{}
		c := newFakeSource(2, 200, 64<<10)
		a.beforeChunk = func(n int) error {
			if n == next && cuts < 20 {
				cuts++
				next += 1 + random.IntN(8)
				conns.closeConnections()
			}
			return nil
		}

		from, to := startSenderAndReceiver(t, a, Config{}, proxy.Addr().String())
		go conns.forward(testkit.NetworkOf(t), proxy, to.Addr().String())
		from.SendSnapshot(2, c)
		if resp := <-c.finalResponse; c.err != nil || !resp.GetSuccess() {
			t.Fatalf("SendSnapshot with repeated disconnects = %v, %v, want success", resp, c.err)
		}

		a.wantComplete(t, c)
		if a.transferStartCount != 1 || cuts != 20 || from.Counters().SnapshotStreamsResumed.Load() < 20 {
			t.Fatalf("transfer had %d starts, %d disconnects and %d resumes, want 1, 20 and at least 20",
				a.transferStartCount, cuts, from.Counters().SnapshotStreamsResumed.Load())
		}
		if sent := from.Counters().SnapshotChunksSent.Load(); sent > 200+20*(streamWindowBytes/(64<<10)+32) {
			t.Fatalf("SnapshotChunksSent = %d for a 200-chunk snapshot, want at most %d",
				sent, 200+20*(streamWindowBytes/(64<<10)+32))
		}
	})
}

// disconnectingProxy is a TCP proxy that can close all of its connections on demand.
type disconnectingProxy struct {
	mu        sync.Mutex
	openConns []net.Conn
}

func (p *disconnectingProxy) closeConnections() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.openConns {
		_ = c.Close() // simulates a network failure
	}
	p.openConns = nil
}

func (p *disconnectingProxy) forward(network testkit.Network, l net.Listener, to string) {
	for {
		near, err := l.Accept()
		if err != nil {
			p.closeConnections()
			return
		}

		far, err := network.Dial(context.Background(), to)
		if err != nil {
			_ = near.Close()
			continue
		}

		p.mu.Lock()
		p.openConns = append(p.openConns, near, far)
		p.mu.Unlock()

		// Closing one side closes the other.
		go func() {
			_, _ = io.Copy(far, near)
			_ = far.Close()
		}()
		go func() {
			_, _ = io.Copy(near, far)
			_ = near.Close()
		}()
	}
}

func TestSnapshotRestartsIfReceiverLostData(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := &snapshotAssembler{}
		c := newFakeSource(4, 20, 10<<10)
		a.beforeChunk = func(n int) error {
			if n == 9 { // simulate a restart that loses the received chunks
				a.data = nil
				return status.Error(codes.Unavailable, "restarted")
			}
			return nil
		}

		from, _ := startSenderAndReceiver(t, a, Config{}, "")
		from.SendSnapshot(2, c)
		if resp := <-c.finalResponse; c.err != nil || !resp.GetSuccess() {
			t.Fatalf("SendSnapshot to a receiver that lost its chunks = %v, %v, want success", resp, c.err)
		}

		a.wantComplete(t, c)
		if a.transferStartCount != 2 {
			t.Fatalf("transfer started %d times, want 2", a.transferStartCount)
		}
	})
}

func TestSnapshotSurvivesLostResponse(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := &snapshotAssembler{}
		c := newFakeSource(5, 3, 10<<10)
		a.beforeChunk = func(n int) error {
			if n == 3 {
				a.data = append(a.data, c.chunks[2]...)
				a.done = true
				return status.Error(codes.Unavailable, "the answer is lost")
			}
			return nil
		}

		from, _ := startSenderAndReceiver(t, a, Config{}, "")
		from.SendSnapshot(2, c)
		if resp := <-c.finalResponse; c.err != nil || !resp.GetSuccess() {
			t.Fatalf("SendSnapshot with a lost final response = %v, %v, want success", resp, c.err)
		}

		a.wantComplete(t, c)
		if n := from.Counters().SnapshotChunksSent.Load(); n != 4 {
			t.Fatalf("SnapshotChunksSent = %d, want 4 (3 chunks and 1 resume query)", n)
		}
	})
}
