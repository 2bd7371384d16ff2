package nodetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/node/internal/registryapi"
	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	nodesMax = 5
	// startTimeout is generous, because CI machines can stall for many seconds.
	startTimeout    = time.Minute
	handoverTimeout = 10 * time.Second
)

// Config configures a cluster. The zero value selects one node.
type Config struct {
	// Nodes is the number of nodes, from 1 to 5. Their IDs start at 1.
	Nodes int
	// Configure, if set, can change the configuration of each node before its first start.
	Configure func(*node.Config)
}

// Cluster is a running cluster. Its methods fail the test on any error, so call them only from the
// test's goroutine. A node keeps its addresses and its data when it restarts.
type Cluster struct {
	t       testing.TB
	configs []node.Config
	nodes   []*node.Node // nil for a stopped node
}

// Start starts a cluster, and returns when topics, consumer groups, transactions, queues and the
// schema registry work. The cluster stops and its data is deleted when the test ends.
func Start(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	count := cmp.Or(cfg.Nodes, 1)
	if count < 1 || count > nodesMax {
		t.Fatalf("nodetest: Config.Nodes is %d, want 1 to %d", count, nodesMax)
	}

	c := &Cluster{t: t, nodes: make([]*node.Node, count)}
	dir := t.TempDir()
	logger := slog.New(slog.NewTextHandler(newFailureLog(t), &slog.HandlerOptions{Level: slog.LevelWarn}))
	peers := map[raftcore.NodeID]string{}
	for id := range raftcore.NodeID(count) {
		peers[id+1] = c.reserveAddr()
	}

	for id := raftcore.NodeID(1); int(id) <= count; id++ {
		nodeConfig := node.Config{
			ID:                    id,
			DataDir:               filepath.Join(dir, fmt.Sprintf("node%d", id)),
			Bootstrap:             peers,
			PeerAddr:              peers[id],
			ClientAddr:            c.reserveAddr(),
			HTTPAddr:              c.reserveAddr(),
			KafkaAddrs:            []string{c.reserveAddr()},
			InitialRebalanceDelay: -1,
			Development:           true,
			Logger:                logger.With("node", id),
		}
		if cfg.Configure != nil {
			cfg.Configure(&nodeConfig)
		}
		c.configs = append(c.configs, nodeConfig)
	}

	t.Cleanup(c.close)
	c.StartNodes()
	return c
}

func (c *Cluster) reserveAddr() string {
	c.t.Helper()
	port, release, err := portable.ReservePort(0)
	if err != nil {
		c.t.Fatalf("nodetest: %v", err)
	}

	c.t.Cleanup(func() {
		if err := release(); err != nil {
			c.t.Errorf("nodetest: cannot release port %d: %v", port, err)
		}
	})
	return fmt.Sprintf("127.0.0.1:%d", port)
}

// KafkaAddrs returns the bootstrap servers for Kafka clients, including those of stopped nodes.
func (c *Cluster) KafkaAddrs() (addrs []string) {
	for _, cfg := range c.configs {
		if len(cfg.KafkaAddrs) > 0 {
			addrs = append(addrs, cfg.KafkaAddrs[0])
		}
	}
	return addrs
}

// ClientAddrs returns the addresses for package client and other gRPC clients.
func (c *Cluster) ClientAddrs() (addrs []string) {
	for _, cfg := range c.configs {
		addrs = append(addrs, cfg.ClientAddr)
	}
	return addrs
}

// RegistryURLs returns the URL of the schema registry on each node.
func (c *Cluster) RegistryURLs() (urls []string) {
	for _, cfg := range c.configs {
		if cfg.HTTPAddr != "" {
			urls = append(urls, "http://"+cfg.HTTPAddr+registryapi.PathPrefix)
		}
	}
	return urls
}

// Node returns the node with the given ID, or nil while it is stopped.
func (c *Cluster) Node(id int) *node.Node {
	c.t.Helper()
	if id < 1 || id > len(c.nodes) {
		c.t.Fatalf("nodetest: the cluster has no node %d: the IDs are 1 to %d", id, len(c.nodes))
	}
	return c.nodes[id-1]
}

// StopNode stops a node as in a rolling restart: it first transfers the node's leaderships, if a
// majority of the nodes remains. It does nothing if the node is stopped.
func (c *Cluster) StopNode(id int) {
	c.t.Helper()
	if n := c.Node(id); n != nil && c.isMajority(c.runningCount()-1) {
		ctx, cancel := context.WithTimeout(context.Background(), handoverTimeout)
		defer cancel()

		// As in production, a Raft group whose transfer fails elects a leader instead.
		if err := n.Handover(ctx); err != nil {
			c.t.Logf("nodetest: node %d stops without having transferred all its leaderships: %v", id, err)
		}
	}
	c.KillNode(id)
}

// KillNode stops a node without transferring its leaderships, so clients and the other nodes see a
// crash. It does nothing if the node is stopped.
func (c *Cluster) KillNode(id int) {
	c.t.Helper()
	n := c.Node(id)
	if n == nil {
		return
	}

	c.nodes[id-1] = nil
	if err := errors.Join(n.Err(), n.Close()); err != nil {
		c.t.Fatalf("nodetest: node %d: %v", id, err)
	}
}

// StartNodes starts the stopped nodes with the given IDs, or all stopped nodes if there is no ID. If
// a majority of the nodes then runs, it waits until all running nodes are ready.
func (c *Cluster) StartNodes(ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		c.Node(id) // fails for an unknown ID
	}

	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()

	var stopped []node.Config
	for i, n := range c.nodes {
		if n == nil && (len(ids) == 0 || slices.Contains(ids, i+1)) {
			stopped = append(stopped, c.configs[i])
		}
	}

	if err := c.start(ctx, stopped); err != nil {
		c.t.Fatalf("nodetest: cannot start the nodes: %v", err)
	}
}

func (c *Cluster) start(ctx context.Context, configs []node.Config) error {
	if !c.isMajority(c.runningCount() + len(configs)) {
		for _, cfg := range configs {
			n, err := node.Start(ctx, cfg)
			if err != nil {
				return err
			}
			c.nodes[cfg.ID-1] = n
		}
		return nil
	}

	started, err := node.StartAll(ctx, configs)
	if err != nil {
		return err
	}
	for i, n := range started {
		c.nodes[configs[i].ID-1] = n
	}

	for _, n := range c.nodes {
		if n != nil {
			err = errors.Join(err, n.Ready(ctx))
		}
	}
	return err
}

func (c *Cluster) runningCount() (count int) {
	for _, n := range c.nodes {
		if n != nil {
			count++
		}
	}
	return count
}

func (c *Cluster) isMajority(count int) bool { return count >= raftcore.QuorumSize(len(c.nodes)) }

func (c *Cluster) close() {
	for i, n := range c.nodes {
		if n != nil && n.Err() != nil {
			c.t.Errorf("nodetest: node %d failed: %v", i+1, n.Err())
		}
	}
	if err := node.CloseAll(c.nodes); err != nil {
		c.t.Errorf("nodetest: cannot close the nodes: %v", err)
	}
}
