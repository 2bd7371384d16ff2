package transport

import (
	"context"
	"errors"
	"fmt"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/transport/dial"
)

// relayChunkBytes limits the data in one message of a Relay stream.
const relayChunkBytes = 64 << 10

// relayTarget identifies a peer's address by node ID. The relay looks it up, so a caller cannot make it
// connect to anything but a peer.
type relayTarget struct {
	node         uint64
	isClientAddr bool
}

// dialVia connects to addr directly if relay is 0, and otherwise to target through that node.
func (t *Transport) dialVia(ctx context.Context, relay uint64, target relayTarget, addr string) (net.Conn, error) {
	if relay == 0 {
		return t.dialDirect(ctx, addr)
	}

	conn, err := t.dialRelayed(ctx, relay, target)
	if err != nil {
		return nil, fmt.Errorf("connect to node %d through node %d: %w", target.node, relay, err)
	}
	return conn, nil
}

func (t *Transport) dialDirect(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := t.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}

	if err := dial.SetUserTimeout(conn, userTimeoutPings*t.cfg.PingInterval); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

func (t *Transport) dialDirectBriefly(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.PingInterval)
	defer cancel()
	return t.dialDirect(ctx, addr)
}

// dialRelayed opens a Relay stream on the connection that carries this node's stream to the relay.
func (t *Transport) dialRelayed(ctx context.Context, relay uint64, target relayTarget) (net.Conn, error) {
	var via *route
	if p := (*t.peers.Load())[relay]; p != nil {
		via = p.directRoute()
	}
	if via == nil {
		return nil, errNoDirectStream(relay)
	}

	// The stream outlives ctx, which limits only its start.
	streamCtx, cancel := context.WithCancel(t.ctx)
	defer context.AfterFunc(ctx, cancel)()

	stream, err := openRelayStream(streamCtx, via.conn, &raftv1.RelayRequest{
		Header: t.localNode.Load().header, ToNode: target.node, ToClientAddr: target.isClientAddr,
	})
	if err != nil {
		cancel()
		return nil, err
	}

	near, far := net.Pipe()
	context.AfterFunc(streamCtx, func() { _ = far.Close() }) // closing a pipe cannot fail
	err = t.startGoroutines(func() {
		defer cancel()
		copyFromStream(far, stream.Recv)
	}, func() {
		defer cancel()
		copyToStream(far, func(data []byte) error { return stream.Send(&raftv1.RelayRequest{Data: data}) })
	})
	if err != nil {
		cancel()
		return nil, err
	}
	return near, nil
}

// startGoroutines starts goroutines that Close waits for, or returns ErrClosed.
func (t *Transport) startGoroutines(functions ...func()) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return ErrClosed
	}

	for _, f := range functions {
		t.goroutines.Go(f)
	}
	return nil
}

func openRelayStream(
	ctx context.Context, conn *grpc.ClientConn, first *raftv1.RelayRequest,
) (grpc.BidiStreamingClient[raftv1.RelayRequest, raftv1.RelayResponse], error) {
	stream, err := raftv1.NewRaftServiceClient(conn).Relay(ctx)
	if err != nil {
		return nil, err
	}

	sendErr := stream.Send(first)
	if _, err := stream.Recv(); err != nil {
		return nil, err // Recv has the cause of a failed Send too
	}
	return stream, sendErr
}

func errNoDirectStream(node uint64) error {
	return status.Errorf(codes.Unavailable, "this node has no direct stream to node %d", node)
}

// Relay connects a peer to another peer, and copies bytes until either side closes its connection.
func (s *raftService) Relay(stream grpc.BidiStreamingServer[raftv1.RelayRequest, raftv1.RelayResponse]) error {
	first, err := receiveFirst(s.t, stream.Recv)
	if err == nil {
		err = s.t.admitRelayCaller(stream.Context(), first.GetHeader())
	}
	if err != nil {
		s.t.counters.countPeerRejection(err)
		return toGRPCStatus(err)
	}

	conn, err := s.t.dialRelayTarget(stream.Context(), relayTarget{first.GetToNode(), first.GetToClientAddr()})
	if err != nil {
		return err
	}

	// Closing the connection ends both copies. Its errors reach the two ends as a broken connection.
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })

	if err := stream.Send(new(raftv1.RelayResponse)); err != nil {
		return err
	}

	s.t.goroutines.Go(func() {
		defer cancel()
		copyFromStream(conn, stream.Recv)
	})
	copyToStream(conn, func(data []byte) error { return stream.Send(&raftv1.RelayResponse{Data: data}) })
	return nil
}

func (t *Transport) admitRelayCaller(ctx context.Context, h *raftv1.Header) error {
	local := t.localNode.Load()
	if local == nil {
		return ErrNotStarted
	}

	if err := t.checkCallerIdentity(ctx, local, h); err != nil {
		return err
	}
	if !t.hasAddress(h.GetFromNode()) {
		return status.Errorf(codes.PermissionDenied, "cannot relay for node %d, which is not a peer", h.GetFromNode())
	}
	return nil
}

// dialRelayTarget needs a direct stream to the target, so a connection has at most one relay.
func (t *Transport) dialRelayTarget(ctx context.Context, target relayTarget) (net.Conn, error) {
	p := (*t.peers.Load())[target.node]
	if p == nil || p.directRoute() == nil {
		return nil, errNoDirectStream(target.node)
	}

	addr := p.addr
	if target.isClientAddr {
		registered, _ := t.cfg.LookupNode(target.node) // an unknown node has no address
		addr = registered.ClientAddr
	}
	if addr == "" {
		return nil, status.Errorf(codes.Unavailable, "the client address of node %d is not known yet", target.node)
	}

	conn, err := t.dialDirectBriefly(ctx, addr)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "cannot connect to node %d: %v", target.node, err)
	}
	return conn, nil
}

// copyFromStream writes the data of received messages to conn, until either of them ends.
func copyFromStream[M interface{ GetData() []byte }](conn net.Conn, receive func() (M, error)) {
	for {
		m, err := receive()
		if err != nil {
			return
		}
		if _, err := conn.Write(m.GetData()); err != nil {
			return
		}
	}
}

// copyToStream sends the data from conn, until either of them ends. send must not keep the data.
func copyToStream(conn net.Conn, send func([]byte) error) {
	buffer := make([]byte, relayChunkBytes)
	for {
		n, err := conn.Read(buffer)
		if n > 0 && send(buffer[:n]) != nil || err != nil {
			return
		}
	}
}
