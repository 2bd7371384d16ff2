package transport

import (
	"bytes"
	"context"
	"errors"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/internal/lineage"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// fakeSnapshotSource is a SnapshotSource that serves chunks from memory.
type fakeSnapshotSource struct {
	chunks        [][]byte
	finalResponse chan *raftv1.InstallSnapshotResponse // receives the response passed to Ended
	// error passed to Ended; read it only after receiving from finalResponse
	err            error
	endedCallCount atomic.Int32
	chunkErr       error
	group          uint64
}

func newFakeSource(seed uint64, chunks, bytes int) *fakeSnapshotSource {
	c := &fakeSnapshotSource{finalResponse: make(chan *raftv1.InstallSnapshotResponse, 1)}
	random := rand.New(rand.NewPCG(seed, 2))
	for range chunks {
		data := make([]byte, bytes)
		for i := range data {
			data[i] = byte(random.Uint32())
		}
		c.chunks = append(c.chunks, data)
	}
	return c
}

func (c *fakeSnapshotSource) Open() (*raftv1.InstallSnapshotRequest, error) {
	return &raftv1.InstallSnapshotRequest{
		Header:            &raftv1.Header{GroupId: c.group, FromReplica: 1, ToReplica: 2},
		Term:              5,
		LeaderId:          1,
		LastIncludedIndex: 100,
		LastIncludedTerm:  4,
		ConfState:         &raftv1.ConfState{Voters: []uint64{1, 2, 3}},
		SnapshotId:        9,
	}, nil
}

func (c *fakeSnapshotSource) Chunk(i int) ([]byte, bool, error) {
	return c.chunks[i], i == len(c.chunks)-1, c.chunkErr
}

func (c *fakeSnapshotSource) Ended(resp *raftv1.InstallSnapshotResponse, err error) {
	c.err = err
	if c.endedCallCount.Add(1) > 1 {
		panic("a snapshot ended twice")
	}
	c.finalResponse <- resp
}

func (c *fakeSnapshotSource) allBytes() []byte { return bytes.Join(c.chunks, nil) }

// snapshotAssembler receives a snapshot as a replica does. It verifies checksums, and responds to
// an out-of-order chunk with the offset that it expects.
type snapshotAssembler struct {
	mu                 sync.Mutex
	data               []byte
	transferStartCount int
	done               bool
	chunkCount         int
	// beforeChunk is called for each chunk. If it returns an error, the chunk is discarded and the
	// stream ends.
	beforeChunk func(n int) error
}

func (a *snapshotAssembler) handleChunk(req *raftv1.InstallSnapshotRequest) (*raftv1.InstallSnapshotResponse, error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if crc32.Checksum(req.GetData(), crc32cTable) != req.GetChecksum() {
		return nil, status.Error(codes.DataLoss, "checksum")
	}

	a.chunkCount++
	if a.beforeChunk != nil {
		if err := a.beforeChunk(a.chunkCount); err != nil {
			return nil, err
		}
	}

	if a.done {
		return &raftv1.InstallSnapshotResponse{Term: 5, Success: true, MatchIndex: 100}, nil
	}
	if req.GetOffset() == 0 {
		a.data = nil
		a.transferStartCount++
	}
	if req.GetOffset() != uint64(len(a.data)) {
		return &raftv1.InstallSnapshotResponse{Term: 5, NextOffset: uint64(len(a.data))}, nil
	}

	a.data = append(a.data, req.GetData()...)
	a.done = req.GetDone()
	if a.done {
		return &raftv1.InstallSnapshotResponse{Term: 5, Success: true, MatchIndex: 100}, nil
	}
	return nil, nil
}

// OnSnapshotChunk implements SnapshotChunkReceiver.
func (a *snapshotAssembler) OnSnapshotChunk(
	_ uint64, req *raftv1.InstallSnapshotRequest, reply func(*raftv1.InstallSnapshotResponse, error),
) {
	reply(a.handleChunk(req))
}

func (a *snapshotAssembler) wantComplete(t *testing.T, c *fakeSnapshotSource) {
	t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	if !bytes.Equal(a.data, c.allBytes()) {
		t.Fatalf("received snapshot (%d bytes) differs from the one sent (%d bytes)", len(a.data), len(c.allBytes()))
	}
}

// startSenderAndReceiver starts a node that sends snapshots and a node that receives them. The
// sender connects to addr, or directly to the receiver if addr is empty.
func startSenderAndReceiver(t *testing.T, a *snapshotAssembler, cfg Config, addr string) (from, to *testNode) {
	t.Helper()
	from = newStartedNode(t, testIdentity(1, 1, "a"), cfg)
	to = newUnstartedNode(t, Config{})
	to.rpc = &fakeRPC{onChunk: a.handleChunk}
	to.start(t, testIdentity(2, 1, "b"))
	if addr == "" {
		addr = to.Addr().String()
	}

	from.setOnlyPeer(2, addr)
	return from, to
}

func TestSnapshotToIPv6AddressWithZone(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		const addr = "[fe80::1%eth0]:7081"
		a := &snapshotAssembler{}
		c := newFakeSource(1, 2, 1<<10)
		to := newUnstartedNode(t, Config{})
		to.rpc = &fakeRPC{onChunk: a.handleChunk}
		to.start(t, testIdentity(2, 1, "b"))

		from := newStartedNode(t, testIdentity(1, 1, "a"), Config{
			Dial: func(ctx context.Context, dialled string) (net.Conn, error) {
				if dialled != addr {
					return nil, errors.New("no such host")
				}
				return testkit.NetworkOf(t).Dial(ctx, to.Addr().String())
			},
		})

		from.setOnlyPeer(2, addr)
		from.SendSnapshot(2, c)
		if resp := <-c.finalResponse; c.err != nil || !resp.GetSuccess() {
			t.Fatalf("SendSnapshot to %s = %v, %v, want success", addr, resp, c.err)
		}
	})
}

func TestSnapshotArrivesComplete(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := &snapshotAssembler{}
		c := newFakeSource(1, 5, 100<<10)
		from, to := startSenderAndReceiver(t, a, Config{}, "")
		from.SendSnapshot(2, c)
		if resp := <-c.finalResponse; c.err != nil || !resp.GetSuccess() || resp.GetMatchIndex() != 100 {
			t.Fatalf("SendSnapshot = %v, %v, want success with match index 100", resp, c.err)
		}

		a.wantComplete(t, c)
		if n := to.Counters().SnapshotChunksReceived.Load(); n != 5 {
			t.Errorf("SnapshotChunksReceived = %d, want 5", n)
		}
	})
}

func TestSnapshotStopsOnPermanentError(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		for _, code := range []codes.Code{
			codes.NotFound, codes.InvalidArgument, codes.FailedPrecondition, codes.ResourceExhausted,
		} {
			a := &snapshotAssembler{}
			c := newFakeSource(6, 3, 1<<10)
			a.beforeChunk = func(int) error { return status.Error(code, "planted") }
			from, _ := startSenderAndReceiver(t, a, Config{}, "")
			from.SendSnapshot(2, c)
			if resp := <-c.finalResponse; resp != nil || status.Code(c.err) != code {
				t.Errorf("SendSnapshot = %v, %v, want nil and the receiver's code %v", resp, c.err, code)
			}
			if n := from.Counters().SnapshotStreamsResumed.Load(); n != 0 {
				t.Errorf("SnapshotStreamsResumed after permanent error %v = %d, want 0", code, n)
			}
		}
	})
}

func TestSnapshotGivesUpWithoutProgress(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := &snapshotAssembler{}
		c := newFakeSource(7, 3, 1<<10)
		a.beforeChunk = func(n int) error { return status.Error(codes.DataLoss, "planted") }
		from, _ := startSenderAndReceiver(t, a, Config{}, "")
		from.SendSnapshot(2, c)
		if resp := <-c.finalResponse; resp != nil || status.Code(c.err) != codes.DataLoss {
			t.Fatalf("SendSnapshot with every chunk rejected = %v, %v, want nil, DataLoss", resp, c.err)
		}
		if n := from.Counters().SnapshotStreamsResumed.Load(); n != snapshotRetriesMax {
			t.Fatalf("SnapshotStreamsResumed = %d, want %d", n, snapshotRetriesMax)
		}
	})
}

func TestSnapshotEndsOnSourceError(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := &snapshotAssembler{}
		c := newFakeSource(8, 3, 1<<10)
		c.chunkErr = errors.New("planted")
		from, _ := startSenderAndReceiver(t, a, Config{}, "")
		from.SendSnapshot(2, c)
		if resp := <-c.finalResponse; resp != nil || !errors.Is(c.err, c.chunkErr) {
			t.Fatalf("SendSnapshot with a failing source = %v, %v, want nil, %v", resp, c.err, c.chunkErr)
		}
	})
}

func TestSnapshotConcurrencyLimits(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		release := make(chan struct{})
		arrived := make(chan struct{}, 10)
		a := &snapshotAssembler{}
		block := func(*raftv1.InstallSnapshotRequest) (*raftv1.InstallSnapshotResponse, error) {
			arrived <- struct{}{}
			<-release
			return &raftv1.InstallSnapshotResponse{Term: 5, Success: true}, nil
		}

		from, to := startSenderAndReceiver(t, a, Config{ConcurrentSnapshotsMax: 6}, "")
		to.rpc.onChunk = block
		to.Transport.cfg.ConcurrentSnapshotsMax = 4
		var all []*fakeSnapshotSource

		for i := range 4 {
			all = append(all, newFakeSource(uint64(i), 1, 10))
			all[i].group = uint64(i)
			from.SendSnapshot(2, all[i])
			<-arrived
		}

		fifth := newFakeSource(9, 1, 10)
		fifth.group = 5
		from.SendSnapshot(2, fifth)
		<-fifth.finalResponse
		if status.Code(fifth.err) != codes.ResourceExhausted {
			t.Errorf("SendSnapshot above the receiver's limit of 4 = %v, want ResourceExhausted", fifth.err)
		}

		other := newStartedNode(t, testIdentity(3, 1, "c"), Config{ConcurrentSnapshotsMax: 1})
		other.SetPeers(map[uint64]string{2: to.Addr().String()})
		one := newFakeSource(10, 1, 10)
		two := newFakeSource(11, 1, 10)
		other.Transport.mu.Lock()
		other.Transport.outgoingSnapshots = []*outgoingSnapshot{{}}
		other.Transport.mu.Unlock()

		other.SendSnapshot(2, two)
		<-two.finalResponse
		if !errors.Is(two.err, ErrTooManySnapshots) {
			t.Errorf("SendSnapshot above the sender's limit of 1 = %v, want ErrTooManySnapshots", two.err)
		}

		other.Transport.mu.Lock()
		other.Transport.outgoingSnapshots = nil
		other.Transport.mu.Unlock()

		close(release)
		for _, c := range all {
			if resp := <-c.finalResponse; !resp.GetSuccess() {
				t.Errorf("SendSnapshot within the concurrency limit = %v, %v, want success", resp, c.err)
			}
		}

		other.SendSnapshot(2, one)
		if resp := <-one.finalResponse; !resp.GetSuccess() {
			t.Errorf("SendSnapshot after the other transfers finished = %v, %v, want success", resp, one.err)
		}

		unknown := newFakeSource(12, 1, 10)
		other.SendSnapshot(99, unknown)
		<-unknown.finalResponse
		if !errors.Is(unknown.err, ErrUnknownNode) {
			t.Errorf("SendSnapshot(node 99) = %v, want ErrUnknownNode", unknown.err)
		}
	})
}

func TestCloseEndsSnapshotTransfers(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		arrived := make(chan struct{}, 10)
		a := &snapshotAssembler{}
		c := newFakeSource(1, 10, 10)
		from, to := startSenderAndReceiver(t, a, Config{}, "")
		block := make(chan struct{})
		to.rpc.onChunk = func(*raftv1.InstallSnapshotRequest) (*raftv1.InstallSnapshotResponse, error) {
			arrived <- struct{}{}
			<-block
			return nil, nil
		}

		from.SendSnapshot(2, c)
		<-arrived
		if err := from.Close(); err != nil {
			t.Fatal(err)
		}

		<-c.finalResponse
		if c.err == nil {
			t.Fatal("SendSnapshot interrupted by Close ended with a nil error, want an error")
		}

		close(block)
		late := newFakeSource(2, 1, 10)
		from.SendSnapshot(2, late)
		<-late.finalResponse
		if !errors.Is(late.err, ErrClosed) {
			t.Fatalf("SendSnapshot after Close = %v, want ErrClosed", late.err)
		}
	})
}

func TestSnapshotStallTimeoutOnBothSides(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newUnstartedNode(t, Config{SnapshotStallTimeout: 20 * time.Millisecond})
		n.start(t, testIdentity(2, 1, "b"))
		stream, err := newRaftGRPCClient(t, n).InstallSnapshot(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		err = stream.RecvMsg(&raftv1.InstallSnapshotResponse{})
		wantCode(t, err, codes.DeadlineExceeded)

		release := make(chan struct{})
		a := &snapshotAssembler{}
		c := newFakeSource(1, 1, 10)
		from, to := startSenderAndReceiver(t, a, Config{SnapshotStallTimeout: 5 * time.Millisecond}, "")
		to.rpc.onChunk = func(*raftv1.InstallSnapshotRequest) (*raftv1.InstallSnapshotResponse, error) {
			<-release
			return nil, errors.New("planted")
		}
		from.SendSnapshot(2, c)
		<-c.finalResponse
		close(release)
		if c.err == nil {
			t.Fatal("SendSnapshot to a stalled receiver ended with a nil error, want an error")
		}
	})
}

func TestSnapshotValidatesRequestHeaders(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := &snapshotAssembler{}
		_, to := startSenderAndReceiver(t, a, Config{}, "")
		for name, row := range map[string]struct {
			id   Identity
			code codes.Code
		}{
			"another cluster": {
				Identity{ClusterID: "other", NodeID: 1, BootHistory: testIdentity(1, 1, "a").BootHistory},
				codes.FailedPrecondition,
			},
			"no start number": {
				Identity{
					ClusterID:   "cluster-a",
					NodeID:      1,
					BootHistory: lineage.Start{ID: testIdentity(1, 1, "a").BootHistory.ID},
				},
				codes.InvalidArgument,
			},
		} {
			stream, err := newRaftGRPCClient(t, to).InstallSnapshot(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if err := stream.Send(&raftv1.InstallSnapshotRequest{Header: row.id.header()}); err != nil {
				t.Fatal(err)
			}

			_, err = stream.CloseAndRecv()
			if status.Code(err) != row.code {
				t.Errorf("%s: InstallSnapshot = %v, want %v", name, err, row.code)
			}
		}

		id := testIdentity(7, 1, "z")
		stream, err := newRaftGRPCClient(t, to).InstallSnapshot(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		for _, node := range []uint64{7, 8} {
			id.NodeID = node
			err := stream.Send(&raftv1.InstallSnapshotRequest{Header: id.header()})
			if err != nil && !errors.Is(err, io.EOF) {
				t.Fatalf("Send on the InstallSnapshot stream = %v, want nil or EOF", err)
			}
		}

		if _, err := stream.CloseAndRecv(); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("InstallSnapshot with two node IDs in one stream = %v, want FailedPrecondition", err)
		}

		stream, err = newRaftGRPCClient(t, to).InstallSnapshot(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := stream.CloseAndRecv(); status.Code(err) != codes.InvalidArgument {
			t.Errorf("InstallSnapshot with an empty stream = %v, want InvalidArgument", err)
		}
	})
}

func TestRateLimiterDelaysCallers(t *testing.T) {
	p := &RateLimiter{BytesPerSecond: 1 << 20}
	began := time.Now()
	var passed atomic.Int64
	var all sync.WaitGroup

	for range 4 {
		all.Go(func() {
			for range 8 {
				if err := p.Wait(t.Context(), 4<<10); err != nil {
					t.Error(err)
				}

				// Check that the n bytes so far did not pass faster than 1 MiB/s. Allow 4 KiB of
				// slack for each of the 4 goroutines, because a call waits only for the bytes of
				// earlier calls, not for its own.
				if n := passed.Add(4 << 10); time.Since(began) < time.Duration(n-4*4<<10)*time.Second/(1<<20) {
					t.Errorf("rate limiter passed %d bytes in %v, want at most 1 MiB/s", n, time.Since(began))
				}
			}
		})
	}

	all.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := p.Wait(ctx, 1<<30); !errors.Is(err, context.Canceled) {
		t.Errorf("Wait(canceled context, 1 GiB) = %v, want context.Canceled", err)
	}
	if err := p.Wait(ctx, 1); !errors.Is(err, context.Canceled) {
		t.Errorf("Wait(canceled context, 1 byte) after requesting 1 GiB = %v, want context.Canceled", err)
	}
}
