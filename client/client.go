package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/transport/dial"
)

// Client is a client for one cluster. It is safe for concurrent use, and its Producers and Readers
// share its connections.
//
// A Client connects to a node when a call first needs that node. An unresponsive node is tried last
// until its backoff expires, so one failed node costs a call at most one failed attempt.
type Client struct {
	cfg   Config
	dir   *directory
	mu    sync.Mutex // guards rpc.conns and unary.topics
	rpc   rpcClient
	unary unaryAppender
}

func newClient(cfg Config, dir *directory, cluster *home) *Client {
	c := &Client{cfg: cfg, dir: dir}
	c.rpc = rpcClient{cfg: &c.cfg, dir: dir, home: cluster, mu: &c.mu, conns: make(map[string]*grpc.ClientConn)}
	c.unary = unaryAppender{client: c, topics: make(map[string]*multiraftv1.DescribeResponse)}
	return c
}

// Open validates cfg and returns a Client. Open does not connect, so an unreachable cluster is
// detected only by the first call.
func Open(cfg Config) (*Client, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	return newClient(cfg, newDirectory(cfg.Addrs), &home{}), nil
}

// Close closes all connections. Close Producers first: otherwise their unsent batches fail with
// [ErrClosed] and their unacknowledged batches fail with [OutcomeUnknown].
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rpc.closed.Store(true)
	var errs []error
	for addr, conn := range c.rpc.conns {
		errs = append(errs, conn.Close())
		delete(c.rpc.conns, addr)
	}
	return errors.Join(errs...)
}

// rpcClient holds a Client's connections and makes its unary RPCs, with retries across nodes.
type rpcClient struct {
	cfg  *Config
	dir  *directory
	home *home

	mu     *sync.Mutex // points to Client.mu
	conns  map[string]*grpc.ClientConn
	closed atomic.Bool // written only with mu held
}

// conn returns the connection to addr, which may not be up.
func (c *rpcClient) conn(addr string) (*grpc.ClientConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed.Load() {
		return nil, ErrClosed
	}
	if conn, ok := c.conns[addr]; ok {
		return conn, nil
	}
	conn, err := dial.Node(addr, slices.Concat(c.dialOptions(), c.cfg.loginOptions(addr), c.cfg.DialOptions)...)
	if err != nil {
		return nil, fmt.Errorf("client: cannot connect to %s: %w", addr, err)
	}
	c.conns[addr] = conn
	return conn, nil
}

func (c *rpcClient) dialOptions() []grpc.DialOption {
	creds := insecure.NewCredentials()
	if c.cfg.TLS != nil {
		creds = credentials.NewTLS(c.cfg.TLS)
	}
	return []grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		grpc.WithChainUnaryInterceptor(c.home.unary), grpc.WithChainStreamInterceptor(c.home.stream),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(responseBytesMax), grpc.MaxCallSendMsgSize(responseBytesMax)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveInterval, Timeout: keepaliveTimeout}),
		// Windows that never change: to find better ones gRPC sends a ping after each answer, which the next record waits for.
		grpc.WithStaticStreamWindowSize(streamWindowBytes), grpc.WithStaticConnWindowSize(connWindowBytes),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: retryDelayMin, Multiplier: 1.6, Jitter: 0.2, MaxDelay: reconnectDelayMax},
			MinConnectTimeout: connectTimeout,
		}),
	}
}

// request is a unary call that may be repeated.
type request struct {
	op      string
	node    uint64        // asked first; 0 = any
	timeout time.Duration // of one attempt
	once    bool          // not to be repeated when an attempt may have had an effect
	changes bool          // something, in whichever cluster gets it: the client must know its own first
	call    func(context.Context, *grpc.ClientConn) error
}

// do repeats r, node by node and round by round, until one answers with something that repeating will not
// change, or ctx ends, or no node has been reachable for Config.UnreachableTimeout.
func (c *rpcClient) do(ctx context.Context, r request) error {
	begun := time.Now()
	unreachableSince, told := begun, false
	for tries := 0; ; tries++ {
		res := c.round(ctx, r)
		c.tell(r.op, time.Now())
		if res.done {
			return res.err
		}
		if res.answered {
			unreachableSince = time.Now()
			if !told && time.Since(begun) >= silenceToldAfter {
				c.cfg.Logger.Warn("multiraftd: the request was rejected with a temporary error; retrying", "because", res.err)
				told = true
			}
		} else if t := c.cfg.UnreachableTimeout; t > 0 && time.Since(unreachableSince) >= t {
			return res.err
		}
		if err := sleep(ctx, pause(tries, retryAfter(res.err, tries))); err != nil {
			return fmt.Errorf("%w: %w", err, res.err)
		}
	}
}

type roundResult struct {
	err      error
	done     bool // err is the answer
	answered bool // at least one node spoke
}

// round asks each address once. That something is not there, or not allowed, counts only when all that answer say so: a node may learn of
// a topic, a user or a rule a little later than the one that made it. That another cluster has an address counts only when no node of
// this one answers: an address that was given up may be anybody's, and the others go on. An address that is no client address is
// passed over while there are others.
func (c *rpcClient) round(ctx context.Context, r request) roundResult {
	var res roundResult
	var lacking, elsewhere, noNode error
	for _, addr := range c.dir.order(r.node, time.Now()) {
		err := c.attempt(ctx, addr, r)
		if err == nil {
			return roundResult{done: true}
		}
		var e *Error
		if !errors.As(err, &e) {
			return roundResult{err: err, done: true}
		}
		switch {
		case e.Reason == WrongCluster:
			elsewhere = err
			continue
		case e.noClientAddress():
			noNode = err
			continue
		}
		if ctx.Err() != nil && !(r.once && e.maybeStored()) {
			return roundResult{err: fmt.Errorf("%w: %w", ctx.Err(), c.dir.explain(e)), done: true}
		}
		if !e.lostOnTheWay() || !res.answered { // what a node said is worth more than silence
			res.err, res.answered = err, !e.lostOnTheWay()
		}
		switch {
		case r.once && e.maybeStored():
			return roundResult{err: unknownOutcome(e), done: true}
		case e.Reason == UnknownTopic || e.Reason == UnknownGroup || e.Reason == UnknownPartition || e.denied():
			lacking = err
		case !e.retriable():
			return roundResult{err: err, done: true}
		}
	}
	if lacking != nil {
		return roundResult{err: lacking, done: true}
	}
	if elsewhere != nil && !res.answered {
		return roundResult{err: elsewhere, done: true}
	}
	if noNode != nil && res.err == nil { // there is no other address
		return roundResult{err: noNode, done: true}
	}
	if e, ok := res.err.(*Error); ok && !res.answered {
		res.err = c.dir.explain(e)
	}
	return res
}

func (c *rpcClient) attempt(ctx context.Context, addr string, r request) error {
	conn, err := c.conn(addr)
	if err != nil {
		return err
	}
	actx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	if r.changes {
		err = c.home.greet(actx, conn)
	}
	if err == nil {
		err = r.call(actx, conn)
	}
	if err == nil {
		c.dir.succeeded(addr)
		return nil
	}
	var e *Error
	if !errors.As(err, &e) {
		e = fromStatus(r.op, err)
	}
	switch {
	case e.Reason == "" && e.retriable(), e.Reason == WrongCluster, e.noClientAddress(): // lost, slower than it may be, or not ours
		c.dir.failed(addr, time.Now(), e)
	case e.Reason != "" && e.Reason != Stopping:
		c.dir.succeeded(addr) // in answering
	}
	if e.noClientAddress() {
		node := "a node"
		if strings.Contains(e.Message, "ConsumerService") { // builds before it say the same
			node = "a node that supports consumer groups"
		}
		e.Message = fmt.Sprintf("%s is not the client address of %s: %s", addr, node, e.Message)
	}
	return e
}

// pause is how long to wait after the given number of failures: what the node asked for, else doubling.
// The jitter keeps many clients from coming back in step.
func pause(failures int, asked time.Duration) time.Duration {
	d := retryDelayMax
	if shift := min(failures, 10); retryDelayMin<<shift < d {
		d = retryDelayMin << shift
	}
	if asked > 0 {
		d = min(asked, retryAfterMax)
	}
	return d + rand.N(d/4+1)
}

func retryAfter(err error, failures int) time.Duration {
	var e *Error
	if errors.As(err, &e) {
		return e.delay(failures)
	}
	return 0
}

// delay is how long the node asks to wait. One that is overloaded is asked less and less often: what it refuses has cost it, and
// the way there, as much as what it takes.
func (e *Error) delay(failures int) time.Duration {
	if e.Reason != Overloaded {
		return e.RetryAfter
	}
	return min(e.RetryAfter<<min(max(failures, 0), 10), max(e.RetryAfter, overloadDelayMax))
}

func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
