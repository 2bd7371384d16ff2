package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/transport/dial"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// Transport is a node's endpoint of the peer protocol. Listen creates a Transport that serves only
// the Probe RPC. Start sets its identity and enables Raft traffic, and Close stops it. All methods
// are safe for concurrent use.
type Transport struct {
	cfg               Config
	startedAt         time.Time
	partialEntryBytes atomic.Int64 // size of the large entries that are being received
	counters          Counters
	server            *grpc.Server
	ctx               context.Context
	cancel            context.CancelFunc
	// goroutines tracks all goroutines of the transport, so that Close can wait for them.
	goroutines sync.WaitGroup
	localNode  atomic.Pointer[localNodeState]
	// snapshotSendLimiter and snapshotReceiveLimiter limit the rate of snapshot transfers.
	snapshotSendLimiter, snapshotReceiveLimiter RateLimiter
	// peers is copied on write, so that Send finds a peer's queue without a lock.
	peers atomic.Pointer[map[uint64]*peer]
	// requiredClusterVersion is the cluster version that peers must support; 0 accepts any build.
	requiredClusterVersion atomic.Uint32

	mu             sync.Mutex // guards the fields below, and writes to localNode and peers
	peerAddrs      map[uint64]string
	inboundStreams map[uint64]*inboundStream
	closed         bool
	// These are the snapshot transfers in progress.
	outgoingSnapshots []*outgoingSnapshot
	incomingSnapshots map[snapshotKey]*incomingSnapshot
	// lastRejectionWarning and lastRejectionWarningAt are the text and time of the last warning
	// about a rejected handshake. They limit these warnings to one per second, and keep the same
	// warning from being logged twice in a row.
	lastRejectionWarning   string
	lastRejectionWarningAt time.Time
}

// localNodeState holds the node's identity and message handlers, which exist only after
// Transport.Start.
type localNodeState struct {
	identity       Identity
	header         *raftv1.Header
	receiver       Receiver
	rpc            RPCHandler
	peerIdentities *peerIdentityTracker
}

// Listen starts serving on cfg.Listener. Probe works immediately, and all other RPCs fail with
// UNAVAILABLE until Start.
func Listen(cfg Config) (*Transport, error) {
	cfg = withDefaults(cfg)
	if err := cfg.Validate(); err != nil {
		return nil, err
	}

	t := &Transport{
		cfg:               cfg,
		startedAt:         time.Now(),
		inboundStreams:    make(map[uint64]*inboundStream),
		incomingSnapshots: make(map[snapshotKey]*incomingSnapshot),
	}

	t.snapshotSendLimiter.BytesPerSecond, t.snapshotReceiveLimiter.BytesPerSecond =
		cfg.SnapshotBytesPerSecond, cfg.SnapshotBytesPerSecond
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.peers.Store(&map[uint64]*peer{})

	guarded := guard.Listen(userTimeoutListener{cfg.Listener, userTimeoutPings * cfg.PingInterval, cfg.Logger},
		t.listenerLimitsConfig())
	t.server = newServer(t, guarded)
	t.goroutines.Go(func() { t.serveGRPC(guarded) })
	return t, nil
}

// Start sets the transport's identity and connects to the peers set so far. Call it only once.
func (t *Transport) Start(id Identity, r Receiver, rpc RPCHandler) error {
	if err := id.validate(); err != nil {
		return err
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	switch {
	case t.closed:
		return ErrClosed
	case t.localNode.Load() != nil:
		return fmt.Errorf("%w: the transport was already started", ErrInvalidConfig)
	}

	t.localNode.Store(&localNodeState{
		identity:       id,
		header:         id.header(),
		receiver:       r,
		rpc:            rpc,
		peerIdentities: newPeerIdentityTracker(id, t.cfg.LookupNode, t.hasAddress),
	})

	t.reconcilePeers()
	return nil
}

// SetPeers replaces the peer addresses. It connects to new peers, disconnects from removed ones,
// and reconnects to those whose address changed. This node's own entry is ignored. SetPeers does
// not block and may be called before Start.
func (t *Transport) SetPeers(addrs map[uint64]string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.peerAddrs = maps.Clone(addrs)
	if t.localNode.Load() != nil && !t.closed {
		t.reconcilePeers()
	}
}

// Send queues the Raft message e for the given node and takes ownership of e. It never blocks or
// returns an error. A message that cannot be queued is dropped and counted, and a dropped append is
// reported to Receiver.Lost. The data of e's entries must never change afterward, because gRPC
// reads it without a copy at an unknown later time.
func (t *Transport) Send(to uint64, e *raftv1.Envelope) { t.SendWithTraces(to, e, nil) }

// SendWithTraces queues the Raft message e for the given node, like Send. It also sends traces in
// the same frame. These are the trace contexts of the client writes in e that were sampled for
// tracing.
func (t *Transport) SendWithTraces(to uint64, e *raftv1.Envelope, traces []trace.Carried) {
	p := (*t.peers.Load())[to]
	if p == nil {
		t.counters.countEnvelopeOutcome(UnknownPeer)
		failTraceSpans(traces, UnknownPeer)
		return
	}

	outcome := p.queue.add(e, traces)
	t.counters.countEnvelopeOutcome(outcome)
	if outcome == EnvelopeTooBig {
		// The transport's size limit is misconfigured: it is lower than the size of an entry that
		// Raft accepted. The Raft group cannot replicate this entry or any later one.
		t.cfg.Logger.Error("cannot send a Raft message that exceeds the transport's size limit",
			"peer", to, "group", e.GetGroupId(), "index", e.GetIndex(), "bytes_max", t.cfg.EnvelopeBytesMax)
	}
}

// SendDelayed is like Send, but may delay e by a few milliseconds. It is meant for commit index
// updates. If an append between the same replicas is sent in the meantime, e is discarded, because
// the append carries the commit index too.
func (t *Transport) SendDelayed(to uint64, e *raftv1.Envelope) {
	p := (*t.peers.Load())[to]
	if p == nil {
		t.counters.countEnvelopeOutcome(UnknownPeer)
		return
	}
	t.counters.countEnvelopeOutcome(p.queue.addDelayedCommitUpdate(e))
}

// SendControl queues the control (non-Raft) message c for the given node. Like Send, it never
// blocks. It uses the stream that this node opened to the peer. While that stream is disconnected,
// it uses the stream that the peer opened to this node.
func (t *Transport) SendControl(to uint64, c *raftv1.Control) {
	p := (*t.peers.Load())[to]
	if p == nil || !p.isConnected() {
		t.mu.Lock()
		x := t.inboundStreams[to]
		t.mu.Unlock()
		if x != nil {
			t.counters.countControlMessageOutcome(x.controlSendQueue.addControlMessage(c))
			return
		}
	}

	if p == nil {
		t.counters.countControlMessageOutcome(UnknownPeer)
		return
	}

	outcome := p.queue.addControlMessage(c)
	t.counters.countControlMessageOutcome(outcome)
	if outcome.Dropped() {
		p.mayHaveLostControls.Store(true)
	}
}

// SendNodeReport queues this node's status report for the given peer, replacing any queued report.
// A report is sent only on the stream that this node opened to the peer. SendNodeReport never
// blocks. A lost report is not resent, because the next report replaces it.
func (t *Transport) SendNodeReport(to uint64, r *raftv1.NodeReport) {
	p := (*t.peers.Load())[to]
	if p == nil {
		t.counters.countNodeReportOutcome(UnknownPeer)
		return
	}
	t.counters.countNodeReportOutcome(p.queue.setNodeReport(r))
}

// hasAddress reports whether node is a peer configured by SetPeers.
func (t *Transport) hasAddress(node uint64) bool { return (*t.peers.Load())[node] != nil }

// Connected reports whether the outbound stream to node is open and its handshake has succeeded.
func (t *Transport) Connected(node uint64) bool {
	p := (*t.peers.Load())[node]
	return p != nil && p.isConnected()
}

// EachPeer calls f for every peer, in no particular order, with the state of its outbound stream
// and the number of bytes queued for it.
func (t *Transport) EachPeer(f func(node uint64, connected bool, queuedBytes int)) {
	for node, p := range *t.peers.Load() {
		f(node, p.isConnected(), p.queue.queuedBytes())
	}
}

// Counters returns the transport's counters.
func (t *Transport) Counters() *Counters { return &t.counters }

// Addr returns the listener's address.
func (t *Transport) Addr() net.Addr { return t.cfg.Listener.Addr() }

// Close stops the transport and waits for all of its goroutines. The Receiver is not called after
// Close returns, and must not call Close itself. A second call does nothing.
func (t *Transport) Close() error {
	t.mu.Lock()
	closed := t.closed
	t.closed = true
	t.peers.Store(&map[uint64]*peer{})
	t.mu.Unlock()

	if closed {
		return nil
	}

	t.cancel()
	t.server.Stop()
	t.goroutines.Wait()
	return nil
}

// reconcilePeers starts a sender goroutine for each new peer in t.peerAddrs, and stops those of
// peers that were removed or changed their address. t.mu must be held.
func (t *Transport) reconcilePeers() {
	s := t.localNode.Load()
	old := *t.peers.Load()
	next := make(map[uint64]*peer, len(t.peerAddrs))
	for node, addr := range t.peerAddrs {
		if node == s.identity.NodeID {
			continue
		}
		if p := old[node]; p != nil && p.addr == addr {
			next[node] = p
			continue
		}
		next[node] = t.startPeer(s, node, addr)
	}

	t.peers.Store(&next)
	for node, p := range old {
		if next[node] != p {
			p.stop()
		}
		if next[node] == nil { // a removed node must not count toward trackedNodesMax
			s.peerIdentities.untrack(node)
		}
	}
}

func (t *Transport) serveGRPC(l net.Listener) {
	err := t.server.Serve(&byteCountingListener{l, &t.counters})
	if err != nil && !errors.Is(err, grpc.ErrServerStopped) && t.ctx.Err() == nil {
		t.cfg.Logger.Error("peer listener failed", "addr", t.Addr().String(), "err", err)
	}
}

func newServer(t *Transport, l *guard.Listener) *grpc.Server {
	opts := append(l.ServerOptions(),
		grpc.MaxSendMsgSize(t.cfg.FrameBytesMax()),
		grpc.MaxConcurrentStreams(streamsPerConnMax),
		grpc.MaxHeaderListSize(headerListBytesMax),
		grpc.ConnectionTimeout(t.cfg.HandshakeTimeout),
		grpc.StaticStreamWindowSize(streamWindowBytes),
		grpc.StaticConnWindowSize(connWindowBytes),
		grpc.ReadBufferSize(ioBufferBytes),
		grpc.WriteBufferSize(ioBufferBytes),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime:             serverPingIntervalMin,
			PermitWithoutStream: true,
		}),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time:              serverPingInterval,
			Timeout:           serverPingTimeout,
			MaxConnectionIdle: connectionIdleTimeout,
		}),
		grpc.WaitForHandlers(true),
	)

	if certs := t.cfg.TLS; certs != nil {
		opts = append(opts, grpc.Creds(l.Credentials(certs.Server, certs.Complain)))
		if certs.Optional() {
			l.AllowPlaintext()
		}
	}

	server := grpc.NewServer(opts...)
	raftv1.RegisterRaftServiceServer(guard.WrapServiceRegistrar(server), &raftService{t: t})
	if a, ok := t.cfg.Listener.Addr().(*net.TCPAddr); ok && a.IP.IsLoopback() {
		reflection.Register(server)
	}
	return server
}

func withDefaults(cfg Config) Config {
	if cfg.LookupNode == nil {
		cfg.LookupNode = func(uint64) (r RegisteredNode, ok bool) { return r, false }
	}
	if cfg.OnExcludedByRecovery == nil {
		cfg.OnExcludedByRecovery = func(uint64) {}
	}
	if cfg.Dial == nil {
		cfg.Dial = dial.TCP
	}
	if cfg.Rand == nil {
		cfg.Rand = rand.Uint64N
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.EnvelopeBytesMax == 0 {
		cfg.EnvelopeBytesMax = envelopeBytesMax
	}
	if cfg.QueueBytesMax == 0 {
		cfg.QueueBytesMax = max(queueBytesMax, cfg.EnvelopeBytesMax)
	}

	cfg.PartialMessageBytesMax = cmp.Or(cfg.PartialMessageBytesMax, partialMessageBytesMax)
	cfg.ConcurrentSnapshotsMax = cmp.Or(cfg.ConcurrentSnapshotsMax, concurrentSnapshotsMax)
	cfg.SnapshotBytesPerSecond = cmp.Or(cfg.SnapshotBytesPerSecond, snapshotBytesPerSecond)
	cfg.PingInterval = cmp.Or(cfg.PingInterval, pingInterval)
	cfg.SnapshotStallTimeout = cmp.Or(cfg.SnapshotStallTimeout, snapshotStallTimeout)
	if cfg.HandshakeTimeout == 0 {
		cfg.HandshakeTimeout = handshakeTimeout
	}
	return cfg
}

// handshake returns this node's handshake for a peer.
func (t *Transport) handshake(to uint64) *raftv1.Handshake {
	h := t.localNode.Load().identity.handshake(to)
	h.PingIntervalMs = uint32(t.cfg.PingInterval.Milliseconds())
	return h
}
