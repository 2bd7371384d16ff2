package client

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
)

// Client is a client for one cluster. It is safe for concurrent use, and its Producers and Readers
// share its connections.
//
// A Client connects to a node when a call first needs that node. An unresponsive node is tried last
// until its backoff expires, so one failed node costs a call at most one failed attempt.
type Client struct {
	cfg           Config
	addressBook   *addressBook
	mu            sync.Mutex // guards rpcClient.connsByAddr and unaryAppender.topicCache
	rpcClient     rpcClient
	unaryAppender unaryAppender
	peekTurns     peekTurns

	rack                 string // rack or availability zone from OpenInRack; empty if none
	hasLoggedUnknownRack atomic.Bool
	// Detects unresponsive nodes during reads; used only if rack is set.
	nodeProber nodeProber
}

func newClient(cfg Config, addrs *addressBook, cluster *clusterBinding) *Client {
	c := &Client{cfg: cfg, addressBook: addrs}
	c.rpcClient = rpcClient{
		cfg:            &c.cfg,
		addressBook:    addrs,
		clusterBinding: cluster,
		mu:             &c.mu,
		connsByAddr:    make(map[string]*grpc.ClientConn),
	}

	c.unaryAppender = unaryAppender{client: c, topicCache: make(map[string]describedPartitions)}
	c.nodeProber = nodeProber{
		interval: healthCheckInterval,
		timeout:  healthCheckTimeout,
		probes:   make(map[*grpc.ClientConn]*nodeProbe),
	}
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
	return newClient(cfg, newAddressBook(cfg.Addrs), &clusterBinding{}), nil
}

// Close closes all connections. Close Producers first: otherwise their unsent batches fail with
// [ErrClosed] and their unacknowledged batches fail with [OutcomeUnknown].
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.rpcClient.closed.Store(true)
	var errs []error
	for addr, conn := range c.rpcClient.connsByAddr {
		errs = append(errs, conn.Close())
		delete(c.rpcClient.connsByAddr, addr)
	}
	return errors.Join(errs...)
}
