package transport

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/internal/portable"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/transport/guard"
)

type exchangeClient = grpc.BidiStreamingClient[raftv1.ExchangeRequest, raftv1.ExchangeResponse]

// peer is the sending side of the link to one node. It connects, exchanges handshakes, and then
// sends the queued messages in frames (batches). While it cannot connect, it backs off. In that
// time, new messages are dropped, and the dropped appends are reported to the Receiver as lost.
type peer struct {
	t         *Transport
	localNode *localNodeState
	nodeID    uint64
	addr      string
	queue     *sendQueue
	stop      context.CancelFunc
	// skipBackoffSignal ends the reconnect backoff early. It is signaled when the peer connects to
	// this node, which shows that the peer is up.
	skipBackoffSignal chan struct{}
	// route carries the open stream. It is nil until the handshake has succeeded.
	route         atomic.Pointer[route]
	sideRoute     sideRoute
	roundTrips    roundTripMeter
	everConnected atomic.Bool // true after the first successful handshake
	// mayHaveLostControls is set by each new connection and each dropped control message.
	mayHaveLostControls atomic.Bool
	// dialedHost is the host at which this node last reached the peer, and inboundHost is the host
	// from which the peer last connected. Each is nil until then.
	dialedHost, inboundHost atomic.Pointer[string]
	// lastConnectWarning is the last connection error logged as a warning. The same error is not
	// logged as a warning again, so an outage produces one warning instead of one per second.
	lastConnectWarning string
	clusterVersion     uint32                    // cluster version in the peer's latest handshake
	startNumber        uint64                    // from the peer's latest handshake
	restartedAt        atomic.Pointer[time.Time] // when startNumber last changed; nil if it never did
	relayHold          relayHold
	pingInterval       time.Duration // the longer of this node's and the peer's
	// presumedAlive is set when the peer has connected. It is cleared when the peer's process is
	// reported as exited (Receiver.Gone).
	presumedAlive bool
}

func (t *Transport) startPeer(s *localNodeState, node uint64, addr string) *peer {
	ctx, stop := context.WithCancel(t.ctx)
	p := &peer{
		t:                 t,
		localNode:         s,
		nodeID:            node,
		addr:              addr,
		queue:             newSendQueue(t.cfg.outboxLimits()),
		stop:              stop,
		skipBackoffSignal: make(chan struct{}, 1),
	}

	timer := time.AfterFunc(commitIndexUpdateDelay, p.queue.flushCommitUpdates)
	p.queue.scheduleCommitUpdateFlush = func() { timer.Reset(commitIndexUpdateDelay) }

	// Make the queue accept messages before starting the goroutine. Messages sent right after
	// SetPeers then wait for the first connection attempt instead of being dropped.
	p.queue.markDialing()
	t.goroutines.Go(func() { p.run(ctx) })
	return p
}

func (p *peer) run(ctx context.Context) {
	for failures := 0; ; failures++ {
		wasConnected, err := p.runExchangeStream(ctx)
		p.t.counters.countDroppedOnDisconnect(p.queue.markDisconnected())
		if ctx.Err() != nil {
			return
		}

		p.recordConnectionFailure(wasConnected, err)
		if errors.Is(err, ErrPeerSilent) || errors.Is(err, errStreamLagging) || errors.Is(err, errLinkRestored) {
			failures, p.presumedAlive = 0, true
			continue
		}

		if wasConnected {
			failures = 0
			p.presumedAlive = true
		}
		if p.presumedAlive {
			p.probeLiveness(ctx)
		}
		if !p.backOff(ctx, failures) {
			return
		}
	}
}

// runExchangeStream opens one Exchange stream and sends frames until it ends. wasConnected reports
// whether the handshake succeeded.
func (p *peer) runExchangeStream(ctx context.Context) (wasConnected bool, err error) {
	p.queue.markDialing()
	r, err := p.findRoute(ctx)
	if err != nil {
		return false, err
	}
	defer r.close()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stream, err := p.handshake(ctx, cancel, r.conn)
	if err != nil {
		return false, err
	}

	p.markConnected(r)
	defer p.route.Store(nil)
	if at, ok := grpcpeer.FromContext(stream.Context()); ok && r.relay == 0 {
		host := guard.HostOf(at.Addr)
		p.dialedHost.Store(&host)
	}

	began := time.Now()
	var pings pingResponder
	var helpers sync.WaitGroup
	received := make(chan struct{}, 1)
	helpers.Go(func() { cancel(p.readResponses(stream, r, &pings, received)) })
	helpers.Go(func() { cancel(watchForSilence(ctx, received, silentAfterPings*p.pingInterval)) })
	if r.relay == 0 {
		helpers.Go(func() { cancel(p.awaitFasterRelay(ctx, r)) })
	} else {
		helpers.Go(func() { cancel(p.awaitDirectLink(ctx, r)) })
	}

	// sendFrames returns io.EOF if the peer ended the stream. In that case, readResponses gets the
	// actual error.
	if err := p.sendFrames(ctx, stream, r, &pings); !errors.Is(err, io.EOF) {
		cancel(err)
	}
	helpers.Wait()

	err = context.Cause(ctx)
	p.relayHold.handleStreamEnd(r, err, time.Since(began), p.t.cfg.PingInterval)
	if errors.Is(err, ErrPeerSilent) || errors.Is(err, errStreamLagging) {
		r.abort()
		p.sideRoute.update(r.relay, true)
	}
	return true, err
}

func (p *peer) isConnected() bool { return p.route.Load() != nil }

func (p *peer) handshake(
	ctx context.Context, cancel context.CancelCauseFunc, conn *grpc.ClientConn,
) (exchangeClient, error) {
	timer := time.AfterFunc(p.t.cfg.HandshakeTimeout, func() { cancel(ErrHandshakeTimeout) })
	defer timer.Stop()

	stream, err := raftv1.NewRaftServiceClient(conn).Exchange(ctx)
	if err != nil {
		return nil, cancelCauseOrErr(ctx, err)
	}

	hello := &raftv1.ExchangeRequest{
		Message: &raftv1.ExchangeRequest_Handshake{Handshake: p.t.handshake(p.nodeID)},
	}
	if err := stream.Send(hello); err != nil && !errors.Is(err, io.EOF) {
		return nil, cancelCauseOrErr(ctx, err)
	}

	resp, err := stream.Recv()
	if err != nil {
		p.reportIfExcludedByRecovery(err)
		return nil, cancelCauseOrErr(ctx, err)
	}
	if err := p.admitHandshake(resp.GetHandshake()); err != nil {
		p.t.counters.countPeerRejection(err)
		return nil, err
	}
	return stream, nil
}

// reportIfExcludedByRecovery calls Config.OnExcludedByRecovery if handshakeErr reports that a
// disaster recovery has rebuilt the cluster without this node's data directory. It is used only for
// connections that this node dialed, because any client could make the same claim on an inbound
// connection.
func (p *peer) reportIfExcludedByRecovery(handshakeErr error) {
	if status.Code(handshakeErr) == codes.FailedPrecondition &&
		strings.Contains(handshakeErr.Error(), ErrPeerMissedRecovery.Error()) {
		p.t.cfg.OnExcludedByRecovery(p.nodeID)
	}
}

// cancelCauseOrErr returns the cause of ctx's cancellation, if any, and otherwise err. The cause
// is more informative than gRPC's "canceled" error.
func cancelCauseOrErr(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

func (p *peer) admitHandshake(h *raftv1.Handshake) error {
	if err := p.t.admitHandshake(p.localNode, h); err != nil {
		return err
	}
	p.clusterVersion = h.GetVersion()
	p.recordStartNumber(h.GetHeader().GetStartNumber())
	p.pingInterval = max(time.Duration(h.GetPingIntervalMs())*time.Millisecond, p.t.cfg.PingInterval)

	if from := h.GetHeader().GetFromNode(); from != p.nodeID {
		return fmt.Errorf("%w: found node %d at %s, expected node %d", ErrWrongNode, from, p.addr, p.nodeID)
	}
	return nil
}

func (p *peer) markConnected(r *route) {
	p.queue.markConnected()
	p.mayHaveLostControls.Store(true)
	p.sideRoute.update(r.relay, false)
	p.route.Store(r)
	p.everConnected.Store(true)
	p.t.counters.ConnectionsOpened.Add(1)
	p.lastConnectWarning = ""

	if r.relay != 0 {
		p.t.cfg.Logger.Warn("peer connected through another node, because the direct link is down or too slow",
			"peer", p.nodeID, "addr", p.addr, "relay", r.relay)
		return
	}
	p.t.cfg.Logger.Info("peer connected", "peer", p.nodeID, "addr", p.addr)
}

func (p *peer) sendFrames(ctx context.Context, stream exchangeClient, r *route, pings *pingResponder) error {
	sender, err := newFrameSender(stream, p.localNode.header)
	if err != nil {
		return err
	}

	for {
		lost, f := p.queue.takePendingWork()
		p.reportLostAppends(lost)
		if err := p.t.checkPeerClusterVersion(p.nodeID, p.clusterVersion); err != nil {
			return err
		}

		if f != nil {
			pings.addPong(f)
			r.lag.framesSent.Add(1)
			if err := sender.send(f); err != nil {
				return err
			}
			p.t.counters.countSentFrame(f)
			continue
		}

		if lost != nil {
			continue
		}

		select {
		case <-p.queue.wakeSender:
			// Go runs a newly woken goroutine ahead of other runnable goroutines. Yield, so that
			// those goroutines can queue their Raft messages in time for the next frame.
			runtime.Gosched()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// readResponses passes the control messages from the server to the Receiver until the stream ends.
// It signals received for every message.
func (p *peer) readResponses(stream exchangeClient, r *route, pings *pingResponder, received chan<- struct{}) error {
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return ErrPeerClosedStream
		}
		if err != nil {
			return err
		}

		f := m.GetFrame()
		if f.GetHeader().GetFromNode() != p.nodeID || f.GetHeader().GetClusterId() != p.localNode.identity.ClusterID {
			p.t.counters.countPeerRejection(ErrFrameSenderMismatch)
			return ErrFrameSenderMismatch
		}

		signalWithoutBlocking(received)
		if f.GetPingMicros() != 0 {
			pings.receive(f.GetPingMicros())
			networkKeepsUp := r.packetLoss.sample()
			r.lag.handlePing(f.GetFramesReceived(), p.pingInterval, networkKeepsUp)
		}

		f = &raftv1.Frame{Header: f.GetHeader(), Controls: f.GetControls(), Reverse: true}
		p.t.counters.countReceivedFrame(f)
		if len(f.GetControls()) > 0 {
			p.localNode.receiver.Frame(p.nodeID, f)
		}
	}
}

func (p *peer) reportLostAppends(lost []uint64) {
	if len(lost) == 0 {
		return
	}
	p.t.counters.LostAppendReports.Add(uint64(len(lost)))
	p.localNode.receiver.Lost(p.nodeID, lost)
}

// recordConnectionFailure counts and logs a lost connection or a failed attempt to connect. A
// repeated connection error is logged at debug level.
func (p *peer) recordConnectionFailure(wasConnected bool, err error) {
	if errors.Is(err, errLinkRestored) {
		return
	}
	if wasConnected {
		p.t.counters.ConnectionsLost.Add(1)
		p.t.cfg.Logger.Warn("peer connection lost", "peer", p.nodeID, "addr", p.addr, "err", err)
		return
	}

	p.t.counters.ConnectFailures.Add(1)
	log := p.t.cfg.Logger.Debug

	// Do not warn about a peer that has not bootstrapped yet. The bootstrap code logs which nodes
	// it is waiting for.
	if text := err.Error(); text != p.lastConnectWarning && !strings.Contains(text, ErrNotStarted.Error()) {
		p.lastConnectWarning = text
		log = p.t.cfg.Logger.Warn
	}
	log("cannot connect to peer", "peer", p.nodeID, "addr", p.addr, "err", err)
}

// probeLiveness dials the peer after a disconnect. "Connection refused" means that its process has
// exited, which is reported to the Receiver. A timeout proves nothing.
func (p *peer) probeLiveness(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, livenessProbeTimeout)
	defer cancel()

	conn, err := p.t.cfg.Dial(ctx, p.addr)
	if err == nil {
		_ = conn.Close() // the dial only checked that the peer is listening
		return
	}
	if portable.IsConnRefused(err) {
		p.presumedAlive = false
		p.localNode.receiver.Gone(p.nodeID)
	}
}

// backOff waits before the next connection attempt, with exponential backoff and jitter. While it
// waits, it reports dropped append messages to the Receiver. It returns false if the peer was
// stopped.
func (p *peer) backOff(ctx context.Context, failures int) bool {
	wait := time.NewTimer(backoffDelay(failures, p.reconnectDelayMax(), p.t.cfg.Rand))
	defer wait.Stop()

	for {
		if lost, _ := p.queue.takePendingWork(); lost != nil {
			p.reportLostAppends(lost)
			continue
		}

		select {
		case <-wait.C:
			return true
		case <-p.skipBackoffSignal:
			return true
		case <-p.queue.wakeSender:
		case <-ctx.Done():
			return false
		}
	}
}

// reconnectDelayMax returns the maximum delay between attempts to connect to this peer.
//
// A client may have registered hundreds of nodes that do not exist. To limit the attempts to dial
// them, a peer that was never reached gets a delay that grows with the number of such peers. A long
// delay is harmless: when the peer does start, it connects to this node, which ends the backoff.
func (p *peer) reconnectDelayMax() time.Duration {
	if p.everConnected.Load() {
		return retryBackoffMax
	}

	unreached := 0
	for _, other := range *p.t.peers.Load() {
		if !other.everConnected.Load() {
			unreached++
		}
	}
	return max(retryBackoffMax, time.Duration(unreached)*neverConnectedDialInterval)
}

// backoffDelay doubles retryBackoffMin once per failure and caps the result at limit. It returns a
// random delay between 50% and 100% of that value.
func backoffDelay(failures int, limit time.Duration, rand func(uint64) uint64) time.Duration {
	d := retryBackoffMin
	for ; failures > 0 && d < limit; failures-- {
		d *= 2
	}
	d = min(d, limit)
	return d/2 + time.Duration(rand(uint64(d/2)))
}

// skipBackoff ends the current wait between connection attempts. If the peer is not waiting, it
// skips the next wait.
func (p *peer) skipBackoff() {
	select {
	case p.skipBackoffSignal <- struct{}{}:
	default: // a signal is already pending
	}
}

// dialOptions returns the gRPC options for a connection to node. With TLS, they require a server
// certificate that is valid for that node ID.
func (t *Transport) dialOptions(node uint64, dial func(context.Context, string) (net.Conn, error)) []grpc.DialOption {
	isNode := func(cert *x509.Certificate) error {
		err := checkNodeCert(cert, node)
		t.counters.countPeerRejection(err)
		return err
	}

	return []grpc.DialOption{
		grpc.WithTransportCredentials(t.cfg.TLS.Dial(isNode, nil)),
		grpc.WithContextDialer(newByteCountingDialer(dial, &t.counters)),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(t.cfg.FrameBytesMax()),
			grpc.MaxCallSendMsgSize(t.cfg.FrameBytesMax())),
		grpc.WithStaticStreamWindowSize(streamWindowBytes),
		grpc.WithStaticConnWindowSize(connWindowBytes),
		grpc.WithReadBufferSize(ioBufferBytes),
		grpc.WithWriteBufferSize(ioBufferBytes),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time:                clientPingInterval,
			Timeout:             clientPingTimeout,
			PermitWithoutStream: true,
		}),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: connectTimeout}),
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
		grpc.WithNoProxy(),
	}
}
