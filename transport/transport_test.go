package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// recordingReceiver is a Receiver that records every call.
type recordingReceiver struct {
	mu               sync.Mutex
	frames           []receivedFrame
	lostGroupsByNode map[uint64][]uint64
	exitedNodeIDs    []uint64
}

type receivedFrame struct {
	from  uint64
	frame *raftv1.Frame
}

func (r *recordingReceiver) Frame(from uint64, f *raftv1.Frame) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.frames = append(r.frames, receivedFrame{from, f})
}

func (r *recordingReceiver) Lost(node uint64, groups []uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lostGroupsByNode == nil {
		r.lostGroupsByNode = make(map[uint64][]uint64)
	}
	r.lostGroupsByNode[node] = append(r.lostGroupsByNode[node], groups...)
}

func (r *recordingReceiver) Gone(node uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.exitedNodeIDs = append(r.exitedNodeIDs, node)
}

func (r *recordingReceiver) exitedNodes() []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.exitedNodeIDs)
}

func (r *recordingReceiver) envelopes() []*raftv1.Envelope {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []*raftv1.Envelope
	for _, f := range r.frames {
		all = append(all, f.frame.GetEnvelopes()...)
	}
	return all
}

func (r *recordingReceiver) controlMessageCount() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for _, f := range r.frames {
		n += len(f.frame.GetControls())
	}
	return n
}

func (r *recordingReceiver) lostGroupsFor(node uint64) []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]uint64(nil), r.lostGroupsByNode[node]...)
}

// testNode is a Transport with its recordingReceiver and its RPC handler.
type testNode struct {
	*Transport
	recordingReceiver
	rpc *fakeRPC
}

type fakeRPC struct {
	// onChunk handles InstallSnapshot requests. If it is nil, a stream succeeds at its last chunk.
	onChunk func(*raftv1.InstallSnapshotRequest) (*raftv1.InstallSnapshotResponse, error)
}

func (f *fakeRPC) InstallSnapshot(
	_ context.Context, req *raftv1.InstallSnapshotRequest,
) (*raftv1.InstallSnapshotResponse, error) {
	if f != nil && f.onChunk != nil {
		return f.onChunk(req)
	}
	if !req.GetDone() {
		return nil, nil
	}
	return &raftv1.InstallSnapshotResponse{Term: req.GetTerm(), Success: true}, nil
}

func (*fakeRPC) AppendEntries(
	_ context.Context, req *raftv1.AppendEntriesRequest,
) (*raftv1.AppendEntriesResponse, error) {
	return &raftv1.AppendEntriesResponse{Term: req.GetTerm(), Success: true}, nil
}

func (*fakeRPC) RequestVote(_ context.Context, req *raftv1.RequestVoteRequest) (*raftv1.RequestVoteResponse, error) {
	return &raftv1.RequestVoteResponse{Term: req.GetTerm(), VoteGranted: true}, nil
}

func listen(t *testing.T, addr string) net.Listener {
	t.Helper()
	l, err := testkit.NetworkOf(t).Listen(addr)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// withTestDialer makes a gRPC client connect through the test's network.
func withTestDialer(t *testing.T) grpc.DialOption {
	return grpc.WithContextDialer(testkit.NetworkOf(t).Dial)
}

func emptyDataDirProbeResponse() *raftv1.ProbeResponse {
	return &raftv1.ProbeResponse{State: raftv1.StoreState_STORE_STATE_EMPTY}
}

func newUnstartedNode(t *testing.T, cfg Config) *testNode {
	t.Helper()
	if cfg.Listener == nil {
		cfg.Listener = listen(t, testkit.ReserveAddr(t))
	}
	if cfg.Dial == nil {
		cfg.Dial = testkit.NetworkOf(t).Dial
	}
	if cfg.Probe == nil {
		cfg.Probe = emptyDataDirProbeResponse
	}

	tr, err := Listen(cfg)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := tr.Close(); err != nil {
			t.Error(err)
		}
	})
	return &testNode{Transport: tr}
}

func newStartedNode(t *testing.T, id Identity, cfg Config) *testNode {
	t.Helper()
	n := newUnstartedNode(t, cfg)
	n.start(t, id)
	return n
}

func (n *testNode) start(t *testing.T, id Identity) {
	t.Helper()
	if err := n.Start(id, &n.recordingReceiver, n.rpc); err != nil {
		t.Fatal(err)
	}
}

func (n *testNode) setOnlyPeer(id uint64, addr string) { n.SetPeers(map[uint64]string{id: addr}) }

func TestSendKeepsOrderInBothDirections(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newStartedNode(t, testIdentity(1, 1, "a"), Config{})
		b := newStartedNode(t, testIdentity(2, 1, "b"), Config{})
		a.setOnlyPeer(2, b.Addr().String())
		b.setOnlyPeer(1, a.Addr().String())
		const each = 5000
		for i := range uint64(each) {
			a.Send(2, newEnvelope(typeAppend, 1+i%7, i, 32))
			b.Send(1, newEnvelope(typeAppendResponse, 1+i%5, i, 0))
		}

		for _, side := range []struct {
			to     *testNode
			groups uint64
		}{{b, 7}, {a, 5}} {
			testkit.Eventually(t, "all envelopes arrive", func() bool { return len(side.to.envelopes()) == each })
			last := map[uint64]uint64{}
			for _, e := range side.to.envelopes() {
				if e.Index < last[e.GroupId] {
					t.Fatalf("Raft group %d: received index %d after %d, want send order",
						e.GroupId, e.Index, last[e.GroupId])
				}
				last[e.GroupId] = e.Index
			}

			if len(last) != int(side.groups) {
				t.Errorf("received envelopes for %d Raft groups, want %d", len(last), side.groups)
			}
		}

		// A frame can arrive before the sender has counted it.
		testkit.Eventually(t, "all envelopes are counted", func() bool {
			return a.Counters().EnvelopesSent.Load() >= each
		})
		if a.Counters().EnvelopesSent.Load() != each || !a.Connected(2) {
			t.Errorf("EnvelopesSent = %d, Connected(2) = %v, want %d, true",
				a.Counters().EnvelopesSent.Load(), a.Connected(2), each)
		}
	})
}

func TestSendBatchesMessagesWhileDialing(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		release := make(chan struct{})
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			select {
			case <-release:
				return testkit.NetworkOf(t).Dial(ctx, addr)
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}

		a := newStartedNode(t, testIdentity(1, 1, "a"), Config{Dial: dial})
		b := newStartedNode(t, testIdentity(2, 1, "b"), Config{})
		a.setOnlyPeer(2, b.Addr().String())
		for i := range uint64(1000) {
			a.Send(2, newEnvelope(typeAppend, i, i, 16))
			a.Send(2, newHeartbeat(i%10, i, ""))
		}

		close(release)
		testkit.Eventually(t, "all envelopes arrive", func() bool { return len(b.envelopes()) == 1000 })
		c := a.Counters()

		// The frame can arrive before the sender has counted it, so wait for the counter.
		testkit.Eventually(t, "a frame is counted", func() bool { return c.FramesSent.Load() > 0 })
		if c.FramesSent.Load() != 1 || c.HeartbeatsSent.Load() != 10 || c.HeartbeatsCoalesced.Load() != 990 {
			t.Errorf("sent %d frames and %d heartbeats and coalesced %d heartbeats, want 1, 10 and 990",
				c.FramesSent.Load(), c.HeartbeatsSent.Load(), c.HeartbeatsCoalesced.Load())
		}
	})
}

func TestFailedDialReportsLostAppendsOnce(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		refuse := make(chan struct{})
		dial := func(ctx context.Context, _ string) (net.Conn, error) {
			select {
			case <-refuse:
			case <-ctx.Done():
			}
			return nil, errors.New("no route")
		}

		a := newStartedNode(t, testIdentity(1, 1, "a"), Config{Dial: dial})
		a.setOnlyPeer(2, "192.0.2.1:1")
		for range 3 {
			a.Send(2, newEnvelope(typeAppend, 11, 1, 0))
			a.Send(2, newEnvelope(typeVote, 12, 1, 0))
		}

		close(refuse)
		testkit.Eventually(t, "a loss is reported", func() bool { return len(a.lostGroupsFor(2)) > 0 })
		a.Send(2, newEnvelope(typeAppend, 11, 2, 0))
		a.Send(2, newEnvelope(typeAppend, 13, 2, 0))
		testkit.Eventually(t, "another loss is reported", func() bool { return len(a.lostGroupsFor(2)) > 1 })
		wantLostGroups(t, a.lostGroupsFor(2), 11, 13)
		if n := a.Counters().ConnectFailures.Load(); n == 0 || a.Connected(2) {
			t.Errorf("after a failed dial: ConnectFailures = %d, Connected(2) = %v, want at least 1, false",
				n, a.Connected(2))
		}
	})
}

func TestPeerReconnectsAfterRestart(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newStartedNode(t, testIdentity(1, 1, "a"), Config{})
		b := newStartedNode(t, testIdentity(2, 1, "b"), Config{})
		addr := b.Addr().String()
		a.setOnlyPeer(2, addr)
		a.Send(2, newEnvelope(typeAppend, 5, 1, 0))
		testkit.Eventually(t, "the envelope arrives", func() bool { return len(b.envelopes()) == 1 })
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}

		testkit.Eventually(t, "a loss is reported", func() bool { return len(a.lostGroupsFor(2)) > 0 })
		wantLostGroups(t, a.lostGroupsFor(2), 5)
		again := newStartedNode(t, testIdentity(2, 2, "c"), Config{Listener: listen(t, addr)})
		again.setOnlyPeer(1, a.Addr().String())
		testkit.Eventually(t, "node 2 is connected", func() bool { return a.Connected(2) })
		a.Send(2, newEnvelope(typeAppend, 5, 2, 0))
		testkit.Eventually(t, "the envelope arrives", func() bool { return len(again.envelopes()) == 1 })
		if a.Counters().ConnectionsLost.Load() != 1 || a.Counters().ConnectionsOpened.Load() != 2 {
			t.Errorf("after a peer restart: ConnectionsLost = %d, ConnectionsOpened = %d, want 1, 2",
				a.Counters().ConnectionsLost.Load(), a.Counters().ConnectionsOpened.Load())
		}
	})
}

func TestPeerExitIsReportedOnlyIfPortClosed(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newStartedNode(t, testIdentity(1, 1, "a"), Config{})
		b := newStartedNode(t, testIdentity(2, 1, "b"), Config{})
		addr := b.Addr().String()
		a.setOnlyPeer(2, addr)
		testkit.Eventually(t, "node 2 is connected", func() bool { return a.Connected(2) })
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}

		testkit.Eventually(t, "node 2 is reported as gone", func() bool {
			return slices.Equal(a.exitedNodes(), []uint64{2})
		})

		// A broken connection alone must not be reported as a process exit. Connect to node 3 through a
		// proxy that closes the connection but keeps listening.
		c := newStartedNode(t, testIdentity(3, 1, "c"), Config{})
		proxy := listen(t, testkit.ReserveAddr(t))
		defer proxy.Close()

		cut := make(chan struct{})
		go runBreakableProxy(testkit.NetworkOf(t), proxy, c.Addr().String(), cut)
		a.setOnlyPeer(3, proxy.Addr().String())
		testkit.Eventually(t, "node 3 is connected", func() bool { return a.Connected(3) })
		close(cut)
		testkit.Eventually(t, "node 3 has reconnected", func() bool {
			return a.Counters().ConnectionsLost.Load() == 2 && a.Connected(3)
		})
		if !slices.Equal(a.exitedNodes(), []uint64{2}) {
			t.Fatalf("nodes reported as exited = %v, want [2] (node 3 only lost its connection)", a.exitedNodes())
		}
	})
}

// runBreakableProxy forwards the connections that l accepts to the given address. Closing the
// channel cut breaks the first of these connections.
func runBreakableProxy(network testkit.Network, l net.Listener, to string, cut <-chan struct{}) {
	for {
		near, err := l.Accept()
		if err != nil {
			return
		}

		far, err := network.Dial(context.Background(), to)
		if err != nil {
			near.Close()
			continue
		}

		go func() {
			_, _ = io.Copy(far, near)
			far.Close()
		}() // closing one side closes the other
		go func() {
			_, _ = io.Copy(near, far)
			near.Close()
		}()

		if cut != nil {
			go func(cut <-chan struct{}) {
				<-cut
				near.Close()
				far.Close()
			}(cut)
			cut = nil
		}
	}
}

func TestSendControlFallsBackToInboundStream(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newStartedNode(t, testIdentity(1, 1, "a"), Config{})
		b := newStartedNode(t, testIdentity(2, 1, "b"), Config{})
		b.SendControl(1, &raftv1.Control{Kind: raftv1.Control_KIND_GROUP_UNKNOWN, GroupId: 9})
		if n := b.Counters().controlMessagesDropped[UnknownPeer].Load(); n != 1 {
			t.Fatalf("SendControl to an unknown peer counted %d drops, want 1", n)
		}

		a.setOnlyPeer(2, b.Addr().String())
		testkit.Eventually(t, "node 2 is connected", func() bool { return a.Connected(2) })
		b.SendControl(1, &raftv1.Control{Kind: raftv1.Control_KIND_GROUP_UNKNOWN, GroupId: 9})
		testkit.Eventually(t, "the first control arrives", func() bool { return a.controlMessageCount() == 1 })
		b.setOnlyPeer(1, a.Addr().String())
		testkit.Eventually(t, "node 1 is connected", func() bool { return b.Connected(1) })
		b.SendControl(1, &raftv1.Control{Kind: raftv1.Control_KIND_REPLICA_FAILED, GroupId: 9})
		testkit.Eventually(t, "the second control arrives", func() bool { return a.controlMessageCount() == 2 })
	})
}

func TestSetPeersChangesAndRemovesPeers(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newUnstartedNode(t, Config{})
		b := newStartedNode(t, testIdentity(2, 1, "b"), Config{})
		c := newStartedNode(t, testIdentity(2, 2, "c"), Config{})
		a.SetPeers(map[uint64]string{1: "self:1", 2: b.Addr().String()})
		a.Send(2, newEnvelope(typeVote, 1, 1, 0))
		a.start(t, testIdentity(1, 1, "a"))
		testkit.Eventually(t, "node 2 is connected", func() bool { return a.Connected(2) })
		a.Send(1, newEnvelope(typeVote, 1, 1, 0))
		if n := a.Counters().EnvelopesDropped(UnknownPeer); n != 2 {
			t.Errorf("EnvelopesDropped(UnknownPeer) = %d, want 2 (one sent before Start, one to the local node)", n)
		}

		a.setOnlyPeer(2, c.Addr().String())
		a.Send(2, newEnvelope(typeVote, 1, 2, 0))
		testkit.Eventually(t, "the envelope arrives", func() bool { return len(c.envelopes()) == 1 })
		a.SetPeers(nil)
		if a.Connected(2) {
			t.Error("Connected(2) after SetPeers(nil) = true, want false")
		}
	})
}

// The metadata still knows a removed node, in order to reject it.
func TestRemovedPeerLeavesNoState(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newStartedNode(t, testIdentity(1, 1, "a"), Config{
			LookupNode: func(uint64) (RegisteredNode, bool) { return RegisteredNode{}, true },
		})
		b := newStartedNode(t, testIdentity(2, 1, "b"), Config{})
		a.setOnlyPeer(2, b.Addr().String())
		b.setOnlyPeer(1, a.Addr().String())
		testkit.Eventually(t, "both nodes are connected", func() bool { return a.Connected(2) && b.Connected(1) })

		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		a.SetPeers(nil)

		peers := len(a.Links())
		a.EachPeer(func(uint64, bool, int) { peers++ })
		identities := a.localNode.Load().peerIdentities
		identities.mu.Lock()
		defer identities.mu.Unlock()
		if peers > 0 || len(identities.lastIdentityByNode) > 0 {
			t.Errorf("%d peers or links and identities %v remain, want none", peers, identities.lastIdentityByNode)
		}
	})
}

func TestIsPeerHostMatchesConfiguredPeers(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newStartedNode(t, testIdentity(1, 1, "a"), Config{})
		b := newStartedNode(t, testIdentity(2, 1, "b"), Config{})
		if a.IsPeerHost("127.0.0.1") {
			t.Error("IsPeerHost(127.0.0.1) before SetPeers = true, want false")
		}

		a.setOnlyPeer(2, b.Addr().String())
		testkit.Eventually(t, "the host is known as a node", func() bool { return a.IsPeerHost("127.0.0.1") })
		if b.IsPeerHost("127.0.0.1") || a.IsPeerHost("127.0.0.2") {
			t.Error("IsPeerHost(host without a configured peer) = true, want false")
		}

		a.SetPeers(nil)
		if a.IsPeerHost("127.0.0.1") {
			t.Error("IsPeerHost(127.0.0.1) after SetPeers(nil) = true, want false")
		}
	})
}

func TestPeerWithWrongNodeIDIsRejected(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newStartedNode(t, testIdentity(1, 1, "a"), Config{})
		b := newStartedNode(t, testIdentity(2, 1, "b"), Config{})
		a.setOnlyPeer(3, b.Addr().String())
		testkit.Eventually(t, "the wrong node is refused", func() bool {
			return b.Counters().RejectionCount(ErrWrongNode) > 0
		})
		if a.Connected(3) {
			t.Error("Connected(3) = true although the address belongs to node 2, want false")
		}
	})
}

func TestConfigReportsAllInvalidFields(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, err := Listen(Config{EnvelopeBytesMax: 1, QueueBytesMax: -1, HandshakeTimeout: -1})
		if !errors.Is(err, ErrInvalidConfig) {
			t.Fatalf("Listen(invalid config) = %v, want ErrInvalidConfig", err)
		}

		for _, want := range []string{"Listener", "Probe", "EnvelopeBytesMax", "QueueBytesMax", "HandshakeTimeout"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("Listen(invalid config) = %v, want the error to mention %s", err, want)
			}
		}

		if err := newUnstartedNode(t, Config{}).Start(Identity{}, nil, nil); !errors.Is(err, ErrInvalidConfig) {
			t.Errorf("Start(zero Identity) = %v, want ErrInvalidConfig", err)
		}
	})
}

func TestCloseIsIdempotent(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newStartedNode(t, testIdentity(1, 1, "a"), Config{})
		if err := a.Start(testIdentity(1, 1, "a"), &a.recordingReceiver, a.rpc); !errors.Is(err, ErrInvalidConfig) {
			t.Errorf("second Start = %v, want ErrInvalidConfig", err)
		}

		for range 2 {
			if err := a.Close(); err != nil {
				t.Fatal(err)
			}
		}

		a.SetPeers(map[uint64]string{2: testkit.ReserveAddr(t)})
		a.Send(2, newEnvelope(typeVote, 1, 1, 0))
		a.SendControl(2, &raftv1.Control{})
		if err := a.Start(testIdentity(1, 1, "a"), &a.recordingReceiver, a.rpc); !errors.Is(err, ErrClosed) {
			t.Errorf("Start after Close = %v, want ErrClosed", err)
		}
	})
}

func TestBackoffDoublesWithJitter(t *testing.T) {
	low := func(uint64) uint64 { return 0 }
	high := func(n uint64) uint64 { return n - 1 }
	for failures, want := range map[int]int64{0: 50, 1: 100, 3: 400, 5: 1000, 1000: 1000} {
		if got := backoffDelay(failures, retryBackoffMax, low).Milliseconds(); got != want/2 {
			t.Errorf("shortest delay after %d failures is %d ms, want %d", failures, got, want/2)
		}
		if got := backoffDelay(failures, retryBackoffMax, high).Milliseconds(); got != want-1 {
			t.Errorf("longest delay after %d failures is %d ms, want %d", failures, got, want-1)
		}
	}
}
