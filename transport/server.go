package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/transport/guard"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

type exchangeServer = grpc.BidiStreamingServer[raftv1.ExchangeRequest, raftv1.ExchangeResponse]

// raftService implements the gRPC RaftService.
type raftService struct {
	raftv1.UnimplementedRaftServiceServer
	t *Transport
}

// Probe returns the state of the node's data directory, such as whether it has been bootstrapped.
// It also works before Start.
func (s *raftService) Probe(context.Context, *raftv1.ProbeRequest) (*raftv1.ProbeResponse, error) {
	return s.t.cfg.Probe(), nil
}

// AppendEntries validates the header and forwards the request to the RPC handler.
func (s *raftService) AppendEntries(
	ctx context.Context, req *raftv1.AppendEntriesRequest,
) (*raftv1.AppendEntriesResponse, error) {
	se, err := s.t.admitUnaryCall(ctx, req.GetHeader())
	if err != nil {
		return nil, toGRPCStatus(err)
	}
	ctx, cancel := context.WithTimeout(ctx, unaryRPCTimeout)
	defer cancel()
	return se.rpc.AppendEntries(ctx, req)
}

// RequestVote validates the header and forwards the request to the RPC handler.
func (s *raftService) RequestVote(
	ctx context.Context, req *raftv1.RequestVoteRequest,
) (*raftv1.RequestVoteResponse, error) {
	se, err := s.t.admitUnaryCall(ctx, req.GetHeader())
	if err != nil {
		return nil, toGRPCStatus(err)
	}
	ctx, cancel := context.WithTimeout(ctx, unaryRPCTimeout)
	defer cancel()
	return se.rpc.RequestVote(ctx, req)
}

// Exchange receives frames (batches of Raft messages) from one peer until the stream ends.
func (s *raftService) Exchange(stream exchangeServer) error {
	se := s.t.localNode.Load()
	if se == nil {
		s.t.counters.countPeerRejection(ErrNotStarted)
		return toGRPCStatus(ErrNotStarted)
	}

	x := &inboundStream{
		t:                s.t,
		localNode:        se,
		controlSendQueue: newSendQueue(s.t.cfg.outboxLimits()),
		closeRequested:   newOneTimeSignal(),
		deliveryFinished: newOneTimeSignal(),
		readErr:          make(chan error, 1),
	}

	err := x.handleExchange(stream)
	s.t.counters.countPeerRejection(err)
	return toGRPCStatus(err)
}

// admitUnaryCall validates the sender's identity in the header of a unary call, and counts the call
// as accepted or rejected.
func (t *Transport) admitUnaryCall(ctx context.Context, h *raftv1.Header) (*localNodeState, error) {
	se := t.localNode.Load()
	err := ErrNotStarted
	if se != nil {
		err = t.checkCallerIdentity(ctx, se, h)
	}
	if err != nil {
		t.counters.countPeerRejection(err)
		return nil, err
	}

	t.counters.UnaryRPCsAccepted.Add(1)
	return se, nil
}

func (t *Transport) checkCallerIdentity(ctx context.Context, se *localNodeState, h *raftv1.Header) error {
	if err := se.peerIdentities.checkSenderIDs(h); err != nil {
		return err
	}
	if err := checkNodeCert(tlsfiles.CertOf(ctx), h.GetFromNode()); err != nil {
		return err
	}

	t.mu.Lock()
	x := t.inboundStreams[h.GetFromNode()]
	t.mu.Unlock()

	if x != nil && !x.peerIdentity.matchesHeader(h) {
		return fmt.Errorf("%w: a different process is already connected as node %d; "+
			"that process reports that the node has been started %d times",
			ErrDuplicateNodeProcess, h.GetFromNode(), x.peerIdentity.bootHistory.Number)
	}
	return se.peerIdentities.checkUnaryCallHeader(h)
}

// logRejectedHandshake logs a warning about a rejected handshake. To avoid flooding the log, it
// uses debug level if the previous warning was identical or was logged less than
// handshakeWarningInterval ago.
func (t *Transport) logRejectedHandshake(node uint64, err error) {
	text := err.Error()
	log := t.cfg.Logger.Debug
	now := time.Now()
	t.mu.Lock()

	if text != t.lastRejectionWarning && now.Sub(t.lastRejectionWarningAt) >= handshakeWarningInterval {
		t.lastRejectionWarning = text
		t.lastRejectionWarningAt = now
		log = t.cfg.Logger.Warn
	}
	t.mu.Unlock()
	log("peer handshake rejected", "peer", node, "err", err)
}

// inboundStream is the server side of one Exchange stream. The gRPC handler goroutine performs the
// handshake and then sends control messages. A second goroutine reads frames.
type inboundStream struct {
	t                *Transport
	localNode        *localNodeState
	peerNodeID       uint64
	peerIdentity     processIdentity
	header           *raftv1.Header
	clusterVersion   uint32 // latest cluster version that the peer supports
	controlSendQueue *sendQueue
	framesReceived   atomic.Uint64
	// closeRequested is closed to end this stream. That happens when the same peer opens a newer
	// stream, or when the cluster starts to require a version that the peer does not support.
	closeRequested   *oneTimeSignal
	readErr          chan error     // receives the error that ended readFrames
	deliveryFinished *oneTimeSignal // closed after this stream's last call to the Receiver
}

func (x *inboundStream) handleExchange(stream exchangeServer) error {
	// x.done must be closed as soon as no more frames can be delivered, and no earlier. The
	// readFrames goroutine closes it. If this function returns before starting that goroutine, the
	// deferred call below closes it instead.
	reading := false
	defer func() {
		if !reading {
			x.deliveryFinished.close()
		}
	}()

	h, err := x.awaitHandshake(stream)
	if err != nil {
		return err
	}

	// Check the certificate first, so that an impostor's handshake is never recorded.
	if err = checkNodeCert(tlsfiles.CertOf(stream.Context()), h.GetHeader().GetFromNode()); err == nil {
		err = x.t.admitHandshake(x.localNode, h)
	}
	if err != nil {
		x.t.logRejectedHandshake(h.GetHeader().GetFromNode(), err)
		return err
	}

	x.clusterVersion = h.GetVersion()
	x.header = h.GetHeader()
	x.peerNodeID = h.GetHeader().GetFromNode()
	x.peerIdentity = identityFromHeader(h.GetHeader(), h.GetStoreId())
	if err := x.registerStream(stream.Context()); err != nil {
		return err
	}
	defer x.unregisterStream()

	hello := &raftv1.ExchangeResponse{
		Message: &raftv1.ExchangeResponse_Handshake{Handshake: x.t.handshake(x.peerNodeID)},
	}
	if err := stream.Send(hello); err != nil {
		return err
	}

	reading = true
	x.t.goroutines.Go(func() { x.readFrames(stream) })
	return x.sendResponses(stream)
}

func (x *inboundStream) awaitHandshake(stream exchangeServer) (*raftv1.Handshake, error) {
	m, err := receiveFirst(x.t, stream.Recv)
	if err == nil && m.GetHandshake() == nil {
		return nil, fmt.Errorf("%w: the first message on a stream between nodes must be a handshake",
			ErrMalformedPeerMessage)
	}
	return m.GetHandshake(), err
}

// receiveFirst reads a stream's first message, with a timeout. gRPC's Recv can be interrupted only
// by returning from the RPC handler, so receiveFirst calls it in a separate goroutine. That
// goroutine exits at the latest when the handler has returned.
func receiveFirst[M any](t *Transport, receive func() (*M, error)) (*M, error) {
	type result struct {
		m   *M
		err error
	}
	first := make(chan result, 1)
	t.goroutines.Go(func() {
		m, err := receive()
		first <- result{m, err}
	})

	timeout := time.NewTimer(t.cfg.HandshakeTimeout)
	defer timeout.Stop()
	select {
	case r := <-first:
		return r.m, r.err
	case <-timeout.C:
		return nil, ErrHandshakeTimeout
	case <-t.ctx.Done():
		return nil, ErrClosed
	}
}

// registerStream registers x as the peer's current inbound stream, and waits until the peer's
// previous stream has delivered its last frame.
func (x *inboundStream) registerStream(ctx context.Context) error {
	x.controlSendQueue.markDialing()
	x.controlSendQueue.markConnected()
	x.t.mu.Lock()
	old := x.t.inboundStreams[x.peerNodeID]
	if old == nil && x.localNode.peerIdentities.isUnknownPeer(x.peerNodeID) &&
		x.t.countUnknownPeers(x.localNode) >= unknownPeersMax {
		x.t.mu.Unlock()
		x.localNode.peerIdentities.untrackIfUnknownPeer(x.peerNodeID)
		return fmt.Errorf("%w: at most %d peers that are not in the cluster metadata may be connected",
			ErrTooManyNodes, unknownPeersMax)
	}

	x.t.inboundStreams[x.peerNodeID] = x
	x.t.mu.Unlock()

	if p := (*x.t.peers.Load())[x.peerNodeID]; p != nil {
		host := guard.ClientHost(ctx)
		p.inboundHost.Store(&host)
		p.skipBackoff()
	}

	if old == nil {
		return nil
	}

	old.closeRequested.close()
	select {
	case <-old.deliveryFinished.done:
		return nil
	case <-ctx.Done():
		x.unregisterStream()
		return ctx.Err()
	}
}

// countUnknownPeers counts the inbound streams from nodes that have no known address and are not in
// the cluster metadata. t.mu must be held.
func (t *Transport) countUnknownPeers(s *localNodeState) (n int) {
	for node := range t.inboundStreams {
		if s.peerIdentities.isUnknownPeer(node) {
			n++
		}
	}
	return n
}

func (x *inboundStream) unregisterStream() {
	x.t.mu.Lock()
	if x.t.inboundStreams[x.peerNodeID] == x {
		delete(x.t.inboundStreams, x.peerNodeID)
		x.localNode.peerIdentities.untrackIfUnknownPeer(x.peerNodeID)
	}
	x.t.mu.Unlock()
	x.t.counters.countDroppedOnDisconnect(x.controlSendQueue.markDisconnected())
}

// readFrames passes frames to the Receiver until the stream ends.
func (x *inboundStream) readFrames(stream exchangeServer) {
	defer x.deliveryFinished.close()
	receiver := newFrameReceiver(stream)
	assembler := entryAssembler{limits: &x.t.cfg.LargeEntries, usedBytes: &x.t.partialEntryBytes}
	defer assembler.reset()

	for {
		f, err := receiver.receive()
		if err == nil {
			err = cmp.Or(x.checkFrame(f), x.t.checkPeerClusterVersion(x.peerNodeID, x.clusterVersion))
		}
		if err == nil && f.GetEntryPart() != nil {
			err = assembler.add(f, !x.localNode.peerIdentities.isUnknownPeer(x.peerNodeID))
		}
		if err != nil {
			x.readErr <- err
			return
		}

		x.framesReceived.Add(1)
		if f.GetPongMicros() != 0 {
			x.t.recordPong(x.peerNodeID, f.GetPongMicros())
		}

		x.t.counters.countReceivedFrame(f)
		x.localNode.receiver.Frame(x.peerNodeID, f)
	}
}

func (x *inboundStream) checkFrame(f *raftv1.Frame) error {
	if f == nil {
		return fmt.Errorf("%w: after the handshake, a peer must send only batches of messages (frames)",
			ErrMalformedPeerMessage)
	}
	if !sameHeader(f.GetHeader(), x.header) {
		return ErrFrameSenderMismatch
	}
	return nil
}

// sendResponses sends control messages and pings until the stream ends.
func (x *inboundStream) sendResponses(stream exchangeServer) error {
	pings := time.NewTicker(x.t.cfg.PingInterval)
	defer pings.Stop()

	for {
		if _, f := x.controlSendQueue.takePendingWork(); f != nil {
			if err := x.sendFrame(stream, f); err != nil {
				return err
			}
			continue
		}

		select {
		case <-x.controlSendQueue.wakeSender:
		case <-pings.C:
			ping := &raftv1.Frame{PingMicros: x.t.clockMicros(), FramesReceived: x.framesReceived.Load()}
			if err := x.sendFrame(stream, ping); err != nil {
				return err
			}
		case err := <-x.readErr:
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		case <-x.closeRequested.done:
			return ErrStreamSuperseded
		case <-x.t.ctx.Done():
			return ErrClosed
		}
	}
}

func (x *inboundStream) sendFrame(stream exchangeServer, f *raftv1.Frame) error {
	if err := x.t.checkPeerClusterVersion(x.peerNodeID, x.clusterVersion); err != nil {
		return err
	}

	f.Header = x.localNode.header
	if err := stream.Send(&raftv1.ExchangeResponse{Message: &raftv1.ExchangeResponse_Frame{Frame: f}}); err != nil {
		return err
	}
	x.t.counters.countSentFrame(f)
	return nil
}
