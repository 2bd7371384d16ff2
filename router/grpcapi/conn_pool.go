package grpcapi

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/transport/dial"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// These settings apply to the gRPC connections on which this node forwards calls to other nodes.
const (
	keepaliveInterval = 10 * time.Second
	// The connection is closed if a ping gets no response within this time.
	keepaliveTimeout  = 3 * time.Second
	connectTimeout    = 2 * time.Second
	reconnectDelayMin = 50 * time.Millisecond
	reconnectDelayMax = time.Second
)

// removedNodeCheckInterval is the time between two checks for connections to removed nodes.
const removedNodeCheckInterval = 5 * time.Second

// connPool holds one gRPC connection to each other node's client listener. Connections are created
// on first use, and closed soon after their node is removed from the cluster.
type connPool struct {
	mu       sync.Mutex
	byNode   map[raftcore.NodeID]nodeConn
	closed   bool
	tlsFiles *tlsfiles.Files // nil means plaintext
	dial     func(ctx context.Context, addr string) (net.Conn, error)
	// hasNodeCert reports whether this node's TLS certificate contains its node ID.
	hasNodeCert func() bool
	isMember    func(raftcore.NodeID) bool
	// removedNodeCheck runs closeRemovedNodes. It is nil until the first connection is created.
	removedNodeCheck *time.Timer
}

type nodeConn struct {
	addr               string
	dialedWithNodeCert bool // whether conn was created with a certificate that has this node's ID
	conn               *grpc.ClientConn
	isRemoved          bool // whether the last check found that the node is no longer a member
}

var errConnsClosed = errors.New("cannot call another node: this node is shutting down and has closed its connections")

func newConnPool(cfg *Config) *connPool {
	c := &connPool{byNode: map[raftcore.NodeID]nodeConn{}, tlsFiles: cfg.TLS, dial: cfg.Dial, hasNodeCert: cfg.Proven}
	if c.dial == nil {
		c.dial = dial.TCP
	}

	c.isMember = func(n raftcore.NodeID) bool {
		_, ok := cfg.Core.Table().Meta.Node(n)
		return ok
	}
	return c
}

// get returns the connection to node n, which may not be established yet. It replaces the
// connection in two cases:
//   - Node n's address has changed.
//   - This node has since obtained a certificate with its node ID. Without that certificate, n
//     rejects forwarded calls.
func (c *connPool) get(n raftcore.NodeID, addr string) (*grpc.ClientConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return nil, errConnsClosed
	}

	old, ok := c.byNode[n]
	if ok && old.addr == addr && (old.dialedWithNodeCert || !c.canAuthenticateAsNode()) {
		return old.conn, nil
	}

	conn, err := dial.NewNodeConn(addr, c.dialOptions()...)
	if err != nil {
		return nil, err
	}

	if c.removedNodeCheck == nil {
		c.removedNodeCheck = time.AfterFunc(removedNodeCheckInterval, c.closeRemovedNodes)
	}

	c.byNode[n] = nodeConn{addr: addr, dialedWithNodeCert: c.canAuthenticateAsNode(), conn: conn}
	if ok {
		return conn, old.conn.Close()
	}
	return conn, nil
}

func (c *connPool) canAuthenticateAsNode() bool { return c.hasNodeCert != nil && c.hasNodeCert() }

// isUnreachable reports whether the last attempt to connect to node n failed.
func (c *connPool) isUnreachable(n raftcore.NodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	nc, ok := c.byNode[n]
	return ok && nc.conn.GetState() == connectivity.TransientFailure
}

// closeRemovedNodes closes the connection to a removed node at the second check that finds it. Calls in
// flight can thus finish, such as the one that has removed the node.
func (c *connPool) closeRemovedNodes() {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return
	}

	for n, nc := range c.byNode { // the nodes are independent, so the order does not matter
		wasRemoved := nc.isRemoved
		nc.isRemoved = !c.isMember(n)
		c.byNode[n] = nc

		if wasRemoved && nc.isRemoved {
			delete(c.byNode, n)
			_ = nc.conn.Close() // fails only if the connection is already closed
		}
	}
	c.removedNodeCheck.Reset(removedNodeCheckInterval)
}

func (c *connPool) close() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.closed = true
	if c.removedNodeCheck != nil {
		c.removedNodeCheck.Stop()
	}

	for n, nc := range c.byNode {
		delete(c.byNode, n)
		_ = nc.conn.Close() // fails only if the connection is already closed
	}
}

func (c *connPool) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithContextDialer(c.dial),
		grpc.WithTransportCredentials(c.tlsFiles.Dial(nil, c.tlsFiles.Complain)),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageBytesMax), grpc.MaxCallSendMsgSize(messageBytesMax)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveInterval, Timeout: keepaliveTimeout}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay:  reconnectDelayMin,
				Multiplier: 1.6,
				Jitter:     0.2,
				MaxDelay:   reconnectDelayMax,
			},
			MinConnectTimeout: connectTimeout,
		}),
	}
}

// connect returns an established connection to node n. If it fails, no request has been sent.
func (r *Forwarder) connect(ctx context.Context, n raftcore.NodeID) (*grpc.ClientConn, error) {
	rec, ok := r.cfg.Core.Table().Meta.Node(n)
	if !ok {
		return nil, rpcErrorf(reason.NoLeader, "the address of node %d is not known yet", n)
	}

	conn, err := r.conns.get(n, rec.GetClientAddr())
	if errors.Is(err, errConnsClosed) {
		return nil, shuttingDownError()
	}
	if err != nil {
		return nil, rpcErrorf(reason.NoLeader, "cannot connect to node %d at %s: %v", n, rec.GetClientAddr(), err)
	}

	wait, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	for {
		switch st := conn.GetState(); st {
		case connectivity.Ready:
			return conn, nil
		case connectivity.TransientFailure, connectivity.Shutdown:
			return nil, rpcErrorf(reason.NoLeader, "node %d at %s cannot be reached", n, rec.GetClientAddr())
		case connectivity.Idle:
			conn.Connect()
			fallthrough
		default:
			if conn.WaitForStateChange(wait, st) {
				continue
			}
			if ctx.Err() != nil {
				return nil, rpcErrorFromStatus(ctx.Err())
			}
			return nil, rpcErrorf(reason.NoLeader, "timed out connecting to node %d at %s", n, rec.GetClientAddr())
		}
	}
}
