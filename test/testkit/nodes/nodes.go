package nodes

import (
	"testing"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// Cluster is a running cluster whose node IDs start at 1.
type Cluster struct {
	*testkit.Cluster[raftcore.NodeID, node.Config, *node.Node]
	t testing.TB
}

// Option changes the configuration of each node before its first start.
type Option = func(*node.Config)

// WithDiskStore replaces the in-memory store with a data directory.
func WithDiskStore(t testing.TB) Option {
	return func(cfg *node.Config) {
		cfg.KV, cfg.DataDir = nil, t.TempDir()
		// Background work such as sealing waits on a nearly full disk, which the host may have.
		if cfg.FreeSpace == nil {
			cfg.FreeSpace = func(string) (free, total uint64, err error) { return 1 << 40, 1 << 40, nil }
		}
	}
}

// Start bootstraps a cluster of size nodes and waits until all are ready.
func Start(t testing.TB, size int, options ...Option) *Cluster {
	t.Helper()
	peers := map[raftcore.NodeID]string{}
	for i := range size {
		peers[raftcore.NodeID(i+1)] = testkit.ReserveAddr(t)
	}

	configs := map[raftcore.NodeID]node.Config{}
	for id, addr := range peers {
		configs[id] = buildNodeConfig(t, node.Config{ID: id, PeerAddr: addr, Bootstrap: peers}, options)
	}

	c := &Cluster{testkit.NewCluster(t, configs, node.Start), t}
	c.Start(c.IDs()...)
	return c
}

// AddNode adds a node through node 1 and waits until it is ready.
func (c *Cluster) AddNode(options ...Option) *node.Node {
	c.t.Helper()
	id := raftcore.NodeID(len(c.Configs) + 1)
	cfg := node.Config{PeerAddr: testkit.ReserveAddr(c.t), Join: []string{c.Configs[1].ClientAddr}}
	c.Configs[id] = buildNodeConfig(c.t, cfg, options)
	c.Start(id)
	return c.Nodes[id]
}

func buildNodeConfig(t testing.TB, cfg node.Config, options []Option) node.Config {
	cfg.KV = store.NewMem()
	cfg.Listen = testkit.NetworkOf(t).Listen
	cfg.Dial = testkit.NetworkOf(t).Dial
	cfg.ClientAddr = testkit.ReserveAddr(t)
	cfg.HTTPAddr = testkit.ReserveAddr(t)
	cfg.KafkaAddrs = []string{testkit.ReserveAddr(t)}
	for _, option := range options {
		option(&cfg)
	}
	return cfg
}

// DialOption makes a gRPC client dial on the test's network.
func DialOption(t testing.TB) grpc.DialOption {
	return grpc.WithContextDialer(testkit.NetworkOf(t).Dial)
}

// Client opens a client for all nodes, and closes it when the test ends.
func (c *Cluster) Client(cfg client.Config) *client.Client {
	c.t.Helper()
	for _, id := range c.IDs() {
		cfg.Addrs = append(cfg.Addrs, c.Configs[id].ClientAddr)
	}

	cfg.DialOptions = append([]grpc.DialOption{DialOption(c.t)}, cfg.DialOptions...)

	cl, err := client.Open(cfg)
	testkit.Must(c.t, err)
	c.t.Cleanup(func() { testkit.Must(c.t, cl.Close()) })
	return cl
}
