package api

import (
	"context"
	"errors"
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

// How nodes hold connections to the client addresses of others.
const (
	keepaliveInterval = 10 * time.Second
	keepaliveTimeout  = 3 * time.Second // without an answer for this long a node is gone
	connectTimeout    = 2 * time.Second
	reconnectDelayMin = 50 * time.Millisecond
	reconnectDelayMax = time.Second
)

// conns are the connections to the client addresses of other nodes, made when they are first used.
type conns struct {
	mu     sync.Mutex
	byNode map[raftcore.NodeID]nodeConn
	closed bool
	certs  *tlsfiles.Files // nil = plaintext
	proven func() bool     // whether they prove which node this is
}

type nodeConn struct {
	addr   string
	proven bool // the other node may know who this one is, if it is up since
	conn   *grpc.ClientConn
}

var errConnsClosed = errors.New("cannot call another node: this node is shutting down and has closed its connections")

func newConns(certs *tlsfiles.Files, proven func() bool) *conns {
	return &conns{byNode: map[raftcore.NodeID]nodeConn{}, certs: certs, proven: proven}
}

// get returns the connection to a node, which may not be up. A node that has moved gets a new one, and so do all once this node can prove
// who it is: on those before, others would refuse what it passes on.
func (c *conns) get(n raftcore.NodeID, addr string) (*grpc.ClientConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errConnsClosed
	}
	old, ok := c.byNode[n]
	if ok && old.addr == addr && (old.proven || !c.proves()) {
		return old.conn, nil
	}
	conn, err := dial.Node(addr, c.dialOptions()...)
	if err != nil {
		return nil, err
	}
	c.byNode[n] = nodeConn{addr, c.proves(), conn}
	if ok {
		return conn, old.conn.Close()
	}
	return conn, nil
}

func (c *conns) proves() bool { return c.proven != nil && c.proven() }

// failing says that the last attempt to reach a node failed.
func (c *conns) failing(n raftcore.NodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	nc, ok := c.byNode[n]
	return ok && nc.conn.GetState() == connectivity.TransientFailure
}

func (c *conns) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for n, nc := range c.byNode {
		delete(c.byNode, n)
		_ = nc.conn.Close() // fails only when it is closed already
	}
}

func (c *conns) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithTransportCredentials(c.certs.Dial(nil, c.certs.Complain)),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageBytesMax), grpc.MaxCallSendMsgSize(messageBytesMax)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveInterval, Timeout: keepaliveTimeout}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: reconnectDelayMin, Multiplier: 1.6, Jitter: 0.2, MaxDelay: reconnectDelayMax},
			MinConnectTimeout: connectTimeout,
		}),
	}
}

// connect returns a connection to a node that is up. When it fails, nothing was sent.
func (r *remote) connect(ctx context.Context, n raftcore.NodeID) (*grpc.ClientConn, error) {
	rec, ok := r.cfg.Core.Table().Meta.Node(n)
	if !ok {
		return nil, fail(reason.NoLeader, "the address of node %d is not known yet", n)
	}
	conn, err := r.conns.get(n, rec.GetClientAddr())
	if errors.Is(err, errConnsClosed) {
		return nil, errStopping()
	}
	if err != nil {
		return nil, fail(reason.NoLeader, "cannot connect to node %d at %s: %v", n, rec.GetClientAddr(), err)
	}
	wait, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	for {
		switch st := conn.GetState(); st {
		case connectivity.Ready:
			return conn, nil
		case connectivity.TransientFailure, connectivity.Shutdown:
			return nil, fail(reason.NoLeader, "node %d at %s cannot be reached", n, rec.GetClientAddr())
		case connectivity.Idle:
			conn.Connect()
			fallthrough
		default:
			if conn.WaitForStateChange(wait, st) {
				continue
			}
			if ctx.Err() != nil {
				return nil, fromStatus(ctx.Err())
			}
			return nil, fail(reason.NoLeader, "timed out connecting to node %d at %s", n, rec.GetClientAddr())
		}
	}
}
