package node

import (
	"crypto/tls"
	"net/http"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
	_ "github.com/multiraftd/multiraftd/test/testkit/zstdinit" // for zstd on the fake clock
)

const mib = 1 << 20

// testCluster is an in-process cluster with the same defaults as package test/testkit/nodes. Tests
// inside package node cannot import that package.

type testCluster = testkit.Cluster[raftcore.NodeID, Config, *Node]

var must = testkit.Must

// testConfig returns the configuration of a node with reserved addresses and an in-memory store.
func testConfig(t testing.TB) Config {
	return onTestNetwork(t, Config{
		KV:         store.NewMem(),
		ClientAddr: testkit.ReserveAddr(t),
		PeerAddr:   testkit.ReserveAddr(t),
		HTTPAddr:   testkit.ReserveAddr(t),
	})
}

// onTestNetwork returns cfg, changed to listen and dial on the test's network.
func onTestNetwork(t testing.TB, cfg Config) Config {
	cfg.Listen = testkit.NetworkOf(t).Listen
	cfg.Dial = testkit.NetworkOf(t).Dial
	return cfg
}

// isOnRealTime reports whether the test runs on the real clock and on TCP.
func isOnRealTime(t testing.TB) bool { return testkit.NetworkOf(t) == testkit.Network{} }

// clusterConfigs returns the configurations that bootstrap a cluster of size nodes.
func clusterConfigs(t testing.TB, size int, options ...func(*Config)) map[raftcore.NodeID]Config {
	configs := map[raftcore.NodeID]Config{}
	peers := map[raftcore.NodeID]string{}
	for i := range size {
		cfg := testConfig(t)
		cfg.ID = raftcore.NodeID(i + 1)
		cfg.Bootstrap = peers
		peers[cfg.ID] = cfg.PeerAddr
		for _, option := range options {
			option(&cfg)
		}
		configs[cfg.ID] = cfg
	}
	return configs
}

// withOnDiskStore replaces the in-memory store with a data directory.
func withOnDiskStore(t testing.TB) func(*Config) {
	return func(cfg *Config) { cfg.KV, cfg.DataDir = nil, t.TempDir() }
}

// startCluster bootstraps a cluster and waits until all nodes are ready.
func startCluster(t testing.TB, size int, options ...func(*Config)) *testCluster {
	t.Helper()
	c := testkit.NewCluster(t, clusterConfigs(t, size, options...), Start)
	c.Start(c.IDs()...)
	return c
}

// startNode bootstraps a cluster of one node and waits until it is ready.
func startNode(t testing.TB, options ...func(*Config)) *Node {
	t.Helper()
	return startCluster(t, 1, options...).Nodes[1]
}

// openClient opens a client that is closed when the test ends.
func openClient(t testing.TB, cfg client.Config) *client.Client {
	t.Helper()
	c, err := dialClient(t, cfg)
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	return c
}

func clientAddrs(c *testCluster) (addrs []string) {
	for _, id := range c.IDs() {
		addrs = append(addrs, c.Configs[id].ClientAddr)
	}
	return addrs
}

// dialClient opens a client on the test's network. The caller must close it.
func dialClient(t testing.TB, cfg client.Config) (*client.Client, error) {
	cfg.DialOptions = append([]grpc.DialOption{dialOption(t)}, cfg.DialOptions...)
	return client.Open(cfg)
}

// dialGRPC opens a gRPC connection on the test's network. The caller must close it.
func dialGRPC(t testing.TB, addr string, creds credentials.TransportCredentials) (*grpc.ClientConn, error) {
	return grpc.NewClient(addr, dialOption(t), grpc.WithTransportCredentials(creds))
}

func dialOption(t testing.TB) grpc.DialOption {
	return grpc.WithContextDialer(testkit.NetworkOf(t).Dial)
}

// newHTTPClient returns a client on the test's network that keeps no connection open. tlsConfig may
// be nil.
func newHTTPClient(t testing.TB, tlsConfig *tls.Config) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext:       testkit.NetworkOf(t).DialContext,
		TLSClientConfig:   tlsConfig,
		DisableKeepAlives: true,
	}}
}
